//! The positions of one shipper in memory, and how they differ from those in the topic.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};

use klamm_cli_base::zones::LogZone;
use klamm_client::shipping::Evidence;
use klamm_types::Collect as _;

use super::listing::{Listed, Listing, unlisted_files};
use super::position::{Family, Position, Stamp, evidence_of_no_records};
use super::records::{self, Key, Subject, Value, Written};

/// The positions for one topic.
#[derive(Debug, Default)]
pub(super) struct Stored {
    /// Those of this shipper, by their FILE.
    pub(super) families: BTreeMap<PathBuf, Family>,
    /// Those of other shippers, by their names. They matter on a shared volume, and after a container is replaced.
    foreign: BTreeMap<(String, PathBuf), Family>,
    /// This shipper's records that are not about a FILE.
    others: BTreeMap<Subject, Value>,
    /// The transactional ids that any shipper has registered.
    registered: BTreeSet<String>,
    /// This shipper's records as the topic has them.
    saved: BTreeMap<Subject, Value>,
    /// The families that may differ from `saved`.
    touched: BTreeSet<PathBuf>,
    /// The positions that have moved in the open transaction.
    advanced: BTreeSet<(PathBuf, u64)>,
}

impl Stored {
    /// `records` are the latest of each key, and `name` is this shipper's.
    pub(super) fn new(records: Vec<(Key, Option<Value>)>, name: &str) -> Self {
        let mut stored = Self::default();
        for (Key { host, subject, .. }, value) in records {
            let Some(mut value) = value else { continue };
            value.writer.clear();
            match (&subject, subject.root()) {
                (Subject::Shipper(id), _) => drop(stored.registered.insert(id.clone())),
                (_, Some(root)) if host == name => {
                    value.add_to(stored.families.entry(root.to_owned()).or_default());
                }
                (_, Some(root)) => {
                    value.add_to(stored.foreign.entry((host.clone(), root.to_owned())).or_default());
                }
                (_, None) if host == name => drop(stored.others.insert(subject.clone(), value.clone())),
                (_, None) => {}
            }
            if host == name {
                stored.saved.insert(subject, value);
            }
        }
        stored
    }

    /// Goes back to the positions in `earlier`, which the next commit stores.
    pub(super) fn go_back(&mut self, earlier: Self, roots: &BTreeSet<PathBuf>, id: &str) {
        let Self { mut families, foreign, mut others, .. } = earlier;
        for root in roots {
            self.set_family(root.clone(), families.remove(root).unwrap_or_default());
        }
        self.foreign = foreign;
        let written = Subject::Written(id.to_owned());
        self.others.remove(&written);
        self.others.extend(others.remove_entry(&written));
    }

    /// A shipper that is given a name continues where it was under the name of its `host`.
    pub(super) fn take_over(&mut self, host: &str, patterns: &[String]) {
        let is_its = |family: &Family| patterns.iter().any(|pattern| family.patterns.contains(pattern));
        for ((name, root), family) in std::mem::take(&mut self.foreign) {
            if name == host && is_its(&family) && !self.families.contains_key(&root) {
                self.set_family(root, family);
            } else {
                self.foreign.insert((name, root), family);
            }
        }
    }

    /// Takes the positions of other shippers with these patterns in files that are here, but that `listing` does not have: the
    /// earlier targets of a link, and renamed files. Returns whether there were any.
    pub(super) fn take_unlisted(&mut self, listing: &Listing, patterns: &[String]) -> bool {
        let listed: HashSet<u64> = listing.values().flat_map(Listed::inodes).collect();
        let own: HashSet<u64> =
            self.families.values().flat_map(|family| family.positions.keys()).copied().collect();
        let mut directories = HashMap::<&Path, HashMap<u64, Stamp>>::new();
        let mut taken = Vec::new();
        for ((_, root), family) in &self.foreign {
            let Some(directory) =
                root.parent().filter(|_| patterns.iter().any(|it| family.patterns.contains(it)))
            else {
                continue;
            };
            let files = directories.entry(directory).or_insert_with(|| {
                unlisted_files(directory, &listed, false)
                    .into_iter()
                    .map(|file| (file.stamp.inode, file.stamp))
                    .collect()
            });
            let is_here = |it: &&Position| {
                it.stamp.created_ns.is_some()
                    && files.get(&it.stamp.inode).is_some_and(|found| found.is_same_file(it.stamp))
            };
            let positions = family.positions.values().filter(|it| !own.contains(&it.id)).filter(is_here);
            taken.extend(positions.map(|position| (root.clone(), family, position.clone())));
        }
        for (root, foreign, position) in &taken {
            let family = self.families.entry(root.clone()).or_default();
            family.patterns.extend(foreign.patterns.iter().cloned());
            family.links.extend(foreign.links.iter().cloned());
            family.positions.insert(position.id, position.clone());
            self.touched.insert(root.clone());
        }
        !taken.is_empty()
    }

