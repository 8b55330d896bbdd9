//! What Jepsen's Kafka workload looks for in a history of sends, polls and transactions of both, for consumers that are
//! assigned their partitions and read what is committed. The history is written down by the test that runs the clients;
//! here it is only judged.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// One thing that a client did, as far as the client knows. Values are unique over the whole history.
#[derive(Clone, Debug)]
pub enum Op {
    /// A record was sent by `process` to `partition`.
    Send { process: u32, partition: i32, value: u64, outcome: Outcome },
    /// `process` was given these records of `partition`, as (offset, value).
    Poll { process: u32, partition: i32, records: Vec<(i64, u64)> },
    /// `process` did all this in one transaction.
    Transaction { process: u32, steps: Vec<Step>, end: End },
}

/// What is done in a transaction.
#[derive(Clone, Debug)]
pub enum Step {
    /// A record was sent; at this offset where the response named one.
    Send { partition: i32, value: u64, offset: Option<i64> },
    /// As outside of transactions.
    Poll { partition: i32, records: Vec<(i64, u64)> },
    /// A group is done with these offsets of its source once the transaction is committed.
    Consume { partition: i32, offsets: Range<i64> },
}

/// How a transaction ended for the one who ended it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Committed,
    /// It was never asked to be committed, or refused.
    Aborted,
    /// It was asked to be committed, and there was no response.
    Unknown,
}

/// How a send ended for the one who sent.
#[derive(Clone, Copy, Debug)]
pub enum Outcome {
    /// Acknowledged, at this offset where the response named one.
    Acknowledged(Option<i64>),
    /// It went with its transaction.
    Aborted,
    /// Nobody knows: it may be in the log or not.
    Unknown,
}

/// What is looked for in a history. Each names the partition first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Anomaly {
    /// An acknowledged value below the highest offset read, which nobody read.
    LostWrite(i32, u64),
    /// An acknowledged value that nobody had read when all polls had ended.
    Unseen(i32, u64),
    /// Two values at one offset.
    InconsistentOffsets(i32, i64, BTreeSet<u64>),
    /// One value at two offsets.
    Duplicate(i32, u64, BTreeSet<i64>),
    /// A process was given an offset that is not above the one before.
    NonmonotonicPoll(i32, i64, i64),
    /// A process was given two neighbouring records, and others stand between them.
    PollSkip(i32, i64, i64),
    /// A process sent one value after another, and they stand the other way round.
    NonmonotonicSend(i32, u64, u64),
    /// A value of an aborted transaction was read (G1a).
    AbortedRead(i32, u64),
    /// A transaction read what it had written itself.
    PrecommittedRead(i32, u64),
    /// [`Anomaly::NonmonotonicPoll`] within one transaction.
    IntNonmonotonicPoll(i32, i64, i64),
    /// [`Anomaly::PollSkip`] within one transaction.
    IntPollSkip(i32, i64, i64),
    /// [`Anomaly::NonmonotonicSend`] within one transaction.
    IntNonmonotonicSend(i32, u64, u64),
    /// So many committed transactions have consumed an offset, and not one.
    ConsumeCount(i32, i64, usize),
}

/// What a history may have: Kafka does not keep writers apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interleaving {
    /// Others have written between two values of one transaction.
    IntSendSkip(i32, u64, u64),
    /// Transactions, by their places in the history, of which each wrote before another one of them somewhere (G0).
    WriteCycle(BTreeSet<usize>),
}

/// All anomalies of a history that has ended with polls up to the end of each partition.
pub fn anomalies(history: &[Op]) -> Vec<Anomaly> {
    let events = events(history);
    let positions = Positions::of(&events);
    let mut found = Vec::new();
    found.extend(inconsistent_offsets(&positions));
    found.extend(duplicates(&positions));
    found.extend(lost_and_unseen(&events, &positions));
    found.extend(polls(&events, &positions));
    found.extend(sends(&events, &positions));
    found.extend(aborted_reads(&events, &positions));
    found.extend(precommitted_reads(history));
    found.extend(consume_counts(history, &positions));
    found
}

