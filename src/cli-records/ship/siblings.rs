//! Finds files that look like rotations which came and went between two looks, under names that no argument covers.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;
use std::path::{Component, Path, PathBuf};

use klamm_types::Order as _;

use super::content::Found;
use super::listing::unlisted_file;
use super::notice::Notice;
use super::position::{Position, Stamp};
use super::wildcards;
use crate::write::rotation;

/// The wildcards for a number or a date, and for the name of a weekday or a month.
pub(super) const NUMBER: &str = "[0-9]*";
const WORD: &str = "[A-Z]*";

/// The files that are listed or have a position.
pub(super) struct KnownFiles {
    pub(super) listed: HashSet<u64>,
    /// Inodes with their birth times, because a new file may have got the inode of a deleted one.
    pub(super) with_positions: HashSet<(u64, Option<u64>)>,
}

impl KnownFiles {
    pub(super) fn contains(&self, stamp: Stamp) -> bool {
        self.listed.contains(&stamp.inode) || self.with_positions.contains(&(stamp.inode, stamp.created_ns))
    }
}

/// Files that are not sent, the oldest first, and a pattern that matches them.
pub(super) struct Missed {
    files: Vec<Found>,
    pattern: String,
    /// A file that is known to be one of the log's.
    example: Option<PathBuf>,
}

/// A file that is not sent.
pub(super) struct Unsent {
    pub(super) path: PathBuf,
    pub(super) reason: String,
    /// Otherwise it may be another program's file, or have only lines that were sent.
    is_loss: bool,
}

impl Unsent {
    pub(super) fn notice(&self) -> Notice {
        let text = format!("{} is not sent: {}", self.path.display(), self.reason);
        if self.is_loss { Notice::Loss(text) } else { Notice::Warning(text) }
    }
}

impl Missed {
    pub(super) fn judge(self, originals: &Originals<'_>) -> Vec<Unsent> {
        let Self { files, pattern, example } = self;
        let reason =
            format!("it looks like a rotated file, but no argument names it; add '{pattern}' to send it");
        let judge = |file: Found| {
            let is_of_log = example.as_ref().is_some_and(|example| has_same_form(&file.path, example));
            let is_loss = is_of_log && originals.lack_lines_of(&file);
            Unsent { path: file.path, reason: reason.clone(), is_loss }
        };
        files.into_iter().map(judge).collect()
    }
}

/// Whether two paths are as long, or differ only in their numbers. A pattern may also match another log's, as `app-*.log` does.
fn has_same_form(one: &Path, other: &Path) -> bool {
    let (one, other) = (one.to_string_lossy(), other.to_string_lossy());
    let (one, other) = (rotation::uncompressed(&one), rotation::uncompressed(&other));
    let without_digits = |text: &str| text.replace(|it: char| it.is_ascii_digit(), "");
    one.len() == other.len() || without_digits(one) == without_digits(other)
}

/// What a file without a position may be a copy of.
#[derive(Default)]
pub(super) struct Originals<'a> {
    pub(super) positions: Vec<&'a Position>,
    /// The files that are about to be sent from their beginning. Their positions may not describe them yet.
    pub(super) unread: Vec<&'a Found>,
}

impl Originals<'_> {
    /// False for what may be a copy, also an unfinished one.
    fn lack_lines_of(&self, file: &Found) -> bool {
        let Ok(head @ [_, ..]) = file.head() else { return false };
        let covers_it = |position: &&Position| {
            position.sent_bytes > 0
                && position.fingerprint.begins_like(head)
                && head.len() as u64 <= position.known_bytes
        };
        let begins_with_it = |other: &&Found| other.head().is_ok_and(|it| it.starts_with(head));
        !self.positions.iter().any(covers_it) && !self.unread.iter().any(begins_with_it)
    }
}

/// The files that have the content of a lost one under an unrelated name.
pub(super) fn with_content_of(lost: &Position, beside: &[Found], known: &KnownFiles) -> Vec<Unsent> {
    let has_it = |file: &&Found| {
        lost.has_sent()
            && file.stamp.modified_ns >= lost.stamp.kept_times()[1]
            && !known.contains(file.stamp)
            && file.has(lost).unwrap_or(false)
    };
    let reason = format!(
        "it begins like the earlier {}, but may be another program's file; if it is a copy, send what follows its line {} \
         with 'klamm produce'",
        lost.name, lost.sent_lines
    );
    let unsent = |file: &Found| Unsent { path: file.path.clone(), reason: reason.clone(), is_loss: false };
    beside.iter().filter(has_it).map(unsent).collect()
}

