//! Balances the bytes of the eligible brokers.
//!
//! A step moves a replica from one broker to an emptier one, or swaps two. It narrows the gap between them, so the sum of
//! the squares of all brokers' bytes falls, and balancing terminates. Balancing begins only if a step passes [`START`], and
//! continues while one passes [`FINISH`]. The margin between them keeps a second plan empty while the logs grow and shrink.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use klamm_types::Order as _;

use super::{Layout, Role};

/// What makes a step worth its copying. Percentages are of the brokers' mean.
#[derive(Clone, Copy)]
struct Thresholds {
    /// Two brokers that differ by no more than this are even.
    gap_percent: u64,
    /// A broker's smallest replicas stay, up to this total.
    negligible_percent: u64,
    /// The bytes that may be copied for each byte by which the maximum of the two brokers falls.
    cost_max: u64,
}

const START: Thresholds = Thresholds { gap_percent: 10, negligible_percent: 2, cost_max: 5 };
const FINISH: Thresholds = Thresholds { gap_percent: 4, negligible_percent: 1, cost_max: 10 };
/// The steps are discarded unless together they change some broker by this much.
const GAIN_PERCENT_MIN: u64 = 2;
/// Percentages are of at least this, so that a nearly empty cluster is even.
const SCALE_BYTES_MIN: u64 = 1 << 20;

/// How large a replica a pass may move. The earlier ones leave less to be corrected by further copies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Neither broker crosses the mean.
    Mean,
    /// The source remains the fuller one.
    HalfGap,
    WholeGap,
}

#[derive(Clone, Copy)]
struct Move {
    index: usize,
    from: i32,
    to: i32,
}

/// Whether brokers with these bytes differ by enough to be balanced.
pub fn are_uneven(bytes: &[u64]) -> bool {
    let (Some(least), Some(most)) = (bytes.iter().min(), bytes.iter().max()) else { return false };
    most - least > percent_of(mean(bytes), START.gap_percent)
}

pub(super) fn balance(layout: &mut Layout<'_>, planned: &[usize]) {
    let mut balancer = Balancer::new(layout, planned);
    // Replicas that must be added or dropped anyway are chosen first.
    let mut changed = balancer.movable.clone();
    changed.retain(|&index| balancer.layout.replicas[index] != balancer.layout.placed[index].replicas);
    while balancer.move_replicas(&changed, Balancer::is_free) {}
    if !balancer.should_start() {
        return;
    }
    let replicas_before = balancer.layout.replicas.clone();
    let bytes_before = balancer.bytes.clone();
    let movable = balancer.movable.clone();
    while balancer.move_replicas(&movable, |_, _| true) || balancer.swap_replicas() {}
    let gain_min = percent_of(balancer.mean, GAIN_PERCENT_MIN);
    if balancer.bytes.iter().all(|(id, bytes)| bytes.abs_diff(bytes_before[id]) < gain_min) {
        replicas_before.into_iter().enumerate().for_each(|(index, replicas)| layout.set(index, replicas));
    }
}

struct Balancer<'l, 'a> {
    layout: &'l mut Layout<'a>,
    /// The partitions that may move, largest first.
    movable: Vec<usize>,
    /// By eligible broker, including the partitions that may not move.
    bytes: BTreeMap<i32, u64>,
    /// The entries of `bytes`, emptiest first.
    ranking: Vec<(u64, i32)>,
    mean: u64,
}

impl<'l, 'a> Balancer<'l, 'a> {
    fn new(layout: &'l mut Layout<'a>, planned: &[usize]) -> Self {
        let mut bytes = BTreeMap::from_iter(layout.eligible_brokers().into_iter().map(|id| (id, 0_u64)));
        for (one, replicas) in layout.placed.iter().zip(&layout.replicas) {
            for &id in replicas {
                bytes.entry(id).and_modify(|bytes| *bytes += one.size_bytes);
            }
        }
        let mut movable = planned.to_vec();
        // Without a live replica in sync, there is nothing to copy from.
        movable.retain(|&index| {
            let one = &layout.placed[index];
            one.in_sync.iter().any(|id| layout.role(*id) != Role::Down && !one.offline.contains(id))
        });
        movable.order_by_key(|&index| Reverse(layout.placed[index].size_bytes));
        let mean = mean(&Vec::from_iter(bytes.values().copied()));
        let mut balancer = Self { layout, movable, bytes, ranking: Vec::new(), mean };
        balancer.rank();
        balancer
    }

