//! One look at the files: lists them, gives each its position, and says what is in doubt. It changes nothing.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};

use klamm_types::{Collect as _, plural, random};

use super::Shipping;
use super::archives::Rotated;
use super::compressing::Compressions;
use super::content::{FileError, Found};
use super::evidence::Basis;
use super::family_look::{Entry, FamilyLook};
use super::first_run::{DOUBT_WARNING, NEW_HOST_HINT, OTHER_HOST_WARNING, Run, Skipped};
use super::held::HeldFiles;
use super::listing::{self, Listed, Listing, unlisted_files};
use super::matching::{Candidate, Draft, Matcher};
use super::new_files::{Decision, Surroundings};
use super::notice::Notice;
use super::position::{Family, Position, is_current};
use super::resemblance::{self, SentFiles};
use super::siblings::{self, KnownFiles, Missed, Originals};
use super::store::Stored;

/// A file that comes back within this time is not sent again.
const MISSING_KEPT_MS: i64 = 7 * 24 * 3_600_000;
const MISSING_KEPT_MAX: usize = 8;
/// A pattern for the folder of such files may be added much later.
const ARCHIVED_KEPT_MS: i64 = 400 * 24 * 3_600_000;
const ARCHIVED_KEPT_MAX: usize = 400;

#[derive(Default)]
pub(super) struct Look {
    pub(super) families: Vec<FamilyLook>,
    /// The files that are not sent, each with the reason.
    pub(super) passed_over: Vec<(PathBuf, String)>,
    pub(super) notices: Vec<Notice>,
    /// Whether every directory could be listed.
    pub(super) is_complete: bool,
}

struct Looking<'a> {
    shipping: &'a Shipping,
    stored: &'a Stored,
    now_ms: i64,
    /// The ids of the positions that have a file.
    matched: HashSet<u64>,
    /// Built for the first new file.
    sent: OnceCell<SentFiles<'a>>,
    /// The FILEs that may have been rotated to an unknown name, each with its last position.
    unaccounted: Vec<(&'a Path, Position)>,
    /// The same for those that have been moved away or deleted, and that a follower still reads.
    departed: Vec<(&'a Path, Position)>,
    /// The positions of other shippers, with their names, by the name of their FILE.
    foreign: HashMap<&'a std::ffi::OsStr, Vec<(&'a str, &'a Position)>>,
    compressions: Compressions,
    /// Whether an argument names a compressed file that has no position. An empty log may have become that.
    has_new_archive: bool,
    /// In a first run with `--offset end`, what ends a record.
    skips_to_last: Option<&'a [u8]>,
    skipped: Skipped,
    look: Look,
}

/// `None` if a file has changed its name or was truncated meanwhile, so that another look is needed.
pub(super) fn take(
    shipping: &Shipping,
    stored: &Stored,
    held: &HeldFiles,
    now_ms: i64,
) -> anyhow::Result<Option<Look>> {
    let listing = listing::list(&shipping.patterns, &stored.families, shipping.is_text)?;
    let (drafts, mut unlisted) = Matcher::run(&listing, stored, held, shipping.is_text).finish();
    let matched = drafts.iter().flat_map(|draft| &draft.candidates).filter_map(|it| it.position.as_ref());
    let mut foreign = HashMap::<_, Vec<_>>::new();
    for (shipper, root, position) in stored.foreign_positions().filter(|(.., it)| it.has_sent()) {
        foreign.entry(root.file_name().unwrap_or_default()).or_default().push((shipper, position));
    }
    let run = run_of(shipping, stored, &listing, &drafts);
    let mut looking = Looking {
        shipping,
        stored,
        now_ms,
        matched: matched.map(|(position, _)| position.id).collect(),
        sent: OnceCell::new(),
        unaccounted: Vec::new(),
        departed: Vec::new(),
        foreign,
        compressions: Compressions::find(&drafts, shipping.follows, now_ms),
        has_new_archive: drafts.iter().any(Draft::is_new_archive),
        skips_to_last: shipping.skips_to_last.as_deref().filter(|_| run == Some(Run::First)),
        skipped: Skipped::default(),
        look: Look::default(),
    };
    let errors: BTreeSet<&String> = listing.values().filter_map(|listed| listed.error.as_ref()).collect_set();
    looking.look.is_complete = errors.is_empty();
    looking.look.notices.extend(errors.into_iter().cloned().map(Notice::Failure));
    match run {
        Some(Run::InDoubt) => looking.warn(DOUBT_WARNING.to_owned()),
        Some(Run::OfOtherHost) => looking.warn(OTHER_HOST_WARNING.to_owned()),
        Some(Run::First | Run::Later) | None => {}
    }
    let has_changed = |draft: &Draft<'_>| {
        let is_in_place = |it: &Candidate| matches!(it.position, Some((_, Basis::Inode)));
        !draft.candidates.iter().all(is_in_place)
            || draft.unused.iter().any(|it| it.missing_since_ms.is_none())
    };
    let changed: HashSet<&Path> = drafts.iter().filter(|it| has_changed(it)).map(|it| it.root).collect();
    for draft in drafts {
        if !looking.add_family(draft) {
            return Ok(None);
        }
    }
    looking.look.notices.extend(looking.skipped.warning().map(Notice::Warning));
    looking.add_siblings(&listing, &mut unlisted);
    looking.add_archives(&listing);
    for family in &mut looking.look.families {
        family.settle_zone(stored);
    }
    if changed.is_empty() {
        return Ok(Some(looking.look));
    }
    let again = listing::list(&shipping.patterns, &stored.families, shipping.is_text)?;
    let mut changed = looking.look.families.iter().filter(|it| changed.contains(it.root.as_path()));
    let is_settled = changed.all(|family| family.is_settled(&listing[&family.root], again.get(&family.root)));
    Ok(is_settled.then_some(looking.look))
}

