//! What `count` computes of the numbers in one group.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashSet};

use klamm_json::{DecimalRef, Sum};
use smallvec::SmallVec;

/// Numbers that agree in their first 11 bits share a bucket, so they differ by less than 0.1 percent.
const DROPPED_BITS: u32 = f64::MANTISSA_DIGITS - 11;
/// A percentile is exact to this many parts of a percent.
const PARTS_PER_PERCENT: f64 = 1e6;
/// Up to so many numbers take less memory than their buckets.
const FEW_MAX: usize = 48;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Statistic {
    Sum,
    Min,
    Max,
    Mean,
    /// From 0 to 100.
    Percentile(f64),
    /// The number of different values, which need not be numbers.
    Distinct,
}

/// The numbers of one field. Only what a [`Statistic`] needs is kept.
#[derive(Debug, Clone, Default)]
pub struct Numbers {
    count: u64,
    sum: Sum,
    /// The numbers for percentiles, until they are put into buckets.
    few: SmallVec<[f64; 2]>,
    details: Option<Box<Details>>,
}

/// What most of a large number of groups do without.
#[derive(Debug, Clone, Default)]
struct Details {
    /// As JSON; empty if there is none.
    least: SmallVec<[u8; 16]>,
    greatest: SmallVec<[u8; 16]>,
    buckets: Buckets,
    distinct: HashSet<Box<[u8]>, foldhash::fast::RandomState>,
}

#[derive(Debug, Clone, Default)]
struct Buckets(BTreeMap<i64, Bucket>);

#[derive(Debug, Clone, Copy)]
struct Bucket {
    count: u64,
    least: f64,
    greatest: f64,
}

impl Numbers {
    /// Returns false if `json` is no number that can be added.
    pub(super) fn add(&mut self, json: &[u8], statistics: &[Statistic]) -> bool {
        if !matches!(json.first(), Some(b'-' | b'0'..=b'9')) || !self.sum.add_text(json) {
            return false;
        }
        self.count += 1;
        if statistics.iter().any(|it| matches!(it, Statistic::Min | Statistic::Max)) {
            self.details.get_or_insert_default().add_extreme(json);
        }
        if statistics.iter().any(|it| matches!(it, Statistic::Percentile(_)))
            && let Some(number) = str::from_utf8(json).ok().and_then(|text| text.parse::<f64>().ok())
        {
            self.few.push(number.clamp(f64::MIN, f64::MAX));
            self.fill_buckets_if_due();
        }
        true
    }

    /// Afterwards, all numbers are in `few`, or all in buckets.
    fn fill_buckets_if_due(&mut self) {
        if self.few.len() > FEW_MAX || self.buckets().is_some() {
            let buckets = &mut self.details.get_or_insert_default().buckets;
            for number in std::mem::take(&mut self.few) {
                buckets.add_number(number);
            }
        }
    }

    pub(super) fn add_distinct(&mut self, value: &[u8]) {
        let distinct = &mut self.details.get_or_insert_default().distinct;
        if !distinct.contains(value) {
            distinct.insert(value.into());
        }
    }

    #[inline]
    pub(super) fn merge(&mut self, later: Self) {
        self.count += later.count;
        self.sum.add(&later.sum);
        match (&mut self.details, later.details) {
            (_, None) => {}
            (Some(details), Some(later)) => details.merge(*later),
            (none, later) => *none = later,
        }
        self.few.extend_from_slice(&later.few);
        self.fill_buckets_if_due();
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0 && self.details.is_none()
    }

    /// As JSON; null without any number.
    pub fn result(&self, statistic: Statistic) -> String {
        let finite = |number: f64| number.clamp(f64::MIN, f64::MAX).to_string();
        let text = |json: &[u8]| String::from_utf8_lossy(json).into_owned();
        let details = self.details.as_deref();
        match statistic {
            Statistic::Distinct => details.map_or(0, |details| details.distinct.len()).to_string(),
            _ if self.count == 0 => "null".to_owned(),
            Statistic::Sum => self.sum.to_string(),
            Statistic::Min => details.map(|details| text(&details.least)).unwrap_or_default(),
            Statistic::Max => details.map(|details| text(&details.greatest)).unwrap_or_default(),
            Statistic::Mean => finite(self.sum.to_string().parse().unwrap_or(0.0) / self.count as f64),
            Statistic::Percentile(percent) => finite(self.percentile(percent)),
        }
    }

