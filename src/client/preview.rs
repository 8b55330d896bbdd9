//! Takes away a process's means of changing a cluster.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use klamm_net::outgoing::RequestFilter;
use klamm_protocol::frame::{RequestHeader, SIZE_PREFIX};
use klamm_protocol::messages::alter_client_quotas_request::AlterClientQuotasRequest;
use klamm_protocol::messages::alter_mirror_topic_request::AlterMirrorTopicRequest;
use klamm_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::update_features_request::UpdateFeaturesRequest;
use klamm_protocol::messages::write_mirror_records_request::WriteMirrorRecordsRequest;
use klamm_protocol::{ApiKey, DecodeError, Decoder, Message as _};

static ARE_CHANGES_FORBIDDEN: AtomicBool = AtomicBool::new(false);

/// Makes every connection that a client of this process opens from now on refuse the requests that could change something.
pub fn forbid_changes() {
    ARE_CHANGES_FORBIDDEN.store(true, Ordering::Relaxed);
}

pub(crate) fn request_filter() -> Option<RequestFilter> {
    if ARE_CHANGES_FORBIDDEN.load(Ordering::Relaxed) { Some(only_reads) } else { None }
}

/// Whether the request in `frame` changes nothing. An API that is not named here may.
fn only_reads(api: ApiKey, frame: &Bytes) -> Result<bool, DecodeError> {
    let body = &mut Decoder::new(frame.slice(SIZE_PREFIX..));
    let version = RequestHeader::decode(body)?.api_version;
    Ok(match api {
        ApiKey::AlterClientQuotas => AlterClientQuotasRequest::decode(body, version)?.validate_only,
        ApiKey::AlterMirrorTopic => AlterMirrorTopicRequest::decode(body, version)?.validate_only,
        ApiKey::CreatePartitions => CreatePartitionsRequest::decode(body, version)?.validate_only,
        ApiKey::CreateTopics => CreateTopicsRequest::decode(body, version)?.validate_only,
        ApiKey::IncrementalAlterConfigs => {
            IncrementalAlterConfigsRequest::decode(body, version)?.validate_only
        }
        ApiKey::UpdateFeatures => UpdateFeaturesRequest::decode(body, version)?.validate_only,
        ApiKey::Metadata => {
            let request = MetadataRequest::decode(body, version)?;
            !request.allow_auto_topic_creation || request.topics.is_none_or(|topics| topics.is_empty())
        }
        // Without offsets, it only asks for the ends and the open transactions of a copy.
        ApiKey::WriteMirrorRecords => {
            let request = WriteMirrorRecordsRequest::decode(body, version)?;
            !request.abort_transactions
                && request.partitions.iter().all(|it| it.from_offset < 0 && it.log_start_offset < 0)
        }
        // The first FindCoordinator creates the coordinator's topic, so previews ask a directory only if that exists. A
        // cluster must be asked anyway: some have groups, and show no such topic.
        ApiKey::FindCoordinator
        | ApiKey::ApiVersions
        | ApiKey::Fetch
        | ApiKey::OffsetFetch
        | ApiKey::OffsetForLeaderEpoch
        | ApiKey::SaslAuthenticate
        | ApiKey::SaslHandshake => true,
        _ => api.name().starts_with("List") || api.name().contains("Describe"),
    })
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::metadata_request::MetadataRequestTopic;
    use klamm_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
    use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
    use klamm_protocol::messages::write_mirror_records_request::MirrorPartitionData;
    use klamm_protocol::{Records, Request, frame};

    use super::*;

    fn passes<R: Request>(request: &R) -> bool {
        let pieces = frame::encode_any_request(0, None, R::KEY, R::KEY.api().highest, request).unwrap();
        only_reads(R::KEY, &frame::join(&pieces).unwrap()).unwrap()
    }

    #[test]
    fn a_request_that_can_change_something_passes_only_in_its_harmless_form() {
        for validate_only in [false, true] {
            let verdicts = [
                passes(&AlterClientQuotasRequest { validate_only, ..Default::default() }),
                passes(&AlterMirrorTopicRequest { validate_only, ..Default::default() }),
                passes(&CreatePartitionsRequest { validate_only, ..Default::default() }),
                passes(&CreateTopicsRequest { validate_only, ..Default::default() }),
                passes(&IncrementalAlterConfigsRequest { validate_only, ..Default::default() }),
                passes(&UpdateFeaturesRequest { validate_only, ..Default::default() }),
                passes(&MetadataRequest {
                    topics: Some(vec![MetadataRequestTopic { name: Some("t".into()), ..Default::default() }]),
                    allow_auto_topic_creation: !validate_only,
                    ..Default::default()
                }),
            ];
            assert_eq!(verdicts, [validate_only; 7]);
        }
        let write = |abort_transactions, from_offset, log_start_offset| {
            let partitions = vec![MirrorPartitionData {
                from_offset,
                log_start_offset,
                records: Some(Records::Inline(Bytes::new())),
                ..Default::default()
            }];
            passes(&WriteMirrorRecordsRequest { abort_transactions, partitions, ..Default::default() })
        };
        assert!(write(false, -1, -1));
        assert_eq!([write(true, -1, -1), write(false, 0, -1), write(false, -1, 0)], [false; 3]);
    }

    #[test]
    fn a_preview_may_log_in() {
        assert!(passes(&SaslHandshakeRequest::default()) && passes(&SaslAuthenticateRequest::default()));
    }
}
