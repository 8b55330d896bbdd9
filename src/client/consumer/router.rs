//! Who fetches what: partitions are handed to one task a leader, and come back when their leader is another.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, task};
use tokio::sync::mpsc;

use super::place::{Namesake, Place};
use super::puller::{self, Setting};
use super::{Assignment, ConsumeError, Pulled};
use crate::cluster::{Cluster, Lane};
use crate::config::ConsumerOptions;
use crate::error::{BrokerError, ClientError};

/// After so many failures in a row, of a kind that may pass, a partition is given up: a minute or so.
const FAILURES_MAX: u32 = 60;
/// How long a topic that was read may be missing before that is believed: it may be about to be made again.
const MISSING_MAX: Duration = Duration::from_secs(5);

/// Where a partition is to be read.
enum Located {
    At(BrokerId),
    Later,
    Failed(ConsumeError),
}

/// Topics that nobody knew when they were last asked for, and what was said.
type Unknown = HashMap<Arc<str>, ClientError>;

/// Routes until the consumer is gone or every partition is done.
pub(super) async fn run(
    cluster: Cluster,
    options: ConsumerOptions,
    assignments: Vec<Assignment>,
    tell: mpsc::Sender<Pulled>,
) {
    let (returned, mut homeless) = mpsc::unbounded_channel();
    let setting =
        Setting { cluster: cluster.clone(), options: options.clone(), tell: tell.clone(), returned };
    let places = assignments.into_iter().map(|one| Place::new(one, options.partition_bytes_max));
    let mut places: Vec<Place> = places.collect();
    let mut pullers: HashMap<BrokerId, mpsc::UnboundedSender<Vec<Place>>> = HashMap::new();
    loop {
        let mut by_leader: BTreeMap<BrokerId, Vec<Place>> = BTreeMap::new();
        let (mut later, mut unknown) = (Vec::new(), Unknown::new());
        for mut place in places.drain(..) {
            let last = match place.is_read() {
                true => Pulled::Ended(place.assignment.partition),
                false => match locate(&setting, &mut place, &mut unknown).await {
                    Located::At(broker) => {
                        by_leader.entry(broker).or_default().push(place);
                        continue;
                    }
                    Located::Later => {
                        later.push(place);
                        continue;
                    }
                    Located::Failed(error) => Pulled::Failed(place.assignment.partition, error),
                },
            };
            if tell.send(last).await.is_err() {
                return;
            }
        }
        for (leader, places) in by_leader {
            hand_over(&setting, &mut pullers, leader, places);
        }
        let failures = later.iter().map(|place| place.failures).max();
        places = later;
        // What comes back is collected for a moment: leaders move together.
        let returned = tokio::select! {
            place = homeless.recv() => place,
            () = tell.closed() => return,
            () = cluster.pause(failures.unwrap_or(0)), if failures.is_some() => None,
        };
        if let Some(place) = returned {
            if place.failures > 0 {
                cluster.pause(place.failures).await;
            }
            places.push(place);
        }
        while let Ok(place) = homeless.try_recv() {
            places.push(place);
        }
        for place in places.iter().filter(|place| place.failures > 0) {
            cluster.forget_topic(&place.topic);
        }
    }
}

