//! Makes the stored positions agree with the log that the topic has now, after a restore, a failover or a repair.
//!
//! Positions whose lines the log has lost go back to their last versions that hold, so that those lines are sent again. Lines
//! in the log that no position covers will be sent twice, which is said.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use klamm_client::denial::is_denial;
use klamm_client::shipping::{Evidence, History};
use klamm_client::{Assignment, ConsumeError, ConsumerEvent, Mark};
use klamm_record::{BatchRef, batches};
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Collect as _, TopicName, TopicPartition, Uuid, abbreviated_list, plural};

use super::gaps::{self, Gap};
use super::listing::{Listed, Listing};
use super::notice::Notice;
use super::position::Position;
use super::records::{self, Key, Subject, Written};
use super::store::Stored;
use super::{Shipping, name_of};
use crate::read::source::Source;
use crate::read::source::marks::{CAUSES, Mismatch};

/// How much of other writers' records is searched for a shipper's own, in each partition. A copy is searched to its end.
const SEARCHED_BYTES_MAX: usize = 1 << 20;

/// The topic that is shipped to.
pub(super) struct Destination<'a> {
    /// It returns uncommitted records too.
    pub(super) source: &'a Source,
    pub(super) name: TopicName,
    pub(super) id: Option<String>,
    pub(super) partitions: Vec<i32>,
    /// That of the transactional id, if this cluster knew that before this run.
    pub(super) producer_id: Option<i64>,
}

/// What follows a shipper's last known line in one partition.
#[derive(Default)]
struct Sequel {
    /// Whether the transaction of that line was aborted. A restore does that to the transactions that it finds open.
    is_aborted: bool,
    /// The first offset and the number of its committed lines.
    lines: Option<(i64, i64)>,
    /// Whether this client may not read the topic.
    is_denied: bool,
}

