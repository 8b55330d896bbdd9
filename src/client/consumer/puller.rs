//! Fetches from one broker, always one request ahead of the caller.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_net::outgoing::{Connection, Pending};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_record::BatchError;
use klamm_types::{BrokerId, TopicPartition};
use tokio::sync::mpsc;

use super::fetched::Fetched;
use super::legacy;
use super::place::{Namesake, Place};
use super::silence::{self, Silence};
use super::sound;
use super::{ConsumeError, Pulled};
use crate::cluster::Cluster;
use crate::config::{ConsumerOptions, IsolationLevel, OffsetReset};
use crate::error::{BrokerError, ClientError};

/// The first Fetch version that names topics by their ids alone.
const TOPIC_IDS_FROM: i16 = 13;
/// From this Fetch version on a leader compares the epoch of what was read last with its own log.
const DIVERGENCE_FROM: i16 = 12;
/// `ListOffsets`: the log's end, and its start.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// After so many answers with part of a batch, each with twice the room of the one before, no more of it will come.
const PARTIAL_ANSWERS_MAX: u32 = 32;

/// A topic by its id or its name, whichever an answer has, and a partition.
type Key<'a> = (&'a [u8], i32);

/// What every puller of a consumer shares.
#[derive(Clone)]
pub(super) struct Setting {
    pub(super) cluster: Cluster,
    pub(super) options: ConsumerOptions,
    pub(super) tell: mpsc::Sender<Pulled>,
    /// Partitions whose leader is elsewhere.
    pub(super) returned: mpsc::UnboundedSender<Place>,
}

/// What becomes of a partition after an answer.
#[allow(clippy::large_enum_variant, reason = "a short-lived return value, one per response")]
enum Next {
    /// It is fetched on.
    Stay(Place),
    /// It is done with here.
    Gone,
}

/// Nobody listens any more.
struct Unheard;

/// Fetches until the broker fails or nobody listens.
pub(super) async fn run(
    setting: Setting,
    (broker, connection): (BrokerId, Connection),
    mut inbox: mpsc::UnboundedReceiver<Vec<Place>>,
) {
    let mut places: Vec<Place> = Vec::new();
    loop {
        while let Ok(more) = inbox.try_recv() {
            places.extend(more);
        }
        if places.is_empty() {
            match inbox.recv().await {
                Some(more) => places.extend(more),
                None => return,
            }
        }
        let answer = match ask(&setting, &connection, &places) {
            Ok(pending) => tokio::select! {
                answer = setting.cluster.answer((broker, &connection), pending.answer()) => answer.map_err(ClientError::from),
                () = setting.tell.closed() => return,
            },
            Err(error) => Err(error),
        };
        let outcome = match answer.and_then(check) {
            Ok(response) => deal(&setting, &mut places, response).await,
            Err(error) => {
                places.drain(..).for_each(|place| send_back(&setting, place, &error));
                if connection.broken().is_some() {
                    return give_back(&setting, inbox, &error).await;
                }
                Ok(())
            }
        };
        if outcome.is_err() {
            return;
        }
    }
}

/// Returns everything that is handed over: the broker cannot be reached.
pub(super) async fn give_back(
    setting: &Setting,
    mut inbox: mpsc::UnboundedReceiver<Vec<Place>>,
    error: &ClientError,
) {
    inbox.close();
    while let Some(places) = inbox.recv().await {
        places.into_iter().for_each(|place| send_back(setting, place, error));
    }
}

fn send_back(setting: &Setting, mut place: Place, error: &ClientError) {
    place.failures += 1;
    place.last_failure = Some(error.clone());
    go_to_leader(setting, place);
}

fn go_to_leader(setting: &Setting, place: Place) {
    // Without a router there is nobody to read for.
    let _ = setting.returned.send(Place { nearest: None, ..place });
}

fn check(response: FetchResponse) -> Result<FetchResponse, ClientError> {
    BrokerError::check(response.error_code, || "fetch".to_owned(), None)?;
    Ok(response)
}

