//! Finds the positions that a shipper without `--shipper` has stored under an earlier host name, as in its last container.
//!
//! [`super::matching`] continues another shipper's position only in the same file. Those of files that were compressed or copied
//! since have to become this shipper's first.

use std::collections::BTreeMap;
use std::path::PathBuf;

use klamm_types::{Order as _, random};

use super::content::Found;
use super::listing::Listing;
use super::position::{Family, Position, Stamp};
use super::store::Stored;

/// For the first run under this name. Returns whether it has taken any position.
pub(super) fn take_positions(stored: &mut Stored, listing: &Listing, patterns: &[String]) -> bool {
    let mut families: Vec<(&PathBuf, &Family)> = stored.foreign_families().collect();
    families.retain(|(_, family)| patterns.iter().any(|it| family.patterns.contains(it)));
    families.order_by_key(|(_, family)| recency(family));
    let mut taken = BTreeMap::<PathBuf, (Family, Vec<Position>)>::new();
    for (root, family) in families.into_iter().rev() {
        if !taken.contains_key(root)
            && let Some(listed) = listing.get(root)
            && let Some(positions) = displaced_positions(family, &listed.files)
        {
            taken.insert(root.clone(), (family.clone(), positions));
        }
    }
    let mut has_taken = false;
    for (root, (former, positions)) in taken {
        let mut family = stored.families.get(&root).cloned().unwrap_or_default();
        family.patterns.extend(former.patterns);
        family.links.extend(former.links);
        for position in positions {
            family.positions.entry(position.id).or_insert(position);
            has_taken = true;
        }
        stored.set_family(root, family);
    }
    has_taken
}

/// Greater for the host that has seen the files later.
fn recency(family: &Family) -> (Option<i64>, Option<u64>, u64) {
    let stamps = || family.positions.values().map(|position| position.stamp);
    let modified_ns = stamps().map(|stamp| stamp.modified_ns).max();
    let created_ns = stamps().filter_map(|stamp| stamp.created_ns).max();
    (modified_ns, created_ns, family.positions.values().map(|position| position.sent_bytes).sum())
}

/// The positions of `family` that are no longer in their own files. `None` unless `files` are evidently of its log.
fn displaced_positions(family: &Family, files: &[Found]) -> Option<Vec<Position>> {
    let positions = || family.positions.values();
    let own_file = |position: &Position| {
        files
            .iter()
            .find(|file| position.stamp.created_ns.is_some() && file.stamp.is_same_file(position.stamp))
    };
    if positions().any(|position| own_file(position).is_some()) {
        let is_in_place = |position: &Position| {
            own_file(position).is_some_and(|it| it.is_unchanged(position) || it.has(position).unwrap_or(true))
        };
        return Some(positions().filter(|position| !is_in_place(position)).cloned().collect());
    }
    if positions().any(|position| files.iter().any(|file| is_copy(file, position))) {
        // That host may still run with files of its own, and its positions must not be taken for versions of these.
        return Some(
            positions().map(|position| Position { id: random::seed(), ..position.clone() }).collect(),
        );
    }
    None
}

/// Two hosts may write a few equal lines, but hardly at the same fraction of a second.
fn is_copy(file: &Found, position: &Position) -> bool {
    let [exact_ns, seconds_ns] = position.stamp.kept_times();
    let has_its_time = file.stamp.modified_ns == exact_ns && exact_ns != seconds_ns;
    let may_be_copy = has_its_time || (!position.is_short() && !has_grown_beside(file.stamp, position.stamp));
    position.has_sent() && may_be_copy && file.has(position).unwrap_or(false)
}

/// Whether `file` existed before `other` got its last lines, as on two hosts that run the same program. A copy is made later.
fn has_grown_beside(file: Stamp, other: Stamp) -> bool {
    let is_earlier = |created_ns: u64| i128::from(created_ns) < i128::from(other.modified_ns);
    file.created_ns != other.created_ns && file.created_ns.is_some_and(is_earlier)
}
