//! Commands against a broker behind a proxy that refuses logins as Amazon MSK does.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use klamm_protocol::frame::{self, RequestHeader};
use klamm_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use klamm_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use klamm_protocol::{ApiKey, Decoder, ErrorCode, Message};
use nix::sys::signal::Signal;
use parking_lot::Mutex;

use crate::support::frames::{read_frame, write_frame};
use crate::support::ports::free_port;
use crate::support::{Process, Server, eventually_blocking, klamm, run, run_with_input};

const LOGIN: &str = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=a -X sasl.password=b \
                     -X retry.backoff.ms=10 -X retry.backoff.max.ms=50";
const SHORT_SESSION_MS: i64 = 200;
const DENIED: &str = "[7c1d]: Access denied";

#[derive(Default)]
struct Logins {
    /// The reasons for which the next first logins are refused.
    refusals: Mutex<VecDeque<&'static str>>,
    is_revoked: AtomicBool,
    attempts: AtomicUsize,
    /// Connections that have been used for more than metadata, and then asked for a new session.
    refused_renewals: AtomicUsize,
}

struct Managed {
    broker: Server,
    address: String,
    logins: Arc<Logins>,
}

impl Managed {
    /// No session is renewed. Those of 0 ms do not end.
    fn start(session_ms: i64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let behind = format!("127.0.0.1:{}", free_port());
        let flags = format!(
            "--listen {behind} --advertise {address} --topic t --set group.initial.rebalance.delay.ms=0"
        );
        let broker = Server::configured(tempfile::tempdir().unwrap(), &Vec::from_iter(flags.split(' ')));
        let logins = Arc::<Logins>::default();
        let weak = Arc::downgrade(&logins);
        thread::spawn(move || {
            for (client, logins) in listener.incoming().map_while(|it| it.ok().zip(weak.upgrade())) {
                let behind = behind.clone();
                thread::spawn(move || relay(&client, &TcpStream::connect(behind)?, session_ms, &logins));
            }
        });
        Self { broker, address, logins }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = klamm();
        let (line, program) = line.split_once(" -- ").map_or((line, None), |(line, it)| (line, Some(it)));
        command.args(line.split(' ')).args(LOGIN.split(' ')).args(["-b", &self.address]);
        command.args(program.into_iter().flat_map(|program| ["--", program]));
        command
    }

    fn stored(&self, topic: &str) -> String {
        self.broker.read(&["consume", topic, "-e"]).out
    }

    fn wait_for_refused_renewals(&self, count: usize) {
        let refused = || self.logins.refused_renewals.load(Ordering::SeqCst);
        let before = refused();
        eventually_blocking("renewals are refused", || refused() >= before + count);
    }
}

/// Like Kafka, it handles one request at a time, and closes the connection after a refusal.
fn relay(client: &TcpStream, broker: &TcpStream, session_ms: i64, logins: &Logins) -> io::Result<()> {
    let (mut is_logged_in, mut is_used) = (false, false);
    loop {
        let request = read_frame(client)?;
        let header = RequestHeader::decode(&mut Decoder::new(request.clone().into())).unwrap();
        match ApiKey::from_key(header.api_key).unwrap() {
            ApiKey::SaslHandshake => respond(client, &header, &SaslHandshakeResponse::default())?,
            ApiKey::SaslAuthenticate => {
                logins.attempts.fetch_add(1, Ordering::SeqCst);
                let refusal = if is_logged_in {
                    logins.refused_renewals.fetch_add(usize::from(is_used), Ordering::SeqCst);
                    Some("Cannot change principals during re-authentication")
                } else if logins.is_revoked.load(Ordering::SeqCst) {
                    Some(DENIED)
                } else {
                    logins.refusals.lock().pop_front()
                };
                let mut response = SaslAuthenticateResponse::default();
                if let Some(why) = refusal {
                    response.error_code = ErrorCode::SaslAuthenticationFailed.code();
                    response.error_message = Some(why.into());
                    return respond(client, &header, &response);
                }
                is_logged_in = true;
                response.session_lifetime_ms = session_ms;
                respond(client, &header, &response)?;
            }
            key => {
                is_used |= !matches!(key, ApiKey::ApiVersions | ApiKey::Metadata);
                write_frame(broker, &request)?;
                write_frame(client, &read_frame(broker)?)?;
            }
        }
    }
}