/// One send or poll, and the place of its transaction.
type Event = (Option<usize>, Op);

fn events(history: &[Op]) -> Vec<Event> {
    let mut events = Vec::new();
    for (index, op) in history.iter().enumerate() {
        let Op::Transaction { process, steps, end } = op else {
            events.push((None, op.clone()));
            continue;
        };
        for step in steps {
            let op = match step.clone() {
                Step::Send { partition, value, offset } => {
                    let outcome = match end {
                        End::Committed => Outcome::Acknowledged(offset),
                        End::Aborted => Outcome::Aborted,
                        End::Unknown => Outcome::Unknown,
                    };
                    Op::Send { process: *process, partition, value, outcome }
                }
                Step::Poll { partition, records } => Op::Poll { process: *process, partition, records },
                Step::Consume { .. } => continue,
            };
            events.push((Some(index), op));
        }
    }
    events
}

/// Where every value was seen, by an acknowledgement or a poll.
#[derive(Default)]
struct Positions {
    by_offset: BTreeMap<(i32, i64), BTreeSet<u64>>,
    by_value: BTreeMap<(i32, u64), BTreeSet<i64>>,
    polled: BTreeSet<(i32, u64)>,
    highest_polled: BTreeMap<i32, i64>,
}

impl Positions {
    fn of(events: &[Event]) -> Positions {
        let mut positions = Positions::default();
        for (_, op) in events {
            match op {
                Op::Send { partition, value, outcome: Outcome::Acknowledged(Some(offset)), .. } => {
                    positions.note(*partition, *offset, *value);
                }
                Op::Send { .. } | Op::Transaction { .. } => {}
                Op::Poll { partition, records, .. } => {
                    for (offset, value) in records {
                        positions.note(*partition, *offset, *value);
                        positions.polled.insert((*partition, *value));
                        let highest = positions.highest_polled.entry(*partition).or_insert(*offset);
                        *highest = (*highest).max(*offset);
                    }
                }
            }
        }
        positions
    }

    fn note(&mut self, partition: i32, offset: i64, value: u64) {
        self.by_offset.entry((partition, offset)).or_default().insert(value);
        self.by_value.entry((partition, value)).or_default().insert(offset);
    }

    fn first_offset(&self, partition: i32, value: u64) -> Option<i64> {
        self.by_value.get(&(partition, value)).and_then(|offsets| offsets.first().copied())
    }

    /// Whether records were seen between these offsets.
    fn has_between(&self, partition: i32, from: i64, to: i64) -> bool {
        self.by_offset.range((partition, from + 1)..(partition, to)).next().is_some()
    }
}

fn inconsistent_offsets(positions: &Positions) -> impl Iterator<Item = Anomaly> {
    positions
        .by_offset
        .iter()
        .filter(|(_, values)| values.len() > 1)
        .map(|(&(partition, offset), values)| Anomaly::InconsistentOffsets(partition, offset, values.clone()))
}

fn duplicates(positions: &Positions) -> impl Iterator<Item = Anomaly> {
    positions
        .by_value
        .iter()
        .filter(|(_, offsets)| offsets.len() > 1)
        .map(|(&(partition, value), offsets)| Anomaly::Duplicate(partition, value, offsets.clone()))
}

/// An acknowledged value that nobody read is lost if others were read behind it, else it is unseen.
fn lost_and_unseen(events: &[Event], positions: &Positions) -> Vec<Anomaly> {
    let mut found = Vec::new();
    for (_, op) in events {
        let Op::Send { partition, value, outcome: Outcome::Acknowledged(_), .. } = op else { continue };
        if positions.polled.contains(&(*partition, *value)) {
            continue;
        }
        let location = positions.first_offset(*partition, *value);
        let read_beyond =
            location.zip(positions.highest_polled.get(partition)).is_some_and(|(at, highest)| at <= *highest);
        found.push(if read_beyond {
            Anomaly::LostWrite(*partition, *value)
        } else {
            Anomaly::Unseen(*partition, *value)
        });
    }
    found
}