impl Destination<'_> {
    fn partition(&self, number: i32) -> TopicPartition {
        TopicPartition::new(self.name.clone(), number)
    }

    fn marks_of<'e>(&self, evidence: &'e Evidence) -> impl Iterator<Item = (i32, Mark)> + use<'e> {
        let is_its = evidence.topic_id == self.id;
        evidence.marks.iter().filter(move |_| is_its).map(|(partition, mark)| (*partition, *mark))
    }

    /// `id` is the shipper's transactional id, and `listing` has its files.
    pub(super) async fn reconcile(
        &self,
        shipping: &Shipping,
        id: &str,
        listing: &Listing,
        history: &History,
        stored: &mut Stored,
    ) -> anyhow::Result<Vec<Notice>> {
        let partitions: Vec<_> = self.partitions.iter().map(|number| self.partition(*number)).collect();
        let ends = self.source.log_ends(&partitions).await?;
        let mut notices = Vec::new();
        if stored.lacks_positions()
            && !shipping.starts_over
            && self.source.has_transaction_before(ends.clone()).await?
        {
            notices.push(Notice::Warning(format!(
                "topic {} has records from transactions, but no positions; if they were shipped from these files, as \
                 before a restore without topic {POSITIONS_TOPIC} or the promotion of a mirror that was far behind, they \
                 are sent twice",
                self.name
            )));
        }
        let ends: BTreeMap<i32, i64> = ends.into_iter().map(|(it, end)| (it.partition, end)).collect_map();
        let scope = Scope::of(shipping, id, listing, stored);
        let mut sequels = self.sequels(stored.written(id), &ends).await?;
        let unmatched = self.unmatched(self.last_marks(&scope, stored), &ends).await?;
        let mut mismatches = self.mismatches(unmatched.clone()).await?;
        for (number, _) in sequels.iter().filter(|(_, sequel)| sequel.is_aborted) {
            let offset = stored.written(id).map_or(0, |(written, _)| written.ends[number] - 1);
            mismatches.entry(*number).or_insert(Mismatch::Differs { offset });
        }
        if self.producer_id.is_none() && sequels.values().any(|sequel| sequel.is_denied) {
            notices.push(Notice::Warning(format!(
                "the positions are from another cluster, or from long ago, and cannot be compared with topic {} without \
                 the permission to read it; lines may be missing or arrive twice",
                self.name
            )));
        }
        let lost_from = self.first_mismatches(&scope, &mismatches, history).await?;
        if let Some((number, mismatch)) = mismatches.first_key_value() {
            stored.go_back(self.before(&scope, &lost_from, history)?, &scope.roots, id);
            // With that record, the sequels have every line that is sent twice.
            let is_exact = stored.written(id).is_some();
            let twice = if is_exact { "" } else { ", and some that it has kept may arrive twice" };
            notices.push(Notice::Loss(format!(
                "{}: {mismatch}, {CAUSES}; the lines that it has lost are sent again from the files that still have \
                 them{twice}",
                self.partition(*number)
            )));
        }
        if !unmatched.is_empty() || !mismatches.is_empty() {
            notices.extend(self.reconcile_gaps(&scope, &ends, lost_from, history, stored).await?);
            sequels = self.sequels(stored.written(id), &ends).await?;
        }
        for (number, (offset, count)) in sequels.iter().filter_map(|(number, it)| Some((number, it.lines?))) {
            notices.push(Notice::Failure(format!(
                "{}: the stored positions are older than {} from offset {offset} on, as after a restore or a repair, so \
                 those are sent twice",
                self.partition(*number),
                plural(count.unsigned_abs(), "shipped record")
            )));
        }
        let known = stored.written(id).map(|(written, _)| written).filter(|it| it.topic_id == self.id);
        if known.is_none() || !notices.is_empty() {
            let producer_id = self.producer_id.or(known.and_then(|written| written.producer_id));
            stored.set_written(id, Written { topic_id: self.id.clone(), producer_id, ends });
        }
        Ok(notices)
    }

    /// If the last mark of a partition holds, so do the earlier ones.
    fn last_marks(&self, scope: &Scope<'_>, stored: &Stored) -> BTreeMap<i32, Mark> {
        let own = scope
            .roots
            .iter()
            .filter_map(|root| stored.families.get(root))
            .flat_map(|it| it.positions.values());
        let foreign = stored.foreign_positions().filter(|(name, root, _)| scope.has_foreign(name, root));
        let positions = own.chain(foreign.map(|(.., position)| position)).map(|position| &position.evidence);
        let mut last = BTreeMap::<i32, Mark>::new();
        for (number, mark) in positions.flat_map(|evidence| self.marks_of(evidence)) {
            last.entry(number).and_modify(|last| *last = mark.max(*last)).or_insert(mark);
        }
        last
    }

    /// The marks whose records are not found.
    async fn unmatched(
        &self,
        mut marks: BTreeMap<i32, Mark>,
        ends: &BTreeMap<i32, i64>,
    ) -> anyhow::Result<BTreeMap<i32, Mark>> {
        let below_end =
            marks.iter().filter(|(number, mark)| ends.get(number).is_some_and(|end| mark.offset < *end));
        let below_end = below_end.map(|(number, mark)| (self.partition(*number), *mark)).collect_map();
        for partition in self.source.matches(&below_end).await? {
            marks.remove(&partition.partition);
        }
        Ok(marks)
    }

    /// Sets back the positions whose last lines are in a gap. If deleted lines could return that way, only names their files.
    /// `lost_from` has the offsets before which they are set back already.
    async fn reconcile_gaps(
        &self,
        scope: &Scope<'_>,
        ends: &BTreeMap<i32, i64>,
        mut lost_from: BTreeMap<i32, i64>,
        history: &History,
        stored: &mut Stored,
    ) -> anyhow::Result<Vec<Notice>> {
        let last_marks = self.last_marks(scope, stored);
        let mut gap_starts = BTreeMap::new();
        let mut is_proven = true;
        for (number, end) in ends {
            let Some(mark) = last_marks.get(number) else { continue };
            let Some(gap) = gaps::at(self.source, &self.partition(*number), mark.offset, *end).await? else {
                continue;
            };
            is_proven &= gap == Gap::Lost;
            let from = self.first_mark_in_gap(scope, history, *number, mark.offset, *end).await?;
            gap_starts.insert(*number, from);
        }
        if gap_starts.is_empty() {
            return Ok(Vec::new());
        }
        lost_from.extend(&gap_starts);
        let earlier = self.before(scope, &lost_from, history)?;
        let sends_again = is_proven && !self.would_repeat_deleted(scope, &earlier, &last_marks, ends).await?;
        let outcome = match (is_proven, sends_again) {
            (false, _) => "unless compaction has removed them, they are lost, and they are not sent again",
            (true, false) => {
                "they are not sent again, because erased or trimmed lines would return with them"
            }
            (true, true) if earlier.written(scope.id).is_some() => {
                "they are sent again if the files still have them"
            }
            (true, true) => {
                "they are sent again if the files still have them, and earlier lines may arrive twice"
            }
        };
        let mut notices = Vec::new();
        for (number, from) in gap_starts {
            // Without the marks, the next run does not report the gap again.
            let files = stored.remove_marks(&scope.roots, number, from);
            let files = match files.as_slice() {
                [] => "another shipper".to_owned(),
                files => abbreviated_list(files.iter().map(|file| name_of(file))),
            };
            let text = format!(
                "{}: the last lines from {files} are missing at offset {}, as after damage; {outcome}",
                self.partition(number),
                last_marks[&number].offset
            );
            notices.push(if is_proven { Notice::Loss(text) } else { Notice::Warning(text) });
        }
        if sends_again {
            stored.go_back(earlier, &scope.roots, scope.id);
        }
        Ok(notices)
    }

    /// The offset of the first mark in the gap that includes `offset`. The log ends at `end`.
    async fn first_mark_in_gap(
        &self,
        scope: &Scope<'_>,
        history: &History,
        number: i32,
        offset: i64,
        end: i64,
    ) -> anyhow::Result<i64> {
        let mut first = offset;
        // A bisection could end in an earlier gap, whose lines were sent again long ago.
        for mark in self.marks_below(scope, history, number, offset)?.iter().rev() {
            if gaps::at(self.source, &self.partition(number), mark.offset, end).await?.is_none() {
                break;
            }
            first = mark.offset;
        }
        Ok(first)
    }

    /// Whether records between the `earlier` positions and the `last_marks` may have been deleted on purpose.
    async fn would_repeat_deleted(
        &self,
        scope: &Scope<'_>,
        earlier: &Stored,
        last_marks: &BTreeMap<i32, Mark>,
        ends: &BTreeMap<i32, i64>,
    ) -> anyhow::Result<bool> {
        let written = earlier.written(scope.id).filter(|(written, _)| written.topic_id == self.id);
        for (number, end) in ends {
            let Some(last) = last_marks.get(number) else { continue };
            let from = written.and_then(|(written, _)| written.ends.get(number)).copied().unwrap_or(0);
            if gaps::has_deleted(self.source, &self.partition(*number), from..last.offset + 1, *end).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn mismatches(&self, marks: BTreeMap<i32, Mark>) -> anyhow::Result<BTreeMap<i32, Mismatch>> {
        let (present, missing): (Vec<_>, Vec<_>) =
            marks.into_iter().partition(|(it, _)| self.partitions.contains(it));
        let present = present.into_iter().map(|(number, mark)| (self.partition(number), mark)).collect_map();
        let found = self
            .source
            .mismatches(&present)
            .await?
            .into_iter()
            .map(|(it, mismatch)| (it.partition, mismatch));
        let missing = missing
            .into_iter()
            .map(|(number, mark)| (number, Mismatch::Ends { offset: mark.offset, end: 0 }));
        Ok(found.chain(missing).collect_map())
    }

    /// The marks that any version of a position has in a partition below `offset`, in order.
    fn marks_below(
        &self,
        scope: &Scope<'_>,
        history: &History,
        number: i32,
        offset: i64,
    ) -> anyhow::Result<Vec<Mark>> {
        let versions = records::parse(history.versions(self.name.as_str()))?;
        let versions =
            versions.iter().filter(|(key, _)| scope.includes(key)).filter_map(|(_, value)| value.as_ref());
        let marks = versions.flat_map(|value| self.marks_of(&value.evidence));
        let below: BTreeSet<Mark> = marks
            .filter(|(of, mark)| *of == number && mark.offset < offset)
            .map(|(_, mark)| mark)
            .collect_set();
        Ok(Vec::from_iter(below))
    }

    /// For each partition of `mismatches`, the offset of the first mark that does not hold.
    async fn first_mismatches(
        &self,
        scope: &Scope<'_>,
        mismatches: &BTreeMap<i32, Mismatch>,
        history: &History,
    ) -> anyhow::Result<BTreeMap<i32, i64>> {
        let mut lost_from = BTreeMap::new();
        for (number, Mismatch::Ends { offset, .. } | Mismatch::Differs { offset }) in mismatches {
            let earlier = self.marks_below(scope, history, *number, *offset)?;
            let (mut low, mut high) = (0, earlier.len());
            while low < high {
                let middle = low.midpoint(high);
                if self.mismatches([(*number, earlier[middle])].into()).await?.is_empty() {
                    low = middle + 1;
                } else {
                    high = middle;
                }
            }
            lost_from.insert(*number, earlier.get(low).map_or(*offset, |mark| mark.offset));
        }
        Ok(lost_from)
    }

    /// The last positions whose marks are all below `lost_from`.
    fn before(
        &self,
        scope: &Scope<'_>,
        lost_from: &BTreeMap<i32, i64>,
        history: &History,
    ) -> anyhow::Result<Stored> {
        let holds = |key: &[u8], evidence: &Evidence| {
            let is_kept =
                |(number, mark): (i32, Mark)| lost_from.get(&number).is_none_or(|from| mark.offset < *from);
            self.marks_of(evidence).all(is_kept)
                || !serde_json::from_slice(key).is_ok_and(|key| scope.includes(&key))
        };
        Ok(Stored::new(records::parse(history.latest_that(self.name.as_str(), &holds))?, scope.name))
    }

    async fn sequels(
        &self,
        written: Option<(&Written, &Evidence)>,
        ends: &BTreeMap<i32, i64>,
    ) -> anyhow::Result<BTreeMap<i32, Sequel>> {
        let mut sequels = BTreeMap::new();
        let Some((written, evidence)) = written.filter(|(it, _)| it.topic_id == self.id) else {
            return Ok(sequels);
        };
        for (number, end) in ends {
            let from = written.ends.get(number).copied().unwrap_or(0);
            let mark = self.marks_of(evidence).find(|(of, mark)| of == number && mark.offset + 1 == from);
            if from < *end {
                let producers = [written.producer_id, self.producer_id].into_iter().flatten().collect();
                let search =
                    Search { from, mark: mark.map(|(_, mark)| mark), producers, ..Search::default() };
                sequels.insert(*number, self.search(*number, search, *end).await?);
            }
        }
        Ok(sequels)
    }

    /// What cannot be read shows nothing.
    async fn search(&self, number: i32, mut search: Search, end: i64) -> anyhow::Result<Sequel> {
        let start = search.mark.map_or(search.from, |mark| mark.offset);
        let partition = self.partition(number);
        let assignment =
            Assignment { partition, topic_id: Uuid::ZERO, start, start_epoch: None, end: Some(end) };
        let mut consumer = self.source.start(vec![assignment])?;
        while let Some(event) = consumer.next().await {
            match event {
                ConsumerEvent::Data(fetched) => {
                    batches(&fetched.batches).map_while(Result::ok).for_each(|batch| search.pass(&batch));
                }
                ConsumerEvent::Delayed(..) => break,
                ConsumerEvent::Failed(_, ConsumeError::Rejected(code)) => {
                    search.sequel.is_denied = is_denial(Some(code));
                }
                _ => {}
            }
            if self.producer_id.is_some() && search.other_bytes > SEARCHED_BYTES_MAX {
                break;
            }
        }
        Ok(search.sequel)
    }
}

/// The records whose evidence concerns one command line.
struct Scope<'a> {
    name: &'a str,
    id: &'a str,
    roots: BTreeSet<PathBuf>,
    /// The FILEs of other shippers that are further in its files than it is.
    foreign: BTreeSet<(String, PathBuf)>,
}

