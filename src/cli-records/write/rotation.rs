//! The names that rotation gives a log file.
//!
//! ```text
//! app.log.1   app.log.2.gz   app.log-20260101   app.log.2026-01-01_09   app.log.old
//! app.1.log   app-20260101.log   app-2026-01-01T09-30-00.000.log.gz
//! ```

use klamm_types::Order as _;

const COMPRESSED: [&str; 6] = [".gz", ".zst", ".xz", ".bz2", ".lz4", ".zip"];
const TEMPORARY: [&str; 3] = [".tmp", ".temp", ".part"];
const BACKUP: [&str; 5] = ["~", ".bak", ".backup", ".orig", ".save"];
/// A longer number is a date or a time.
const COUNTER_DIGITS_MAX: usize = 5;
const DATE_DIGITS_MIN: usize = 8;
/// The words that rotation adds to a name. Their first three letters count too.
const ROTATION_WORDS: &str = "t z utc old bak backup archive archived rotated prev previous orig save tmp temp part \
    monday tuesday wednesday thursday friday saturday sunday \
    january february march april may june july august september october november december";

/// The name that a file had before it was compressed.
pub(crate) fn uncompressed(name: &str) -> &str {
    COMPRESSED.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name)
}

pub(crate) fn is_compressed(name: &str) -> bool {
    uncompressed(name) != name
}

/// The name that a file will have, if this is one that programs use while they write it.
pub(crate) fn without_temporary(name: &str) -> Option<&str> {
    TEMPORARY.iter().find_map(|suffix| name.strip_suffix(suffix))
}

/// The start of a name that ends in a long number and `.tmp`, without those.
fn without_serial(name: &str) -> Option<&str> {
    let numbered = name.strip_suffix(".tmp")?;
    let start = numbered.trim_end_matches(|character: char| character.is_ascii_digit());
    (numbered.len() - start.len() > COUNTER_DIGITS_MAX).then_some(start)
}

/// Each rotated name that a log may have been [set aside](is_set_aside) for. Its last digits run into the long number.
pub(crate) fn set_aside_targets(name: &str) -> impl Iterator<Item = &str> {
    let ends = without_serial(name).map(|start| start.len()..name.len() - ".tmp".len() - COUNTER_DIGITS_MAX);
    ends.into_iter().flatten().map(|end| &name[..end])
}

/// Whether this is a name that Logback gives a log while it compresses that: the rotated name, a long number, and `.tmp`.
pub(crate) fn is_set_aside(name: &str) -> bool {
    without_serial(name).is_some()
}

/// Whether a log has been [set aside](is_set_aside) under `name` to become the file `compressed`.
pub(crate) fn is_set_aside_for(name: &str, compressed: &str) -> bool {
    [uncompressed(compressed), compressed]
        .iter()
        .any(|start| name.strip_prefix(start).and_then(without_serial) == Some(""))
}

/// Whether `name` is one under which an editor keeps `original` as it was.
pub(crate) fn is_backup(name: &str, original: &str) -> bool {
    name.strip_prefix(original).is_some_and(|suffix| BACKUP.contains(&suffix))
}

/// Whether `name` was made from `original` in some way, as `2026-app.log` from `app.log`.
pub(crate) fn is_derived(name: &str, original: &str) -> bool {
    let stem =
        original.rsplit_once('.').map(|(stem, _)| stem).filter(|it| !it.is_empty()).unwrap_or(original);
    // `job-10` is not made from `job-1`.
    let is_digit = |character: char| character.is_ascii_digit();
    let continues_number =
        |at: usize| stem.ends_with(is_digit) && name[at + stem.len()..].starts_with(is_digit);
    name != original && name.match_indices(stem).any(|(at, _)| !continues_number(at))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphabetic()).filter(|word| !word.is_empty())
}

/// Whether each word of `name` is one of `original`, or one that rotation adds.
pub(crate) fn has_only_words_of(name: &str, original: &str) -> bool {
    words(name).all(|word| {
        let is_it = |known: &str| {
            word.eq_ignore_ascii_case(known) || word.eq_ignore_ascii_case(&known[..known.len().min(3)])
        };
        words(original).any(|own| own == word) || words(ROTATION_WORDS).any(is_it)
    })
}

/// Like [`is_derived`], but false for a name that may be another program's, such as `app-error.log` or `app2.log.1`.
pub(crate) fn is_rotation_of(name: &str, original: &str) -> bool {
    let plain = uncompressed(name);
    let has_stem = words(original).next().is_none_or(|stem| words(plain).any(|word| word == stem));
    let extension = original.rfind('.').map_or(original, |at| &original[at..]);
    let is_of_other = |other: &String| other != plain && other != original && other.ends_with(extension);
    is_derived(name, original)
        && has_stem
        && has_only_words_of(plain, original)
        && !originals(name).iter().any(is_of_other)
}

