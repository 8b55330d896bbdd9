//! What `count` computes of the numbers in one group.

use std::collections::{BTreeMap, HashSet};

use klamm_json::{DecimalRef, Sum};

/// Numbers that agree in their first 11 bits share a bucket, so they differ by less than 0.1 percent.
const DROPPED_BITS: u32 = f64::MANTISSA_DIGITS - 11;
/// A percentile is exact to this many parts of a percent.
const PARTS_PER_PERCENT: f64 = 1e6;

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
    /// As JSON; empty if there is none.
    least: Vec<u8>,
    greatest: Vec<u8>,
    buckets: BTreeMap<i64, Bucket>,
    distinct: HashSet<Box<[u8]>, foldhash::fast::RandomState>,
}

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
            self.add_extreme(json);
        }
        if statistics.iter().any(|it| matches!(it, Statistic::Percentile(_)))
            && let Some(number) = str::from_utf8(json).ok().and_then(|text| text.parse::<f64>().ok())
        {
            let number = number.clamp(f64::MIN, f64::MAX);
            let magnitude = (number.abs().to_bits() >> DROPPED_BITS).cast_signed();
            let key = if number < 0.0 { -magnitude } else { magnitude };
            self.add_bucket(key, Bucket { count: 1, least: number, greatest: number });
        }
        true
    }

    pub(super) fn add_distinct(&mut self, value: &[u8]) {
        if !self.distinct.contains(value) {
            self.distinct.insert(value.into());
        }
    }

    fn add_extreme(&mut self, json: &[u8]) {
        let Some(number) = DecimalRef::parse(json) else { return };
        for (known, order) in
            [(&mut self.least, std::cmp::Ordering::Less), (&mut self.greatest, std::cmp::Ordering::Greater)]
        {
            if DecimalRef::parse(known).is_none_or(|known| number.compare(&known) == order) {
                json.clone_into(known);
            }
        }
    }

    fn add_bucket(&mut self, key: i64, new: Bucket) {
        let bucket = self.buckets.entry(key).or_insert(Bucket { count: 0, ..new });
        bucket.count += new.count;
        bucket.least = bucket.least.min(new.least);
        bucket.greatest = bucket.greatest.max(new.greatest);
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.count += other.count;
        self.distinct.extend(other.distinct);
        self.sum.add(&other.sum);
        self.add_extreme(&other.least);
        self.add_extreme(&other.greatest);
        other.buckets.into_iter().for_each(|(key, bucket)| self.add_bucket(key, bucket));
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0 && self.distinct.is_empty()
    }

    /// As JSON; null without any number.
    pub fn result(&self, statistic: Statistic) -> String {
        let finite = |number: f64| number.clamp(f64::MIN, f64::MAX).to_string();
        match statistic {
            Statistic::Distinct => self.distinct.len().to_string(),
            _ if self.count == 0 => "null".to_owned(),
            Statistic::Sum => self.sum.to_string(),
            Statistic::Min => String::from_utf8_lossy(&self.least).into_owned(),
            Statistic::Max => String::from_utf8_lossy(&self.greatest).into_owned(),
            Statistic::Mean => finite(self.sum.to_string().parse().unwrap_or(0.0) / self.count as f64),
            Statistic::Percentile(percent) => finite(self.percentile(percent)),
        }
    }

    /// The least number that is at least as great as `percent` of all, or another of its bucket.
    fn percentile(&self, percent: f64) -> f64 {
        let parts = |percent: f64| (percent * PARTS_PER_PERCENT).round() as u128;
        let mut rank = (parts(percent) * u128::from(self.count)).div_ceil(parts(100.0)).max(1);
        for bucket in self.buckets.values() {
            let count = u128::from(bucket.count);
            if rank <= count {
                return if rank * 2 <= count { bucket.least } else { bucket.greatest };
            }
            rank -= count;
        }
        0.0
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
}