fn polls(events: &[Event], positions: &Positions) -> Vec<Anomaly> {
    let mut last: BTreeMap<(u32, i32), (Option<usize>, i64)> = BTreeMap::new();
    let mut found = Vec::new();
    for (transaction, op) in events {
        let Op::Poll { process, partition, records } = op else { continue };
        for &(offset, _) in records {
            let Some((earlier, before)) = last.insert((*process, *partition), (*transaction, offset)) else {
                continue;
            };
            let is_within = transaction.is_some() && earlier == *transaction;
            if offset <= before {
                found.push(if is_within {
                    Anomaly::IntNonmonotonicPoll(*partition, before, offset)
                } else {
                    Anomaly::NonmonotonicPoll(*partition, before, offset)
                });
            } else if positions.has_between(*partition, before, offset) {
                found.push(if is_within {
                    Anomaly::IntPollSkip(*partition, before, offset)
                } else {
                    Anomaly::PollSkip(*partition, before, offset)
                });
            }
        }
    }
    found
}

/// Two values that one process sent to one partition, one after the other, and where they stand.
struct Pair {
    partition: i32,
    values: (u64, u64),
    offsets: (i64, i64),
    is_within_transaction: bool,
}

fn pairs(events: &[Event], positions: &Positions) -> Vec<Pair> {
    let mut last: BTreeMap<(u32, i32), (Option<usize>, u64, i64)> = BTreeMap::new();
    let mut pairs = Vec::new();
    for (transaction, op) in events {
        let Op::Send { process, partition, value, .. } = op else { continue };
        let Some(offset) = positions.first_offset(*partition, *value) else { continue };
        if let Some((earlier, before, at)) =
            last.insert((*process, *partition), (*transaction, *value, offset))
        {
            pairs.push(Pair {
                partition: *partition,
                values: (before, *value),
                offsets: (at, offset),
                is_within_transaction: transaction.is_some() && earlier == *transaction,
            });
        }
    }
    pairs
}

fn sends(events: &[Event], positions: &Positions) -> Vec<Anomaly> {
    let pairs = pairs(events, positions).into_iter().filter(|pair| pair.offsets.1 <= pair.offsets.0);
    let anomaly = |Pair { partition, values: (earlier, later), is_within_transaction, .. }| {
        if is_within_transaction {
            Anomaly::IntNonmonotonicSend(partition, earlier, later)
        } else {
            Anomaly::NonmonotonicSend(partition, earlier, later)
        }
    };
    pairs.map(anomaly).collect()
}

fn aborted_reads(events: &[Event], positions: &Positions) -> Vec<Anomaly> {
    let aborted = events.iter().filter_map(|(_, op)| match op {
        Op::Send { partition, value, outcome: Outcome::Aborted, .. } => Some((*partition, *value)),
        _ => None,
    });
    let read = aborted.filter(|value| positions.polled.contains(value));
    read.map(|(partition, value)| Anomaly::AbortedRead(partition, value)).collect()
}

fn precommitted_reads(history: &[Op]) -> Vec<Anomaly> {
    let mut found = Vec::new();
    for op in history {
        let Op::Transaction { steps, .. } = op else { continue };
        let mut own = BTreeSet::new();
        for step in steps {
            match step {
                Step::Send { partition, value, .. } => {
                    own.insert((*partition, *value));
                }
                Step::Poll { partition, records } => {
                    let read = records.iter().filter(|(_, value)| own.contains(&(*partition, *value)));
                    found.extend(read.map(|(_, value)| Anomaly::PrecommittedRead(*partition, *value)));
                }
                Step::Consume { .. } => {}
            }
        }
    }
    found
}