/// The siblings of the files to which `root` has been `renamed`.
pub(super) fn of_renamed(
    root: &Path,
    renamed: &[&Found],
    beside: &[Found],
    known: &KnownFiles,
) -> Vec<Missed> {
    let (Some(directory), Some(name)) = (root.parent(), root.file_name().and_then(|name| name.to_str()))
    else {
        return Vec::new();
    };
    let mut since = BTreeMap::<String, &Found>::new();
    for &file in renamed {
        if let Some(pattern) = renaming_pattern(name, rotation::uncompressed(file.name())) {
            let oldest = since.entry(pattern).or_insert(file);
            if file.stamp.modified_ns < oldest.stamp.modified_ns {
                *oldest = file;
            }
        }
    }
    let missed = |(pattern, oldest): (String, &Found)| {
        let matcher = glob::Pattern::new(&pattern).ok()?;
        let matches = |file: &&Found| {
            matcher.matches(rotation::uncompressed(file.name()))
                && (has_digit(file.name()) || pattern.contains(WORD))
        };
        // One that has no position is known only by its name.
        let is_of_log = known.contains(oldest.stamp) || rotation::is_rotation_of(oldest.name(), name);
        let missed = Missed {
            files: beside.iter().filter(matches).cloned().collect(),
            pattern: format!("{}/{pattern}", escape(&directory.to_string_lossy())),
            example: is_of_log.then(|| oldest.path.clone()),
        };
        unsent(missed, oldest.stamp.modified_ns, known)
    };
    since.into_iter().filter_map(missed).collect()
}

/// The files that may have been made of `root` since it was `last_seen`, by a rotation that has left no other trace.
pub(super) fn of_lost(root: &Path, last_seen: Stamp, beside: &[Found], known: &KnownFiles) -> Vec<Missed> {
    let name = root.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let current = fs::metadata(root).ok().map(|metadata| Stamp::of(&metadata));
    // The file of a second program was there before, or has changed after this one.
    let is_between = |file: &&Found| {
        file.stamp.created_ns.is_none_or(|it| i128::from(it) >= last_seen.modified_ns.into())
            && current
                .is_none_or(|current| file.stamp.modified_ns <= current.modified_ns || current.size == 0)
            && file.stamp.modified_ns >= last_seen.modified_ns
    };
    let is_derived = |file: &&Found| rotation::is_derived(file.name(), name);
    let derived: Vec<&Found> = beside.iter().filter(is_between).filter(is_derived).collect();
    of_renamed(root, &derived, beside, known)
}

/// The siblings of the files to which one link has pointed. Each of those `targets` has the time of its oldest file.
pub(super) fn of_link(targets: &BTreeSet<(i64, &Path)>, known: &KnownFiles, is_text: bool) -> Option<Missed> {
    let ((since_ns, first), (_, last)) = targets.first().zip(targets.last())?;
    let pattern = common_pattern(first, last).filter(|_| first != last)?;
    let matcher = glob::Pattern::new(&pattern).ok()?;
    let paths = wildcards::find(&format!("{}*", pattern.trim_end_matches('*'))).ok()?.into_iter();
    let paths =
        paths.filter(|path| path.to_str().is_some_and(|path| matcher.matches(rotation::uncompressed(path))));
    let files = paths.filter_map(|path| unlisted_file(path, is_text)).collect();
    unsent(Missed { files, pattern, example: Some(first.to_path_buf()) }, *since_ns, known)
}

fn unsent(mut missed: Missed, since_ns: i64, known: &KnownFiles) -> Option<Missed> {
    let is_unsent = |stamp: Stamp| stamp.size > 0 && stamp.modified_ns >= since_ns && !known.contains(stamp);
    missed.files.retain(|file| is_unsent(file.stamp));
    missed.files.order_by_key(|file| file.stamp.modified_ns);
    (!missed.files.is_empty()).then_some(missed)
}

fn escape(text: &str) -> String {
    glob::Pattern::escape(text)
}

fn has_digit(text: &str) -> bool {
    text.contains(|character: char| character.is_ascii_digit())
}

/// What two names have in common at their start and, apart from that, at their end.
fn common_ends<'a>(one: &'a str, other: &str) -> (&'a str, &'a str) {
    let length = |pairs: &mut dyn Iterator<Item = (char, char)>| -> usize {
        pairs.take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum()
    };
    let start = length(&mut one.chars().zip(other.chars()));
    let end = length(&mut one[start..].chars().rev().zip(other[start..].chars().rev()));
    (&one[..start], &one[one.len() - end..])
}