fn ask(
    setting: &Setting,
    connection: &Connection,
    places: &[Place],
) -> Result<Pending<FetchRequest>, ClientError> {
    let options = &setting.options;
    let has_ids = places.iter().all(|place| !place.topic_id.is_zero());
    let version =
        connection.version_of::<FetchRequest>(if has_ids { i16::MAX } else { TOPIC_IDS_FROM - 1 })?;
    let mut topics: Vec<FetchTopic> = Vec::new();
    for place in places {
        let partition = FetchPartition {
            partition: place.assignment.partition.partition,
            fetch_offset: place.position,
            current_leader_epoch: place.leader_epoch,
            last_fetched_epoch: if version >= DIVERGENCE_FROM { place.history.last_epoch() } else { -1 },
            partition_max_bytes: place.bytes_max,
            ..Default::default()
        };
        // A broker fills its answer in the order that is asked in: only neighbours stand together.
        match topics.last_mut().filter(|last| last.topic == *place.topic && last.topic_id == place.topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(FetchTopic {
                topic: (&*place.topic).into(),
                topic_id: place.topic_id,
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    // Where all ends are known what is wanted is there, or never will be; but who was silent gets time to find it.
    let is_at_hand = places.iter().all(|place| place.assignment.end.is_some() && place.silences == 0);
    let wait = if is_at_hand { Duration::ZERO } else { options.fetch_wait_max };
    let request = FetchRequest {
        max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: options.fetch_bytes_min,
        max_bytes: options.fetch_bytes_max,
        isolation_level: match options.isolation {
            IsolationLevel::ReadUncommitted => 0,
            IsolationLevel::ReadCommitted => 1,
        },
        topics,
        rack_id: options.rack.as_str().into(),
        ..Default::default()
    };
    Ok(connection.start(&request, version, setting.cluster.options().request_timeout + wait)?)
}

/// Goes through an answer, partition by partition. Those that it had records of are asked for behind the others next
/// time: where an answer is full before all had their turn, nobody waits for ever.
async fn deal(setting: &Setting, places: &mut Vec<Place>, response: FetchResponse) -> Result<(), Unheard> {
    let has_names = response.responses.first().is_some_and(|topic| !topic.topic.is_empty());
    let mut answers: HashMap<Key<'_>, &PartitionData> = HashMap::new();
    let mut is_empty = true;
    for topic in &response.responses {
        let key = if has_names { &topic.topic.as_bytes()[..] } else { &topic.topic_id.0[..] };
        for partition in &topic.partitions {
            is_empty &= !has_records(partition);
            answers.insert((key, partition.partition_index), partition);
        }
    }
    let (mut waiting, mut served) = (Vec::with_capacity(places.len()), Vec::new());
    let mut is_stalled = is_empty;
    for place in places.drain(..) {
        let key = if has_names { place.topic.as_bytes() } else { &place.topic_id.0[..] };
        let answer = answers.get(&(key, place.assignment.partition.partition)).copied().cloned();
        let is_served = answer.as_ref().is_some_and(has_records);
        let before = place.position;
        match one(setting, place, answer, is_empty).await? {
            Next::Stay(place) => {
                is_stalled &= place.position == before;
                if is_served { served.push(place) } else { waiting.push(place) }
            }
            Next::Gone => is_stalled = false,
        }
    }
    waiting.append(&mut served);
    *places = waiting;
    if is_stalled && places.iter().all(|place| place.assignment.end.is_some()) {
        // Offsets below the end that the broker does not show yet: a new leader's high watermark lags.
        setting.cluster.pause(1).await;
    }
    Ok(())
}

fn has_records(answer: &PartitionData) -> bool {
    answer.records.as_ref().is_some_and(|records| !records.is_empty())
}

async fn one(
    setting: &Setting,
    mut place: Place,
    answer: Option<PartitionData>,
    is_answer_empty: bool,
) -> Result<Next, Unheard> {
    let Some(answer) = answer else { return Ok(Next::Stay(place)) };
    match ErrorCode::from_wire(answer.error_code) {
        ErrorCode::None => {}
        code => return handle_error(setting, place, code).await,
    }
    (place.failures, place.is_delayed) = (0, false);
    let now = setting.cluster.options().clock.elapsed();
    if answer.preferred_read_replica >= 0 {
        // Nothing but the name of a replica in the same rack.
        let until = now + setting.cluster.options().metadata_age_max;
        place.nearest = Some((BrokerId(answer.preferred_read_replica), until));
        let _ = setting.returned.send(place);
        return Ok(Next::Gone);
    }
    let is_nearest_no_more = place.nearest.is_some_and(|(_, until)| until <= now);
    if answer.diverging_epoch.end_offset >= 0 {
        if is_another(setting, &place).await {
            go_to_leader(setting, place);
            return Ok(Next::Gone);
        }
        let agreed = (answer.diverging_epoch.epoch, answer.diverging_epoch.end_offset);
        return step_back(setting, place, agreed).await;
    }
    let shown = match setting.options.isolation {
        IsolationLevel::ReadCommitted if answer.last_stable_offset >= 0 => answer.last_stable_offset,
        _ => answer.high_watermark,
    };
    let (fetched, damage) = take(setting, &mut place, answer);
    let is_silent = fetched.is_none() && is_answer_empty;
    if let Some(fetched) = fetched {
        (place.silences, place.begins_anew) = (0, false);
        tell(setting, Pulled::Data(fetched)).await?;
    }
    if let Some(damage) = damage {
        return fail(setting, place, damage).await;
    }
    if is_silent && place.assignment.end.is_some_and(|end| (place.position + 1..=shown).contains(&end)) {
        match silence::judge(setting, &mut place).await {
            Ok(Silence::Hole(end)) => place.position = end,
            Ok(Silence::Unproven) => {}
            Ok(Silence::Endless(error)) => return fail(setting, place, error).await,
            Err(error) => {
                send_back(setting, place, &error);
                return Ok(Next::Gone);
            }
        }
    }
    if place.is_at_end() {
        tell(setting, Pulled::Ended(place.assignment.partition)).await?;
        return Ok(Next::Gone);
    }
    if is_nearest_no_more {
        go_to_leader(setting, place);
        return Ok(Next::Gone);
    }
    Ok(Next::Stay(place))
}

/// Handles the error code that a Fetch response has for one partition.
async fn handle_error(setting: &Setting, place: Place, code: ErrorCode) -> Result<Next, Unheard> {
    match code {
        // A follower may be lagging, and a recreated topic has other offsets: the router resolves both.
        ErrorCode::OffsetOutOfRange if place.nearest.is_some() || is_another(setting, &place).await => {
            go_to_leader(setting, place);
            Ok(Next::Gone)
        }
        ErrorCode::OffsetOutOfRange => jump(setting, place).await,
        ErrorCode::CorruptMessage if place.nearest.is_none() => {
            let error = corrupt(&place, "the broker cannot read it (CORRUPT_MESSAGE)");
            fail(setting, place, error).await
        }
        code if code.is_retriable() => {
            let about = place.assignment.partition.to_string();
            send_back(setting, place, &BrokerError { code, about, message: None }.into());
            Ok(Next::Gone)
        }
        code => fail(setting, place, ConsumeError::Refused(code)).await,
    }
}

fn corrupt(place: &Place, why: impl std::fmt::Display) -> ConsumeError {
    ConsumeError::Corrupt { offset: place.position, next: None, why: why.to_string() }
}

/// The sound batches of an answer, and the damage behind them; the position moves behind the last one.
fn take(
    setting: &Setting,
    place: &mut Place,
    answer: PartitionData,
) -> (Option<Fetched>, Option<ConsumeError>) {
    let came = answer.records.as_ref().and_then(|records| records.inline()).cloned().unwrap_or_default();
    let from = place.position;
    let bytes = match legacy::in_batches(&came) {
        Ok(bytes) => bytes,
        Err(BatchError::Truncated { .. }) => Bytes::new(),
        Err(error) => return (None, Some(corrupt(place, error))),
    };
    let mut sound = sound::take(place, &bytes, answer.high_watermark, setting.options.check_crcs);
    if sound.bytes == 0 {
        if !came.is_empty() {
            place.bytes_max = place.bytes_max.saturating_mul(2);
            place.partial_answers += 1;
        }
        if place.partial_answers >= PARTIAL_ANSWERS_MAX {
            sound.damage = Some(corrupt(place, "its length exceeds the data that the broker has"));
        }
        return (None, sound.damage);
    }
    place.partial_answers = 0;
    let mut aborted: Vec<(i64, i64)> = answer
        .aborted_transactions
        .unwrap_or_default()
        .iter()
        .map(|aborted| (aborted.producer_id, aborted.first_offset))
        .collect();
    aborted.sort_unstable_by_key(|&(_, first_offset)| first_offset);
    let fetched = Fetched {
        topic: Arc::clone(&place.topic),
        partition: place.assignment.partition.partition,
        from,
        end: place.assignment.end.unwrap_or(i64::MAX),
        batches: bytes.slice(..sound.bytes),
        log_start: answer.log_start_offset,
        last_stable: answer.last_stable_offset,
        high_watermark: answer.high_watermark,
        aborted,
    };
    (Some(fetched), sound.damage)
}

/// The offset is not there: goes where `auto.offset.reset` says.
async fn jump(setting: &Setting, mut place: Place) -> Result<Next, Unheard> {
    let offset = place.position;
    let timestamp = match setting.options.offset_reset {
        _ if place.begins_anew => EARLIEST,
        OffsetReset::Earliest => EARLIEST,
        OffsetReset::Latest => LATEST,
        OffsetReset::None => return fail(setting, place, ConsumeError::OutOfRange { offset }).await,
    };
    match look_up(&setting.cluster, &place.assignment.partition, timestamp).await {
        Ok(to) => {
            (place.position, place.silences) = (to, 0);
            place.history.forget();
            let partition = place.assignment.partition.clone();
            tell(setting, Pulled::Jumped { partition, from: offset, to }).await?;
            if place.is_at_end() {
                tell(setting, Pulled::Ended(place.assignment.partition)).await?;
                return Ok(Next::Gone);
            }
            Ok(Next::Stay(place))
        }
        Err(error) if error.is_retriable() => {
            send_back(setting, place, &error);
            Ok(Next::Gone)
        }
        Err(error) => fail(setting, place, error.into()).await,
    }
}

/// Records that were read have been taken back: with the leader's log what was read agrees no further than to the end
/// of this epoch there.
async fn step_back(setting: &Setting, mut place: Place, agreed: (i32, i64)) -> Result<Next, Unheard> {
    let from = place.position;
    let to = place.history.step_back(from, agreed);
    if to < from && setting.options.offset_reset == OffsetReset::None {
        return fail(setting, place, ConsumeError::TakenBack { offset: from, agreed: to }).await;
    }
    place.position = to;
    if to < from {
        let partition = place.assignment.partition.clone();
        tell(setting, Pulled::Jumped { partition, from, to }).await?;
    }
    Ok(Next::Stay(place))
}

/// Whether the topic has been deleted since and made again, which who asks by names does not hear of. Where that is not
/// known the router finds out.
async fn is_another(setting: &Setting, place: &Place) -> bool {
    setting.cluster.forget_topic(&place.topic);
    let Ok(topic) = setting.cluster.topic(&place.topic, false).await else { return true };
    let partition = topic.partition(place.assignment.partition.partition);
    partition.is_none_or(|one| place.judge(topic.id, one.leader_epoch.0) != Namesake::Same)
}

pub(super) async fn look_up(
    cluster: &Cluster,
    partition: &TopicPartition,
    timestamp: i64,
) -> Result<i64, ClientError> {
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: partition.topic.as_str().into(),
            partitions: vec![ListOffsetsPartition {
                partition_index: partition.partition,
                timestamp,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = cluster.to_leader(partition, &request).await?;
    let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
    let code = found.map_or(ErrorCode::UnknownServerError.code(), |found| found.error_code);
    BrokerError::check(code, || partition.to_string(), None)?;
    Ok(found.map_or(0, |found| found.offset))
}

async fn fail(setting: &Setting, place: Place, error: ConsumeError) -> Result<Next, Unheard> {
    tell(setting, Pulled::Failed(place.assignment.partition, error)).await?;
    Ok(Next::Gone)
}

async fn tell(setting: &Setting, pulled: Pulled) -> Result<(), Unheard> {
    setting.tell.send(pulled).await.map_err(|_| Unheard)
}
