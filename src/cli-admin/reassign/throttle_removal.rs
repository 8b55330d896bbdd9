//! Removes a reassignment's throttle, and leaves the operator's own.
//!
//! A broker has one pair of rates for all throttles, and the cluster does not record who set it. So rates that were there
//! before the move are restored. If those are unknown, the rates are deleted only if no topic uses them any more.

use std::collections::BTreeSet;

use klamm_cli_base::output::Output;
use klamm_client::admin::{ConfigChange, ConfigResource};
use klamm_client::{ClientError, Cluster, Topics};
use klamm_types::{BrokerId, ByteSize, Collect as _, TopicPartition, plural, suggest};

use super::throttle::{Moving, RATES, REPLICAS, Rates, Throttles, without};

type Partitions = BTreeSet<TopicPartition>;

pub(super) struct ThrottleRemoval {
    partitions: Partitions,
    /// The entries disappear if their topic is deleted, but the rates do not.
    was_set: bool,
    earlier_rates: Option<Rates>,
    earlier_lists: Throttles,
    /// Those of `partitions` whose earlier entries are the operator's, because their move had not begun.
    kept: Partitions,
}

impl ThrottleRemoval {
    pub(super) async fn prepare(
        cluster: &Cluster,
        partitions: Partitions,
        is_new: impl Fn(&TopicPartition) -> bool,
    ) -> Self {
        // A failure to read the throttle is reported when it is removed.
        let earlier_lists = Throttles::read(cluster, [], &topics_of(&partitions)).await.unwrap_or_default();
        let (kept, others): (Partitions, Partitions) =
            earlier_lists.partitions().filter(|it| partitions.contains(it)).partition(is_new);
        Self { partitions, was_set: !others.is_empty(), earlier_rates: None, earlier_lists, kept }
    }

    /// The partitions that lose all their entries.
    fn cleared(&self) -> Partitions {
        &self.partitions - &self.kept
    }

    /// Takes over the entries of moves that were throttled but not started: they name a follower that the move is to add.
    pub(super) fn include_interrupted_starts(&mut self, moving: &[Moving]) {
        let followers = BTreeSet::from_iter(self.earlier_lists.listed(1));
        for one in moving {
            if one.adding.iter().all(|&id| followers.contains(&(one.partition.clone(), BrokerId(id)))) {
                self.kept.remove(&one.partition);
            }
        }
    }

    /// Adds the partitions whose entries describe a completed move: a leader that they have left, and a follower that they
    /// have. A plan that is made again after an interruption no longer lists them.
    pub(super) async fn include_completed_moves(&mut self, cluster: &Cluster) -> Result<(), ClientError> {
        let lists = Throttles::of_all_topics(cluster).await?;
        let ongoing = ongoing(cluster).await?;
        let metadata = cluster.metadata(Topics::All).await?;
        let has_left = |(partition, broker): &(TopicPartition, BrokerId)| {
            let found = metadata
                .topics
                .get(partition.topic.as_str())
                .and_then(|it| it.partition(partition.partition));
            found.is_some_and(|found| !found.replicas.contains(broker)) && !ongoing.contains(partition)
        };
        let arrived: Partitions =
            lists.listed(1).filter(|it| !has_left(it)).map(|(partition, _)| partition).collect_set();
        for (partition, _) in lists.listed(0).filter(|it| has_left(it) && arrived.contains(&it.0)) {
            self.kept.remove(&partition);
            self.partitions.insert(partition);
        }
        Ok(())
    }

    /// Remembers the rates that the caller is about to replace, unless a reassignment may have set them.
    pub(super) async fn save_rates(
        &mut self,
        cluster: &Cluster,
        output: &mut Output,
    ) -> Result<(), ClientError> {
        self.was_set = true;
        let lists = Throttles::of_all_topics(cluster).await?;
        if lists.has_any(&self.cleared()) || lists.limits_any(&ongoing(cluster).await?) {
            return Ok(());
        }
        let rates = rates(cluster).await?;
        if let Some(rates) = describe(&rates) {
            output.warn(format_args!(
                "--throttle replaces the rates that are set ({rates}). They are restored if this command removes the \
                 throttle; otherwise set them again after the move"
            ));
        }
        self.earlier_rates = Some(rates);
        Ok(())
    }

