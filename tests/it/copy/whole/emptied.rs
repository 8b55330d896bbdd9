//! A source or a standby that returns without its data, or with older data, under its cluster ID.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use klamm_protocol::ApiKey;
use nix::sys::signal::Signal;

use super::*;
use crate::support::PATIENCE;
use crate::support::frames::{read_frame, write_frame};
use crate::support::ports::free_port;

/// A broker that keeps its address and its cluster ID when its directory is replaced.
struct Node {
    server: Server,
    home: TempDir,
    line: String,
}

impl Node {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let line = format!(
            "serve -d {}/data --listen 127.0.0.1:{} --cluster-id={} {SHORT_PERIODS} --set super.users=User:ANONYMOUS \
             --set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            home.path().display(),
            free_port(),
            klamm_types::random::id()
        );
        Self { server: Server::of(&mut command(&line)), home, line }
    }

    /// With a topic, an ACL and a quota.
    fn filled() -> Self {
        let node = Self::new();
        produce(&node.server, "t", "a b");
        node.must("acls allow carl read topic:t");
        node.must("quotas set user:eve consumer_byte_rate=1000");
        node
    }

    #[track_caller]
    fn must(&self, line: &str) -> String {
        at(&self.server, line).succeeded()
    }

    fn restart_after(&mut self, script: &str) {
        self.server.stop_with(Signal::SIGTERM);
        run(Command::new("sh").args(["-ec", script]).current_dir(self.home.path())).succeeded();
        self.server = Server::of(&mut command(&self.line));
    }

    /// Whether it has the ACL and the quota of [`Self::filled`].
    fn access(&self) -> [bool; 2] {
        [self.must("acls list").contains("carl"), self.must("quotas list").contains("eve")]
    }

    fn await_output(&self, line: &str, text: &str) {
        eventually_blocking(line, || at(&self.server, line).out.contains(text));
    }

    fn follow(&self, source: &Self) -> Process {
        self.follow_address(source.server.address())
    }

    fn follow_address(&self, source: &str) -> Process {
        let line = format!("mirror run --interval 100ms --from {source} -b {}", self.server.address());
        let mirror = Process::start(&mut command(&line));
        mirror.wait_for_log("caught up");
        mirror
    }
}

#[test]
fn a_running_mirror_refills_a_quiet_standby() {
    let (source, mut standby) = (Node::filled(), Node::new());
    let file = source.home.path().join("app.log");
    std::fs::write(&file, "line\n").unwrap();
    source.must(&format!("produce shipped --resume {}", file.display()));
    let mirror = standby.follow(&source);
    standby.restart_after("cp -a data earlier");
    produce(&source.server, "t", "c");
    source.must("consume t -g g -e");
    let await_all = |standby: &Node| {
        standby.await_output("consume t -e", "a\nb\nc\n");
        standby.await_output("groups lag g --json", "\"current\":3");
        standby.await_output("consume _klamm_positions -e", "app.log");
        eventually_blocking("the ACL and the quota", || standby.access() == [true; 2]);
    };
    await_all(&standby);
    for script in ["rm -r data; mv earlier data", "rm -r data"] {
        standby.restart_after(script);
        await_all(&standby);
    }
    standby.must("topics delete t --execute");
    await_all(&standby);
    assert!(mirror.log().contains("the target no longer has all that was copied"), "{}", mirror.log());
}

#[test]
fn a_running_mirror_does_not_refill_a_promoted_topic() {
    let (source, standby) = (Node::filled(), Node::new());
    produce(&source.server, "other", "x");
    let running = standby.follow(&source);
    mirror(&source.server, &standby.server, "promote t --force --execute").succeeded();
    running.wait_for_log("has been promoted");
    standby.must("topics delete t --execute");
    produce(&source.server, "later", "y");
    standby.await_output("consume later -e", "y");
    at(&standby.server, "topics describe t").failed(1);
}

