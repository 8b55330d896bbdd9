//! A share group whose coordinator, share coordinators and partitions' leaders are different brokers.

use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;

use crate::coordinators::share_groups::{alter, heartbeat, offsets, starts_and_lags};
use crate::support::eventually;
use crate::support::nodes::Nodes;

/// The place of the group's coordinator, once it serves.
async fn coordinator(nodes: &Nodes, running: &[usize]) -> usize {
    let find = FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() };
    eventually("a broker coordinates the group", || async {
        for &index in running {
            let client = nodes.client(index).await;
            client.call(&find).await.unwrap();
            if client.call(&offsets("g", None)).await.unwrap().groups[0].error_code == 0 {
                return Some(index);
            }
        }
        None
    })
    .await
}

#[tokio::test]
async fn a_share_groups_members_and_offsets_outlive_its_coordinator() {
    let settings = ["offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=3"];
    let mut nodes = Nodes::start_with(&settings.map(|setting| ["--set", setting]).concat());
    nodes.output_of(&["topics", "create", "t", "--partitions", "3", "--replication-factor", "3"], "");
    for partition in ["0", "1", "2"] {
        nodes.output_of(&["produce", "t", "--partition", partition], "one\ntwo\n");
    }
    let first = coordinator(&nodes, &[0, 1, 2]).await;
    let client = nodes.client(first).await;
    client.call(&alter("g", "t", &[0, 1, 2])).await.unwrap();
    let expected = [(0, 2), (1, 1), (2, 0)];
    assert_eq!(starts_and_lags(&client.call(&offsets("g", None)).await.unwrap()), expected);
    let joined = client.call(&heartbeat("g", 0, "t")).await.unwrap();
    assert_eq!(joined.assignment.as_ref().unwrap().topic_partitions[0].partitions, [0, 1, 2]);

    nodes.kill(first);
    let next = coordinator(&nodes, &[(first + 1) % 3, (first + 2) % 3]).await;
    let client = nodes.client(next).await;
    assert_eq!(client.call(&heartbeat("g", joined.member_epoch, "t")).await.unwrap(), joined);
    eventually("the new leaders know their ends", || async {
        (starts_and_lags(&client.call(&offsets("g", None)).await.unwrap()) == expected).then_some(())
    })
    .await;
}