fn respond(mut client: &TcpStream, header: &RequestHeader, response: &impl Message) -> io::Result<()> {
    let key = ApiKey::from_key(header.api_key).unwrap();
    let pieces = frame::encode_response(header.correlation_id, key, header.api_version, response);
    client.write_all(&frame::join(&pieces.unwrap()).unwrap())
}

#[test]
fn running_commands_outlast_refused_renewals_and_copy_each_record_once() {
    let managed = Managed::start(SHORT_SESSION_MS);
    let backup = tempfile::tempdir().unwrap();
    let start = |line: &str| Process::start(&mut managed.command(line));
    let mut producers = ["produce t", "produce committed --transactional-id x"]
        .map(|line| Process::with_input(&mut managed.command(line), ""));
    let readers = ["tail t -n +1", "consume t -g g -X auto.offset.reset=earliest"].map(start);
    let mut copiers = [
        start("pipe t piped -g p -X auto.offset.reset=earliest -- cat"),
        start(&format!("backup {} --follow --interval 1s", backup.path().display())),
    ];
    let mut lines = String::new();
    for line in ["a", "b", "c"] {
        lines += &format!("{line}\n");
        for producer in &mut producers {
            assert!(producer.write(&format!("{line}\n")));
        }
        for reader in &readers {
            assert_eq!(reader.line(), line);
        }
        managed.wait_for_refused_renewals(8);
    }
    for producer in &mut producers {
        producer.finish().succeeded();
    }
    eventually_blocking("all is piped", || managed.stored("piped") == lines);
    let saved = || run(klamm().args(["consume", "t", "-e", "-d"]).arg(backup.path())).out;
    eventually_blocking("all is saved", || saved() == lines);
    for copier in &mut copiers {
        let log = copier.stop_with(Signal::SIGTERM).failed(0);
        assert!(!log.contains("unknown"), "{log}");
    }
    assert_eq!(["t", "committed", "piped"].map(|topic| managed.stored(topic)), [lines.as_str(); 3]);
}

#[test]
fn the_login_after_a_refused_renewal_decides() {
    let managed = Managed::start(SHORT_SESSION_MS);
    let mut producer = Process::with_input(&mut managed.command("produce t"), "a\n");
    let mut tail = Process::start(&mut managed.command("tail t -n +1"));
    assert_eq!(tail.line(), "a");
    managed.logins.is_revoked.store(true, Ordering::SeqCst);
    assert!(tail.wait().failed(1).contains(DENIED));
    eventually_blocking("produce ends", || !producer.write("b\n"));
    assert!(producer.finish().failed(1).contains(DENIED));
}

#[test]
fn only_a_passing_refusal_of_a_login_is_repeated() {
    let managed = Managed::start(0);
    let refuse = |why| managed.logins.refusals.lock().push_back(why);
    for (line, why) in [
        ("produce t", "[7c1d]: Too many connects"),
        ("check", "[7c1d]: Session too short"),
        ("bench produce t -n 1", "[7c1d]: Too many connects"),
    ] {
        refuse(why);
        run_with_input(&mut managed.command(&format!("{line} --timeout 60s")), "a\n").succeeded();
        assert!(managed.logins.refusals.lock().is_empty(), "{line}");
    }
    refuse(DENIED);
    let before = managed.logins.attempts.load(Ordering::SeqCst);
    assert!(run(&mut managed.command("topics list")).failed(1).contains(DENIED));
    assert_eq!(managed.logins.attempts.load(Ordering::SeqCst), before + 1);
}