/// Who copies consumes each offset once: with a transaction that was committed, or that nobody knows of and whose values
/// are there.
fn consume_counts(history: &[Op], positions: &Positions) -> Vec<Anomaly> {
    let mut counts: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
    for op in history {
        let Op::Transaction { steps, end, .. } = op else { continue };
        let is_seen = |step: &Step| match step {
            Step::Send { partition, value, .. } => positions.polled.contains(&(*partition, *value)),
            _ => false,
        };
        if *end == End::Aborted || *end == End::Unknown && !steps.iter().any(is_seen) {
            continue;
        }
        for step in steps {
            let Step::Consume { partition, offsets } = step else { continue };
            let counts = counts.entry(*partition).or_default();
            counts.resize(counts.len().max(offsets.end as usize), 0);
            counts[offsets.start as usize..offsets.end as usize].iter_mut().for_each(|count| *count += 1);
        }
    }
    let wrong = counts.into_iter().flat_map(|(partition, counts)| {
        let wrong = counts.into_iter().enumerate().filter(|(_, count)| *count != 1);
        wrong.map(move |(offset, count)| Anomaly::ConsumeCount(partition, offset as i64, count))
    });
    wrong.collect()
}

/// Where transactions have written across each other.
pub fn interleavings(history: &[Op]) -> Vec<Interleaving> {
    let events = events(history);
    let positions = Positions::of(&events);
    let pairs = pairs(&events, &positions).into_iter().filter(|pair| {
        pair.is_within_transaction && positions.has_between(pair.partition, pair.offsets.0, pair.offsets.1)
    });
    let skip = |pair: Pair| Interleaving::IntSendSkip(pair.partition, pair.values.0, pair.values.1);
    let mut found: Vec<Interleaving> = pairs.map(skip).collect();
    let cycle = write_cycle(&events, &positions);
    if !cycle.is_empty() {
        found.push(Interleaving::WriteCycle(cycle));
    }
    found
}

/// The transactions that stand before and behind another one of them: what is left when first and last ones are taken
/// away, again and again.
fn write_cycle(events: &[Event], positions: &Positions) -> BTreeSet<usize> {
    let mut writers: BTreeMap<(i32, i64), usize> = BTreeMap::new();
    for (transaction, op) in events {
        let (Some(transaction), Op::Send { partition, value, .. }) = (transaction, op) else { continue };
        if let Some(offset) = positions.first_offset(*partition, *value) {
            writers.insert((*partition, offset), *transaction);
        }
    }
    let neighbours = writers.iter().zip(writers.iter().skip(1));
    let mut edges: BTreeSet<(usize, usize)> = neighbours
        .filter(|(((one, _), before), ((other, _), after))| one == other && before != after)
        .map(|((_, before), (_, after))| (*before, *after))
        .collect();
    loop {
        let before: BTreeSet<usize> = edges.iter().map(|(before, _)| *before).collect();
        let behind: BTreeSet<usize> = edges.iter().map(|(_, after)| *after).collect();
        let inner: BTreeSet<usize> = before.intersection(&behind).copied().collect();
        let count = edges.len();
        edges.retain(|(before, after)| inner.contains(before) && inner.contains(after));
        if edges.len() == count {
            return inner;
        }
    }
}

fn send(process: u32, value: u64, offset: i64) -> Op {
    Op::Send { process, partition: 0, value, outcome: Outcome::Acknowledged(Some(offset)) }
}

fn poll(process: u32, records: &[(i64, u64)]) -> Op {
    Op::Poll { process, partition: 0, records: records.to_vec() }
}

#[test]
fn a_sound_history_has_no_anomaly() {
    let unknown = Op::Send { process: 1, partition: 0, value: 13, outcome: Outcome::Unknown };
    let duplicate = Op::Send { process: 1, partition: 0, value: 12, outcome: Outcome::Acknowledged(None) };
    let history = [
        send(1, 10, 0),
        send(2, 11, 1),
        duplicate,
        unknown,
        poll(3, &[(0, 10), (1, 11)]),
        poll(3, &[(2, 12)]),
    ];
    assert_eq!(anomalies(&history), []);
}