/// Matches the names that `original` gets if `renamed` is one of them; `None` if that has no number or date.
pub(super) fn renaming_pattern(original: &str, renamed: &str) -> Option<String> {
    let (start, end) = common_ends(renamed, original);
    let added = &renamed[start.len()..renamed.len() - end.len()];
    let is_punctuation = |character: char| !character.is_alphanumeric();
    let stamp = added.trim_start_matches(is_punctuation);
    let before = &added[..added.len() - stamp.len()];
    let extension = stamp.rfind('.').filter(|at| !has_digit(&stamp[*at..]));
    let after = &stamp[extension.unwrap_or(stamp.trim_end_matches(is_punctuation).len())..];
    let wildcard = match stamp.chars().next()? {
        '0'..='9' => NUMBER,
        // Without a fixed part, it would match the files of all programs.
        _ if has_digit(stamp) && !(start.is_empty() && end.is_empty() && before.is_empty()) => "*",
        'A'..='Z' => WORD,
        _ => return None,
    };
    Some(format!("{}{wildcard}{}", escape(&[start, before].concat()), escape(&[after, end].concat())))
}

/// Matches two paths, and those that differ from them in the same places.
fn common_pattern(one: &Path, other: &Path) -> Option<String> {
    let (one, other): (Vec<_>, Vec<_>) = (one.components().collect(), other.components().collect());
    let part = |(one, other): (&Component<'_>, &Component<'_>)| {
        let (one, other) = (one.as_os_str().to_str()?, other.as_os_str().to_str()?);
        if one == other {
            return Some(escape(one.trim_end_matches('/')));
        }
        // The rest of a date or a number differs another time.
        let (start, end) = common_ends(one, other);
        let is_letter = |character: char| character.is_ascii_alphabetic();
        let (start, end) = if one[start.len()..].starts_with(is_letter) {
            // So does the rest of a weekday or a month, of which two can begin with the same two letters.
            let letters = start.len() - start.trim_end_matches(is_letter).len();
            (&start[..start.len() - letters.min(2)], end.trim_start_matches(is_letter))
        } else {
            (start, end)
        };
        let is_of_date = |character: char| character.is_ascii_digit() || "-_.:T ".contains(character);
        let date = &start[start.trim_end_matches(is_of_date).len()..];
        let start = &start[..start.len() - date.trim_start_matches(|it: char| !it.is_ascii_digit()).len()];
        let date = &end[..end.len() - end.trim_start_matches(is_of_date).len()];
        let end = &end[date.trim_end_matches(|it: char| !it.is_ascii_digit()).len()..];
        let is_number = |name: &str| name.starts_with(|first: char| first.is_ascii_digit());
        let wildcard = if start.is_empty() && is_number(one) && is_number(other) { NUMBER } else { "*" };
        Some(format!("{}{wildcard}{}", escape(start), escape(end)))
    };
    let parts: Option<Vec<String>> = one.iter().zip(&other).map(part).collect();
    parts.filter(|_| one.len() == other.len()).map(|parts| parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_file_shows_the_names_of_its_siblings() {
        for (original, renamed, pattern) in [
            ("app.log", "app-1.log", Some("app-[0-9]*.log")),
            ("app.log", "app12.log", Some("app[0-9]*.log")),
            ("app.log", "2026-01-01-app.log", Some("[0-9]*-app.log")),
            ("app.log", "app.log.01-Jan-2026", Some("app.log.[0-9]*")),
            ("app.log", "app.Jan 01.log", Some("app.*.log")),
            ("current", "@400000006a1b.s", Some("@[0-9]*.s")),
            ("app.log", "app.log.Mon", Some("app.log.[A-Z]*")),
            ("app.log", "elsewhere.txt", None),
            ("g.log", "z.log.1", None),
        ] {
            assert_eq!(renaming_pattern(original, renamed).as_deref(), pattern, "{renamed}");
        }
    }

    #[test]
    fn two_targets_of_a_link_show_the_names_of_the_others() {
        for (one, other, pattern) in [
            ("/l/cdr20260101.txt", "/l/cdr20260111.txt", Some("/l/cdr*.txt")),
            ("/l/app-2026-01-31.log", "/l/app-2026-02-02.log", Some("/l/app-*.log")),
            ("/r/v1/e.log", "/r/v3/e.log", Some("/r/v*/e.log")),
            ("/l/pg-Tue.log", "/l/pg-Thu.log", Some("/l/pg-*.log")),
            ("/l/pg-Monday.log", "/l/pg-Sunday.log", Some("/l/pg-*.log")),
            ("/l/2026/12/31.log", "/l/2027/01/02.log", Some("/l/[0-9]*/[0-9]*/[0-9]*.log")),
            ("/r/e.log", "/r/v3/e.log", None),
        ] {
            assert_eq!(common_pattern(one.as_ref(), other.as_ref()).as_deref(), pattern, "{one}");
        }
    }
}