impl<'a> Scope<'a> {
    fn of(shipping: &'a Shipping, id: &'a str, listing: &Listing, stored: &Stored) -> Self {
        let roots: BTreeSet<PathBuf> =
            listing.values().flat_map(|listed| listed.stored.clone()).collect_set();
        let inodes: BTreeSet<u64> = listing.values().flat_map(Listed::inodes).collect_set();
        let own =
            roots.iter().filter_map(|root| stored.families.get(root)).flat_map(|it| it.positions.values());
        let furthest: BTreeMap<u64, u64> =
            own.map(|position| (position.id, position.sent_bytes)).collect_map();
        let is_ahead =
            |it: &Position| furthest.get(&it.id).is_none_or(|sent_bytes| *sent_bytes < it.sent_bytes);
        let foreign =
            stored.foreign_positions().filter(|(.., it)| inodes.contains(&it.stamp.inode) && is_ahead(it));
        let foreign = foreign.map(|(name, root, _)| (name.to_owned(), root.to_owned())).collect_set();
        Self { name: &shipping.name, id, roots, foreign }
    }

    fn has_foreign(&self, name: &str, root: &std::path::Path) -> bool {
        !self.foreign.is_empty() && self.foreign.contains(&(name.to_owned(), root.to_owned()))
    }