    fn should_start(&self) -> bool {
        let sizes_min = self.sizes_min(START);
        self.movable.iter().any(|&index| self.best_move(index, START, &sizes_min, |_| true).is_some())
            || !self.swaps(START).is_empty()
    }

    /// Runs passes with ever weaker preferences. Returns whether a replica has moved.
    fn move_replicas(&mut self, among: &[usize], allows: fn(&Self, Move) -> bool) -> bool {
        let sizes_min = self.sizes_min(FINISH);
        let mut order = among.to_vec();
        order.retain(|&index| self.best_move(index, FINISH, &sizes_min, |step| allows(self, step)).is_some());
        for reach in [Reach::Mean, Reach::HalfGap, Reach::WholeGap] {
            if reach == Reach::WholeGap {
                // Beyond half of the gap, a smaller replica gains more.
                order.reverse();
            }
            // Moves that spread a topic come first, or a new broker would get the whole of the largest one.
            for surplus_min in [2, 1, i64::MIN] {
                for &index in &order {
                    let suits = |step| {
                        allows(self, step) && self.is_within(reach, step) && self.surplus(step) >= surplus_min
                    };
                    if let Some(step) = self.best_move(index, FINISH, &sizes_min, suits) {
                        self.apply(step);
                    }
                }
            }
        }
        !order.is_empty()
    }

    fn swap_replicas(&mut self) -> bool {
        let swaps = self.swaps(FINISH);
        swaps.iter().for_each(|&step| self.apply(step));
        !swaps.is_empty()
    }

    /// The move of one of a partition's replicas across the widest gap.
    fn best_move(
        &self,
        index: usize,
        thresholds: Thresholds,
        sizes_min: &BTreeMap<i32, u64>,
        suits: impl Fn(Move) -> bool,
    ) -> Option<Move> {
        let size = self.size(index);
        let from_broker = |&from: &i32| {
            sizes_min.get(&from).filter(|size_min| size >= **size_min)?;
            self.targets(from, thresholds)
                .take_while(|&(gap, _)| thresholds.gain(gap, size, 0).is_some())
                .map(|(gap, to)| (gap, Move { index, from, to }))
                .find(|&(_, step)| suits(step) && self.is_valid(step))
        };
        let moves = self.layout.replicas[index].iter().filter_map(from_broker);
        moves.max_by_key(|(gap, step)| (*gap, step.from)).map(|(_, step)| step)
    }

    /// The moves of swaps that share no broker and no partition. They help where each replica is larger than the gap.
    fn swaps(&self, thresholds: Thresholds) -> Vec<Move> {
        let size_min = percent_of(self.mean, thresholds.negligible_percent);
        let mut large = BTreeMap::<i32, Vec<usize>>::new();
        for &index in self.movable.iter().take_while(|&&index| self.size(index) >= size_min) {
            self.layout.replicas[index].iter().for_each(|&id| large.entry(id).or_default().push(index));
        }
        let mut swaps = Vec::new();
        for &(_, from) in self.ranking.iter().rev() {
            let moves = |from, to| {
                let all = large.get(&from).into_iter().flatten().map(|&index| Move { index, from, to });
                Vec::from_iter(all.filter(|&step| self.is_valid(step)))
            };
            let best = self.targets(from, thresholds).find_map(|(gap, to)| {
                let returning = moves(to, from);
                let pairs = moves(from, to)
                    .into_iter()
                    .flat_map(|out| returning.iter().map(move |&back| [out, back]));
                let gain = |pair: &[Move; 2]| {
                    thresholds.gain(gap, self.size(pair[0].index), self.size(pair[1].index))
                };
                pairs.max_by_key(gain).filter(|pair| gain(pair).is_some())
            });
            for step in best.into_iter().flatten() {
                large.remove(&step.from);
                large.values_mut().for_each(|indexes| indexes.retain(|&index| index != step.index));
                swaps.push(step);
            }
        }
        swaps
    }

