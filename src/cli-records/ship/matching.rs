//! Decides which stored position belongs to which file.
//!
//! Programs write equal files, so content alone proves nothing. Each position goes to at most one file that has its content, in
//! the first pass of [`Matcher::run`] that finds further evidence. `docs/internals/shipper.md` has the terms and the passes.
//! [`super::new_files`] decides about the files that remain.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

use klamm_types::{Collect as _, Order as _};

use super::content::{FileError, Found};
use super::evidence::{
    Basis, common_end, copy_basis, is_backup_of, is_compression, is_same_file, is_sought, is_unseen_copy,
    may_be_compression, may_have_become_copy, was_there_at_loss,
};
use super::held::HeldFiles;
use super::listing::{Listed, Listing, unlisted_files};
use super::position::{Position, is_current};
use super::store::Stored;
use crate::write::rotation;

/// A file, and what is known of it so far.
pub(super) struct Candidate {
    pub(super) file: Found,
    /// The position as it was stored.
    pub(super) position: Option<(Position, Basis)>,
    pub(super) error: Option<FileError>,
    /// Whether a log that was set aside for it still exists.
    is_beside_original: bool,
}

/// A family while it is being matched.
pub(super) struct Draft<'a> {
    pub(super) root: &'a Path,
    pub(super) listed: &'a Listed,
    /// The oldest first.
    pub(super) candidates: Vec<Candidate>,
    /// The stored positions that have no file, the oldest first.
    pub(super) unused: Vec<&'a Position>,
    /// Whether any of its files has the inode of a position.
    pub(super) has_kept_inode: bool,
}

pub(super) struct Matcher<'a> {
    stored: &'a Stored,
    held: &'a HeldFiles,
    is_text: bool,
    drafts: Vec<Draft<'a>>,
    /// The inodes that have a family.
    listed: HashSet<u64>,
    /// The other files of the directories that have been searched.
    unlisted: HashMap<PathBuf, Vec<Found>>,
}

impl Candidate {
    fn new(file: Found) -> Self {
        Self { file, position: None, error: None, is_beside_original: false }
    }

    pub(super) fn is_free(&self) -> bool {
        self.position.is_none() && self.error.is_none()
    }

    /// A file with an error is left as it is, and the others go on.
    pub(super) fn attempt<T>(&mut self, look: impl FnOnce(&Found) -> Result<T, FileError>) -> Option<T> {
        look(&self.file).map_err(|error| self.error = Some(error)).ok()
    }

    pub(super) fn has(&mut self, position: &Position) -> bool {
        // The position of a copy may be within a line, so it fits only that copy.
        let stamp = self.file.stamp;
        if position.is_copy && !stamp.is_same_file(position.stamp) && stamp.size != position.stamp.size {
            return false;
        }
        // Its original keeps its own position, and a log that was written after it only begins alike.
        let is_of_other =
            rotation::is_set_aside(&position.name) || stamp.modified_ns < position.stamp.modified_ns;
        if self.is_beside_original && is_of_other {
            return false;
        }
        self.attempt(|file| file.has(position)).unwrap_or(false)
    }

    /// Takes `position` if it has none, and has that content.
    fn offer(&mut self, position: &Position, basis: Basis) -> bool {
        let is_taken = self.is_free() && self.has(position);
        if is_taken {
            self.position = Some((position.clone(), basis));
        }
        is_taken
    }
}

impl<'a> Matcher<'a> {
    pub(super) fn run(listing: &'a Listing, stored: &'a Stored, held: &'a HeldFiles, is_text: bool) -> Self {
        let names = listing.values().flat_map(|listed| &listed.files).map(Found::name);
        let set_aside: Vec<&str> = names.filter(|name| rotation::is_set_aside(name)).collect();
        let candidate = |file: &Found| Candidate {
            is_beside_original: rotation::is_compressed(file.name())
                && set_aside.iter().any(|name| rotation::is_set_aside_for(name, file.name())),
            ..Candidate::new(file.clone())
        };
        let draft = |(root, listed): (&'a PathBuf, &'a Listed)| {
            let families = listed.stored.iter().filter_map(|path| stored.families.get(path));
            let mut unused: Vec<&Position> = families.flat_map(|family| family.positions.values()).collect();
            unused.order_by_key(|position| position.stamp.modified_ns);
            let candidates = listed.files.iter().map(candidate).collect();
            Draft { root, listed, candidates, unused, has_kept_inode: false }
        };
        let mut matcher = Self {
            stored,
            held,
            is_text,
            drafts: listing.iter().filter(|(_, listed)| listed.error.is_none()).map(draft).collect(),
            listed: listing.values().flat_map(Listed::inodes).collect(),
            unlisted: HashMap::new(),
        };
        matcher.by_inode();
        matcher.by_search(true);
        matcher.by_time();
        matcher.drafts.iter_mut().for_each(Draft::by_name_if_copied);
        matcher.drafts.iter_mut().for_each(Draft::by_rotation);
        matcher.drafts.iter_mut().for_each(Draft::by_dated_name);
        matcher.drafts.iter_mut().for_each(Draft::notice_truncation);
        matcher.by_copy();
        matcher.by_search(false);
        matcher.drafts.iter_mut().for_each(|draft| draft.by_name(false));
        matcher.by_deleted_file();
        matcher.drafts.iter().for_each(Draft::assert_invariants);
        matcher
    }

