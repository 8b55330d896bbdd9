//! The real program as a process: killed under load, stopped in order, started where it cannot start.

use std::collections::VecDeque;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_storage::{Disk as _, FileKind};
use nix::sys::signal::Signal;
use tokio::net::UnixStream;

use crate::support::in_process::{Client, TestBroker, batch, idempotent, name_of, produce_request};
use crate::support::{KLAMM, Server, klamm, run};

fn serve_command(mut program: Command, dir: &Path, extra: &[&str]) -> Command {
    program.args(["serve", "-d"]).arg(dir).args(extra).env_remove("KLAMM_BOOTSTRAP").env("KLAMM_LOG", "warn");
    program
}

fn socket_of(dir: &Path) -> PathBuf {
    dir.with_extension("socket")
}

fn serve(dir: &Path) -> Server {
    serve_by(klamm(), dir)
}

fn serve_by(program: Command, dir: &Path) -> Server {
    Server::of(&mut serve_command(program, dir, &["--listen", &format!("unix:{}", socket_of(dir).display())]))
}

/// With SIGHUP as `env` sets it up (`--default-signal=HUP`, `--ignore-signal=HUP`).
fn serve_with_hangup(dir: &Path, hangup: &str) -> Server {
    let mut program = Command::new("env");
    program.args([hangup, KLAMM]);
    serve_by(program, dir)
}

async fn connect(dir: &Path) -> Client {
    Client::over(UnixStream::connect(socket_of(dir)).await.unwrap())
}

fn random() -> u64 {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).unwrap();
    u64::from_le_bytes(bytes)
}

/// What a producer has sent and heard.
#[derive(Default)]
struct Sent {
    next: u32,
    pending: VecDeque<u32>,
    acknowledged: Vec<(u32, i64)>,
}

impl Sent {
    async fn send(&mut self, client: &mut Client, topic: &str, producer: Option<i64>, number: u32) {
        let value = number.to_be_bytes();
        let records = match producer {
            Some(id) => idempotent((id, 0), number as i32, &[&value]),
            None => batch([&value[..]]),
        };
        client.send(9, &produce_request(topic, 0, -1, records)).await;
    }

    /// Produces until the broker dies, with as many requests under way as it knows duplicates of an idempotent
    /// producer: five.
    async fn produce(&mut self, mut client: Client, topic: &str, producer: Option<i64>) {
        for number in self.pending.clone() {
            self.send(&mut client, topic, producer, number).await;
        }
        loop {
            while self.pending.len() < 5 {
                let number = self.next;
                self.next += 1;
                self.pending.push_back(number);
                self.send(&mut client, topic, producer, number).await;
            }
            let Some(response) = client.try_receive::<ProduceRequest>().await else { return };
            let reply = &response.responses[0].partition_responses[0];
            assert_eq!(reply.error_code, 0, "{}: {:?}", name_of(reply.error_code), reply.error_message);
            self.acknowledged.push((self.pending.pop_front().unwrap(), reply.base_offset));
        }
    }
}

