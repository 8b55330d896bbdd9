//! The pages of `klamm serve --metrics`, as Prometheus and supervisors read them.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use crate::support::{CommandOutput, Server, klamm, run};

/// What the scrape configuration adds to each series.
const OF_SCRAPES: &[&str] =
    &["namespace", "strimzi_io_cluster", "strimzi_io_name", "kubernetes_pod_name", "pod", "container", "job"];

/// A broker, and where its metrics are: as any other program finds them.
fn watched(arguments: &[&str]) -> (Server, String) {
    let broker = Server::start(&[&["--metrics", "127.0.0.1:0"], arguments].concat());
    let described = broker.run(&["configs", "get", "broker:1", "klamm.metrics.listener", "--json"]).json();
    let address = described[0]["value"].as_str().unwrap().to_owned();
    assert!(!address.ends_with(":0"), "{address}");
    (broker, address)
}

fn send_request(address: &str, request: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

pub fn get(address: &str, path: &str) -> (String, String) {
    let response = send_request(
        address,
        &format!("GET {path} HTTP/1.0\r\nHost: {address}\r\nConnection: close\r\n\r\n"),
    );
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split_whitespace().nth(1).unwrap().to_owned(), body.to_owned())
}

pub fn page(address: &str) -> String {
    let (status, page) = get(address, "/metrics");
    assert_eq!(status, "200");
    page
}

