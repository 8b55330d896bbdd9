//! Describes all groups of one coordinator in batched requests, so that monitoring adds little load.

use std::collections::BTreeMap;

use klamm_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use klamm_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use klamm_protocol::messages::offset_fetch_request::OffsetFetchRequest;
use klamm_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use klamm_protocol::messages::share_group_describe_request::ShareGroupDescribeRequest;
use klamm_protocol::messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use klamm_protocol::{ApiKey, ErrorCode, Str};
use klamm_types::{BrokerId, TopicPartition};

use super::ShareOffsets;
use crate::cluster::{Channel, Cluster, is_busy};
use crate::error::{BrokerError, ClientError};
use crate::membership::group::{
    CommittedOffsets, FETCH_SEVERAL_FROM, NAMES_UP_TO, OffsetQuery, committed_of,
};

/// The maximum number of groups in one request.
const GROUPS_MAX: usize = 200;

/// A group's members and offsets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CoordinatedGroup {
    pub name: String,
    /// The number of members, if the group could be described.
    pub members: Option<usize>,
    /// The committed offsets or, for a share group, the start offsets.
    pub committed: BTreeMap<TopicPartition, i64>,
    /// For a share group, the number of unfinished offsets.
    pub lags: BTreeMap<TopicPartition, i64>,
}

/// The groups of one coordinator, and the errors for those that could not be fully described.
#[derive(Debug, Default)]
pub struct CoordinatedGroups {
    pub groups: Vec<CoordinatedGroup>,
    pub errors: Vec<ClientError>,
}

impl CoordinatedGroup {
    /// Stores the available offsets, and returns the last per-partition error.
    fn take_share_offsets(&mut self, offsets: ShareOffsets) -> Result<(), BrokerError> {
        let mut outcome = Ok(());
        for (partition, found) in offsets {
            match found {
                Ok(found) => {
                    self.lags.extend(found.lag.map(|lag| (partition.clone(), lag)));
                    self.committed.extend(found.start.map(|start| (partition, start)));
                }
                Err(code) => {
                    outcome =
                        BrokerError::check(code.code(), || format!("group {}, {partition}", self.name), None);
                }
            }
        }
        outcome
    }
}

