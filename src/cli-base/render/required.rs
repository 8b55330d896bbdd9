//! Finds a part of the patterns of `--grep` that a whole batch can be searched for.

use klamm_client::Required;
use memchr::memmem::Finder;
use regex::bytes::Regex;
use regex_syntax::ParserBuilder;
use regex_syntax::hir::literal::Extractor;
use regex_syntax::hir::{Hir, HirKind, Look};

/// A shorter text is in too many records.
const LENGTH_MIN: usize = 3;
/// A longer match could span many records, which would then be searched again.
const LENGTH_MAX: usize = 256;

fn parse(pattern: &Regex) -> Option<Hir> {
    ParserBuilder::new().utf8(false).build().parse(pattern.as_str()).ok()
}

/// The longest text that every match of one of the patterns begins with.
pub(super) fn bytes<'a>(patterns: impl Iterator<Item = &'a Regex>) -> Option<Required> {
    let start = |parsed: Hir| Some(Extractor::new().extract(&parsed).longest_common_prefix()?.to_vec());
    let longest = patterns.filter_map(parse).filter_map(start).max_by_key(Vec::len)?;
    (longest.len() >= LENGTH_MIN).then(|| Required::Bytes(Box::new(Finder::new(&longest).into_owned())))
}

/// The longest part of one of the patterns that has neither anchors nor long repetitions.
pub(super) fn pattern<'a>(patterns: impl Iterator<Item = &'a Regex>) -> Option<Required> {
    // A test of each record's start is faster than any search.
    let is_unanchored = |parsed: &Hir| !parsed.properties().look_set_prefix().contains(Look::Start);
    let is_selective = |part: &Hir| Extractor::new().extract(part).min_literal_len() >= Some(LENGTH_MIN);
    let parts = patterns.filter_map(parse).filter(is_unanchored).flat_map(|parsed| plain_parts(&parsed));
    let longest = parts.filter(is_selective).max_by_key(|part| part.properties().minimum_len())?;
    // The printed form can mean something else: `(?:x{3})?` loses its parentheses.
    Regex::new(&longest.to_string())
        .ok()
        .filter(|it| parse(it).as_ref() == Some(&longest))
        .map(Required::Pattern)
}

fn plain_parts(pattern: &Hir) -> Vec<Hir> {
    let items =
        if let HirKind::Concat(items) = pattern.kind() { items } else { std::slice::from_ref(pattern) };
    let is_plain = |item: &Hir| {
        item.properties().look_set().is_empty()
            && item.properties().maximum_len().is_some_and(|it| it <= LENGTH_MAX)
    };
    items.split(|item| !is_plain(item)).map(|part| Hir::concat(part.to_vec())).collect()
}
