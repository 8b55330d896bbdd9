//! What clients can grow in a broker, at ten times a usual size and under a memory cap. `docs/reference/limits.md` lists the bounds.

mod requests;
mod sessions;
mod stored;

use std::fs;

use klamm_protocol::Request;
use tempfile::TempDir;
use tokio::net::UnixStream;

use crate::support::Server;
use crate::support::in_process::Client;

/// A process whose resident memory may only grow by a cap. Mapped files do not count: how much of the program one page
/// fault maps depends on the page cache.
struct Capped {
    pid: u32,
    start_kib: usize,
}

impl Capped {
    fn new(pid: u32) -> Self {
        Self { pid, start_kib: status_kib(pid, "RssAnon:") }
    }

    #[track_caller]
    fn never_grew_by(&self, cap_mib: usize) {
        let peak_kib = status_kib(self.pid, "VmHWM:").saturating_sub(status_kib(self.pid, "RssFile:"));
        let grown_mib = peak_kib.saturating_sub(self.start_kib) >> 10;
        eprintln!(
            "{}: grew by {grown_mib} of {cap_mib} MiB",
            std::thread::current().name().unwrap_or_default()
        );
        assert!(
            grown_mib < cap_mib,
            "the process grew by {grown_mib} MiB, and may by less than {cap_mib} MiB"
        );
    }
}

fn status_kib(pid: u32, field: &str) -> usize {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}

struct Broker {
    serving: Server,
    sockets: TempDir,
    memory: Capped,
}

impl Broker {
    fn start(arguments: &[&str]) -> Self {
        let sockets = tempfile::tempdir().unwrap();
        let listen = format!("unix:{}", sockets.path().join("socket").display());
        let serving = Server::start(&[&["--listen", &listen], arguments].concat());
        Self { memory: Capped::new(serving.pid()), serving, sockets }
    }

    async fn connect(&self) -> Client {
        Client::over(UnixStream::connect(self.sockets.path().join("socket")).await.unwrap())
    }
}

/// Sends `count` requests, several at a time, and returns what `look` makes of each response.
async fn call_many<R: Request, T>(
    client: &mut Client,
    version: i16,
    count: usize,
    request: impl Fn(usize) -> R,
    look: impl Fn(R::Response) -> T,
) -> Vec<T> {
    let mut seen = Vec::with_capacity(count);
    while seen.len() < count {
        let numbers = seen.len()..count.min(seen.len() + 16);
        for number in numbers.clone() {
            client.send(version, &request(number)).await;
        }
        for _ in numbers {
            seen.push(look(client.receive::<R>().await));
        }
    }
    seen
}
