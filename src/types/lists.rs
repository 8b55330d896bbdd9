//! Lists in messages.

use std::fmt;

/// How many items of a list a message names.
const NAMED_MAX: usize = 8;

/// The first few items, then "and N more".
pub fn abbreviated_list(items: impl ExactSizeIterator<Item = impl fmt::Display>) -> String {
    abbreviated_to(NAMED_MAX, items)
}

/// Like [`abbreviated_list`], for a message that has room for `named_max` items.
pub fn abbreviated_to(named_max: usize, items: impl ExactSizeIterator<Item = impl fmt::Display>) -> String {
    let more = items.len().saturating_sub(named_max);
    let named = items.take(named_max).map(|item| item.to_string()).collect::<Vec<_>>().join(", ");
    if more == 0 { named } else { format!("{named} and {more} more") }
}