/// The value of one series, written as the page has it.
fn value(page: &str, series: &str) -> Option<f64> {
    let line = page.lines().find(|line| line.strip_prefix(series).is_some_and(|rest| rest.starts_with(' ')));
    line.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

/// The names and labels of a query that the page itself has to bring.
fn parse_query(query: &str) -> (&str, BTreeSet<&str>) {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let (before, after) = query.split_once('{').unwrap();
    let name = &before[before.rfind(|c| !is_name(c)).map_or(0, |at| at + 1)..];
    let (selectors, rest) = after.rsplit_once('}').unwrap();
    let selected = selectors.split(',').filter_map(|selector| selector.split(['=', '!']).next());
    let by = rest.split_once("by (").or_else(|| before.split_once("by(")).map(|(_, by)| by);
    let grouped = by.into_iter().flat_map(|by| by.split(')').next().unwrap().split(','));
    let labels = selected.chain(grouped).map(str::trim);
    (name, labels.filter(|label| !OF_SCRAPES.contains(label)).collect())
}

#[test]
fn every_series_that_dashboards_query_is_on_the_page() {
    let (broker, address) = watched(&[]);
    let dir = tempfile::tempdir().unwrap();
    let lines = dir.path().join("lines");
    fs::write(&lines, "one\ntwo\nthree\n").unwrap();
    broker.run(&["produce", "orders", lines.to_str().unwrap()]).succeeded();
    broker.run(&["consume", "orders", "-g", "readers", "-e", "-c", "2"]).succeeded();
    let page = page(&address);
    let table = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/dashboards.tsv");
    let table = fs::read_to_string(table).unwrap();
    let mut requested = 0;
    for row in table.lines().filter(|line| !line.starts_with('#')) {
        let [dashboard, query] = row.split('\t').collect::<Vec<_>>()[..] else { continue };
        let (name, labels) = parse_query(query);
        let has = |line: &str| {
            let Some(rest) = line.strip_prefix(name) else { return false };
            rest.starts_with(['{', ' ']) && labels.iter().all(|label| rest.contains(&format!("{label}=\"")))
        };
        assert!(page.lines().any(has), "{dashboard}: nothing for {name} by {labels:?}\n{page}");
        requested += 1;
    }
    assert!(requested > 40, "{requested}");
    for (series, expected) in [
        ("kafka_topic_partition_current_offset{topic=\"orders\",partition=\"0\"}", 3.0),
        ("kafka_server_brokertopicmetrics_messagesin_total{topic=\"orders\"}", 3.0),
        (
            "kafka_consumergroup_current_offset{consumergroup=\"readers\",topic=\"orders\",partition=\"0\"}",
            2.0,
        ),
        ("kafka_consumergroup_lag{consumergroup=\"readers\",topic=\"orders\",partition=\"0\"}", 1.0),
        ("kafka_consumergroup_lag_sum{consumergroup=\"readers\",topic=\"orders\"}", 1.0),
        ("kafka_consumergroup_members{consumergroup=\"readers\"}", 0.0),
        ("kafka_brokers", 1.0),
        ("kafka_topic_partitions{topic=\"orders\"}", 1.0),
        ("kafka_controller_kafkacontroller_activecontrollercount", 1.0),
        ("kafka_server_raftmetrics_current_leader", 1.0),
        ("kafka_server_raftmetrics_current_state{current_state=\"leader\"}", 1.0),
    ] {
        assert_eq!(value(&page, series), Some(expected), "{series}\n{page}");
    }
    assert!(value(&page, "klamm_request_seconds_count{api=\"Produce\"}") > Some(0.0));
    assert!(value(&page, "process_open_fds") > Some(0.0));
}

#[test]
fn a_deleted_topic_leaves_the_page_and_the_sum_stays() {
    let (broker, address) = watched(&[]);
    let dir = tempfile::tempdir().unwrap();
    let lines = dir.path().join("lines");
    fs::write(&lines, "one\ntwo\n").unwrap();
    broker.run(&["produce", "gone", lines.to_str().unwrap()]).succeeded();
    let sum = "kafka_server_brokertopicmetrics_messagesin_total";
    let before = value(&page(&address), sum);
    broker.run(&["topics", "delete", "gone", "--execute"]).succeeded();
    let page = page(&address);
    assert!(!page.contains("\"gone\""), "{page}");
    assert_eq!(value(&page, sum), before);
}

#[test]
fn sums_never_shrink_while_topics_are_deleted() {
    let (broker, address) = watched(&[]);
    let dir = tempfile::tempdir().unwrap();
    let lines = dir.path().join("lines");
    fs::write(&lines, "one\ntwo\n").unwrap();
    let topics: Vec<String> = (0..8).map(|number| format!("t{number}")).collect();
    topics
        .iter()
        .for_each(|topic| drop(broker.run(&["produce", topic, lines.to_str().unwrap()]).succeeded()));
    let is_over = AtomicBool::new(false);
    let sum = "kafka_server_brokertopicmetrics_messagesin_total";
    std::thread::scope(|scope| {
        let watching = scope.spawn(|| {
            let mut sums = Vec::new();
            while !is_over.load(Ordering::Relaxed) {
                sums.push(value(&page(&address), sum));
            }
            sums
        });
        let delete = |topic: &String| broker.run(&["topics", "delete", topic, "--execute"]);
        let deleted: Vec<CommandOutput> = topics.iter().map(delete).collect();
        is_over.store(true, Ordering::Relaxed);
        deleted.into_iter().for_each(|output| drop(output.succeeded()));
        let sums = watching.join().unwrap();
        assert!(sums.len() > 1 && sums.iter().all(|sum| *sum == sums[0]), "{sums:?}");
    });
}

#[test]
fn a_group_is_as_late_as_the_oldest_record_that_it_has_not_read() {
    const HOUR_MS: u128 = 3_600_000;
    let (broker, address) = watched(&[]);
    let dir = tempfile::tempdir().unwrap();
    let lines = dir.path().join("lines");
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let text = [3, 2, 1].map(|hours| format!("{} value\n", now_ms - hours * HOUR_MS)).concat();
    fs::write(&lines, text).unwrap();
    broker.run(&["produce", "orders", lines.to_str().unwrap(), "-f", "%T %v\\n"]).succeeded();
    for count in ["1", "2", "3"] {
        broker.run(&["consume", "orders", "-g", count, "-e", "-c", count]).succeeded();
    }
    // The second page has it from the first.
    for _ in 0..2 {
        let page = page(&address);
        for (group, hours) in [("1", 2.0), ("2", 1.0), ("3", 0.0)] {
            let series = format!("consumergroup=\"{group}\",topic=\"orders\",partition=\"0\"");
            let seconds = value(&page, &format!("klamm_consumergroup_lag_seconds{{{series}}}"));
            assert_eq!(seconds.map(|seconds| (seconds / 3_600.0).floor()), Some(hours), "{page}");
        }
    }
}

#[test]
fn a_standalone_node_names_its_cluster_and_has_a_leader() {
    let (broker, address) = watched(&[]);
    let cluster_id = broker.run(&["cluster", "id"]).succeeded();
    let info = format!("klamm_node_info{{kafka_cluster_id=\"{}\",kafka_node_id=\"1\"}}", cluster_id.trim());
    let page = page(&address);
    assert_eq!([value(&page, &info), value(&page, "klamm_quorum_has_leader")], [Some(1.0); 2], "{page}");
}

#[test]
fn a_port_in_use_leads_to_the_flag_that_names_it() {
    let (broker, address) = watched(&[]);
    let dir = tempfile::tempdir().unwrap();
    for (arguments, flag) in [
        (["--listen", "127.0.0.1:0", "--metrics", &address], "(--metrics HOST:PORT)"),
        (["--listen", broker.address(), "--metrics", "127.0.0.1:0"], "(--listen HOST:PORT)"),
    ] {
        let message = run(klamm().args(["serve", "-d"]).arg(dir.path()).args(arguments)).failed(1);
        assert!(message.contains("already in use") && message.contains(flag), "{message}");
    }
}

#[test]
fn supervisors_learn_whether_the_broker_serves() {
    let (_broker, address) = watched(&[]);
    assert_eq!(get(&address, "/health"), ("200".to_owned(), "healthy\n".to_owned()));
    assert_eq!(get(&address, "/ready"), ("200".to_owned(), "ready\n".to_owned()));
    assert_eq!(get(&address, "/").0, "404");
    let head = send_request(&address, "HEAD /metrics HTTP/1.1\r\n\r\n");
    assert!(head.starts_with("HTTP/1.1 200 ") && head.ends_with("\r\n\r\n"), "{head}");
    assert!(send_request(&address, "DELETE /metrics HTTP/1.1\r\n\r\n").starts_with("HTTP/1.1 405 "));
}

#[test]
fn clients_that_send_no_request_cost_the_broker_nothing() {
    let (broker, address) = watched(&[]);
    let idle: Vec<TcpStream> = (0..200).map(|_| TcpStream::connect(&address).unwrap()).collect();
    broker.run(&["topics", "create", "t"]).succeeded();
    drop(idle);
    assert!(page(&address).contains("topic=\"t\""));
}

#[test]
fn a_record_that_is_archived_without_its_dead_letter_is_counted() {
    let (broker, address) = watched(&["--topic", "jobs:1", "--topic", "dlq.jobs:1"]);
    broker.run(&["configs", "set", "group:g", "errors.deadletterqueue.topic.name=dlq.jobs"]).succeeded();
    let jobs = broker.dir().join("lines");
    fs::write(&jobs, "exit 0\nexit 2\n").unwrap();
    broker.run(&["produce", "jobs", jobs.to_str().unwrap()]).succeeded();
    run(klamm().args([
        "work",
        "jobs",
        "-g",
        "g",
        "-e",
        "--allow-all-failures",
        "-b",
        broker.address(),
        "--",
        "sh",
    ]));
    let dropped = || value(&get(&address, "/metrics/broker").1, "klamm_dead_letters_dropped_total");
    assert_eq!((0..1_000).find_map(|_| dropped().filter(|count| *count > 0.0)), Some(1.0));
    assert_eq!(get(&address, "/metrics/clients"), ("200".to_owned(), String::new()));
}
