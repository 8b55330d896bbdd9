//! `serve` admits everybody only on purpose: not by a flag that is missing, and not by `--listen`.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::SystemTime;

use klamm_config::STANDARD_AUTHORIZER;
use klamm_storage::checkpoint::SECURED_BY_FILE;
use tempfile::TempDir;

use crate::support::ports::free_port;
use crate::support::{Server, klamm, run};

const LISTEN: &str = "--listen 127.0.0.1:0";
const OPEN: &str = "--set listeners=PLAINTEXT://127.0.0.1:0";

/// A working directory, with the log directory `d`.
struct Site(TempDir);

impl Site {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn served_with(flags: &str) -> Self {
        let site = Self::new();
        site.serve(&format!("{LISTEN} --topic t {flags}")).stop();
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = klamm();
        command.current_dir(self.0.path()).args(line.split_whitespace());
        command
    }

    fn serve(&self, flags: &str) -> Server {
        Server::of(&mut self.command(&format!("serve -d d {flags}")))
    }

    /// The message of a start that changes nothing.
    #[track_caller]
    fn refusal(&self, flags: &str) -> String {
        let before = self.files();
        let mut server = Server::launch(&mut self.command(&format!("serve -d d {flags}")));
        assert!(!server.becomes_ready(), "{flags}");
        let message = server.finish().failed(2);
        assert_eq!(self.files(), before, "{flags}");
        message
    }

    fn files(&self) -> BTreeMap<PathBuf, SystemTime> {
        let entries = [self.path(""), self.path("d")].into_iter().flat_map(fs::read_dir).flatten().flatten();
        entries.map(|entry| (entry.path(), entry.metadata().unwrap().modified().unwrap())).collect()
    }

    /// The topics that a client without a login sees.
    fn topics_with(&self, flags: &str) -> String {
        let server = self.serve(flags);
        let topics = server.run(&["topics", "list"]).succeeded();
        server.stop();
        topics
    }

    fn add_acl(&self) {
        run(&mut self.command("acls allow bert consume topic:t group:g -d d")).succeeded();
    }
}

#[test]
fn a_start_with_less_is_refused_and_its_remedy_opens_the_directory_for_that_start() {
    let site = Site::served_with("--tls --user anna");
    run(&mut site.command("topics create by-command -d d")).succeeded();
    for (flags, missing) in [("", "--tls and --user,"), ("--tls=other", "--user,"), ("--user anna", "--tls,")]
    {
        let message = site.refusal(&format!("{LISTEN} {flags}"));
        assert!(message.contains(&format!("d has been served with {missing}")), "{message}");
    }
    // The default listener of the image is no request for an open one.
    site.refusal("--environment");
    site.refusal(&format!("{OPEN} {LISTEN}"));
    let message = site.refusal(LISTEN);
    assert_eq!(site.topics_with(message.split('\'').nth(1).unwrap()), "by-command\nt\n");
    site.refusal(LISTEN);
    site.serve(&format!("{LISTEN} --tls --user bert")).stop();
    fs::write(site.path("d").join(SECURED_BY_FILE), "").unwrap();
    assert_eq!(site.topics_with(LISTEN), "by-command\nt\n");
}

#[test]
fn each_disk_remembers_the_flags() {
    let site = Site::served_with("-d second --user anna");
    for name in [SECURED_BY_FILE, "client.properties"] {
        fs::remove_file(site.path("d").join(name)).unwrap();
    }
    site.refusal(&format!("{LISTEN} -d second"));
}

#[test]
fn the_files_of_an_earlier_release_show_its_flags() {
    for (flags, less, missing) in [
        ("--user anna", "", "--user,"),
        ("--tls", "", "--tls,"),
        ("--tls=tls --user anna", "", "--tls and --user,"),
        ("--tls=tls", "", "--tls,"),
        ("--tls=tls --user anna", "--tls=tls", "--user,"),
    ] {
        let site = Site::served_with(flags);
        fs::remove_file(site.path("d").join(SECURED_BY_FILE)).unwrap();
        let message = site.refusal(&format!("{LISTEN} {less}"));
        assert!(message.contains(&format!("served with {missing}")), "{flags}: {message}");
        site.serve(&format!("{LISTEN} {flags}")).stop();
    }
}

#[test]
fn acls_are_enforced_without_the_flag_that_gave_the_authorizer_also_with_a_file() {
    for flags in ["--user anna", &format!("--set authorizer.class.name={STANDARD_AUTHORIZER}")] {
        let site = Site::served_with(flags);
        site.add_acl();
        fs::write(site.path("file"), "listeners=PLAINTEXT://127.0.0.1:0").unwrap();
        for _ in 0..2 {
            assert_eq!(site.topics_with("--config file"), "", "{flags}");
        }
        assert_eq!(site.topics_with("--config file --set authorizer.class.name="), "t\n");
    }
}

#[test]
fn a_file_without_an_authorizer_keeps_its_meaning_where_no_flag_gave_one() {
    let site = Site::served_with("");
    site.add_acl();
    fs::write(site.path("file"), "listeners=PLAINTEXT://127.0.0.1:0").unwrap();
    assert_eq!(site.topics_with("--config file"), "t\n");
    assert!(!site.path("d").join(SECURED_BY_FILE).exists());
}

#[test]
fn listeners_with_a_login_do_not_replace_the_authorizer_of_user() {
    let site = Site::new();
    let listeners =
        "--set listeners=SASL_PLAINTEXT://127.0.0.1:0 --set sasl.enabled.mechanisms=SCRAM-SHA-512";
    site.serve(&format!("{listeners} --user anna")).stop();
    assert!(site.refusal(listeners).contains("set authorizer.class.name"));
    site.serve(&format!("{listeners} --set authorizer.class.name={STANDARD_AUTHORIZER}")).stop();
}

#[test]
fn a_node_that_is_only_a_controller_needs_its_flags_too() {
    let site = Site::new();
    let node = format!("--node 1 --quorum 1@127.0.0.1:{} --set process.roles=controller", free_port());
    site.serve(&format!("{node} --tls=tls --user anna")).stop();
    assert!(site.refusal(&format!("{node} --tls=tls")).contains("served with --user,"));
    assert!(site.refusal(&format!("{node} --user anna")).contains(": > d/secured-by"));
}

#[test]
fn listen_beyond_the_loopback_needs_authentication() {
    let authorizer = format!("--set authorizer.class.name={STANDARD_AUTHORIZER}");
    for flags in
        ["--listen 0.0.0.0:0", "--listen :0 --tls", &format!("{LISTEN} --listen [::]:0 {authorizer}")]
    {
        let site = Site::new();
        let message = site.refusal(flags);
        assert!(message.contains("--user NAME") && message.contains("'--set listeners="), "{message}");
        assert!(!site.path("d").exists());
    }
    let sasl = "--set listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT --set sasl.enabled.mechanisms=SCRAM-SHA-512";
    for flags in ["--user anna", "--tls --set ssl.client.auth=required", sasl] {
        Site::new().serve(&format!("--listen 0.0.0.0:0 {flags}")).stop();
    }
    Site::new().serve("--listen unix:socket --listen localhost:0").stop();

    let quorum = "--node 1 --quorum 1@0.0.0.0:1,2@127.0.0.1:2 --set sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512";
    let message = Site::new().refusal(&format!("--listen 0.0.0.0:0 {sasl} {quorum}"));
    assert!(message.contains("the controller listener of --quorum"), "{message}");
}