/// Finds who serves a partition, and whether it is still the one that was read: another topic that has its name by now
/// is read from its beginning, unless what was wanted had an end.
async fn locate(setting: &Setting, place: &mut Place, unknown: &mut Unknown) -> Located {
    let cluster = &setting.cluster;
    if place.failures >= FAILURES_MAX
        && let Some(error) = place.last_failure.clone()
        && let Some(failed) = give_up(setting, place, error).await
    {
        return failed;
    }
    let known = match unknown.get(&place.topic) {
        Some(error) => Err(error.clone()),
        None => cluster.topic(&place.topic, false).await,
    };
    let topic = match known {
        Ok(topic) => topic,
        Err(error) => {
            unknown.insert(Arc::clone(&place.topic), error.clone());
            return match error.code() {
                Some(ErrorCode::UnknownTopicOrPartition) => miss(setting, place, error).await,
                _ => wait(setting, place, error, true).await,
            };
        }
    };
    let Some(partition) = topic.partition(place.assignment.partition.partition) else {
        let error = broker_error(place, ErrorCode::UnknownTopicOrPartition);
        return miss(setting, place, error).await;
    };
    match place.judge(topic.id, partition.leader_epoch.0) {
        Namesake::Same => {}
        Namesake::Former => {
            let error = broker_error(place, ErrorCode::UnknownTopicId);
            return wait(setting, place, error, false).await;
        }
        Namesake::Another if place.assignment.end.is_some() => {
            return Located::Failed(ConsumeError::MadeAgain);
        }
        Namesake::Another => {
            place.begin_anew();
            let partition = place.assignment.partition.clone();
            // Where nobody listens the router ends by itself.
            let _ = setting.tell.send(Pulled::MadeAgain { partition, topic_id: topic.id }).await;
        }
    }
    place.found(topic.id, partition.leader_epoch.0);
    let Some(leader) = partition.leader else {
        let error = cluster.why_leaderless(&topic.name, partition);
        // No election ends this, so a reader that keeps trying says it at once.
        let keeps_trying = setting.options.is_patient && place.assignment.end.is_none();
        let is_enough =
            matches!(error, ClientError::Offline { is_permanent, .. } if is_permanent || keeps_trying);
        return wait(setting, place, error, is_enough).await;
    };
    let brokers = &cluster.latest().brokers;
    let now = cluster.options().clock.elapsed();
    place.nearest.take_if(|(nearest, until)| *until <= now || !brokers.contains_key(nearest));
    Located::At(place.nearest.map_or(leader, |(nearest, _)| nearest))
}

fn broker_error(place: &Place, code: ErrorCode) -> ClientError {
    BrokerError { code, about: place.assignment.partition.to_string(), message: None }.into()
}

/// There is no such partition. One that was read may be made again at any moment; one that nobody has ever seen, or that
/// was to be read to an end, is not waited for.
async fn miss(setting: &Setting, place: &mut Place, error: ClientError) -> Located {
    let now = setting.cluster.options().clock.elapsed();
    let since = *place.missing_since.get_or_insert(now);
    let is_believed =
        place.assignment.end.is_some() || !place.was_found || now.saturating_sub(since) >= MISSING_MAX;
    wait(setting, place, error, is_believed).await
}

/// Nobody can be asked for now; with `is_enough` it has been tried for long enough.
async fn wait(setting: &Setting, place: &mut Place, error: ClientError, is_enough: bool) -> Located {
    place.failures += 1;
    place.last_failure = Some(error.clone());
    let failed = if is_enough { give_up(setting, place, error).await } else { None };
    failed.unwrap_or(Located::Later)
}

/// Gives a partition up, unless its reader is patient and the error may pass: then that is told once.
async fn give_up(setting: &Setting, place: &mut Place, error: ClientError) -> Option<Located> {
    let may_pass = error.is_retriable() || matches!(error, ClientError::NoSuchBroker(_));
    if !setting.options.is_patient || place.assignment.end.is_some() || !may_pass {
        return Some(Located::Failed(error.into()));
    }
    if !std::mem::replace(&mut place.is_delayed, true) {
        let partition = place.assignment.partition.clone();
        let _ = setting.tell.send(Pulled::Delayed(partition, error)).await;
    }
    None
}

fn hand_over(
    setting: &Setting,
    pullers: &mut HashMap<BrokerId, mpsc::UnboundedSender<Vec<Place>>>,
    leader: BrokerId,
    places: Vec<Place>,
) {
    let places = match pullers.get(&leader) {
        Some(puller) => match puller.send(places) {
            Ok(()) => return,
            Err(mpsc::error::SendError(places)) => places,
        },
        None => places,
    };
    let (puller, inbox) = mpsc::unbounded_channel();
    // The receiver is about to be moved into the task: it is there.
    let _ = puller.send(places);
    pullers.insert(leader, puller);
    let setting = setting.clone();
    task::spawn(async move {
        match setting.cluster.connection(leader, Lane::Fetch).await {
            Ok(connection) => puller::run(setting, (leader, connection), inbox).await,
            Err(error) => puller::give_back(&setting, inbox, &error).await,
        }
    });
}