    /// Whether nothing says where the shipped lines end: no shipper has had a first run, or this is a copy that ends before the
    /// positions that compaction had left in its source.
    pub(super) fn lacks_positions(&self) -> bool {
        if self.others.is_empty() {
            return self.families.is_empty() && self.foreign.is_empty();
        }
        let has_written = self.others.keys().any(|subject| matches!(subject, Subject::Written(_)));
        // Version 0.2.0 has stored neither that record nor evidence.
        let mut positions = self.families.values().flat_map(|family| family.positions.values());
        !has_written && positions.all(|it| it.sent_lines == 0 || !it.evidence.is_empty())
    }

    /// Removes the marks of a partition from offset `from` on, and returns the files whose positions had one.
    pub(super) fn remove_marks(
        &mut self,
        roots: &BTreeSet<PathBuf>,
        partition: i32,
        from: i64,
    ) -> Vec<PathBuf> {
        let mut files = Vec::new();
        for (root, family) in self.families.iter_mut().filter(|(root, _)| roots.contains(*root)) {
            for position in family.positions.values_mut() {
                if position.evidence.marks.get(&partition).is_some_and(|mark| mark.offset >= from) {
                    position.evidence.marks.remove(&partition);
                    files.push(root.with_file_name(&position.name));
                    self.touched.insert(root.clone());
                }
            }
        }
        files
    }

    pub(super) fn has_pattern(&self, pattern: &str) -> bool {
        self.others.contains_key(&Subject::Pattern(pattern.to_owned()))
    }

    /// The arguments that have had a run.
    pub(super) fn patterns(&self) -> impl Iterator<Item = &String> {
        self.others
            .keys()
            .filter_map(|subject| if let Subject::Pattern(it) = subject { Some(it) } else { None })
    }

    /// Whether another shipper has files by `pattern`.
    pub(super) fn has_foreign_pattern(&self, pattern: &str) -> bool {
        self.foreign.values().any(|family| family.patterns.contains(pattern))
    }

    /// The id that the topic had at the last run with `pattern`.
    pub(super) fn topic_id(&self, pattern: &str) -> Option<&String> {
        self.others.get(&Subject::Pattern(pattern.to_owned()))?.topic_id.as_ref()
    }

    pub(super) fn set_pattern(&mut self, pattern: &str, topic_id: Option<String>) {
        let zone = LogZone::continued(self.zone_of(pattern));
        let value = self.others.entry(Subject::Pattern(pattern.to_owned())).or_default();
        value.topic_id = topic_id;
        value.zone = Some(zone);
    }

    /// The zone for a new log that `pattern` names. A new pattern may name logs that have been shipped before.
    pub(super) fn zone_of(&self, pattern: &str) -> Option<&LogZone> {
        static UNSTORED: LogZone = LogZone::UNSTORED;
        match self.others.get(&Subject::Pattern(pattern.to_owned())) {
            Some(value) => Some(value.zone.as_ref().unwrap_or(&UNSTORED)),
            None => self.families.values().filter(|it| it.patterns.contains(pattern)).find_map(Family::zone),
        }
    }

    /// See [`Value::expired_ns`].
    pub(super) fn expired_ns(&self, pattern: &str) -> Option<i64> {
        self.others.get(&Subject::Pattern(pattern.to_owned()))?.expired_ns
    }

    pub(super) fn note_expired(&mut self, pattern: &str, modified_ns: i64) {
        if let Some(value) = self.others.get_mut(&Subject::Pattern(pattern.to_owned())) {
            value.expired_ns = value.expired_ns.max(Some(modified_ns));
        }
    }

    pub(super) fn is_registered(&self, id: &str) -> bool {
        self.registered.contains(id)
    }

    pub(super) fn written(&self, id: &str) -> Option<(&Written, &Evidence)> {
        let value = self.others.get(&Subject::Written(id.to_owned()))?;
        Some((value.written.as_ref()?, &value.evidence))
    }

    pub(super) fn set_written(&mut self, id: &str, written: Written) {
        self.others.entry(Subject::Written(id.to_owned())).or_default().written = Some(written);
    }

    /// Those of other shippers, each with its FILE.
    pub(super) fn foreign_families(&self) -> impl Iterator<Item = (&PathBuf, &Family)> {
        self.foreign.iter().map(|((_, root), family)| (root, family))
    }

    /// With the name of their shipper, and their FILE.
    pub(super) fn foreign_positions(&self) -> impl Iterator<Item = (&str, &Path, &Position)> {
        self.foreign.iter().flat_map(|((name, root), family)| {
            family.positions.values().map(move |position| (name.as_str(), root.as_path(), position))
        })
    }

