//! Balances replicas one move at a time. Every move strictly reduces the imbalance of its pass, so each pass
//! terminates.

use klamm_types::Order as _;

use super::Layout;

/// A move can make another one possible that the racks forbade, so the passes repeat. A second plan then finds nothing.
pub(super) fn replicas(layout: &mut Layout<'_>, planned: &[usize]) {
    loop {
        let before = layout.replicas.clone();
        racks(layout, planned);
        counts(layout, planned);
        if layout.replicas == before {
            return;
        }
    }
}

/// Spreads each partition over as many racks as possible.
fn racks(layout: &mut Layout<'_>, planned: &[usize]) {
    for &index in planned {
        loop {
            let replicas = layout.replicas[index].clone();
            let now = layout.racks_of(&replicas);
            // Try the last replica first, so that leaders stay in place.
            let better = (0..replicas.len()).rev().find_map(|position| {
                let mut rest = replicas.clone();
                rest.remove(position);
                let candidate =
                    layout.best_broker(index, &rest).filter(|candidate| !replicas.contains(candidate))?;
                let mut after = replicas.clone();
                after[position] = candidate;
                (layout.racks_of(&after) > now).then_some(after)
            });
            match better {
                Some(after) if now < layout.racks().min(replicas.len()) => layout.set(index, after),
                _ => break,
            }
        }
    }
}

/// Balances the replicas of each topic, and then the total.
fn counts(layout: &mut Layout<'_>, planned: &[usize]) {
    for topic in layout.by_topic(planned) {
        even_out(layout, topic, |layout, id| layout.of_topic(topic[0], id), |_, _, _, _| true);
    }
    // Move a replica only if its topic has more on the source than on the target, so that balanced topics stay
    // balanced.
    let keeps_topic =
        |layout: &Layout<'_>, index, from, to| layout.of_topic(index, from) > layout.of_topic(index, to);
    even_out(layout, planned, |layout, id| layout.load(id), keeps_topic);
}

/// Moves replicas to brokers that have at least two fewer, smallest logs first.
fn even_out(
    layout: &mut Layout<'_>,
    among: &[usize],
    amount: impl Fn(&Layout<'_>, i32) -> i64,
    allows: impl Fn(&Layout<'_>, usize, i32, i32) -> bool,
) {
    while let Some((index, after)) = next_move(layout, among, &amount, &allows) {
        layout.set(index, after);
    }
}

fn next_move(
    layout: &Layout<'_>,
    among: &[usize],
    amount: &impl Fn(&Layout<'_>, i32) -> i64,
    allows: &impl Fn(&Layout<'_>, usize, i32, i32) -> bool,
) -> Option<(usize, Vec<i32>)> {
    let mut eligible_brokers = layout.eligible_brokers();
    eligible_brokers.order_by_key(|&id| (amount(layout, id), layout.load(id), id));
    for &from in eligible_brokers.iter().rev() {
        for &to in &eligible_brokers {
            if amount(layout, from) - amount(layout, to) < 2 {
                break;
            }
            let candidates = among.iter().copied().filter(|&index| {
                let replicas = &layout.replicas[index];
                replicas.contains(&from) && !replicas.contains(&to) && allows(layout, index, from, to)
            });
            let moves = candidates.filter_map(|index| {
                let before = &layout.replicas[index];
                let after: Vec<i32> = before.iter().map(|&id| if id == from { to } else { id }).collect();
                (layout.racks_of(&after) >= layout.racks_of(before)).then_some((index, after))
            });
            // Redirecting a replica that is already being moved costs nothing extra.
            let cost = |(index, after): &(usize, Vec<i32>)| {
                let one = &layout.placed[*index];
                let is_copied = !one.replicas.contains(&to) && one.replicas.contains(&from);
                (if is_copied { one.size_bytes } else { 0 }, after.first() == Some(&to), *index)
            };
            if let Some(found) = moves.min_by_key(cost) {
                return Some(found);
            }
        }
    }
    None
}
