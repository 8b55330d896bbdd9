//! A broker's advertised address leads to another broker for a while, as a stale DNS name does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use bytes::Bytes;
use klamm_net::outgoing::{
    Connection, ConnectionError, ConnectionOptions, ExpectedNode, api_versions_request,
};
use klamm_protocol::{ApiKey, Decoder, frame};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use crate::support::nodes::Nodes;
use crate::support::{Process, eventually, klamm};

/// Passes each new connection to the port `target`, and leaves the earlier ones as they are.
#[derive(Default)]
struct Forwarder {
    target: AtomicU16,
    /// Whether it removes the expected IDs, so that the broker checks no more than one before Kafka 4.4.
    removes_ids: bool,
    client_ids: Mutex<Vec<String>>,
}

impl Forwarder {
    async fn serve(self: Arc<Self>, listener: TcpListener) {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(Arc::clone(&self).forward(client));
        }
    }

    async fn forward(self: Arc<Self>, mut client: TcpStream) -> std::io::Result<()> {
        let mut broker = TcpStream::connect(("127.0.0.1", self.target.load(Ordering::SeqCst))).await?;
        let size = client.read_u32().await?;
        let mut first = vec![0; size as usize];
        client.read_exact(&mut first).await?;
        let header = frame::RequestHeader::decode(&mut Decoder::new(first.clone().into())).unwrap();
        let request = if self.removes_ids {
            let request = api_versions_request(None);
            let pieces = frame::encode_any_request(
                header.correlation_id,
                None,
                ApiKey::ApiVersions,
                header.api_version,
                &request,
            );
            frame::join(&pieces.unwrap()).unwrap()
        } else {
            Bytes::from([&size.to_be_bytes()[..], &first].concat())
        };
        broker.write_all(&request).await?;
        self.client_ids.lock().extend(header.client_id.map(|id| id.to_string()));
        copy_bidirectional(&mut client, &mut broker).await.map(drop)
    }
}

/// Node 1 leads topic `t` and the coordinators' topics. Its address leads to node 2, which has no replica.
async fn misdirected(removes_ids: bool) -> (Nodes, Arc<Forwarder>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut nodes = Nodes::none();
    nodes.add(1, &["--advertise", &listener.local_addr().unwrap().to_string()]);
    nodes.add(2, &[]);
    nodes.add(3, &[]);
    let forwarder =
        Arc::new(Forwarder { target: nodes.nodes[1].client.into(), removes_ids, ..Default::default() });
    tokio::spawn(Arc::clone(&forwarder).serve(listener));
    nodes.start_all();
    let create = "topics create t __consumer_offsets __transaction_state --replica-assignment 1:3 --config min.insync.replicas=2";
    start(&nodes, create, "admin").finish().succeeded();
    (nodes, forwarder)
}

fn start(nodes: &Nodes, line: &str, client_id: &str) -> Process {
    let flags = format!("-b 127.0.0.1:{} -X client.id={client_id} --timeout 2m", nodes.nodes[2].client);
    Process::with_input(klamm().args(line.split(' ')).args(flags.split(' ')), "line\n")
}

async fn all_recover(nodes: &Nodes, forwarder: &Forwarder) {
    let lines = ["produce t", "produce t --transactional-id x", "consume t -c 2", "consume t -g g -c 2"];
    let client_ids = ["producer", "transactor", "consumer", "member", "broker-3-fetcher"];
    let mut clients = Vec::from_iter(lines.iter().zip(client_ids).map(|(line, id)| start(nodes, line, id)));
    for id in client_ids {
        let has_connected = || forwarder.client_ids.lock().iter().any(|seen| seen == id);
        eventually(id, || async { has_connected().then_some(()) }).await;
    }
    forwarder.target.store(nodes.nodes[0].client, Ordering::SeqCst);
    let printed = Vec::from_iter(clients.iter_mut().map(|client| client.finish().succeeded()));
    assert_eq!(printed, ["", "", "line\nline\n", "line\nline\n"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_rejects_what_is_meant_for_another() {
    let (nodes, forwarder) = misdirected(false).await;
    nodes.until_logged(2, "leads to another node or cluster, not to node 1").await;
    let checked = nodes.klamm(&["check"], "");
    assert!(checked.code == Some(4) && checked.out.contains("leads to node 2, not to node 1"), "{checked:?}");
    all_recover(&nodes, &forwarder).await;

    let cluster_id = nodes.metadata(0, "t").await.cluster_id.unwrap();
    let controller = format!("127.0.0.1:{}", nodes.controllers[0]).parse().unwrap();
    for (cluster_id, node_id, is_wrong) in
        [(&*cluster_id, 1, false), (&*cluster_id, 2, true), ("other", 1, true)]
    {
        let options = ConnectionOptions::default().expecting(ExpectedNode::new(cluster_id, node_id));
        let error = Connection::connect(&controller, &options).await.err();
        assert_eq!(
            error.map(|error| matches!(error, ConnectionError::WrongNode { .. })),
            is_wrong.then_some(true)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_keeps_denying_its_role_is_left() {
    let (nodes, forwarder) = misdirected(true).await;
    all_recover(&nodes, &forwarder).await;
}