impl Cluster {
    /// The groups that `broker` coordinates and whose names `is_selected` accepts.
    pub async fn groups_of(
        &self,
        broker: BrokerId,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<CoordinatedGroups, ClientError> {
        let listed = self.list_groups(broker, &[]).await?;
        let mut by_kind = BTreeMap::<String, Vec<Str>>::new();
        let mut found = BTreeMap::new();
        for group in listed.into_iter().filter(|group| is_selected(&group.name)) {
            by_kind.entry(group.kind().to_owned()).or_default().push(group.name.as_str().into());
            found.insert(group.name.clone(), CoordinatedGroup { name: group.name, ..Default::default() });
        }
        let mut errors = Vec::new();
        for (kind, names) in &by_kind {
            for names in names.chunks(GROUPS_MAX) {
                match count_members(self, broker, kind, names).await {
                    Ok(counts) => counts.into_iter().for_each(|(name, count)| match count {
                        Ok(count) => drop(found.get_mut(&name).map(|group| group.members = Some(count))),
                        // The group was deleted after it was listed.
                        Err(error) if error.code == ErrorCode::GroupIdNotFound => {}
                        Err(error) => errors.push(error.into()),
                    }),
                    Err(error) => errors.push(error),
                }
            }
        }
        for (name, offsets) in
            self.share_offsets_in(broker, &by_kind.remove("share").unwrap_or_default()).await?
        {
            let Some(group) = found.get_mut(&name) else { continue };
            errors
                .extend(offsets.and_then(|offsets| group.take_share_offsets(offsets)).err().map(Into::into));
        }
        let names: Vec<Str> = by_kind.into_values().flatten().collect();
        for (name, committed) in self.committed_in(broker, &names).await? {
            let committed = match committed {
                Ok(committed) => committed,
                Err(error) => {
                    errors.push(error.into());
                    continue;
                }
            };
            let Some(group) = found.get_mut(&name) else { continue };
            for (partition, committed) in committed {
                match committed {
                    Ok(committed) => drop(group.committed.insert(partition, committed.offset)),
                    Err(code) => {
                        let about = format!("group {name}, {partition}");
                        errors.push(BrokerError { code, about, message: None }.into());
                    }
                }
            }
        }
        Ok(CoordinatedGroups { groups: found.into_values().collect(), errors })
    }

    /// The committed offsets, or the error, of each group. All must belong to `coordinator`.
    pub async fn committed_in(
        &self,
        coordinator: BrokerId,
        names: &[Str],
    ) -> Result<OffsetsByGroup, ClientError> {
        let mut retry = self.retry();
        loop {
            let outcome = self.fetch_committed_in(coordinator, names).await;
            let error = match &outcome {
                Ok(found) => found.iter().find_map(|(_, offsets)| busy_error(offsets)),
                Err(error) => Some(error.clone()),
            };
            match error {
                Some(error) if retry.continues_after(&error).await => {}
                _ => return outcome,
            }
        }
    }

    async fn fetch_committed_in(
        &self,
        coordinator: BrokerId,
        names: &[Str],
    ) -> Result<OffsetsByGroup, ClientError> {
        let connection = self.connection(coordinator, Channel::Requests).await?;
        let version = connection.version_of::<OffsetFetchRequest>(NAMES_UP_TO)?;
        let at_once = if version < FETCH_SEVERAL_FROM { 1 } else { GROUPS_MAX };
        let is_klamm = connection.versions().range(ApiKey::WriteMirrorRecords).is_some();
        let query =
            OffsetQuery { partitions: None, stable: false, ids: &BTreeMap::new(), requests_marks: is_klamm };
        // Pipeline the requests.
        let mut in_flight = Vec::new();
        for names in names.chunks(at_once) {
            let request = query.request(version, names);
            in_flight.push((names, connection.start(&request, version, self.options().request_timeout)?));
        }
        let mut found = Vec::new();
        for (names, pending) in in_flight {
            for (name, response) in by_group(names, self.response(&connection, pending).await?) {
                let code = response.groups.first().map_or(response.error_code, |group| group.error_code);
                let checked = BrokerError::check(code, || format!("group {name}"), None);
                found.push((name.to_string(), checked.map(|()| committed_of(&response, query.ids))));
            }
        }
        Ok(found)
    }
}

type OffsetsByGroup = Vec<(String, Result<CommittedOffsets, BrokerError>)>;

/// The error of a group that may pass at the same broker.
fn busy_error(offsets: &Result<CommittedOffsets, BrokerError>) -> Option<ClientError> {
    let error = offsets.as_ref().err()?;
    is_busy(error.code).then(|| error.clone().into())
}

/// Splits a multi-group response into one response for each group.
fn by_group(names: &[Str], response: OffsetFetchResponse) -> Vec<(Str, OffsetFetchResponse)> {
    if response.groups.is_empty() {
        return names.first().map(|name| (name.clone(), response)).into_iter().collect();
    }
    let alone = |group| OffsetFetchResponse { groups: vec![group], ..Default::default() };
    response.groups.into_iter().map(|group| (group.group_id.clone(), alone(group))).collect()
}

type Counts = Vec<(String, Result<usize, BrokerError>)>;

/// The member count of each group. All must be of the same `kind`.
async fn count_members(
    cluster: &Cluster,
    broker: BrokerId,
    kind: &str,
    names: &[Str],
) -> Result<Counts, ClientError> {
    // The four responses have fields of the same names, but no common type.
    macro_rules! count {
        ($request:ident, $field:ident) => {{
            let response =
                cluster.send(broker, &$request { $field: names.to_vec(), ..Default::default() }).await?;
            let counts = response.groups.iter().map(|group| {
                let name = &group.group_id;
                let message = group.error_message.as_deref();
                let checked = BrokerError::check(group.error_code, || format!("group {name}"), message);
                (name.to_string(), checked.map(|()| group.members.len()))
            });
            Ok(counts.collect())
        }};
    }
    match kind {
        "classic" => count!(DescribeGroupsRequest, groups),
        "consumer" => count!(ConsumerGroupDescribeRequest, group_ids),
        "share" => count!(ShareGroupDescribeRequest, group_ids),
        "streams" => count!(StreamsGroupDescribeRequest, group_ids),
        _ => Ok(Vec::new()),
    }
}
