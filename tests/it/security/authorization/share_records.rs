//! Share consumers name topics by their ids, and need the right to read them besides that to their group.

use klamm_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest,
};
use klamm_security::authorization::{Operation, ResourceType};

use super::{allow, connect, guarded};
use crate::support::in_process::name_of;

#[tokio::test]
async fn a_share_consumer_neither_fetches_nor_acknowledges_in_a_topic_that_it_may_not_read() {
    let broker = guarded(&[]).await;
    let topic_id = connect(&broker, "root").create_topic("secret", 1, &[]).await;
    allow(&broker, [("anna".to_owned(), (ResourceType::Group, "g", Operation::Read))]).await;
    let mut anna = connect(&broker, "anna");
    let topics =
        vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()], ..Default::default() }];
    let group_id = Some("g".into());
    let member_id = Some("m".into());
    let mut request = ShareFetchRequest { group_id, member_id, max_records: 1, topics, ..Default::default() };
    assert_eq!(anna.call(2, &request).await.error_code, 0);

    request.share_session_epoch = 1;
    let accepted = AcknowledgementBatch { acknowledge_types: vec![1], ..Default::default() };
    request.topics[0].partitions[0].acknowledgement_batches.push(accepted);
    let response = anna.call(2, &request).await;
    let data = &response.responses[0].partitions[0];
    assert_eq!(
        [data.error_code, data.acknowledge_error_code].map(name_of),
        ["TOPIC_AUTHORIZATION_FAILED"; 2]
    );
    assert!(!format!("{response:?}").contains("secret"));
}
