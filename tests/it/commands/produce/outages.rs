//! What `produce` says and does while its broker is away.

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use super::{LogDir, words};
use crate::support::ports::free_port;
use crate::support::{Process, Server, klamm};

fn produce(address: &str, flags: &str) -> Process {
    Process::with_input(
        klamm().args(["produce", "t", "--report", "-b", address]).args(words(flags)),
        "first\n",
    )
}

#[test]
fn every_outage_reports_its_wait_its_dropped_lines_and_its_end() {
    let (dir, address) = (LogDir::new(), format!("127.0.0.1:{}", free_port()));
    let serve = || Server::at(dir.0.path(), &["--listen", &address]);
    let mut broker = serve();
    let mut producer = produce(&address, "-X delivery.timeout.ms=5000 -X batch.num.messages=1");
    for lines in ["stdin:2 to stdin:31", "stdin:33 to stdin:62"] {
        producer.line();
        broker.stop_with(SIGKILL);
        producer.write(&"lost\n".repeat(30));
        producer.wait_for_log("waiting for the broker for up to 5s");
        producer.wait_for_log(&format!("dropped 30 lines, {lines}"));
        broker = serve();
        producer.write("kept\n");
        assert!(producer.wait_for_log("continuing after").ends_with("30 lines"));
    }
    assert!(producer.finish().failed(1).contains("60 of 63 records"));
    assert_eq!(dir.consume("t", "%v|"), "first|kept|kept|");
}

#[test]
fn wait_outlasts_a_late_broker_and_the_delivery_timeout_until_a_signal() {
    let (dir, address) = (LogDir::new(), format!("127.0.0.1:{}", free_port()));
    let mut producer =
        produce(&address, "--wait --timeout 1s -X delivery.timeout.ms=500 -X buffer.memory=1000");
    for count in [1, 500] {
        producer.wait_for_log("without a limit");
        let mut broker = Server::at(dir.0.path(), &["--listen", &address]);
        producer.lines(count);
        broker.stop_with(SIGKILL);
        producer.write(&"line\n".repeat(500));
    }
    producer.wait_for_log("without a limit");
    assert!(!producer.log().contains("dropped"));
    assert!(producer.stop_with(SIGTERM).failed(130).contains("500 of 1001 records"));
}

#[test]
fn errors_that_were_held_back_are_counted_and_later_ones_are_named() {
    let dir = LogDir::new();
    let mut producer =
        Process::with_input(&mut dir.command(&words("produce t -K :")), &"no key\n".repeat(25));
    producer.wait_for_log("and 5 more errors");
    producer.write("no key\n");
    producer.wait_for_log("stdin:26");
}
