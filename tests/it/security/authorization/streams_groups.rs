//! A streams group's topology needs permissions on its topics, and its internal topics are created in the member's name.

use klamm_security::authorization::Operation::{Create, Describe, Read};
use klamm_security::authorization::ResourceType::{Group, Topic};

use super::{allow, connect, find, guarded};
use crate::coordinators::streams_groups::{NO_DELAYS, describe, join, until};
use crate::support::in_process::name_of;

#[tokio::test]
async fn a_member_needs_to_see_all_topics_and_to_create_the_missing_ones() {
    let broker = guarded(&NO_DELAYS).await;
    let mut root = connect(&broker, "root");
    root.create_topic("t", 1, &[]).await;
    find(&mut root, 0, "g").await;
    let grant = async |right| allow(&broker, [("anna".to_owned(), right)]).await;
    let anna = || connect(&broker, "anna");
    grant((Group, "g", Read)).await;
    grant((Topic, "t", Describe)).await;
    assert_eq!(name_of(anna().call(1, &join("g")).await.error_code), "TOPIC_AUTHORIZATION_FAILED");

    grant((Topic, "changelog", Describe)).await;
    let rejected = until(anna, &join("g"), "the client is not authorized to CREATE changelog").await;
    assert_eq!(rejected.active_tasks, Some(Vec::new()));
    grant((Topic, "changelog", Create)).await;
    assert_eq!(until(anna, &join("g"), "tasks").await.active_tasks.unwrap()[0].partitions, [0]);

    allow(&broker, [(Group, "g", Describe), (Topic, "t", Describe)].map(|right| ("bob".to_owned(), right)))
        .await;
    let hidden = connect(&broker, "bob").call(1, &describe("g")).await.groups.remove(0);
    assert_eq!(
        (name_of(hidden.error_code), hidden.topology, hidden.members),
        ("TOPIC_AUTHORIZATION_FAILED", None, vec![])
    );
    assert_eq!(anna().call(1, &describe("g")).await.groups[0].members.len(), 1);
}
