//! `klamm metrics` of a running broker: printed, and served to somebody who scrapes.

use std::io::{Read, Write};
use std::net::TcpStream;

use nix::sys::signal::Signal;

use crate::support::{Process, Server, klamm};

/// A broker with five records in `orders`, of which group `billing` has read two.
fn broker() -> Server {
    let broker = Server::start(&["--set", "group.initial.rebalance.delay.ms=0"]);
    let lines = broker.dir().join("lines");
    std::fs::write(&lines, "a\nb\nc\nd\ne\n").unwrap();
    broker.run(&["produce", "orders", "--timestamp", "-1h", lines.to_str().unwrap()]).succeeded();
    broker.run(&["consume", "orders", "-g", "billing", "-c", "2"]).succeeded();
    broker
}

/// The value of a sample.
fn value(page: &str, sample: &str) -> f64 {
    let line = page.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {sample} in {page}")).parse().unwrap()
}

#[test]
fn a_cluster_has_the_figures_of_kafka_exporter_and_lag_in_seconds() {
    let broker = broker();
    let page = broker.run(&["metrics", "--topic-config", "retention.ms,cleanup.policy"]).succeeded();
    let billing = r#"{consumergroup="billing",topic="orders",partition="0"}"#;
    let cluster_id = broker.run(&["cluster", "id"]).succeeded();
    for (sample, expected) in [
        (format!("klamm_exporter_info{{kafka_cluster_id=\"{}\"}}", cluster_id.trim()), 1.0),
        ("kafka_brokers".to_owned(), 1.0),
        (format!("kafka_broker_info{{id=\"1\",address=\"{}\"}}", broker.address()), 1.0),
        (r#"kafka_topic_partitions{topic="orders"}"#.to_owned(), 1.0),
        (r#"kafka_topic_partition_current_offset{topic="orders",partition="0"}"#.to_owned(), 5.0),
        (r#"kafka_topic_config{topic="orders",config="retention.ms"}"#.to_owned(), -1.0),
        (r#"kafka_topic_config_info{topic="orders",config="cleanup.policy",value="delete"}"#.to_owned(), 1.0),
        (format!("kafka_consumergroup_current_offset{billing}"), 2.0),
        (format!("kafka_consumergroup_lag{billing}"), 3.0),
        (r#"kafka_consumergroup_lag_sum{consumergroup="billing",topic="orders"}"#.to_owned(), 3.0),
        (r#"kafka_consumergroup_members{consumergroup="billing"}"#.to_owned(), 0.0),
    ] {
        assert_eq!(value(&page, &sample), expected, "{sample}");
    }
    let seconds = value(&page, &format!("klamm_consumergroup_lag_seconds{billing}"));
    assert!((3_600.0..3_700.0).contains(&seconds), "{seconds}");
    let some = broker.run(&["metrics", "--topics", "^__", "--exclude-groups", "ing$"]).succeeded();
    assert!(some.contains("__consumer_offsets") && !some.contains("orders") && !some.contains("billing"));
}

/// `klamm metrics --listen`.
struct Exporter {
    process: Process,
    address: String,
}

impl Exporter {
    fn start(bootstrap: &str) -> Self {
        let mut command = klamm();
        command.args(["metrics", "--listen", "127.0.0.1:0", "--timeout", "1s", "-b", bootstrap]);
        let process = Process::start(&mut command);
        let message = process.log_line();
        let address = message.trim().rsplit_once("http://").and_then(|(_, url)| url.strip_suffix("/metrics"));
        Self { address: address.unwrap_or_else(|| panic!("{message}")).to_owned(), process }
    }

    fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }
}

#[test]
fn a_scrape_has_the_figures_of_now_and_outlives_the_broker() {
    let broker = broker();
    let mut exporter = Exporter::start(broker.address());
    let end = r#"kafka_topic_partition_current_offset{topic="orders",partition="0"}"#;
    let first = exporter.get("/metrics");
    assert!(first.starts_with("HTTP/1.1 200 ") && first.contains("text/plain; version=0.0.4"), "{first}");
    assert_eq!(value(&first, end), 5.0);
    let lines = broker.dir().join("lines");
    broker.run(&["produce", "orders", lines.to_str().unwrap()]).succeeded();
    assert_eq!(value(&exporter.get("/metrics"), end), 10.0);
    drop(broker);
    let without = exporter.get("/metrics");
    assert!(without.starts_with("HTTP/1.1 503 ") && without.contains("no broker is available"), "{without}");
    assert!(exporter.get("/healthz").starts_with("HTTP/1.1 200 "));
    assert!(exporter.get("/other").starts_with("HTTP/1.1 404 "));
    exporter.process.stop_with(Signal::SIGTERM).succeeded();
}