#[test]
fn a_mirror_keeps_the_access_rules_of_an_emptied_source() {
    let (mut source, standby) = (Node::filled(), Node::new());
    let mirror = standby.follow(&source);
    source.restart_after("rm -r data");
    produce(&source.server, "new", "x");
    mirror.wait_for_log("klamm acls revoke");
    source.must("quotas set user:later consumer_byte_rate=1");
    standby.await_output("quotas list", "later");
    source.must("quotas unset user:later consumer_byte_rate");
    eventually_blocking("other removals are copied", || !standby.must("quotas list").contains("later"));
    assert_eq!(standby.access(), [true; 2]);
}

type Hook = Arc<Mutex<Option<Box<dyn FnOnce() + Send>>>>;

/// Forwards a connection. If the hook is set, DescribeAcls runs it and breaks the connection.
fn relay(client: &TcpStream, broker: &str, hook: &Hook) -> std::io::Result<()> {
    let describe_acls = ApiKey::DescribeAcls.key().to_be_bytes();
    let broker = TcpStream::connect(broker)?;
    let (mut responses, mut back) = (broker.try_clone()?, client.try_clone()?);
    thread::spawn(move || std::io::copy(&mut responses, &mut back).and(back.shutdown(Shutdown::Both)));
    loop {
        let request = read_frame(client)?;
        if let Some(hook) = hook.lock().unwrap().take_if(|_| request.starts_with(&describe_acls)) {
            hook();
            return client.shutdown(Shutdown::Both);
        }
        write_frame(&broker, &request)?;
    }
}

#[test]
fn a_mirror_keeps_the_access_rules_of_a_source_that_is_emptied_between_two_requests() {
    let (mut source, standby) = (Node::filled(), Node::new());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let relayed = listener.local_addr().unwrap().to_string();
    source.line += &format!(" --advertise {relayed}");
    let hook = Hook::default();
    let (address, shared) = (source.server.address().to_owned(), Arc::clone(&hook));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let (address, hook) = (address.clone(), Arc::clone(&shared));
            thread::spawn(move || relay(&client, &address, &hook));
        }
    });
    source.restart_after("true");
    let mirror = standby.follow_address(&relayed);
    let (emptied, source_returns) = mpsc::channel();
    *hook.lock().unwrap() = Some(Box::new(move || {
        source.restart_after("rm -r data");
        emptied.send(source).unwrap();
    }));
    let source = source_returns.recv_timeout(PATIENCE).unwrap();
    produce(&source.server, "new", "x");
    standby.await_output("topics list", "new");
    assert_eq!(standby.access(), [true; 2]);
    mirror.wait_for_log("klamm acls revoke");
}

#[test]
fn a_backup_keeps_what_an_emptied_source_has_lost_until_it_is_pruned() {
    let mut source = Node::filled();
    let backup = Backup::of(&source.server);
    let restored_access = || {
        let target = Node::new();
        backup.restore(&target.server, "").succeeded();
        target.access()
    };
    source.restart_after("rm -r data");
    produce(&source.server, "t", "new");
    backup.run(&source.server, "--keep 1ms").succeeded();
    let said = backup.run(&source.server, "--keep 1ms").failed(0);
    assert!(
        said.contains("keeps 1 ACL and 1 quota") && said.contains("does not remove topic old.1.t"),
        "{said}"
    );
    assert_eq!((backup.values("old.1.t").as_str(), restored_access()), ("a b", [true; 2]));

    // Once the source has an entry again, its removal counts.
    for change in ["set user:eve consumer_byte_rate=5", "unset user:eve consumer_byte_rate"] {
        source.must(&format!("quotas {change}"));
        backup.run(&source.server, "").succeeded();
    }
    assert_eq!(restored_access(), [true, false]);
    assert!(backup.run(&source.server, "--keep 1ms --prune").failed(0).contains("old.1.t is removed"));
    assert_eq!(restored_access(), [false; 2]);
}

#[test]
fn a_removal_is_backed_up_although_the_only_topic_was_recreated() {
    let (source, target) = (Node::filled(), Node::new());
    let backup = Backup::of(&source.server);
    source.must("topics delete t --execute");
    source.must("quotas unset user:eve consumer_byte_rate");
    produce(&source.server, "t", "new");
    backup.run(&source.server, "").succeeded();
    backup.restore(&target.server, "").succeeded();
    assert_eq!(target.access(), [true, false]);
}
