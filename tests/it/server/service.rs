//! What service managers and container engines give a process: the journal, reloads, and their networks.

use std::process::Command;

use nix::sys::signal::Signal;

use crate::support::{KLAMM, Server, klamm, run};

/// klamm without a terminal, and with variables that a shell computes in its process.
fn with_variables(variables: &str) -> Command {
    let mut command = Command::new("setsid");
    let script = format!("exec env -i --default-signal=HUP {variables} \"$@\"");
    command.args(["sh", "-c", &script, "sh", KLAMM]);
    command
}

const JOURNAL: &str = "JOURNAL_STREAM=$(stat -L -c %d:%i /dev/stderr)";

#[test]
fn a_service_logs_with_priorities_and_survives_a_reload_without_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = with_variables(&format!("{JOURNAL} SYSTEMD_EXEC_PID=$$"));
    command.args(["serve", "--listen=127.0.0.1:0", "--set=super.users=User:a", "-d"]).arg(dir.path());
    let server = Server::of(&mut command);
    server.signal(Signal::SIGHUP);
    server.run(&["topics", "create", "t"]).succeeded();
    let log = server.stop();
    assert!(log.contains(" WARN ") && log.contains(" INFO "), "{log}");
    assert!(log.lines().all(|line| line.starts_with("<4>") == line.contains(" WARN ")), "{log}");
}

#[test]
fn errors_of_commands_have_a_priority_only_if_stderr_is_the_journal() {
    let dir = tempfile::tempdir().unwrap();
    for (variables, start) in [(JOURNAL, "<3>error: "), ("JOURNAL_STREAM=1:2", "error: ")] {
        for word in ["missing", "--no-such-flag"] {
            let message = run(with_variables(variables).args(["count", word, "-d"]).arg(dir.path())).err;
            assert!(message.starts_with(start), "{message}");
        }
    }
}

#[test]
fn an_explicit_ipv4_listener_that_is_advertised_by_ipv6_stays_and_gets_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let variables =
        [("KAFKA_LISTENERS", "PLAINTEXT://0.0.0.0:0"), ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://[::1]:0")];
    let server = Server::of(klamm().args(["serve", "--environment", "-d"]).arg(dir.path()).envs(variables));
    server.wait_for_log("(0.0.0.0:0) accepts only IPv4");
}
