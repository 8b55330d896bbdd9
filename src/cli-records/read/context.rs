//! `--context`: decides which records are printed around the matches of each partition.
//!
//! It sees each partition's records in the order in which they are printed, which `--reverse` turns around.

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::render::{LogRecord, Role};

use super::buffer::RecordBuffer;

pub(super) struct Context {
    /// The numbers of records above and below a match in the output.
    pub(super) leading: usize,
    pub(super) trailing: usize,
    partitions: Vec<Partition>,
    indexes: BTreeMap<String, BTreeMap<i32, usize>>,
    /// The partitions of the last record that was seen, and of the last that was printed.
    current: usize,
    last_printed: Option<usize>,
    /// The sum of all `trailing_left`.
    trailing_left: usize,
}

#[derive(Default)]
struct Partition {
    topic: String,
    number: i32,
    /// Records before this offset can only be context, except for `earlier_matches`.
    first_match: i64,
    earlier_matches: BTreeSet<i64>,
    /// The last records that were not printed. When the second buffer has enough of them, it replaces the first.
    recent: [RecordBuffer; 2],
    /// The number of records since the last that was printed; `None` if none was.
    unprinted: Option<usize>,
    trailing_left: usize,
}

impl Context {
    pub(super) fn new(leading: usize, trailing: usize) -> Self {
        Self {
            leading,
            trailing,
            partitions: Vec::new(),
            indexes: BTreeMap::new(),
            current: 0,
            last_printed: None,
            trailing_left: 0,
        }
    }

    /// Whether no match waits for its trailing records.
    #[inline]
    pub(super) fn is_complete(&self) -> bool {
        self.trailing_left == 0
    }

    /// Lets the records before `offset` be only context, except for those at the offsets `earlier`.
    pub(super) fn match_from(&mut self, topic: &str, partition: i32, offset: i64, earlier: BTreeSet<i64>) {
        let partition = self.enter(topic, partition);
        partition.first_match = offset;
        partition.earlier_matches = earlier;
    }

    #[inline]
    pub(super) fn may_match(&mut self, record: LogRecord<'_>) -> bool {
        let offset = record.record.offset.0;
        let partition = self.enter(record.topic, record.partition);
        offset >= partition.first_match || partition.earlier_matches.contains(&offset)
    }

    /// Call it if the partition's next record does not follow those before it.
    pub(super) fn forget(&mut self, topic: &str, partition: i32) {
        let old = std::mem::replace(self.enter(topic, partition), Partition::new(topic, partition));
        self.trailing_left -= old.trailing_left;
    }

    /// Takes the next record of a partition, and calls `print` with the records that are due.
    #[inline]
    pub(super) fn add<E>(
        &mut self,
        record: LogRecord<'_>,
        is_match: bool,
        mut print: impl FnMut(LogRecord<'_>, Role) -> Result<(), E>,
    ) -> Result<(), E> {
        self.enter(record.topic, record.partition);
        let partition = &mut self.partitions[self.current];
        if !is_match && partition.trailing_left == 0 {
            partition.remember(record, self.leading);
            return Ok(());
        }
        let trailing_left = if is_match { self.trailing } else { partition.trailing_left - 1 };
        self.trailing_left = self.trailing_left + trailing_left
            - std::mem::replace(&mut partition.trailing_left, trailing_left);

        let starts_group = partition.unprinted.replace(0).is_none_or(|unprinted| unprinted > self.leading);
        let follows_other_group =
            self.last_printed.replace(self.current).is_some_and(|last| starts_group || last != self.current);
        let mut role = Role { is_match: false, starts_group, follows_other_group };
        let too_old =
            partition.recent.iter().map(RecordBuffer::len).sum::<usize>().saturating_sub(self.leading);
        for (buffer, first) in partition.recent.iter_mut().zip([too_old, 0]) {
            for index in first..buffer.len() {
                buffer.with(index, |earlier| print(earlier, role))?;
                role = Role { starts_group: false, follows_other_group: false, ..role };
            }
            buffer.truncate(0);
        }
        print(record, Role { is_match, ..role })
    }

    #[inline]
    fn enter(&mut self, topic: &str, number: i32) -> &mut Partition {
        if !self.partitions.get(self.current).is_some_and(|it| it.number == number && it.topic == topic) {
            let known = self.indexes.get(topic).and_then(|indexes| indexes.get(&number));
            self.current = known.copied().unwrap_or(self.partitions.len());
            if self.current == self.partitions.len() {
                self.indexes.entry(topic.to_owned()).or_default().insert(number, self.current);
                self.partitions.push(Partition::new(topic, number));
            }
        }
        &mut self.partitions[self.current]
    }
}

impl Partition {
    fn new(topic: &str, number: i32) -> Self {
        Self { topic: topic.to_owned(), number, ..Self::default() }
    }

    #[inline]
    fn remember(&mut self, record: LogRecord<'_>, count: usize) {
        self.unprinted = self.unprinted.map(|unprinted| unprinted + 1);
        if count == 0 {
            return;
        }
        if self.recent[1].len() == count {
            self.recent.swap(0, 1);
            self.recent[1].truncate(0);
        }
        self.recent[1].push(record);
    }
}