    /// Forgets the positions in the listed files, and that these patterns have run.
    pub(super) fn forget(&mut self, listing: &Listing, patterns: &[String]) {
        for path in listing.values().flat_map(|listed| &listed.stored) {
            self.set_family(path.clone(), Family::default());
        }
        self.others.retain(|subject, _| !matches!(subject, Subject::Pattern(it) if patterns.contains(it)));
        let inodes: BTreeSet<u64> = listing.values().flat_map(Listed::inodes).collect_set();
        for family in self.families.values_mut() {
            family.positions.retain(|_, position| !inodes.contains(&position.stamp.inode));
        }
        self.foreign.clear();
    }

    /// A family without positions is deleted.
    pub(super) fn set_family(&mut self, root: PathBuf, family: Family) {
        let family = Some(family).filter(|family| !family.positions.is_empty());
        if self.families.get(&root) != family.as_ref() {
            self.touched.insert(root.clone());
            match family {
                Some(family) => self.families.insert(root, family),
                None => self.families.remove(&root),
            };
        }
    }

    pub(super) fn position(&self, root: &Path, id: u64) -> Option<&Position> {
        self.families.get(root)?.positions.get(&id)
    }

    /// Calls `change` with a position, and notes what that has done to it.
    pub(super) fn change<T>(
        &mut self,
        root: &Path,
        id: u64,
        change: impl FnOnce(&mut Position) -> T,
    ) -> Option<T> {
        let position = self.families.get_mut(root)?.positions.get_mut(&id)?;
        let sent_bytes = position.sent_bytes;
        let result = change(position);
        self.touched.insert(root.to_owned());
        if position.sent_bytes > sent_bytes {
            self.advanced.insert((root.to_owned(), id));
        }
        Some(result)
    }

    /// Ties the positions that have moved to the last lines of their transaction, whose id is `id`.
    pub(super) fn add_evidence(&mut self, id: &str, evidence: &Evidence, producer_id: Option<i64>) {
        if evidence.is_empty() {
            return;
        }
        for (root, id) in std::mem::take(&mut self.advanced) {
            self.change(&root, id, |position| position.evidence.add(evidence));
        }
        let value = self.others.entry(Subject::Written(id.to_owned())).or_default();
        value.evidence.add(evidence);
        let written = value.written.get_or_insert_default();
        written.producer_id = producer_id.or(written.producer_id);
        written.ends.extend(evidence.marks.iter().map(|(partition, mark)| (*partition, mark.offset + 1)));
    }

    /// For a transaction whose lines were all dropped. A file that has had no record gets the last ones of its log: its position
    /// replaces that of the file before it, and so must not outlast those.
    pub(super) fn add_evidence_of_dropped(&mut self, topic_id: Option<&String>) {
        for (root, id) in std::mem::take(&mut self.advanced) {
            let Some(family) = self.families.get(&root) else { continue };
            let mut last = Evidence { topic_id: topic_id.cloned(), marks: BTreeMap::new() };
            for earlier in family.positions.values().filter(|it| it.evidence.topic_id.as_ref() == topic_id) {
                for (partition, mark) in &earlier.evidence.marks {
                    last.marks.entry(*partition).and_modify(|last| *last = *mark.max(last)).or_insert(*mark);
                }
            }
            self.change(&root, id, |position| {
                if position.evidence.is_empty() {
                    position.evidence = if last.is_empty() { evidence_of_no_records() } else { last };
                }
            });
        }
    }

    /// The records that bring the topic up to date, the deletions last. They then count as saved.
    pub(super) fn take_changes(&mut self) -> Vec<(Subject, Option<Value>)> {
        let mut wanted = self.others.clone();
        let mut obsolete = Vec::new();
        for root in std::mem::take(&mut self.touched) {
            let records =
                self.families.get(&root).map(|family| records::of_family(&root, family)).unwrap_or_default();
            let rotated = |id| Subject::Rotated { file: root.clone(), id };
            let current = self.saved.get_key_value(&Subject::File(root.clone()));
            let saved =
                self.saved.range(rotated(0)..=rotated(u64::MAX)).chain(current).map(|(subject, _)| subject);
            obsolete.extend(saved.filter(|subject| !records.contains_key(subject)).cloned());
            wanted.extend(records);
        }
        wanted.retain(|subject, value| self.saved.get(subject) != Some(value));
        self.saved.extend(wanted.clone());
        obsolete.iter().for_each(|subject| drop(self.saved.remove(subject)));
        let deletions = obsolete.into_iter().map(|subject| (subject, None));
        wanted.into_iter().map(|(subject, value)| (subject, Some(value))).chain(deletions).collect()
    }
}
