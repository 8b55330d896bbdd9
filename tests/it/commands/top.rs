//! `klamm top`: JSON for programs, tables for pipes, and a terminal that is as it was afterwards.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::{Child, Stdio};

use nix::pty::{OpenptyResult, Winsize, openpty};
use nix::sys::signal::Signal;
use nix::sys::termios::{Termios, tcgetattr};

use crate::support::{Deadline, Server, klamm, send_signal};

#[test]
fn each_round_is_a_json_object() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "orders", "-p", "3"]).succeeded();
    let rounds = broker.run(&["top", "--json", "-c", "2", "-i", "100ms"]).json();
    assert_eq!(rounds.len(), 2);
    let round = &rounds[0];
    assert_eq!((&round["partitions"], &round["partitions_not_in_sync"]), (&3.into(), &0.into()), "{round}");
    assert_eq!(
        (&round["topics"][0]["topic"], &round["brokers"][0]["state"]),
        (&"orders".into(), &"up".into())
    );
    // Nothing was written between two rounds, and that is known.
    assert_eq!(round["records_per_second"], 0.0, "{round}");
}

#[test]
fn one_round_has_rates() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "orders"]).succeeded();
    // At its own pace: nobody knows how fast anything is before the second look.
    let round = &broker.run(&["top", "--json", "-c", "1"]).json()[0];
    let topic = &round["topics"][0];
    for rate in [&round["records_per_second"], &round["bytes_per_second"], &topic["records_per_second"]] {
        assert_eq!(*rate, 0.0, "{round}");
    }
}

#[test]
fn a_pipe_gets_tables_once() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "orders"]).succeeded();
    let stdout = broker.run(&["top", "-i", "100ms"]).succeeded();
    assert!(
        stdout.starts_with("BROKER  ADDRESS") && stdout.lines().any(|line| line.starts_with("orders ")),
        "{stdout}"
    );
}

/// `klamm top` in a terminal of its own.
struct Shown {
    child: Child,
    /// The end where a person sits.
    person: File,
    terminal: File,
    before: Termios,
    seen: String,
}

impl Shown {
    fn start(broker: &Server) -> Self {
        let size = Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 };
        let OpenptyResult { master, slave } = openpty(&size, None).unwrap();
        let end = || Stdio::from(slave.try_clone().unwrap());
        let before = tcgetattr(&slave).unwrap();
        let child = klamm()
            .args(["top", "-i", "100ms", "-b", broker.address()])
            .stdin(end())
            .stdout(end())
            .stderr(end())
            .spawn()
            .unwrap();
        Self { child, person: master.into(), terminal: slave.into(), before, seen: String::new() }
    }

    /// Reads until `text` has come.
    fn await_text(&mut self, text: &str) {
        let deadline = Deadline::new(text);
        let mut bytes = [0; 4096];
        while !self.seen.contains(text) {
            assert!(!deadline.has_passed(), "{text:?} is not in {:?}", self.seen);
            let count = self.person.read(&mut bytes).unwrap();
            self.seen += &String::from_utf8_lossy(&bytes[..count]);
        }
    }

    fn ends(mut self, code: i32) {
        self.await_text("\x1b[?1049l");
        assert_eq!(self.child.wait().unwrap().code(), Some(code));
        assert_eq!(tcgetattr(&self.terminal).unwrap(), self.before);
    }
}

#[test]
fn the_terminal_is_given_back_by_keys_and_by_signals() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "orders"]).succeeded();
    let mut shown = Shown::start(&broker);
    shown.await_text("orders");
    // Into the topic, and back.
    shown.person.write_all(b"\r").unwrap();
    shown.await_text("topic orders");
    shown.person.write_all(b"\x1bq").unwrap();
    shown.ends(0);
    for (signal, code) in [(Signal::SIGTERM, 0), (Signal::SIGINT, 130)] {
        let mut shown = Shown::start(&broker);
        shown.await_text("orders");
        send_signal(shown.child.id(), signal);
        shown.ends(code);
    }
}

#[test]
fn a_cluster_that_is_gone_is_reported() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "orders"]).succeeded();
    let mut shown = Shown::start(&broker);
    shown.await_text("orders");
    drop(broker);
    shown.await_text("no broker has responded since ");
    shown.person.write_all(b"q").unwrap();
    shown.ends(0);
}