    /// The gaps to the brokers that are clearly emptier than `from`, widest first.
    fn targets(&self, from: i32, thresholds: Thresholds) -> impl Iterator<Item = (u64, i32)> {
        let source_bytes = self.bytes[&from];
        let even = percent_of(self.mean, thresholds.gap_percent);
        let gaps = self.ranking.iter().map(move |&(bytes, id)| (source_bytes.saturating_sub(bytes), id));
        gaps.take_while(move |&(gap, _)| gap > even)
    }

    /// The size of the smallest replica that is not negligible, for each eligible broker that has one.
    fn sizes_min(&self, thresholds: Thresholds) -> BTreeMap<i32, u64> {
        let negligible = percent_of(self.mean, thresholds.negligible_percent);
        let mut totals = BTreeMap::from_iter(self.bytes.keys().map(|&id| (id, 0)));
        let mut sizes_min = BTreeMap::new();
        for &index in self.movable.iter().rev() {
            for id in &self.layout.replicas[index] {
                let Some(total) = totals.get_mut(id) else { continue };
                *total += self.size(index);
                if *total > negligible {
                    totals.remove(id);
                    sizes_min.insert(*id, self.size(index));
                }
            }
        }
        sizes_min
    }

    /// Whether the target can take the replica, and the partition is then spread over the racks at least as well.
    fn is_valid(&self, Move { index, from, to }: Move) -> bool {
        let layout = &*self.layout;
        let replicas = &layout.replicas[index];
        !replicas.contains(&to)
            && !layout.placed[index].offline.contains(&to)
            && (layout.rack(from) == layout.rack(to)
                || layout.in_rack_of(to, replicas) < layout.in_rack_of(from, replicas))
    }

    /// Whether the plan copies no more with this move than without it.
    fn is_free(&self, Move { index, from, to }: Move) -> bool {
        let one = &self.layout.placed[index];
        !one.replicas.contains(&from) || (one.replicas.contains(&to) && one.in_sync.contains(&to))
    }

    fn is_within(&self, reach: Reach, Move { index, from, to }: Move) -> bool {
        let source_bytes = self.bytes[&from] - self.size(index);
        let target_bytes = self.bytes[&to] + self.size(index);
        let slack = percent_of(self.mean, FINISH.gap_percent) / 2;
        match reach {
            Reach::Mean => source_bytes + slack >= self.mean && target_bytes <= self.mean + slack,
            Reach::HalfGap => source_bytes >= target_bytes,
            Reach::WholeGap => true,
        }
    }

    /// How many more replicas of the topic the source has than the target.
    fn surplus(&self, Move { index, from, to }: Move) -> i64 {
        self.layout.of_topic(index, from) - self.layout.of_topic(index, to)
    }

    fn size(&self, index: usize) -> u64 {
        self.layout.placed[index].size_bytes
    }

    fn apply(&mut self, Move { index, from, to }: Move) {
        let size = self.size(index);
        self.layout.set(index, self.layout.replacing(index, from, to));
        self.bytes.entry(from).and_modify(|bytes| *bytes -= size);
        self.bytes.entry(to).and_modify(|bytes| *bytes += size);
        self.rank();
    }

    fn rank(&mut self) {
        self.ranking = self.bytes.iter().map(|(&id, &bytes)| (bytes, id)).collect();
        self.ranking.order();
    }
}

impl Thresholds {
    /// By how much the maximum of two brokers falls if the fuller one gives and takes these bytes; `None` if by too little.
    fn gain(self, gap: u64, given: u64, taken: u64) -> Option<u64> {
        let net = given.checked_sub(taken)?;
        let gain = net.min(gap.checked_sub(net)?);
        (gain > (given + taken) / self.cost_max).then_some(gain)
    }
}

fn mean(bytes: &[u64]) -> u64 {
    bytes.iter().sum::<u64>() / bytes.len().max(1) as u64
}

fn percent_of(mean: u64, percent: u64) -> u64 {
    mean.max(SCALE_BYTES_MIN) / 100 * percent
}
