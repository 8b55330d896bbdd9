//! Warns of a plan that leaves partitions with less protection: in fewer racks, or with too few replicas.

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::output::Output;
use klamm_client::Cluster;
use klamm_client::admin::ConfigResource;
use klamm_client::planner::{Broker, Change};
use klamm_types::{abbreviated_list, plural};

const MIN_IN_SYNC: &str = "min.insync.replicas";

/// Names the partitions that lose a rack, unless fewer replicas explain that.
pub(super) fn rack_warning(brokers: &[Broker], changes: &[Change]) -> Option<String> {
    let rack_of = |id: &i32| brokers.iter().find(|broker| broker.id == *id)?.rack.as_deref();
    let rack_count = |ids: &[i32]| BTreeSet::from_iter(ids.iter().filter_map(rack_of)).len();
    let loses_rack =
        |change: &&Change| rack_count(&change.to) < rack_count(&change.from).min(change.to.len());
    let losers = Vec::from_iter(changes.iter().filter(loses_rack).map(|change| &change.partition));
    (!losers.is_empty()).then(|| {
        format!(
            "{} will be in fewer racks, so that one rack holds several of the replicas: {}",
            plural(losers.len(), "partition"),
            abbreviated_list(losers.iter())
        )
    })
}

/// Warns of topics that fall below their `min.insync.replicas`, and of internal topics that lose replicas although the user
/// has named no topic.
pub(super) async fn warn_of_fewer_replicas(
    cluster: &Cluster,
    changes: &[Change],
    has_named_topics: bool,
    output: &mut Output,
) {
    let reduced = Vec::from_iter(changes.iter().filter(|change| change.to.len() < change.from.len()));
    let internal =
        BTreeSet::from_iter(reduced.iter().map(|it| &it.partition.topic).filter(|it| it.is_internal()));
    if !has_named_topics && !internal.is_empty() {
        output.warn(format_args!(
            "the plan also lowers the replication factor of {}; name the topics to plan only those",
            abbreviated_list(internal.iter())
        ));
    }
    let factors = BTreeMap::from_iter(reduced.iter().map(|it| (it.partition.topic.as_str(), it.to.len())));
    if factors.is_empty() {
        return;
    }
    let resources =
        Vec::from_iter(factors.keys().map(|topic| ConfigResource::topic(topic).only(&[MIN_IN_SYNC])));
    let mut topics_by_minimum = BTreeMap::<usize, BTreeSet<String>>::new();
    // A user who may not read the setting still gets the plan.
    for configs in cluster.briefly().describe_configs(None, &resources).await.unwrap_or_default() {
        if let Some(minimum) = configs.value(MIN_IN_SYNC).and_then(|value| value.parse::<usize>().ok())
            // klamm's default falls with the number of replicas.
            && configs.is_set(MIN_IN_SYNC)
            && factors.get(configs.name.as_str()).is_some_and(|factor| *factor < minimum)
        {
            topics_by_minimum.entry(minimum).or_default().insert(configs.name);
        }
    }
    for (minimum, topics) in topics_by_minimum {
        output.warn(format_args!(
            "{} will have fewer replicas than {MIN_IN_SYNC}={minimum}: writes with acks=all then fail, or get fewer copies \
             than that",
            abbreviated_list(topics.iter())
        ));
    }
}

#[cfg(test)]
mod tests {
    use klamm_client::planner::Role;

    use super::super::snapshot::tests::partition;
    use super::*;

    #[test]
    fn only_partitions_whose_replicas_come_to_share_a_rack_are_counted() {
        let broker =
            |(id, rack): (i32, &str)| Broker { id, rack: Some(rack.to_owned()), role: Role::Eligible };
        let brokers = [(1, "a"), (2, "b"), (3, "c"), (4, "a")].map(broker);
        let change = |index, from: &[i32], to: &[i32]| Change {
            partition: partition(index),
            from: from.to_vec(),
            to: to.to_vec(),
            size_bytes: 0,
        };
        let changes =
            [change(0, &[1, 2, 3], &[1, 2, 4]), change(1, &[1, 2, 3], &[1, 2]), change(2, &[1, 4], &[4, 1])];
        let warning = rack_warning(&brokers, &changes).unwrap();
        assert!(warning.starts_with("1 partition ") && warning.ends_with(": t-0"), "{warning}");
        assert_eq!(rack_warning(&brokers, &changes[1..]), None);
    }
}