#[test]
fn jepsen_lost_write_is_an_acknowledged_value_that_readers_passed() {
    let history = [send(1, 10, 0), send(1, 11, 1), send(1, 12, 2), poll(2, &[(0, 10)]), poll(3, &[(2, 12)])];
    assert_eq!(anomalies(&history), [Anomaly::LostWrite(0, 11)]);
}

#[test]
fn jepsen_unseen_is_an_acknowledged_value_behind_all_that_was_read() {
    let history = [send(1, 10, 0), send(1, 11, 1), poll(2, &[(0, 10)])];
    assert_eq!(anomalies(&history), [Anomaly::Unseen(0, 11)]);
}

#[test]
fn jepsen_inconsistent_offsets_are_two_values_at_one_offset() {
    let history = [poll(1, &[(0, 10), (1, 11)]), poll(2, &[(0, 10), (1, 12)])];
    assert_eq!(anomalies(&history), [Anomaly::InconsistentOffsets(0, 1, [11, 12].into())]);
}

#[test]
fn jepsen_duplicate_is_one_value_at_two_offsets() {
    let history = [send(1, 10, 0), poll(2, &[(0, 10), (1, 10)])];
    assert_eq!(anomalies(&history), [Anomaly::Duplicate(0, 10, [0, 1].into())]);
}

#[test]
fn jepsen_nonmonotonic_poll_is_a_reader_that_went_back() {
    let history = [poll(1, &[(0, 10), (1, 11)]), poll(1, &[(1, 11)])];
    assert_eq!(anomalies(&history), [Anomaly::NonmonotonicPoll(0, 1, 1)]);
}

#[test]
fn jepsen_poll_skip_is_a_reader_that_jumped_over_what_another_saw() {
    let history = [poll(1, &[(0, 10), (1, 11), (2, 12)]), poll(2, &[(0, 10)]), poll(2, &[(2, 12)])];
    assert_eq!(anomalies(&history), [Anomaly::PollSkip(0, 0, 2)]);
    let hole = [poll(1, &[(0, 10)]), poll(1, &[(5, 12)])];
    assert_eq!(anomalies(&hole), [], "offsets where nobody saw anything are no records");
}

#[test]
fn jepsen_nonmonotonic_send_is_a_producer_whose_values_stand_reversed() {
    let history = [send(1, 10, 1), send(1, 11, 0), poll(2, &[(0, 11), (1, 10)])];
    assert_eq!(anomalies(&history), [Anomaly::NonmonotonicSend(0, 10, 11)]);
}

fn sent(value: u64, offset: i64) -> Step {
    Step::Send { partition: 0, value, offset: Some(offset) }
}

fn polled(records: &[(i64, u64)]) -> Step {
    Step::Poll { partition: 0, records: records.to_vec() }
}

fn transaction(end: End, steps: impl IntoIterator<Item = Step>) -> Op {
    Op::Transaction { process: 1, steps: steps.into_iter().collect(), end }
}

#[test]
fn a_sound_history_of_transactions_has_no_anomaly() {
    let consume = |offsets| Step::Consume { partition: 7, offsets };
    let history = [
        transaction(End::Committed, [consume(0..2), sent(10, 0), polled(&[]), sent(11, 1)]),
        transaction(End::Aborted, [consume(2..3), polled(&[(0, 10)]), sent(12, 3)]),
        transaction(End::Unknown, [consume(2..4), polled(&[(1, 11)]), sent(13, 5)]),
        transaction(End::Unknown, [consume(4..5), sent(14, 7)]),
        poll(2, &[(0, 10), (1, 11), (5, 13)]),
    ];
    assert_eq!(anomalies(&history), []);
    assert_eq!(interleavings(&history), []);
}

#[test]
fn jepsen_g1a_is_a_value_of_an_aborted_transaction_that_was_read() {
    let history = [transaction(End::Aborted, [sent(10, 0)]), poll(2, &[(0, 10)])];
    assert_eq!(anomalies(&history), [Anomaly::AbortedRead(0, 10)]);
}