    /// Removes the throttle, and reports what remains.
    pub(super) async fn run(&self, cluster: &Cluster, output: &mut Output) -> Result<(), ClientError> {
        let topics = topics_of(&self.partitions);
        let lists = Throttles::read(cluster, [], &topics).await?;
        if !lists.has_any(&self.cleared()) && !self.was_set {
            report_remaining(cluster, output).await;
            return Ok(());
        }
        let all = Throttles::of_all_topics(cluster).await?;
        let limits_others = all.limits_any(&(&ongoing(cluster).await? - &self.partitions));
        let unset = all.topics_apart_from(&self.cleared()).is_empty().then(Rates::new);
        let wanted = self.earlier_rates.clone().or(unset).filter(|_| !limits_others);
        // Rates first: if this is interrupted, the remaining entries make a rerun finish the cleanup.
        if let Some(wanted) = &wanted {
            restore_rates(cluster, wanted, output).await?;
        }
        let changes = topics.iter().map(|topic| {
            let changes = (0..2).filter_map(|side| without(&lists, topic, side, &self.partitions));
            (ConfigResource::topic(topic), changes.collect())
        });
        cluster.alter_configs(None, &changes.collect::<Vec<_>>(), false).await?;
        for topic in topics_of(&self.kept) {
            let changes = self.earlier_lists.restoring(&topic, &self.kept);
            cluster.alter_configs(None, &[(ConfigResource::topic(&topic), changes)], false).await?;
        }
        match wanted.as_ref().map(describe) {
            Some(None) => output.info("the throttle is removed"),
            Some(Some(rates)) => output.info(format_args!("the throttle is removed, and the earlier rates apply: {rates}")),
            None if limits_others => output
                .info("the throttle of these partitions is removed; the throttle rates remain for other reassignments"),
            None => warn_of(&all.topics_apart_from(&self.cleared()), &rates(cluster).await?, output),
        }
        Ok(())
    }
}

/// Names a throttle that no reassignment needs. A user who may not read it gets no error.
pub(super) async fn report_remaining(cluster: &Cluster, output: &mut Output) {
    let Ok(lists) = Throttles::of_all_topics(cluster).await else { return };
    let topics = lists.topics_apart_from(&Partitions::new());
    if !topics.is_empty()
        && ongoing(cluster).await.is_ok_and(|ongoing| !lists.limits_any(&ongoing))
        && let Ok(rates) = rates(cluster).await
    {
        warn_of(&topics, &rates, output);
    }
}

fn warn_of(topics: &[&str], rates: &Rates, output: &mut Output) {
    let (Some((topic, others)), Some(rates)) = (topics.split_last(), describe(rates)) else { return };
    let others = if others.is_empty() {
        String::new()
    } else {
        format!(" and {}", plural(others.len(), "other topic"))
    };
    output.warn(format_args!(
        "a replication throttle remains on topic {topic}{others}: {rates}. If you do not want it, run {} \
         for each broker, and {}",
        suggest!("configs unset broker:ID").with_arguments(RATES),
        suggest!("configs unset topic:{}", topic).with_arguments(REPLICAS)
    ));
}

/// `1 MiB/s on broker 1, …`; `None` if no rate is set.
fn describe(rates: &Rates) -> Option<String> {
    let of_broker = |(broker, [leader, follower]): (&i32, &[Option<u64>; 2])| {
        let text =
            |rate: &Option<u64>| rate.map_or("no limit".to_owned(), |rate| format!("{}/s", ByteSize(rate)));
        if leader == follower {
            leader.map(|_| format!("{} on broker {broker}", text(leader)))
        } else {
            Some(format!("{} as leader and {} as follower on broker {broker}", text(leader), text(follower)))
        }
    };
    Some(rates.iter().filter_map(of_broker).collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
}

async fn restore_rates(cluster: &Cluster, wanted: &Rates, output: &mut Output) -> Result<(), ClientError> {
    for (id, set) in rates(cluster).await? {
        let wanted = wanted.get(&id).copied().unwrap_or_default();
        let changes = (0..2).filter(|&side| set[side] != wanted[side]).map(|side| match wanted[side] {
            Some(rate) => ConfigChange::set(RATES[side], &rate.to_string()),
            None => ConfigChange::delete(RATES[side]),
        });
        let broker = BrokerId(id);
        cluster
            .alter_configs(Some(broker), &[(ConfigResource::broker(broker), changes.collect())], false)
            .await?;
    }
    let (_, registered) = cluster.registered_brokers().await?;
    for broker in registered.values().filter(|broker| broker.is_fenced) {
        output.warn(format_args!(
            "broker {} is down: its throttle rate could not be removed; if it has one, run {} when it is back",
            broker.id,
            suggest!("configs unset broker:{}", broker.id).with_arguments(RATES)
        ));
    }
    Ok(())
}

async fn rates(cluster: &Cluster) -> Result<Rates, ClientError> {
    let alive: Vec<BrokerId> = cluster.latest().brokers.keys().copied().collect();
    Ok(Throttles::read(cluster, alive, []).await?.rates)
}

async fn ongoing(cluster: &Cluster) -> Result<Partitions, ClientError> {
    Ok(cluster.list_reassignments().await?.into_keys().collect_set())
}

fn topics_of(partitions: &Partitions) -> BTreeSet<String> {
    partitions.iter().map(|partition| partition.topic.to_string()).collect_set()
}
