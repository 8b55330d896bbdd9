//! Connections, and requests that are still arriving.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::{Broker, Capped};
use crate::schemas::supervised_registry;

/// Opens 20 connections. Each sends `head` and 15 MiB, or as much as the server reads, and stays open.
fn stalled_requests(address: &str, head: &[u8]) -> Vec<TcpStream> {
    let request = [head, &vec![b' '; 15 << 20]].concat();
    let send = || {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_write_timeout(Some(Duration::from_secs(1))).unwrap();
        // The server stops reading at its budget.
        let _ = stream.write_all(&request);
        stream
    };
    std::thread::scope(|scope| [(); 20].map(|()| scope.spawn(send)).map(|it| it.join().unwrap()).into())
}

#[tokio::test]
async fn incomplete_kafka_requests_share_one_budget() {
    let broker = Broker::start(&[]);
    let _stalled = stalled_requests(broker.serving.address(), &(16_u32 << 20).to_be_bytes());
    assert_eq!(broker.connect().await.call(12, &MetadataRequest::default()).await.brokers.len(), 1);
    broker.memory.never_grew_by(160);
}

#[tokio::test]
async fn the_registry_reads_bodies_under_one_budget_and_none_before_authentication() {
    for (flags, cap_mib) in [(&[][..], 160), (&["--user", "anna"], 16)] {
        let dir = tempfile::tempdir().unwrap();
        let broker = supervised_registry::with_registry(dir.path(), flags);
        let memory = Capped::new(supervised_registry::child_of(&broker).as_raw().cast_unsigned());
        let head = format!("POST /subjects/s/versions HTTP/1.1\r\nContent-Length: {}\r\n\r\n", 16 << 20);
        let _stalled = stalled_requests(&broker.registry_url().replace("http://", ""), head.as_bytes());
        assert_eq!(
            supervised_registry::client_of(&broker).statuses().await,
            if flags.is_empty() { [200; 2] } else { [401; 2] }
        );
        memory.never_grew_by(cap_mib);
    }
}

#[tokio::test]
async fn idle_connections_with_different_software_names_cost_little() {
    let (soft, files_max) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max).unwrap();
    let broker = Broker::start(&[]);
    let mut clients = Vec::new();
    for number in 0..5_000.min(files_max / 4) {
        let client_software_name = format!("client-{number}").into();
        let client_software_version = "1".into();
        let request =
            ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() };
        let mut client = broker.connect().await;
        assert_eq!(client.call(3, &request).await.error_code, 0);
        clients.push(client);
    }
    broker.memory.never_grew_by(48);
    drop(clients);
    setrlimit(Resource::RLIMIT_NOFILE, soft, files_max).unwrap();
}