/// What kind of run this is for `--offset end`, if that is given.
fn run_of(shipping: &Shipping, stored: &Stored, listing: &Listing, drafts: &[Draft<'_>]) -> Option<Run> {
    shipping.skips_to_last.as_ref()?;
    // A shipper whose host has a new name continues the files of the old one.
    let mut candidates = drafts.iter().flat_map(|draft| &draft.candidates);
    let takes_over = candidates.any(|it| matches!(it.position, Some((_, Basis::InodeOfOtherShipper))));
    Some(if takes_over { Run::Later } else { Run::of(shipping, stored, listing) })
}

impl FamilyLook {
    /// Whether the files were not rotated between the listing and the end of the matching.
    fn is_settled(&self, first: &Listed, again: Option<&Listed>) -> bool {
        let identities = |listed: &Listed| -> Vec<(PathBuf, u64)> {
            listed.files.iter().map(|file| (file.path.clone(), file.stamp.inode)).collect()
        };
        let current = self.entries.last().filter(|entry| !entry.file.is_rotated);
        again.map(identities).unwrap_or_default() == identities(first)
            && current.is_none_or(|it| it.file.still_has(&self.family.positions[&it.id]).unwrap_or(false))
    }
}

impl<'a> Looking<'a> {
    fn warn(&mut self, warning: String) {
        self.look.notices.push(Notice::Warning(warning));
    }

    fn fail(&mut self, path: &Path, error: String) {
        self.look.notices.push(Notice::Failure(format!("{}: {error}", path.display())));
        self.look.passed_over.push((path.to_owned(), error));
    }

    /// Returns false if a file has changed while it was looked at.
    fn add_family(&mut self, mut draft: Draft<'a>) -> bool {
        let Draft { root, listed, .. } = draft;
        let mut family =
            Family { patterns: listed.patterns.clone(), links: listed.links.clone(), ..Family::default() };
        for stored in listed.stored.iter().filter_map(|path| self.stored.families.get(path)) {
            family.patterns.extend(stored.patterns.iter().cloned());
            family.links.extend(stored.links.iter().cloned());
        }
        let has_rotated = draft.candidates.iter().any(|it| {
            it.file.is_rotated && it.position.as_ref().is_some_and(|(position, _)| is_current(position, root))
        });
        self.unaccounted.extend(draft.position_of_lost_file().map(|position| (root, position)));
        self.departed.extend(draft.position_of_departed_file().map(|position| (root, position)));
        let positions = self.positions_of(&mut draft);
        let mut is_readable = listed.unreadable.is_empty();
        let mut entries = Vec::new();
        for (Candidate { file, position: stored, error, .. }, position) in
            draft.candidates.into_iter().zip(positions)
        {
            match error.map_or(position, Err) {
                Ok(Some(mut position)) => {
                    if family.positions.contains_key(&position.id) {
                        position.id = random::seed();
                    }
                    let mut own = listed.stored.iter().filter_map(|path| self.stored.families.get(path));
                    entries.push(Entry {
                        has_moved: stored.is_some() && !own.any(|it| it.positions.contains_key(&position.id)),
                        file,
                        id: position.id,
                        basis: stored.map_or(Basis::New, |(_, basis)| basis),
                    });
                    family.positions.insert(position.id, position);
                }
                Ok(None) => self.look.passed_over.push((file.path, "a copy of another file".to_owned())),
                Err(FileError::Changed) => return false,
                Err(error) => {
                    is_readable = false;
                    family.positions.extend(stored.map(|(position, _)| (position.id, position)));
                    self.fail(&file.path, error.to_string());
                }
            }
        }
        listed.unreadable.iter().for_each(|(path, error)| self.fail(path, error.clone()));
        self.look.passed_over.extend(listed.passed_over.iter().cloned());
        let mut look = FamilyLook {
            root: root.to_owned(),
            family,
            replaces: listed.stored.clone(),
            entries,
            has_rotated,
            expired_ns: None,
        };
        // They may belong to a file that cannot be read, or not yet to its end.
        let is_kept = |it: &&Position| !is_readable || self.compressions.awaited.contains(&it.id);
        let (kept, missing): (Vec<&Position>, Vec<&Position>) = draft.unused.into_iter().partition(is_kept);
        for position in kept {
            look.family.positions.entry(position.id).or_insert_with(|| position.clone());
        }
        self.add_missing(&mut look, &missing);
        self.look.families.push(look);
        true
    }

    /// One for each candidate; `None` for a file that has to wait for its position.
    fn positions_of(&mut self, draft: &mut Draft<'a>) -> Vec<Result<Option<Position>, FileError>> {
        let foreign =
            self.foreign.get(draft.root.file_name().unwrap_or_default()).cloned().unwrap_or_default();
        let equals: Vec<Option<&str>> =
            draft.candidates.iter_mut().map(|it| sent_by_other(it, &foreign)).collect();
        let has_run = !draft.listed.stored.is_empty()
            || draft.listed.patterns.iter().any(|it| self.stored.has_pattern(it))
            || draft.has_kept_inode
            || equals.iter().any(Option::is_some);
        let stored = |it: &'_ Candidate| it.position.as_ref().map(|(position, _)| position.clone());
        let stored: Vec<Option<Position>> = draft.candidates.iter().map(stored).collect();
        let files = || draft.candidates.iter().map(|it| &it.file).zip(stored.iter().map(Option::as_ref));
        let surroundings = Surroundings {
            root: draft.root,
            current: files().next_back().filter(|(file, _)| !file.is_rotated),
            known: files().filter_map(|(file, position)| Some((file, position?))).collect(),
            unused: &draft.unused,
            expired_ns: draft.listed.patterns.iter().filter_map(|it| self.stored.expired_ns(it)).max(),
            has_new_rotation: files().any(|(file, position)| file.is_rotated && position.is_none()),
            is_first_run: !has_run,
            follows: self.shipping.follows,
            now_ms: self.now_ms,
        };
        // Its other files show that the directory was copied.
        let is_copied = draft.candidates.iter().any(
            |it| matches!(&it.position, Some((position, Basis::Time)) if position.name == it.file.name()),
        );
        let mut left_out = Vec::new();
        let mut positions = Vec::new();
        for (candidate, equal) in draft.candidates.iter().zip(equals) {
            let file = &candidate.file;
            let position = match &candidate.position {
                _ if candidate.error.is_some() => Ok(None),
                Some((position, basis)) => {
                    let is_in_doubt = (*basis == Basis::Name && !is_copied)
                        || (position.has_sent() && draft.is_ambiguous(candidate));
                    self.continued(file, position, is_in_doubt, &draft.unused).map(Some)
                }
                None => self.begun(file, &surroundings),
            };
            if let Ok(Some(position)) = &position {
                left_out.extend((candidate.position.is_none() && position.is_skipped()).then_some(file));
                if let Some(shipper) = equal.filter(|_| !position.is_read) {
                    self.warn(sent_by_other_warning(file, shipper));
                }
            }
            positions.push(position);
        }
        // With `--offset end`, they count among what is skipped.
        if let (Some(newest), None) = (left_out.last(), self.skips_to_last) {
            self.warn_of_left_out(draft.root, left_out.len(), newest);
        }
        positions
    }

    fn warn_of_left_out(&mut self, root: &Path, count: usize, newest: &Found) {
        let is_shipped = self.stored.foreign_positions().any(|(_, other, _)| other == root);
        let hint = if is_shipped { NEW_HOST_HINT } else { "" };
        self.warn(format!(
            "this first run leaves out {}, up to {}; a pattern that names rotated files sends them too, as in \
             'app.log*'{hint}",
            plural(count, "rotated file"),
            newest.path.display()
        ));
    }

    /// The position of a file that has been seen before. If it `is_replaced`, only its name and its content say so.
    fn continued(
        &mut self,
        file: &Found,
        stored: &Position,
        is_replaced: bool,
        unused: &[&Position],
    ) -> Result<Position, FileError> {
        let path = file.path.display();
        let mut position = file.adopt(stored)?;
        if file.is_named && stored.is_skipped() {
            return Ok(Position { id: stored.id, ..file.start()? });
        }
        if let Some(bytes) = position.skipped_bytes.take_if(|_| file.is_named) {
            self.look.notices.push(Notice::Failure(format!(
                "{path}: the first run left out its first {bytes} bytes, and later lines have been sent; 'head -c {bytes}' \
                 prints the rest for 'klamm produce'"
            )));
        }
        let is_rewritten = !file.is_rotated
            && file.stamp.is_same_file(stored.stamp)
            && file.stamp.modified_ns > stored.stamp.modified_ns
            && [file.stamp.size, stored.stamp.size] == [stored.sent_bytes; 2]
            // An append changes the time just before the size.
            && file.open_file()?.metadata()?.len() == stored.sent_bytes;
        if (is_replaced || is_rewritten) && stored.has_sent() {
            let loss = if is_replaced {
                ". If it was replaced, any other lines that it got before are lost"
            } else {
                ""
            };
            self.warn(format!(
                "{path} was written again or copied, and begins with the {} that were sent of it, so those are not sent \
                 again; '--start-over' sends them{loss}",
                plural(stored.sent_bytes, "byte")
            ));
        } else if is_replaced {
            self.warn(format!(
                "{path} was copied or replaced; if it was replaced, any lines that it got before are lost"
            ));
        }
        if !file.stamp.is_same_file(stored.stamp)
            && let Some(warning) = resemblance::warning_of_continued(file, stored, unused)?
        {
            self.warn(warning);
        }
        if position.is_live
            && !stored.is_live
            && file.is_rotated
            && !file.is_named
            && !stored.is_beside_copy()
            && !file.is_compressed()?
        {
            self.warn(format!(
                "{path} is sent because it has the name of a rotated file, but it still grows; if another program writes \
                 it, give it another name or directory"
            ));
        }
        Ok(position)
    }

    /// The position of a file that has not been seen before.
    fn begun(
        &mut self,
        file: &Found,
        surroundings: &Surroundings<'_>,
    ) -> Result<Option<Position>, FileError> {
        let as_compression = self.compressions.decisions.remove(&file.path).transpose()?;
        let decision = surroundings.decide(file, as_compression)?;
        if let (Some(terminator), Decision::Send | Decision::SendEqual(_)) = (self.skips_to_last, &decision)
            && surroundings.is_first_run
        {
            let position = file.after_last(terminator)?;
            // The length of a file that cannot be decompressed is not known.
            if position.sent_bytes > 0 || (position.is_read && !position.is_empty()) {
                self.skipped.add(&file.path, position.sent_bytes);
            }
            return Ok(Some(position));
        }
        match decision {
            Decision::Wait(warning) => {
                warning.into_iter().for_each(|warning| self.warn(warning));
                Ok(None)
            }
            Decision::Duplicate(warning) => {
                warning.into_iter().for_each(|warning| self.warn(warning));
                file.end().map(Some)
            }
            Decision::Copy(warning) => {
                warning.into_iter().for_each(|warning| self.warn(warning));
                Ok(Some(Position { is_copy: true, ..file.end()? }))
            }
            Decision::LeaveOut => {
                let end = file.end()?;
                if self.skips_to_last.is_some() {
                    self.skipped.add(&file.path, end.sent_bytes);
                }
                Ok(Some(Position { skipped_bytes: Some(end.sent_bytes), ..end }))
            }
            Decision::SendEqual(original) => {
                let start = file.start()?;
                self.warn(resemblance::warning(
                    file,
                    &resemblance::begins_with(start.known_bytes, &original),
                ));
                Ok(Some(start))
            }
            Decision::Send => {
                let start = file.start()?;
                let sent = self.sent.get_or_init(|| SentFiles::new(self.stored, &self.matched));
                let warning = sent.warning(file, &start, surroundings)?;
                warning.into_iter().for_each(|warning| self.warn(warning));
                Ok(Some(start))
            }
        }
    }

    /// Reports the files that have gone since the last look, and keeps their positions for a while.
    fn add_missing(&mut self, look: &mut FamilyLook, unused: &[&Position]) {
        for position in unused.iter().filter(|position| position.missing_since_ms.is_none()) {
            self.look.notices.extend(self.gone(look, position));
        }
        let unused: Vec<&Position> =
            unused.iter().copied().filter(|it| !it.is_empty() && !it.is_beside_copy()).collect();
        for (rank, position) in unused.iter().rev().enumerate() {
            let since_ms = position.missing_since_ms.unwrap_or(self.now_ms);
            let (kept_max, kept_ms) = if position.is_archived {
                (ARCHIVED_KEPT_MAX, ARCHIVED_KEPT_MS)
            } else {
                (MISSING_KEPT_MAX, MISSING_KEPT_MS)
            };
            if rank < kept_max && self.now_ms - since_ms < kept_ms {
                let missing = Position { missing_since_ms: Some(since_ms), ..(*position).clone() };
                look.family.positions.entry(position.id).or_insert(missing);
            } else if position.has_sent() {
                look.expired_ns = look.expired_ns.max(Some(position.stamp.modified_ns));
            }
        }
    }

    fn gone(&self, look: &FamilyLook, position: &Position) -> Option<Notice> {
        let root = &look.root;
        let path = root.with_file_name(&position.name);
        let Position { sent_lines, .. } = position;
        if position.unsent_bytes() > 0 {
            return Some(Notice::Loss(format!(
                "{}: at least {} after line {sent_lines} were not sent: the file was deleted or truncated, and no \
                 rotated file beside it has them",
                path.display(),
                plural(position.unsent_bytes(), "byte")
            )));
        }
        if position.is_empty() && (look.entries.is_empty() || self.has_new_archive) {
            return None;
        }
        // The files of a glob are expected to come and go.
        let is_named = || {
            self.shipping
                .patterns
                .iter()
                .any(|it| look.family.patterns.contains(&it.absolute) && !it.is_glob())
        };
        let has_its_start = |entry: &Entry| {
            entry.file.is_rotated
                && entry.basis == Basis::New
                && entry.file.head().is_ok_and(|head| position.fingerprint.begins_like(head))
        };
        (path == *root && (root.exists() || is_named()) && !look.entries.iter().any(has_its_start)).then(|| {
            let what = if root.exists() { "truncated or replaced" } else { "deleted or moved away" };
            Notice::Warning(format!(
                "{} was {what}, and no rotated file beside it has its lines; any that were added after line \
                 {sent_lines} are lost, unless you add a pattern for the place where it has gone",
                path.display()
            ))
        })
    }

    fn known_files(&self, listing: &Listing) -> KnownFiles {
        let others = self.stored.families.iter().filter(|(root, _)| !listing.contains_key(*root));
        let families = self.look.families.iter().map(|it| &it.family).chain(others.map(|(_, family)| family));
        let present =
            families.flat_map(|it| it.positions.values()).filter(|it| it.missing_since_ms.is_none());
        KnownFiles {
            listed: listing.values().flat_map(Listed::inodes).collect(),
            with_positions: present.map(|it| (it.stamp.inode, it.stamp.created_ns)).collect(),
        }
    }

    fn add_archives(&mut self, listing: &Listing) {
        if self.unaccounted.is_empty() && self.departed.is_empty() {
            return;
        }
        let known = &self.known_files(listing);
        let last: HashMap<&Path, &Position> =
            self.unaccounted.iter().chain(&self.departed).map(|(root, position)| (*root, position)).collect();
        for look in &mut self.look.families {
            let Some(last) = last.get(look.root.as_path()) else { continue };
            let archives = Rotated { look, last, known, is_text: self.shipping.is_text }.search();
            self.look.notices.extend(archives.losses);
            if let Some(position) = look.family.positions.get_mut(&last.id) {
                position.is_archived |= archives.has_last;
            }
        }
    }

    fn add_siblings(&mut self, listing: &Listing, unlisted: &mut HashMap<PathBuf, Vec<Found>>) {
        let mut targets = BTreeMap::<&Path, BTreeSet<(i64, &Path)>>::new();
        let mut renamed = Vec::new();
        for FamilyLook { root, family, entries, .. } in &self.look.families {
            let oldest_ns = family.positions.values().map(|position| position.stamp.modified_ns).min();
            // The file itself may have been replaced by a link since.
            for link in family.links.iter().chain([root]) {
                targets
                    .entry(link)
                    .or_default()
                    .extend(oldest_ns.map(|oldest_ns| (oldest_ns, root.as_path())));
            }
            let listed: HashSet<u64> = listing[root].inodes().collect();
            let files = entries.iter().map(|entry| &entry.file);
            let found = files.filter(|file| file.held.is_none() && !listed.contains(&file.stamp.inode));
            renamed.extend(Some((root, found.collect::<Vec<_>>())).filter(|(_, found)| !found.is_empty()));
        }
        targets.retain(|_, targets| targets.len() > 1);
        if targets.is_empty() && renamed.is_empty() && self.unaccounted.is_empty() {
            return;
        }
        let known = self.known_files(listing);
        let of_link = |targets| siblings::of_link(targets, &known, self.shipping.is_text);
        let mut missed: Vec<Missed> = targets.values().filter_map(of_link).collect();
        for (root, found) in renamed {
            let beside = root.parent().and_then(|directory| unlisted.get(directory));
            missed.extend(siblings::of_renamed(root, &found, beside.map_or(&[], Vec::as_slice), &known));
        }
        let mut equal = Vec::new();
        for (root, position) in &self.unaccounted {
            let Some(directory) = root.parent() else { continue };
            let beside = unlisted.entry(directory.to_owned());
            let beside =
                beside.or_insert_with(|| unlisted_files(directory, &known.listed, self.shipping.is_text));
            missed.extend(siblings::of_lost(root, position.stamp, beside, &known));
            equal.extend(siblings::with_content_of(position, beside, &known));
        }
        let originals = originals_in(&self.look.families, self.stored);
        let mut named = HashSet::new();
        for unsent in missed.into_iter().flat_map(|it| it.judge(&originals)).chain(equal) {
            if named.insert(unsent.path.clone()) {
                self.look.notices.push(unsent.notice());
                self.look.passed_over.push((unsent.path, unsent.reason));
            }
        }
    }
}

fn originals_in<'a>(looks: &'a [FamilyLook], stored: &'a Stored) -> Originals<'a> {
    let mut originals = Originals::default();
    originals.positions.extend(stored.families.values().flat_map(|family| family.positions.values()));
    for FamilyLook { family, entries, .. } in looks {
        originals.positions.extend(family.positions.values());
        let unread = entries.iter().filter(|entry| family.positions[&entry.id].sent_bytes == 0);
        originals.unread.extend(unread.map(|entry| &entry.file));
    }
    originals
}

/// The other shipper that has sent more of the same content than this one, although nothing shows that it is the same file.
fn sent_by_other<'a>(candidate: &mut Candidate, foreign: &[(&'a str, &Position)]) -> Option<&'a str> {
    let sent_bytes = match &candidate.position {
        Some((_, Basis::Inode | Basis::InodeOfOtherShipper)) => return None,
        Some((position, _)) => position.sent_bytes,
        None => 0,
    };
    let found =
        foreign.iter().find(|(_, position)| position.sent_bytes > sent_bytes && candidate.has(position));
    found.map(|(shipper, _)| *shipper)
}

fn sent_by_other_warning(file: &Found, shipper: &str) -> String {
    format!(
        "{} is sent although it begins with lines that {shipper} has sent, since two hosts can write equal lines; if \
         this is one shipper whose host name changes, give every run '--shipper NAME'",
        file.path.display()
    )
}