    /// The least number that is at least as great as `percent` of all, or another of its bucket.
    fn percentile(&self, percent: f64) -> f64 {
        let parts = |percent: f64| (percent * PARTS_PER_PERCENT).round() as u128;
        let mut rank = (parts(percent) * u128::from(self.count)).div_ceil(parts(100.0)).max(1);
        let Some(buckets) = self.buckets() else {
            let mut few = self.few.clone();
            few.sort_unstable_by(f64::total_cmp);
            return few.get(rank as usize - 1).copied().unwrap_or(0.0);
        };
        for bucket in buckets.0.values() {
            let count = u128::from(bucket.count);
            if rank <= count {
                return if rank * 2 <= count { bucket.least } else { bucket.greatest };
            }
            rank -= count;
        }
        0.0
    }

    /// `None` while the numbers are few.
    fn buckets(&self) -> Option<&Buckets> {
        self.details.as_ref().map(|details| &details.buckets).filter(|buckets| !buckets.0.is_empty())
    }
}

impl Details {
    fn add_extreme(&mut self, json: &[u8]) {
        let Some(number) = DecimalRef::parse(json) else { return };
        for (known, order) in [(&mut self.least, Ordering::Less), (&mut self.greatest, Ordering::Greater)] {
            if DecimalRef::parse(known).is_none_or(|known| number.compare(&known) == order) {
                *known = SmallVec::from_slice(json);
            }
        }
    }

    fn merge(&mut self, later: Self) {
        self.distinct.extend(later.distinct);
        self.add_extreme(&later.least);
        self.add_extreme(&later.greatest);
        for (key, bucket) in later.buckets.0 {
            self.buckets.add(key, bucket);
        }
    }
}

impl Buckets {
    fn add_number(&mut self, number: f64) {
        let magnitude = (number.abs().to_bits() >> DROPPED_BITS).cast_signed();
        let key = if number < 0.0 { -magnitude } else { magnitude };
        self.add(key, Bucket { count: 1, least: number, greatest: number });
    }

    fn add(&mut self, key: i64, new: Bucket) {
        let bucket = self.0.entry(key).or_insert(Bucket { count: 0, ..new });
        bucket.count += new.count;
        bucket.least = bucket.least.min(new.least);
        bucket.greatest = bucket.greatest.max(new.greatest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Statistic; 2] = [Statistic::Min, Statistic::Percentile(50.0)];

    #[test]
    fn a_percentile_is_one_of_the_numbers_and_within_a_thousandth() {
        let mut halves = [Numbers::default(), Numbers::default()];
        let number = |index: i64| (index - 2_000) * 37;
        for index in 1..=10_000 {
            assert!(halves[index as usize % 2].add(number(index).to_string().as_bytes(), &ALL));
        }
        let [mut all, other] = halves;
        all.merge(other);
        for (percent, rank) in
            [(0.0, 1), (7.0, 700), (20.0, 2_000), (50.0, 5_000), (99.9, 9_990), (100.0, 10_000)]
        {
            let (found, exact) = (all.percentile(percent), number(rank) as f64);
            assert!(
                found % 37.0 == 0.0 && (found - exact).abs() <= exact.abs() / 1_000.0,
                "{percent}: {found}"
            );
        }
        let results = [Statistic::Min, Statistic::Max, Statistic::Mean].map(|it| all.result(it));
        assert_eq!(results, ["-73963", "296000", "111018.5"]);
    }

    #[test]
    fn results_do_not_depend_on_where_the_numbers_are_divided() {
        let gather = |indexes: std::ops::Range<usize>| {
            let mut numbers = Numbers::default();
            for index in indexes {
                assert!(numbers.add(format!("10{:02}.5", index * 37 % 100).as_bytes(), &ALL));
            }
            numbers
        };
        let results =
            |numbers: Numbers| [ALL[0], ALL[1], Statistic::Max, Statistic::Sum].map(|it| numbers.result(it));
        for count in [3, FEW_MAX, FEW_MAX + 1, 3 * FEW_MAX] {
            for middle in 0..=count {
                let mut merged = gather(0..middle);
                merged.merge(gather(middle..count));
                assert_eq!(results(merged), results(gather(0..count)), "{middle} of {count}");
            }
        }
        assert_eq!(results(gather(0..3)), ["1000.5", "1037.5", "1074.5", "3112.5"]);
    }
}
