//! Commands against a broker behind a proxy that has the APIs and limits of Azure Event Hubs.

use std::io::{self, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use klamm_protocol::frame::{self, RequestHeader};
use klamm_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
use klamm_protocol::{ApiKey, Decoder};

use crate::support::frames::{read_frame, write_frame};
use crate::support::ports::free_port;
use crate::support::{CommandOutput, Process, Server, eventually_blocking, klamm, run_with_input};

/// The API keys of its standard tier, with their highest versions.
#[rustfmt::skip]
const APIS: [(i16, i16); 22] = [
    (0, 7), (1, 6), (2, 2), (3, 5), (8, 3), (9, 3), (10, 1), (11, 4), (12, 1), (13, 1), (14, 1), (15, 1), (16, 1), (17, 1),
    (18, 3), (19, 2), (20, 2), (22, 1), (23, 0), (32, 2), (37, 1), (42, 0),
];
const REQUEST_BYTES: usize = 1_046_528;

#[derive(Default)]
struct Counts {
    connections: AtomicUsize,
    /// The connections with a lower number get no more responses.
    silent_below: AtomicUsize,
    /// The requests that were too large, or were sent on such a connection.
    lost: AtomicUsize,
}

struct Hubs {
    broker: Server,
    address: String,
    counts: Arc<Counts>,
}

impl Hubs {
    fn start(request_bytes_max: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let behind = format!("127.0.0.1:{}", free_port());
        let broker = Server::configured(
            tempfile::tempdir().unwrap(),
            &[
                "--listen",
                &behind,
                "--advertise",
                &address,
                "--topic",
                "t:16",
                "--set",
                "group.initial.rebalance.delay.ms=0",
            ],
        );
        let counts = Arc::<Counts>::default();
        let weak = Arc::downgrade(&counts);
        thread::spawn(move || {
            for (client, counts) in listener.incoming().map_while(|it| it.ok().zip(weak.upgrade())) {
                let broker = TcpStream::connect(&behind).unwrap();
                thread::spawn(move || {
                    drop(relay(&client, &broker, request_bytes_max, &counts));
                    drop([client, broker].map(|it| it.shutdown(Shutdown::Both)));
                });
            }
        });
        Self { broker, address, counts }
    }

    fn run(&self, line: &str, input: &str) -> CommandOutput {
        run_with_input(klamm().args(line.split(' ')).env("KLAMM_BOOTSTRAP", &self.address), input)
    }
}

fn relay(mut client: &TcpStream, broker: &TcpStream, bytes_max: usize, counts: &Counts) -> io::Result<()> {
    let number = counts.connections.fetch_add(1, Ordering::SeqCst);
    let (mut from, mut to) = (broker.try_clone()?, client.try_clone()?);
    thread::spawn(move || io::copy(&mut from, &mut to));
    loop {
        let request = read_frame(client)?;
        let header = RequestHeader::decode(&mut Decoder::new(request.clone().into())).unwrap();
        if request.len() > bytes_max || number < counts.silent_below.load(Ordering::SeqCst) {
            counts.lost.fetch_add(1, Ordering::SeqCst);
            return Ok(());
        } else if request[..2] == ApiKey::ApiVersions.key().to_be_bytes() {
            let api = |(api_key, max_version)| ApiVersion { api_key, max_version, ..Default::default() };
            let response = ApiVersionsResponse { api_keys: APIS.map(api).into(), ..Default::default() };
            let version = i16::from_be_bytes([request[2], request[3]]);
            let pieces =
                frame::encode_response(header.correlation_id, ApiKey::ApiVersions, version, &response);
            client.write_all(&frame::join(&pieces.unwrap()).unwrap())?;
        } else {
            write_frame(broker, &request)?;
        }
    }
}

fn keyed_lines(count: usize) -> String {
    (0..count).map(|number| format!("{number}:{number:0300}\n")).collect()
}

#[test]
fn requests_stay_below_the_limit_and_shrink_for_a_lower_one() {
    for (bytes_max, flags) in [
        (REQUEST_BYTES, "batch.size=262144"),
        (REQUEST_BYTES, "batch.size=2000000"),
        (300_000, "batch.size=262144"),
    ] {
        let hubs = Hubs::start(bytes_max);
        hubs.run(&format!("produce t -K : -X linger.ms=5000 -X {flags}"), &keyed_lines(60_000)).succeeded();
        assert_eq!(hubs.run("count t", "").succeeded(), "60000\n");
        assert!(bytes_max < REQUEST_BYTES || hubs.counts.lost.load(Ordering::SeqCst) == 0, "{flags}");
    }
}

#[test]
fn a_connection_that_has_been_idle_is_replaced_before_its_next_use() {
    let hubs = Hubs::start(REQUEST_BYTES);
    let mut command = klamm();
    command.args([
        "produce",
        "t",
        "-X",
        "connections.max.idle.ms=200",
        "-X",
        "linger.ms=500",
        "-b",
        &hubs.address,
    ]);
    let mut producer = Process::with_input(&mut command, "first\n");
    eventually_blocking("it is stored", || hubs.run("count t", "").out == "1\n");
    hubs.counts.silent_below.store(hubs.counts.connections.load(Ordering::SeqCst), Ordering::SeqCst);
    producer.write("second\n");
    eventually_blocking("it is stored", || hubs.run("count t", "").out == "2\n");
    assert_eq!((producer.finish().err, hubs.counts.lost.load(Ordering::SeqCst)), (String::new(), 0));
}

#[test]
fn commands_give_what_they_can_or_refuse_before_they_change_anything() {
    let hubs = Hubs::start(REQUEST_BYTES);
    let dir = tempfile::tempdir().unwrap();
    let (backup, file) = (dir.path().join("backup"), dir.path().join("app.log"));
    std::fs::write(&file, "line\n").unwrap();
    let run = |line: &str| {
        hubs.run(
            &line.replace("BACKUP", backup.to_str().unwrap()).replace("FILE", file.to_str().unwrap()),
            "a\nb\n",
        )
    };
    for line in [
        "produce t",
        "backup BACKUP",
        "produce t",
        "backup BACKUP",
        "verify --against BACKUP",
        "consume t -g g -c 1",
        "groups describe g",
        "topics describe t",
        "topics list -l",
        "top -c 1",
        "metrics",
        "cluster nodes",
        "check",
    ] {
        let output = run(line);
        assert_eq!(output.code, Some(0), "{line}: {output:?}");
    }
    for (line, cause) in [
        ("restore BACKUP t --as new --execute", "IncrementalAlterConfigs"),
        ("produce new --resume FILE", "transactions"),
        ("produce new --transactional-id x", "transactions"),
        ("pipe t new -g p -e -- cat", "transactions"),
    ] {
        assert!(run(line).failed(1).contains(cause), "{line}");
        assert_eq!(hubs.run("topics list --internal", "").succeeded(), "__consumer_offsets\nt\n", "{line}");
    }
    hubs.broker.stop();
}