    /// The drafts, and the files beside theirs that no argument names.
    pub(super) fn finish(self) -> (Vec<Draft<'a>>, HashMap<PathBuf, Vec<Found>>) {
        (self.drafts, self.unlisted)
    }

    /// Another family or shipper may have sent more of a file, so the furthest position counts.
    fn by_inode(&mut self) {
        let own = self.stored.families.values().flat_map(|family| family.positions.values());
        let foreign = self.stored.foreign_positions().map(|(.., position)| position);
        let in_place = self.positions_in_place();
        let is_of_clone = |other: &Position| {
            in_place.get(&other.id).is_some_and(|(file, position)| has_diverged(file, position, other))
        };
        let foreign =
            foreign.filter(|position| position.stamp.created_ns.is_some() && !is_of_clone(position));
        // A position keeps its id when another shipper takes it, so the earlier shipper's version is out of date.
        let mut latest = HashMap::<u64, (&Position, Basis)>::new();
        let age =
            |position: &Position| (!position.is_skipped(), position.sent_bytes, position.stamp.created_ns);
        for (position, basis) in
            foreign.map(|it| (it, Basis::InodeOfOtherShipper)).chain(own.map(|it| (it, Basis::Inode)))
        {
            if latest.get(&position.id).is_none_or(|(known, _)| age(known) <= age(position)) {
                latest.insert(position.id, (position, basis));
            }
        }
        let mut known = HashMap::<u64, Vec<(&Position, Basis)>>::new();
        latest.values().for_each(|found| known.entry(found.0.stamp.inode).or_default().push(*found));
        let mut used = HashSet::new();
        for draft in &mut self.drafts {
            let of_family: HashSet<u64> = draft.unused.iter().map(|position| position.id).collect();
            for candidate in &mut draft.candidates {
                let mut furthest = None::<(&Position, Basis)>;
                for &(position, basis) in known.get(&candidate.file.stamp.inode).into_iter().flatten() {
                    if is_same_file(&candidate.file, position, of_family.contains(&position.id))
                        && (candidate.file.is_unchanged(position) || candidate.has(position))
                    {
                        used.insert(position.id);
                        let both = furthest.into_iter().chain([(position, basis)]);
                        furthest = both.max_by_key(|(it, basis)| (age(it), *basis == Basis::Inode, it.id));
                    }
                }
                draft.has_kept_inode |= furthest.is_some();
                furthest.take_if(|(it, _)| may_have_become_copy(&candidate.file, it));
                candidate.position = furthest.map(|(it, basis)| (it.clone(), basis));
            }
        }
        for draft in &mut self.drafts {
            // Two stored families can have a version of the same position.
            let mut seen = HashSet::new();
            draft.unused.retain(|position| !used.contains(&position.id) && seen.insert(position.id));
            draft.unused.iter_mut().for_each(|position| *position = latest[&position.id].0);
        }
    }

    /// This shipper's positions whose inodes are listed, each with its file, by their ids.
    fn positions_in_place(&self) -> HashMap<u64, (&'a Found, &'a Position)> {
        let files: HashMap<u64, &Found> =
            self.drafts.iter().flat_map(|it| &it.listed.files).map(|file| (file.stamp.inode, file)).collect();
        let mut in_place = HashMap::new();
        for &position in self.drafts.iter().flat_map(|draft| &draft.unused) {
            if let Some(&file) = files.get(&position.stamp.inode)
                && file.stamp.is_same_file(position.stamp)
            {
                in_place.insert(position.id, (file, position));
            }
        }
        in_place
    }