/// Whether `name` is `original` with a suffix that does not continue its last word. `app.log.api.1` is not, because it may be the
/// rotated file of `app.log.api`.
pub(crate) fn has_suffix_after(name: &str, original: &str) -> bool {
    let is_of_other = |other: &String| other != uncompressed(name) && !has_only_words_of(other, original);
    name.strip_prefix(original).is_some_and(|suffix| !suffix.starts_with(char::is_alphabetic))
        && !originals(name).iter().any(is_of_other)
}

/// Whether `name` is a rotated name of a log that has other words than `original`.
pub(crate) fn is_of_other_log(name: &str, original: &str) -> bool {
    let is_foreign = |word: &str| words(original).all(|own| own != word);
    let shortest = originals(name).into_iter().next();
    shortest.is_some_and(|other| other != uncompressed(name) && words(&other).any(is_foreign))
}

fn is_stamp(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_digit())
        && text.bytes().all(|byte| byte.is_ascii_digit() || b".-_:TZ".contains(&byte))
}

/// The names that the file may have had before it was rotated, the shortest first.
pub(crate) fn originals(name: &str) -> Vec<String> {
    let plain = uncompressed(name);
    let extension = plain.rfind('.').unwrap_or(plain.len());
    let mut originals = Vec::new();
    for (at, separator) in plain.match_indices(['.', '-', '_']).filter(|(at, _)| *at > 0) {
        if is_stamp(&plain[at + 1..]) || &plain[at..] == ".old" {
            originals.push(plain[..at].to_owned());
        }
        // `worker-2.log` is another worker's file, not an older `worker.log`.
        let inner = plain.get(at + 1..extension).filter(|inner| is_stamp(inner));
        let is_date = |inner: &str| inner.bytes().filter(u8::is_ascii_digit).count() >= DATE_DIGITS_MIN;
        if inner.is_some_and(|inner| separator == "." || is_date(inner))
            && !is_stamp(&plain[extension..].replace('.', ""))
        {
            originals.push(format!("{}{}", &plain[..at], &plain[extension..]));
        }
    }
    originals.extend(plain.strip_suffix(".old").map(self::originals).unwrap_or_default());
    // A date without separators, as in `app.log.20260101`, is part of the same digits.
    let with_date = set_aside_targets(name)
        .nth(DATE_DIGITS_MIN)
        .filter(|it| it[it.len() - DATE_DIGITS_MIN..].starts_with("20"));
    originals.extend(without_serial(name).into_iter().chain(with_date).flat_map(self::originals));
    originals.extend((plain != name).then(|| plain.to_owned()));
    originals.order_by_key(String::len);
    originals.dedup();
    originals
}

/// The numbers in a name, in order.
fn numbers(name: &str) -> Vec<u128> {
    let runs = uncompressed(name).split(|character: char| !character.is_ascii_digit());
    runs.filter_map(|digits| digits.parse().ok()).collect()
}

/// Whether rotation has added one small number to `original`.
pub(crate) fn is_counted(name: &str, original: &str) -> bool {
    matches!(numbers(name).get(numbers(original).len()..), Some([only]) if *only < 10_u128.pow(COUNTER_DIGITS_MAX as u32))
}

/// Whether a rotated name of `root` has its number before the extension, as the files of several workers do.
pub(crate) fn may_be_second_program(name: &str, root: &std::path::Path) -> bool {
    let original = root.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    !name.starts_with(original) && is_counted(name, original)
}

/// Whether dates that begin with this number sort by time. So do seconds since 1970.
fn begins_with_year(number: &u128) -> bool {
    let digits = number.to_string();
    (digits.len() >= 4 && digits.starts_with("20")) || (digits.len() >= 10 && digits.starts_with('1'))
}

/// The numbers of a stamp without the last, if they are at least a whole date.
fn date_before_counter(mut stamp: Vec<u128>) -> Option<Vec<u128>> {
    stamp.pop();
    let is_date = stamp.len() >= 3 || stamp.first()?.to_string().len() >= DATE_DIGITS_MIN;
    is_date.then_some(stamp)
}

/// Sorts the rotated files of `original`, the oldest first. `describe` gives a file's name and modification time.
///
/// The names decide if they are of one kind, because not every way to compress a file keeps its time.
pub(crate) fn sort<T>(files: &mut [T], original: &str, describe: impl Fn(&T) -> (&str, i64)) {
    let own = numbers(original).len();
    let stamp = |file: &T| numbers(describe(file).0).into_iter().skip(own).collect::<Vec<_>>();
    let is_counter = |file: &T| is_counted(describe(file).0, original);
    if files.iter().all(is_counter) {
        files.order_by_key(stamp);
        // logrotate counts toward the past, and Log4j toward the present.
        let is_compressed = |file: &T| is_compressed(describe(file).0);
        let alike = files.windows(2).filter(|pair| is_compressed(&pair[0]) == is_compressed(&pair[1]));
        let rises: Vec<bool> = alike.map(|pair| describe(&pair[0]).1 < describe(&pair[1]).1).collect();
        if rises.is_empty() || rises.contains(&false) {
            files.reverse();
        }
    } else if files.iter().all(|file| !is_counter(file) && stamp(file).first().is_some_and(begins_with_year))
    {
        files.order_by_key(stamp);
        // With `fileIndex="min"`, Log4j counts the files of one date toward the past.
        let date = |file: &T| date_before_counter(stamp(file));
        let has_same_date = |one: &T, other: &T| date(one).is_some() && date(one) == date(other);
        for of_date in files.chunk_by_mut(has_same_date) {
            if of_date.is_sorted_by(|one, other| describe(one).1 > describe(other).1) {
                of_date.reverse();
            }
        }
    } else {
        files.order_by_key(|file| describe(file).1);
    }
}