    fn includes(&self, Key { host, subject, .. }: &Key) -> bool {
        match subject.root() {
            Some(root) => (host == self.name && self.roots.contains(root)) || self.has_foreign(host, root),
            None => matches!(subject, Subject::Written(id) if id == self.id),
        }
    }
}

/// Follows the transactions of a shipper through the batches of a partition.
#[derive(Default)]
struct Search {
    from: i64,
    /// That of the record before `from`.
    mark: Option<Mark>,
    producers: Vec<i64>,
    /// The producer of the marked record, until its marker.
    awaited: Option<i64>,
    /// The first offset and the number of the records in the open transaction.
    open: Option<(i64, i64)>,
    other_bytes: usize,
    sequel: Sequel,
}

impl Search {
    fn pass(&mut self, batch: &BatchRef<'_>) {
        let header = &batch.header;
        let producer = header.producer_id.0;
        if header.base_offset.0 < self.from {
            let is_marked =
                self.mark.is_some_and(|mark| mark.compare(batch.bytes) == klamm_client::Comparison::Same);
            self.awaited = is_marked.then_some(producer);
        } else if header.is_control() && self.awaited.take_if(|it| *it == producer).is_some() {
            self.sequel.is_aborted = batch.is_abort_marker();
        } else if !header.is_transactional() || !self.producers.contains(&producer) {
            self.other_bytes += batch.bytes.len();
        } else if !header.is_control() {
            self.open.get_or_insert((header.base_offset.0, 0)).1 += i64::from(header.record_count);
        } else if let Some((first, count)) =
            self.open.take().filter(|(_, count)| *count > 0 && !batch.is_abort_marker())
        {
            self.sequel.lines.get_or_insert((first, 0)).1 += count;
        }
    }
}
