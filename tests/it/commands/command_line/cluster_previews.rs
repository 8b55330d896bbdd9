//! A preview changes nothing in a cluster, and its connections would refuse to.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use klamm_client::{Bootstrap, ClientOptions, Cluster, Topics};
use klamm_metadata::MetadataRecord;
use nix::sys::signal::Signal;

use super::previews::real_command;
use super::shell::Shell;
use crate::support::nodes::Nodes;
use crate::support::tree::{commands, flag};
use crate::support::{Process, Server, eventually_blocking, klamm, run};

const SETTINGS: [&str; 6] = [
    "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "--set=super.users=User:ANONYMOUS",
    "--set=auto.leader.rebalance.enable=false",
    "--set=offsets.topic.num.partitions=1",
    "--set=transaction.state.log.num.partitions=1",
    "--set=transaction.state.log.min.isr=1",
];

const FURNITURE: &str = "
    echo line > app.log; seq 3 | klamm produce other -d source
    klamm topics create t old open --replica-assignment 1:2 --config retention.ms=30d
    klamm topics create moving --replica-assignment 1
    klamm topics create offline --replica-assignment 3
    klamm topics create promoted --replica-assignment 1
    seq 3 | klamm produce t
    klamm reassign run t:0=2,1
    klamm groups reset g t --to 0 --execute
    klamm groups reset h t --to 0 --execute
    klamm acls allow anna read topic:t
    klamm acls allow bert read topic:t
    klamm quotas set user:anna producer_byte_rate=1000
    echo a-long-password | klamm users add anna
    seq 3 | klamm produce mirrored -b $OTHER
    klamm mirror run mirrored --once --from $OTHER -r 3
    seq 3 | klamm produce promoted
    klamm mirror run promoted --once --from $KLAMM_BOOTSTRAP -b $OTHER -r 1
    klamm mirror promote promoted --from $KLAMM_BOOTSTRAP -b $OTHER --execute";

fn previews() -> impl Iterator<Item = &'static str> {
    include_str!("cluster_previews.txt").lines().filter(|line| !line.starts_with('#'))
}

/// Three nodes with something to change for each preview. The third has stopped, so two moves to it and from it are stuck.
fn furnished(shell: &mut Shell, other: &Server) -> Nodes {
    let mut nodes = Nodes::start_with(&SETTINGS);
    shell.variables.extend([("KLAMM_BOOTSTRAP", nodes.bootstrap()), ("OTHER", other.address().to_owned())]);
    shell.out(FURNITURE);
    let arguments = ["produce", "open", "--transactional-id=a", "-Xtransaction.timeout.ms=900000", "-b"];
    let mut writer = Process::with_input(klamm().args(arguments).arg(nodes.bootstrap()), "open\n");
    eventually_blocking("the transaction is open", || {
        shell.out("klamm consume open -e --uncommitted") == "open"
    });
    writer.stop_with(Signal::SIGKILL);
    shell.out("klamm cluster wait --allow-downtime");
    nodes.stop(2).succeeded();
    shell.out("klamm reassign run moving:0=3 offline:0=3,1 --no-wait");
    nodes
}

/// The number of metadata records, and the sizes of the segments of all partitions.
fn state(nodes: &Nodes, other: &Server) -> (usize, BTreeMap<PathBuf, u64>) {
    let is_change = |record: &&MetadataRecord| !matches!(record, MetadataRecord::NoOp(_));
    let changes = [0, 1].map(|index| nodes.metadata_records(index).iter().filter(is_change).count());
    let entries = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut sizes = BTreeMap::new();
    for folder in [nodes.dir(0), nodes.dir(1), other.dir().to_owned()].into_iter().flat_map(entries) {
        let segment = folder.join("00000000000000000000.log");
        // Only a quorum appends records that change nothing.
        if (folder.starts_with(other.dir()) || !folder.ends_with("__cluster_metadata-0"))
            && let Ok(found) = segment.metadata()
        {
            sizes.insert(segment, found.len());
        }
    }
    (changes[0].max(changes[1]), sizes)
}

#[test]
fn every_preview_that_takes_a_cluster_is_tried() {
    for (path, command) in commands() {
        // It only asks a cluster where its registry is.
        if path != "schemas delete"
            && flag(command, "dry-run").is_some()
            && flag(command, "bootstrap").is_some_and(|it| !it.is_hide_set())
        {
            let is_tried = previews().any(|line| line.starts_with(&format!("{path} ")));
            assert!(is_tried, "cluster_previews.txt lacks '{path}'");
        }
    }
}

#[tokio::test]
async fn no_preview_changes_a_cluster_and_each_real_command_does() {
    let other = Server::start(&[]);
    let mut shell = Shell::new();
    let nodes = furnished(&mut shell, &other);
    for index in [0, 1] {
        nodes.partitions(index, "offline", "the move has begun", |it| it.replica_nodes.len() == 2).await;
    }
    // A trim and a change of the voters add neither kind of record.
    let state = || (state(&nodes, &other), shell.out("klamm count t; klamm cluster quorum | grep -c voter"));
    let before = state();
    for line in previews() {
        let ended = shell.run(&format!("klamm {line}"));
        assert!(ended.code == Some(0) && !ended.err.contains("a preview cannot"), "{line}: {ended:?}");
    }
    assert_eq!(state(), before);

    let json = shell.out("klamm cluster elect-leaders t --dry-run --json");
    assert_eq!(json, r#"{"topic":"t","partition":0,"elected":false,"candidate":2}"#);
    for flag in ["--dry-run", ""] {
        let error = shell.run(&format!("klamm cluster elect-leaders moving {flag}")).failed(1);
        assert!(error.contains("PREFERRED_LEADER_NOT_AVAILABLE"), "{error}");
    }

    for line in previews() {
        let before = state();
        shell.out(&format!("klamm {}", real_command(line)));
        assert_ne!(state(), before, "{line}");
    }
}

/// A process stays a preview, so this test runs again in one of its own.
#[tokio::test]
async fn the_connections_of_a_preview_refuse_changes() {
    const ADDRESS: &str = "PREVIEWED_BROKER";
    let Ok(address) = std::env::var(ADDRESS) else {
        let broker = Server::start(&[]);
        let mut again = Command::new(std::env::current_exe().unwrap());
        again.arg("the_connections_of_a_preview_refuse_changes").env(ADDRESS, broker.address());
        assert!(run(&mut again).succeeded().contains("1 passed"));
        return assert_eq!(broker.run(&["topics", "list"]).succeeded(), "");
    };
    klamm_cli_base::preview::begin();
    let bootstrap = Bootstrap::parse(&address).unwrap();
    let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
    let ask = |create| cluster.metadata(Topics::Named { names: &["t"], create });
    ask(false).await.unwrap();
    assert!(ask(true).await.unwrap_err().to_string().contains("a preview cannot send Metadata"));
    let error = cluster.fence_producer("a", 1000).await.unwrap_err();
    assert!(error.to_string().contains("a preview cannot send InitProducerId"), "{error}");
}
