//! Share coordinators on other brokers, asked for many groups at a time.

use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use tokio::task::JoinSet;

use crate::coordinators::share_groups::{alter, offsets};
use crate::support::eventually;
use crate::support::nodes::Nodes;

#[tokio::test]
async fn groups_that_request_the_same_partitions_together_get_their_own_states() {
    let settings = ["offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=3"];
    let nodes = Nodes::start_with(&settings.map(|setting| ["--set", setting]).concat());
    nodes.output_of(&["topics", "create", "t", "--partitions", "3"], "");
    let find = FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() };
    let index = eventually("a broker coordinates the groups", || async {
        let found = nodes.client(0).await.call(&find).await.unwrap().coordinators.remove(0);
        let index = (found.error_code == 0).then(|| nodes.index_of(found.node_id))?;
        let client = nodes.client(index).await;
        let code = client.call(&offsets("g", None)).await.unwrap().groups[0].error_code;
        (code == 0).then_some(index)
    })
    .await;
    nodes.partitions(index, "t", "all have leaders", |it| it.leader_id >= 0).await;
    let starts = [0, 10, 20, 30, 40, 50].map(|first| [first, first + 1, first + 2]);
    let mut pending = Vec::new();
    for (group, starts) in ["a", "b", "c", "d", "e", "f"].into_iter().zip(starts) {
        let client = nodes.client(index).await;
        pending.push(async move {
            assert_eq!(client.call(&alter(group, "t", &starts)).await.unwrap().error_code, 0);
            for _ in 0..20 {
                let reported =
                    client.call(&offsets(group, None)).await.unwrap().groups.remove(0).topics.remove(0);
                assert_eq!(reported.partitions.iter().map(|it| it.start_offset).collect::<Vec<_>>(), starts);
            }
        });
    }
    JoinSet::from_iter(pending).join_all().await;
}
