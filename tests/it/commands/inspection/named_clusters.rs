//! `-b @NAME`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use super::WorkingDir;
use crate::support::{CommandOutput, Server, run};

fn run_in(cwd: &WorkingDir, line: &[&str], variables: &[(&str, &str)]) -> CommandOutput {
    let mut command = cwd.command(line);
    run(command.env("XDG_CONFIG_HOME", cwd.path("")).envs(variables.iter().copied()))
}

#[test]
fn a_name_selects_its_cluster_in_every_kind_of_command() {
    let broker = Server::start(&[]);
    let cwd = WorkingDir::new();
    cwd.save("klamm/prod.properties", format!("bootstrap.servers={}\n", broker.address()));
    let lines: [&[&str]; 7] = [
        &["topics", "create", "t"],
        &["consume", "t", "-e"],
        &["check"],
        &["metrics"],
        &["top", "-c", "1"],
        &["verify"],
        &["bench", "produce", "t", "-n", "10"],
    ];
    for line in lines {
        run_in(&cwd, &[line, &["-b", "@prod"]].concat(), &[]).succeeded();
    }
    assert_eq!(run_in(&cwd, &["topics", "list"], &[("KLAMM_BOOTSTRAP", "@prod")]).succeeded(), "t\n");
    cwd.save("home/.config/klamm/own.properties", format!("bootstrap.servers={}\n", broker.address()));
    let home = cwd.path("home");
    let variables = [("XDG_CONFIG_HOME", ""), ("HOME", home.to_str().unwrap())];
    assert_eq!(run_in(&cwd, &["topics", "list", "-b", "@own"], &variables).succeeded(), "t\n");
}

#[test]
fn errors_list_the_known_names_or_name_the_file() {
    let cwd = WorkingDir::new();
    let error = |name: &str| run_in(&cwd, &["topics", "list", "-b", name], &[]).failed(2);
    assert!(error("@prod").contains("no clusters are defined"));
    cwd.save("klamm/empty.properties", "");
    cwd.save("klamm/typo.properties", "bootstrap.servers=unix:none\nsecurity.protocoll=SSL\n");
    for name in ["@prod", "@", "@../klamm/typo"] {
        assert!(error(name).contains("the known clusters are @empty, @typo"), "{name}");
    }
    assert!(error("@empty").contains("empty.properties: the cluster has no address"));
    assert!(error("@typo").contains("typo.properties: "));
}

#[test]
fn the_error_for_an_invalid_address_names_where_it_was_given() {
    let broker = Server::start(&["--topic", "t"]);
    let cwd = WorkingDir::new();
    cwd.save("klamm/bad.properties", "bootstrap.servers=host:port\n");
    let check = |line: &str, variables: &[(&str, &str)], origin: &str| {
        let error = run_in(&cwd, &Vec::from_iter(line.split(' ')), variables).failed(2);
        assert!(error.contains(&format!("{origin}: \"host:port\" is not")), "{line}: {error}");
    };
    for line in
        ["topics list", "topics create t", "consume t", "check", "metrics", "cluster wait", "bench consume t"]
    {
        check(line, &[("KLAMM_BOOTSTRAP", "host:port")], "KLAMM_BOOTSTRAP");
    }
    check("topics list", &[("KLAMM_CLIENT_CONFIG", "klamm/bad.properties")], "KLAMM_CLIENT_CONFIG");
    check("topics list -F klamm/bad.properties", &[], "'--command-config'");
    check("topics list -b @bad", &[], "bad.properties");
    check(&format!("mirror run --from host:port -b {}", broker.address()), &[], "'--from'");
    check(&format!("verify --against host:port -b {}", broker.address()), &[], "'--against'");
}

#[test]
fn flags_override_the_file_and_the_file_replaces_the_environments_properties() {
    let broker = Server::start(&[]);
    let cwd = WorkingDir::new();
    let properties = format!("bootstrap.servers={}\nsecurity.protocol=SASL_PLAINTEXT\n", broker.address());
    cwd.save("klamm/prod.properties", properties);
    cwd.save("plain", "security.protocol=PLAINTEXT\n");
    let list = |flags: &[&str]| {
        run_in(
            &cwd,
            &[&["topics", "list", "-b", "@prod"], flags].concat(),
            &[("KLAMM_CLIENT_CONFIG", "plain")],
        )
        .code
    };
    assert_ne!(list(&[]), Some(0));
    assert_eq!(list(&["-F", "plain"]), Some(0));
    assert_eq!(list(&["-X", "security.protocol=PLAINTEXT"]), Some(0));
}

#[test]
fn the_credentials_of_a_clusters_registry_are_sent_only_to_that_registry() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let cwd = WorkingDir::new();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let registry = std::thread::spawn(move || {
        let response = |_| {
            let (mut stream, _) = listener.accept().unwrap();
            let head: String = BufReader::new(&stream)
                .lines()
                .map(Result::unwrap)
                .take_while(|line| !line.is_empty())
                .collect();
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n[]").unwrap();
            head.contains("Basic YW5uOnNlY3JldA==")
        };
        [0, 1, 2].map(response)
    });
    let properties =
        format!("bootstrap.servers=unix:none\nschema.registry.url={url}\nbasic.auth.user.info=ann:secret\n");
    cwd.save("klamm/prod.properties", properties);
    run_in(&cwd, &["schemas", "list", "-b", "@prod"], &[("KLAMM_SCHEMAS", "no url")]).succeeded();
    run_in(&cwd, &["schemas", "list", "-b", "@prod", "--schemas", &url], &[]).succeeded();
    run_in(&cwd, &["schemas", "list", "-F", "klamm/prod.properties"], &[]).succeeded();
    assert_eq!(registry.join().unwrap(), [true, false, true]);
}

#[test]
fn a_password_in_the_url_of_a_registry_is_not_printed() {
    let cwd = WorkingDir::new();
    cwd.save(
        "klamm/prod.properties",
        "bootstrap.servers=unix:none\nschema.registry.url=https://ann:sesame@registry\n",
    );
    let message = run_in(&cwd, &["schemas", "list", "-b", "@prod"], &[]).failed(2);
    assert!(message.contains("https://…@registry") && !message.contains("sesame"), "{message}");
}