/// Whether two files, each given by its name and its modification time, belong to one log, and `first` has the newer lines.
pub(crate) fn is_newer(first: (&str, i64), second: (&str, i64)) -> bool {
    let of_second = originals(second.0);
    if uncompressed(first.0) == uncompressed(second.0) {
        return false;
    }
    if of_second.iter().any(|original| original == uncompressed(first.0)) {
        return true;
    }
    let Some(original) = originals(first.0).into_iter().find(|it| of_second.contains(it)) else {
        return false;
    };
    let mut files = [first, second];
    sort(&mut files, &original, |file| *file);
    // Numbers count in both directions, so they say nothing without the times.
    files[0] == second && (first.1 > second.1 || !is_counted(first.0, &original))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotated_names_lead_to_their_original() {
        let is_rotated = |name| originals(name).contains(&"app.log".to_owned());
        for name in [
            "app.log.1",
            "app.log.12.gz",
            "app.log.gz",
            "app.log-20260101.zst",
            "app.log.2026-01-01_09",
            "app.log.old",
            "app.log.2.old.gz",
            "app.1.log",
            "app.log.2026-01-01.0123456789.tmp",
            "app.log.20260101123456789.tmp",
            "app-2026-01-01.0.log123456789.tmp",
            "app-20260101.log",
            "app-2026-01-01T09-30-00.000.log.gz",
        ] {
            assert!(is_rotated(name), "{name}: {:?}", originals(name));
        }
        for name in [
            "app.log",
            "app-2.log",
            "app2.log",
            "app.log.swp",
            "app.error.log",
            "app.log2",
            "app.log.123456789.tmp",
            ".1",
            "",
        ] {
            assert!(!is_rotated(name), "{name}");
        }
    }

    #[test]
    fn the_names_of_other_programs_are_no_rotations() {
        for name in
            ["g-1.log.gz", "2026-01-10-g.log", "g.Jan 01.log", "g-old.log", "g.bak", "g-01-Jan-2026.log"]
        {
            assert!(is_rotation_of(name, "g.log"), "{name}");
        }
        for name in ["z.log.1.gz", "1.log", "g-error.log", "big.log.gz", "g2.log.1.gz", "other_g.log"] {
            assert!(!is_rotation_of(name, "g.log"), "{name}");
        }
    }

    #[test]
    fn only_rotations_of_one_log_are_newer_than_each_other() {
        for (newer, older) in [
            (("a.log", 1), ("a.log.1.gz", 2)),
            (("a.log.1", 2), ("a.log.10.gz", 1)),
            (("a.log-20260102", 1), ("a.log-20260101.gz", 2)),
        ] {
            assert!(is_newer(newer, older) && !is_newer(older, newer), "{newer:?}");
        }
        for (one, other) in
            [(("a.log", 2), ("b.log.1", 1)), (("part.1", 1), ("part.2", 1)), (("a", 2), ("a.gz", 1))]
        {
            assert!(!is_newer(one, other) && !is_newer(other, one), "{one:?}");
        }
    }

    #[test]
    fn files_are_sorted_by_their_names_if_those_tell_their_age() {
        for sorted in [
            &[("a2.log.10.gz", 5), ("a2.log.2.gz", 9), ("a2.log.1", 7)][..],
            &[("a2.log.3", 5), ("a2.log.2", 5), ("a2.log.1", 5)],
            &[("a2.log.1", 5), ("a2.log.2", 6), ("a2.log.3", 7)],
            &[("a2.log-20251231.gz", 9), ("a2.log-20260101", 7)],
            &[("a2-2026-01-01-2.log.gz", 1), ("a2-2026-01-01-1.log.gz", 2), ("a2-2026-01-02-1.log", 3)],
            &[("a2-2026-01-01-1.log.gz", 1), ("a2-2026-01-01-2.log.gz", 2), ("a2-2026-01-02-1.log", 3)],
            &[("a2.log.2026-01-01.gz", 9), ("a2.log.2026-01-02.gz", 7)],
            &[("a2.log-31-12-2026", 5), ("a2.log-01-01-2027", 7)],
            &[("a2.log.old", 1), ("a2.log-20260101", 2), ("a2.log.1", 3)],
        ] {
            let mut files = sorted.to_vec();
            files.rotate_left(1);
            sort(&mut files, "a2.log", |file| *file);
            assert_eq!(files, sorted);
        }
    }
}