#[tokio::test]
async fn what_was_acknowledged_is_there_after_kill_9_in_order_and_once() {
    let seed = random();
    let root = tempfile::tempdir().unwrap();
    eprintln!("seed {seed}");
    let dir = root.path().join("data");
    let mut server = serve(&dir);
    let mut client = connect(&dir).await;
    client.create_topic("plain", 1, &[("segment.bytes", "1048576")]).await;
    client.create_topic("once", 1, &[("segment.bytes", "1048576")]).await;
    let request = InitProducerIdRequest { transactional_id: None, ..InitProducerIdRequest::default() };
    let producer = client.call(4, &request).await.producer_id;
    let mut plain = Sent::default();
    let mut once = Sent::default();
    for round in 0..5 {
        let to_plain = connect(&dir).await;
        let to_once = connect(&dir).await;
        let pause = Duration::from_millis((seed >> (round * 8)) % 250 + 20);
        let killer = async {
            tokio::time::sleep(pause).await;
            server.signal(Signal::SIGKILL);
        };
        // A request that is not answered may or may not be in the log: the plain producer forgets it.
        plain.pending.clear();
        tokio::join!(
            plain.produce(to_plain, "plain", None),
            once.produce(to_once, "once", Some(producer)),
            killer
        );
        server.wait();
        server = serve(&dir);
    }
    let mut client = connect(&dir).await;
    let mut last = connect(&dir).await;
    for number in once.pending.clone() {
        once.send(&mut last, "once", Some(producer), number).await;
        assert_eq!(last.receive::<ProduceRequest>().await.responses[0].partition_responses[0].error_code, 0);
    }
    let number = |value: &[u8]| u32::from_be_bytes(value.try_into().unwrap());
    let read = client.read_all("once", 0).await;
    let numbers: Vec<u32> = read.iter().map(|(_, value)| number(value)).collect();
    assert_eq!(numbers, (0..once.next).collect::<Vec<_>>(), "each once, in order");
    let read = client.read_all("plain", 0).await;
    assert!(read.windows(2).all(|pair| number(&pair[0].1) < number(&pair[1].1)), "in order");
    for (sent, offset) in &plain.acknowledged {
        let at = read.binary_search_by_key(offset, |(offset, _)| *offset).expect("an acknowledged offset");
        assert_eq!(number(&read[at].1), *sent);
    }
    assert!(plain.acknowledged.len() > 50 && once.acknowledged.len() > 50, "there was load");
}

#[tokio::test]
async fn a_clean_restart_reads_only_the_ends_of_the_logs() {
    let mut broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 4, &[]).await;
    for partition in 0..4 {
        for _ in 0..50 {
            client.produce("t", partition, batch([&[1; 2_000][..]])).await;
        }
    }
    broker.restart().await;
    let read = broker.disk.stats().of(FileKind::Log).bytes_read.load(std::sync::atomic::Ordering::Relaxed);
    assert!(read <= 4 * 16_384, "{read} of 400,000 bytes of .log files");
    assert_eq!(broker.connect().read_all("t", 3).await.len(), 50);
}

#[test]
fn sigterm_leaves_a_clean_directory_and_exit_0() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let mut server = serve(&dir);
    assert!(server.ready_line().starts_with("ready node=1 listener=unix:"), "{}", server.ready_line());
    server.signal(Signal::SIGTERM);
    assert_eq!(server.wait().code, Some(0));
    assert!(dir.join(".kafka_cleanshutdown").exists());
    assert!(!socket_of(&dir).exists());
    let mut server = serve(&dir);
    assert!(!dir.join(".kafka_cleanshutdown").exists(), "a running broker's directory is not clean");
    server.signal(Signal::SIGINT);
    assert_eq!(server.wait().code, Some(130));
    assert!(dir.join(".kafka_cleanshutdown").exists());
}

#[test]
fn systemd_is_notified_when_the_broker_is_ready_and_when_it_stops() {
    let dir = tempfile::tempdir().unwrap();
    let location = dir.path().join("notify");
    let systemd = UnixDatagram::bind(&location).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let expect_notification = |message: &str| {
        let mut notification = [0; 64];
        let length = systemd.recv(&mut notification).unwrap();
        assert_eq!(&notification[..length], message.as_bytes());
    };
    let mut program = klamm();
    program.env("NOTIFY_SOCKET", &location);
    let mut server = serve_by(program, &dir.path().join("data"));
    expect_notification("READY=1");
    server.signal(Signal::SIGTERM);
    expect_notification("STOPPING=1");
    assert_eq!(server.wait().code, Some(0));
}