    fn by_time(&mut self) {
        let mut free = HashMap::<i64, Vec<(usize, usize)>>::new();
        for (family, index) in self.free_places() {
            let modified_ns = self.drafts[family].candidates[index].file.stamp.modified_ns;
            free.entry(modified_ns).or_default().push((family, index));
        }
        for own in 0..self.drafts.len() {
            let mut unused = std::mem::take(&mut self.drafts[own].unused);
            unused.retain(|position| {
                let times = position.stamp.kept_times();
                let name =
                    |(family, index): (usize, usize)| self.drafts[family].candidates[index].file.name();
                // Equal files that are unpacked or written together have equal times too.
                let is_distinct = !position.is_short() && times[0] != times[1];
                let is_related = |place: &(usize, usize)| {
                    let is_compression =
                        |name| rotation::is_compressed(name) && rotation::is_derived(name, &position.name);
                    is_distinct || place.0 == own || is_compression(name(*place))
                };
                let places = times.iter().filter_map(|time| free.get(time)).flatten().copied();
                let mut places: Vec<_> = places.filter(is_related).collect();
                places.order_by_key(|place| (place.0 != own, name(*place) != position.name));
                let offer = |(family, index): (usize, usize)| {
                    self.drafts[family].candidates[index].offer(position, Basis::Time)
                };
                position.is_empty() || !places.into_iter().any(offer)
            });
            self.drafts[own].unused = unused;
        }
    }

    /// A listed copy that has no known rotated name: a compression under any name, or another copy under a derived one.
    fn by_copy(&mut self) {
        let mut free = self.free_places();
        free.order_by_key(|&(family, index)| self.drafts[family].candidates[index].file.stamp.modified_ns);
        for own in 0..self.drafts.len() {
            let root = self.drafts[own].root;
            let is_replaced = self.drafts[own].candidates.last().is_some_and(|it| !it.file.is_rotated);
            let mut unused = std::mem::take(&mut self.drafts[own].unused);
            unused.retain(|position| {
                let is_renamed = |file: &Found| {
                    let has_gone = is_replaced || rotation::is_compressed(file.name());
                    (is_current(position, root)
                        && has_gone
                        && rotation::is_derived(file.name(), &position.name))
                        || rotation::is_set_aside_for(&position.name, file.name())
                };
                !free.iter().any(|&(family, index)| {
                    let other = &mut self.drafts[family];
                    let candidate = &mut other.candidates[index];
                    if !candidate.is_free() {
                        return false;
                    }
                    // A file that was seen in another folder may have been compressed there since.
                    let is_later_copy = || position.is_archived && is_compression(&candidate.file, position);
                    if !was_there_at_loss(&candidate.file, position) && !is_later_copy() {
                        return false;
                    }
                    // Logs of one name in two directories are those of two programs.
                    let has_its_name =
                        other.root.file_name() != root.file_name() && is_renamed(&candidate.file);
                    let is_copy =
                        has_its_name || position.is_archived || is_compression(&candidate.file, position);
                    is_copy && candidate.offer(position, Basis::Rotation)
                })
            });
            self.drafts[own].unused = unused;
        }
    }

    /// The family and the index of each candidate that can take a position.
    fn free_places(&self) -> Vec<(usize, usize)> {
        let mut places = Vec::new();
        for (family, draft) in self.drafts.iter().enumerate() {
            let free = draft.candidates.iter().enumerate().filter(|(_, it)| it.is_free());
            places.extend(free.map(|(index, _)| (family, index)));
        }
        places
    }

    /// Looks for files that have got a name that no argument covers: the same files, or else their copies.
    fn by_search(&mut self, by_inode: bool) {
        for draft in &mut self.drafts {
            let Some(directory) = draft.root.parent() else { continue };
            let mut found = Vec::new();
            draft.unused.retain(|position| {
                if position.missing_since_ms.is_some() || !(by_inode || is_sought(position)) {
                    return true;
                }
                let unlisted = self.unlisted.entry(directory.to_owned());
                let unlisted =
                    unlisted.or_insert_with(|| unlisted_files(directory, &self.listed, self.is_text));
                let open = self.held.file(position, directory, self.is_text);
                let open = open.filter(|file| by_inode && !file.is_deleted());
                let current = draft.candidates.last().filter(|it| it.is_free() && !it.file.is_rotated);
                let is_backup =
                    |file: &Found| current.is_some_and(|it| is_backup_of(file, &it.file, position));
                let basis = |file: &Found| match by_inode {
                    true => is_same_file(file, position, true).then_some(Basis::Inode),
                    false => copy_basis(file, position, draft.root),
                };
                let free =
                    unlisted.iter().chain(&open).filter(|file| !self.listed.contains(&file.stamp.inode));
                let mut related = free.filter_map(|file| Some((file, basis(file)?)));
                // The same file keeps its position although it cannot be read, which is reported later.
                let has =
                    |file: &Found| file.is_unchanged(position) || file.has(position).unwrap_or(by_inode);
                let Some((file, basis)) = related.find(|(file, _)| has(file) && !is_backup(file)) else {
                    return true;
                };
                self.listed.insert(file.stamp.inode);
                found.push(Candidate {
                    position: Some(((*position).clone(), basis)),
                    ..Candidate::new(file.clone())
                });
                false
            });
            draft.candidates.splice(..0, found);
        }
    }