#[test]
fn jepsen_precommitted_read_is_a_transaction_that_reads_what_it_wrote() {
    let history = [transaction(End::Committed, [sent(10, 0), polled(&[(0, 10)])])];
    assert_eq!(anomalies(&history), [Anomaly::PrecommittedRead(0, 10)]);
}

#[test]
fn jepsen_int_nonmonotonic_poll_is_a_transaction_that_went_back() {
    let read = [polled(&[(0, 10), (1, 11)]), polled(&[(0, 10)])];
    assert_eq!(anomalies(&[transaction(End::Committed, read)]), [Anomaly::IntNonmonotonicPoll(0, 1, 0)]);
    let apart =
        [transaction(End::Aborted, [polled(&[(0, 10)])]), transaction(End::Aborted, [polled(&[(0, 10)])])];
    assert_eq!(anomalies(&apart), [Anomaly::NonmonotonicPoll(0, 0, 0)]);
}

#[test]
fn jepsen_int_poll_skip_is_a_transaction_that_jumped_over_what_another_saw() {
    let read = [polled(&[(0, 10)]), polled(&[(2, 12)])];
    let history = [transaction(End::Committed, read), poll(2, &[(0, 10), (1, 11), (2, 12)])];
    assert_eq!(anomalies(&history), [Anomaly::IntPollSkip(0, 0, 2)]);
}

#[test]
fn jepsen_int_nonmonotonic_send_is_a_transaction_whose_values_stand_reversed() {
    let history = [transaction(End::Committed, [sent(10, 1), sent(11, 0)]), poll(2, &[(0, 11), (1, 10)])];
    assert_eq!(anomalies(&history), [Anomaly::IntNonmonotonicSend(0, 10, 11)]);
}

#[test]
fn jepsen_consume_counts_are_one_for_each_offset_that_committed_transactions_took() {
    let takes = |end, offsets, value| {
        let step = Step::Consume { partition: 7, offsets };
        transaction(end, [step, Step::Send { partition: 0, value, offset: None }])
    };
    let history = [
        takes(End::Committed, 0..2, 10),
        takes(End::Unknown, 1..2, 11),
        takes(End::Unknown, 1..2, 12),
        takes(End::Committed, 3..4, 13),
        poll(2, &[(0, 10), (1, 11), (2, 13)]),
    ];
    assert_eq!(anomalies(&history), [Anomaly::ConsumeCount(7, 1, 2), Anomaly::ConsumeCount(7, 2, 0)]);
}

#[test]
fn jepsen_int_send_skip_is_reported_but_no_anomaly() {
    let other = Op::Transaction { process: 2, steps: vec![sent(11, 1)], end: End::Committed };
    let read = poll(3, &[(0, 10), (1, 11), (2, 12)]);
    let history = [transaction(End::Committed, [sent(10, 0), sent(12, 2)]), other, read];
    assert_eq!(anomalies(&history), []);
    let reported = interleavings(&history);
    assert!(reported.contains(&Interleaving::IntSendSkip(0, 10, 12)), "{reported:?}");
}

#[test]
fn jepsen_g0_is_reported_but_no_anomaly() {
    let at = |partition, value, offset| Step::Send { partition, value, offset: Some(offset) };
    let writes = |process, steps| Op::Transaction { process, steps, end: End::Committed };
    let read = |partition, records: &[_]| Op::Poll { process: 3, partition, records: records.to_vec() };
    let history = [
        writes(1, vec![at(0, 10, 0), at(1, 13, 1)]),
        writes(2, vec![at(0, 11, 1), at(1, 12, 0)]),
        writes(1, vec![at(0, 14, 3)]),
        read(0, &[(0, 10), (1, 11), (3, 14)]),
        read(1, &[(0, 12), (1, 13)]),
    ];
    assert_eq!(anomalies(&history), []);
    assert_eq!(interleavings(&history), [Interleaving::WriteCycle([0, 1].into())]);
}