#[tokio::test]
async fn a_terminal_that_closes_stops_the_broker_in_order_unless_it_was_started_to_ignore_that() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let mut server = serve_with_hangup(&dir, "--default-signal=HUP");
    server.signal(Signal::SIGHUP);
    assert_eq!(server.wait().code, Some(0));
    assert!(dir.join(".kafka_cleanshutdown").exists());
    let mut server = serve_with_hangup(&dir, "--ignore-signal=HUP");
    server.signal(Signal::SIGHUP);
    connect(&dir).await.create_topic("t", 1, &[]).await;
    server.signal(Signal::SIGTERM);
    assert_eq!(server.wait().code, Some(0));
}

#[tokio::test]
async fn signals_repeated_while_it_stops_change_nothing_and_a_kill_is_recovered_in_one_line() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let mut server = serve(&dir);
    let mut client = connect(&dir).await;
    client.create_topic("t", 2, &[]).await;
    for value in [&b"one"[..], b"two"] {
        client.produce("t", 0, batch([value])).await;
    }
    drop(client);
    for _ in 0..5 {
        server.signal(Signal::SIGTERM);
    }
    assert_eq!(server.wait().code, Some(0));
    assert!(dir.join(".kafka_cleanshutdown").exists());

    let recovered = |log: &str| log.lines().filter(|line| line.contains("recovered after")).count();
    let log_until = |end: Signal| {
        Server::at(&dir, &["--listen", &format!("unix:{}", socket_of(&dir).display())]).stop_with(end).err
    };
    let log = log_until(Signal::SIGKILL);
    assert_eq!(recovered(&log), 0, "{log}");
    let log = log_until(Signal::SIGTERM);
    assert_eq!(recovered(&log), 1, "{log}");
    assert!(log.contains("142B in 2 segments of 2 logs checked, nothing truncated in "), "{log}");
    assert!(!log.contains("conflicting leader epochs"), "{log}");
}

fn failed_start(dir: &Path, extra: &[&str]) -> (Option<i32>, String) {
    let output = run(&mut serve_command(klamm(), dir, extra));
    (output.code, output.err)
}

#[test]
fn a_failed_start_reports_its_cause() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let server = serve(&dir);
    let (code, message) = failed_start(&dir, &["--listen", "127.0.0.1:0"]);
    assert_eq!(code, Some(1));
    assert!(message.contains("data is in use by another broker"), "{message}");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let (code, message) = failed_start(&root.path().join("other"), &["--listen", &address]);
    assert_eq!(code, Some(1));
    assert!(message.contains(&address) && message.contains("in use"), "{message}");
    drop(server);
    let (code, message) = failed_start(&dir, &["--node", "7"]);
    assert_eq!(code, Some(1));
    assert!(message.contains("node 1") && message.contains('7'), "{message}");
    for wrong in [&["--set", "no.such.key=1"][..], &["--listen", "nonsense"], &["--set", "num.partitions=x"]]
    {
        let (code, message) = failed_start(&dir, wrong);
        assert_eq!(code, Some(2), "{wrong:?}: {message}");
    }
    let meta = dir.join("meta.properties");
    let newer = std::fs::read_to_string(&meta).unwrap().replace("version=1", "version=9");
    std::fs::write(&meta, newer).unwrap();
    let (code, message) = failed_start(&dir, &[]);
    assert_eq!(code, Some(1));
    assert!(message.contains("meta.properties") && message.contains('9'), "{message}");
}

#[test]
fn a_tls_hello_on_a_plain_port_costs_one_log_line() {
    let dir = tempfile::tempdir().unwrap();
    let server =
        Server::of(&mut serve_command(klamm(), &dir.path().join("data"), &["--listen", "127.0.0.1:0"]));
    let mut stream = TcpStream::connect(server.address()).unwrap();
    stream.write_all(&[0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03]).unwrap();
    assert!(!matches!(stream.read(&mut [0]), Ok(1..)));
    let log = server.stop();
    assert_eq!(log.lines().count(), 1, "{log}");
    assert!(log.contains("TLS") && log.contains("127.0.0.1"), "{log}");
}