    fn by_deleted_file(&mut self) {
        for own in 0..self.drafts.len() {
            let Draft { root, listed, .. } = self.drafts[own];
            let families = listed.stored.iter().filter_map(|path| self.stored.families.get(path));
            for position in families.flat_map(|family| family.positions.values()) {
                let open =
                    root.parent().and_then(|directory| self.held.file(position, directory, self.is_text));
                let is_its = |file: &Found| {
                    !self.listed.contains(&file.stamp.inode)
                        && position.missing_since_ms.is_none()
                        && is_same_file(file, position, true)
                        && (position.known_bytes > 0 || !file.is_random())
                        && (file.is_unchanged(position) || file.has(position).unwrap_or(false))
                };
                if let Some(file) = open.filter(is_its) {
                    self.listed.insert(file.stamp.inode);
                    self.add_deleted(own, file, position);
                }
            }
        }
    }

    /// A program may still write to a deleted file of which a copy is sent, so it gets a position after the copy's lines.
    fn add_deleted(&mut self, own: usize, file: Found, position: &Position) {
        let is_copy = |family: usize, it: &Candidate| match &it.position {
            Some((taken, _)) => taken.id == position.id,
            None => family == own && position.is_empty() && is_unseen_copy(&it.file, &file).unwrap_or(false),
        };
        let copy = self.drafts.iter().enumerate().find_map(|(family, draft)| {
            let index = draft.candidates.iter().position(|it| is_copy(family, it))?;
            let copy = &draft.candidates[index].file;
            Some((copy.clone(), if family == own { index + usize::from(copy.is_rotated) } else { 0 }))
        });
        let mut candidate = Candidate::new(file);
        let mut taken = position.clone();
        if let Some((copy, _)) = &copy {
            let common = candidate.attempt(|file| common_end(file, copy)).flatten();
            taken = position.beside_copy(common.as_ref());
            candidate.file.path.set_file_name(&taken.name);
        }
        candidate.position = Some((taken, Basis::Inode));
        let draft = &mut self.drafts[own];
        draft.unused.retain(|it| it.id != position.id);
        draft.candidates.insert(copy.map_or(0, |(_, index)| index), candidate);
    }
}

impl Draft<'_> {
    /// Stored positions may be inconsistent after a restore, which must not stop a shipper, so only tests check those.
    fn assert_invariants(&self) {
        let root = self.root.display();
        let mut current = self.candidates.iter().filter(|it| !it.file.is_rotated);
        assert!(current.nth(1).is_none(), "{root} has two current files");
        if !cfg!(debug_assertions) {
            return;
        }
        let mut inodes = HashMap::new();
        for Candidate { file, position, .. } in &self.candidates {
            let Some((position, _)) = position else { continue };
            let inode = *inodes.entry(position.id).or_insert(file.stamp.inode);
            assert_eq!(inode, file.stamp.inode, "a position of {root} has two files");
        }
        assert!(
            !self.unused.iter().any(|it| inodes.contains_key(&it.id)),
            "a position of {root} is both used and unused"
        );
    }

    /// Whether only its place among similar files has given a rotated file's position to `candidate`.
    pub(super) fn is_ambiguous(&self, candidate: &Candidate) -> bool {
        let Some((position, Basis::Rotation)) = &candidate.position else { return false };
        let begins_alike =
            |it: &&Candidate| it.file.head().is_ok_and(|head| position.fingerprint.begins_like(head));
        !self.has_kept_inode
            && !is_current(position, self.root)
            && self.candidates.iter().filter(|it| !it.file.is_deleted()).filter(begins_alike).nth(1).is_some()
    }

    /// The position that its current file had at the last look, if that file is gone, or was empty and may have been truncated.
    pub(super) fn position_of_lost_file(&self) -> Option<Position> {
        let gone = self.unused.iter().copied().filter(|it| it.missing_since_ms.is_none());
        let changed = self.candidates.last().and_then(|current| {
            let (position, _) = current.position.as_ref()?;
            (position.is_empty() && position.stamp != current.file.stamp).then_some(position)
        });
        gone.chain(changed).find(|it| is_current(it, self.root)).cloned()
    }

    pub(super) fn is_new_archive(&self) -> bool {
        let is_new = |it: &Candidate| it.is_free() && it.file.is_compressed().unwrap_or(false);
        matches!(&self.candidates[..], [only] if !only.file.is_rotated && is_new(only))
    }

    /// Like [`Self::position_of_lost_file`], if a follower still reads that file outside of its directory.
    pub(super) fn position_of_departed_file(&self) -> Option<Position> {
        let held = self.candidates.iter().filter(|it| it.file.held.is_some());
        let mut positions = held.filter_map(|it| it.position.as_ref()).map(|(position, _)| position);
        positions.find(|it| is_current(it, self.root)).cloned()
    }

    /// After `copytruncate`, a program may write the same again. The position then belongs to the copy.
    fn notice_truncation(&mut self) {
        let Some((current, rotated)) = self.candidates.split_last_mut() else { return };
        let Some((position, _)) = current.position.clone().filter(|(it, _)| !it.is_empty()) else { return };
        let (before, now) = (position.stamp, current.file.stamp);
        if current.file.is_rotated || before == now {
            return;
        }
        let is_rewritten = |copy: &mut Candidate| {
            let is_later = now.modified_ns > copy.file.stamp.modified_ns || before.size == now.size;
            is_later
                && copy.attempt(Found::end).is_some_and(|end| end.sent_bytes == now.size && current.has(&end))
        };
        let mut copies: Vec<&mut Candidate> = rotated.iter_mut().filter(|it| it.is_free()).collect();
        copies.retain_mut(|copy| copy.has(&position));
        if copies.iter_mut().map(|copy| &mut **copy).any(is_rewritten) {
            copies[0].position = Some((position, Basis::Rotation));
            current.position = None;
        }
    }

    fn by_rotation(&mut self) {
        let Self { root, candidates, unused, .. } = self;
        let original = root.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let mut free: Vec<usize> =
            (0..candidates.len()).filter(|index| candidates[*index].is_free()).collect();
        let rivals = unused.clone();
        let has_kept_current =
            candidates.last().is_some_and(|it| !it.file.is_rotated && it.position.is_some());
        unused.retain(|position| {
            if free.is_empty() {
                return true;
            }
            // A rotated file stays older than the one that followed it, but the time of a compression says nothing of that.
            let is_newer = |it: &Candidate| {
                it.position.as_ref().is_some_and(|(newer, _)| {
                    newer.stamp.modified_ns > position.stamp.modified_ns
                        && (!rotation::is_compressed(&newer.name) || newer.stamp.has_kept_time())
                })
            };
            // The name of the current file, and a temporary or unknown one, has no place among the rotated names.
            let is_placeless = rotation::is_set_aside(&position.name)
                || !rotation::originals(&position.name).iter().any(|it| it == original);
            let end = if is_placeless { None } else { candidates.iter().position(is_newer) };
            // Otherwise a file with an unrelated name may be a later log that begins alike.
            let takes_any_name = is_placeless || end.is_some() || has_kept_current;
            let is_rotation = |candidate: &mut Candidate| {
                let name = candidate.file.name();
                let is_recompressed = name != position.name
                    && rotation::uncompressed(name) == rotation::uncompressed(&position.name);
                let is_next = is_sought(position) && candidate.file.is_rotated;
                // A name with a date stays, but a number changes with each rotation.
                let is_counted = rotation::is_compressed(name)
                    && !rotation::is_compressed(&position.name)
                    && rotation::is_counted(name, original);
                let is_renamed = takes_any_name
                    && may_be_compression(&candidate.file, position)
                    && !rivals.iter().any(|rival| rival.name == rotation::uncompressed(name));
                if is_next && (is_current(position, root) || rotation::is_set_aside_for(&position.name, name))
                {
                    return true;
                }
                // logrotate gives a compressed file the time that the log had before it was copied or renamed.
                let is_earlier = candidate.file.stamp.is_no_later_than(position.stamp);
                (is_recompressed || (is_next && (is_counted || is_renamed)))
                    && (is_earlier || !has_other_time(candidate, position))
            };
            let earlier = free
                .iter()
                .take_while(|index| position.known_bytes > 0 && end.is_none_or(|end| **index < end));
            for (at, index) in earlier.enumerate() {
                let candidate = &mut candidates[*index];
                if !is_rotation(candidate) || !candidate.has(position) {
                    continue;
                }
                match rivals.iter().find(|rival| fits_better(rival, position, candidate, root)) {
                    // The later files are newer than the current one was.
                    Some(rival) if is_current(rival, root) => break,
                    Some(_) => {}
                    None => {
                        candidate.position = Some(((*position).clone(), Basis::Rotation));
                        free.remove(at);
                        return false;
                    }
                }
            }
            true
        });
    }

    /// A compression that has lost its time may seem newer than later logs, but a name with a date stays.
    fn by_dated_name(&mut self) {
        let original = self.root.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_late = |it: &&mut Candidate| {
            it.is_free() && rotation::is_compressed(it.file.name()) && !it.file.stamp.has_kept_time()
        };
        let free = self.candidates.iter_mut().filter(is_late);
        let mut free: HashMap<String, &mut Candidate> =
            free.map(|it| (rotation::uncompressed(it.file.name()).to_owned(), it)).collect();
        self.unused.retain(|position| {
            let name = &position.name;
            if !is_sought(position) || name == original || rotation::is_counted(name, original) {
                return true;
            }
            !free.get_mut(name).is_some_and(|candidate| candidate.offer(position, Basis::Rotation))
        });
    }

    /// The name of a rotated file counts only in a volume that was copied, where every file is still at its place.
    fn by_name_if_copied(&mut self) {
        // A copy that keeps the times needs no names.
        if self.has_kept_inode || self.candidates.iter().any(|it| it.position.is_some()) {
            return;
        }
        let sought: Vec<&Position> = self.unused.iter().copied().filter(|it| is_sought(it)).collect();
        // With `rotate 1`, a program that says the same each day leaves that too.
        if matches!(sought[..], [only] if only.is_short()) {
            return;
        }
        let mut by_name: BTreeMap<String, &mut Candidate> =
            self.candidates.iter_mut().map(|it| (it.file.name().to_owned(), it)).collect_map();
        let is_in_place = |position: &Position| {
            let candidate = by_name.get_mut(&position.name);
            candidate.is_some_and(|it| it.is_free() && it.has(position) && !has_other_time(it, position))
        };
        if sought.into_iter().all(is_in_place) {
            self.by_name(true);
        }
    }

    fn by_name(&mut self, is_rotated: bool) {
        let free = self.candidates.iter_mut().filter(|it| it.is_free() && it.file.is_rotated == is_rotated);
        let mut free: BTreeMap<String, &mut Candidate> =
            free.map(|it| (it.file.name().to_owned(), it)).collect_map();
        self.unused.retain(|position| {
            let Some(candidate) = free.get_mut(&position.name).filter(|_| is_sought(position)) else {
                return true;
            };
            // More likely than a copy, that is a program which has said the same again.
            let is_repeated = !candidate.file.is_rotated
                && position.is_short()
                && candidate.file.stamp.size == position.sent_bytes;
            is_repeated || !candidate.offer(position, Basis::Name)
        });
    }
}

/// Whether `other` has gone on from this shipper's `position` in other lines than those of `file`. Clones of a machine have the
/// same inodes.
fn has_diverged(file: &Found, position: &Position, other: &Position) -> bool {
    if other.sent_bytes <= position.sent_bytes {
        return false;
    }
    if file.is_unchanged(position) && position.is_read {
        return other.sent_bytes > position.known_bytes;
    }
    matches!((file.has(position), file.has(other)), (Ok(true), Ok(false)))
}

/// Where files begin alike, several positions fit. A later one counts if the file is as long, or may have grown from it.
fn fits_better(rival: &Position, position: &Position, candidate: &mut Candidate, root: &Path) -> bool {
    is_sought(rival)
        && rival.sent_bytes > position.sent_bytes
        && (candidate.file.stamp.size == rival.stamp.size
            || (is_current(rival, root) && candidate.file.stamp.has_kept_time()))
        && candidate.has(rival)
}

/// Whether the file was compressed from one that has the same length, but was written at another time.
fn has_other_time(candidate: &mut Candidate, position: &Position) -> bool {
    candidate.file.stamp.has_kept_time()
        && candidate.has(position)
        && candidate.attempt(Found::last_tail).is_some_and(|tail| tail.end == position.known_bytes)
}
