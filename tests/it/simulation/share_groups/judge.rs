//! The promises, record by record.
//!
//! Locks are a leader's own, as in Kafka: one that is deposed and does not know it may hand out what its successor has
//! handed out too. But it confirms nothing that its successor does not know.

use std::collections::BTreeMap;

use klamm_config::DeliverySettings;
use klamm_coordinator::share::AcknowledgeType;

/// What one leader has done since it read the state.
#[derive(Default)]
pub struct Locks(BTreeMap<i64, Delivery>);

struct Delivery {
    count: i16,
    /// The consumer, and when its lock expires.
    holder: Option<(usize, i64)>,
    is_over: bool,
}

impl Locks {
    /// Who may rely on having a record.
    pub fn holder(&self, offset: i64, now_ms: i64) -> Option<usize> {
        self.0.get(&offset)?.holder.filter(|(_, until_ms)| *until_ms > now_ms).map(|(consumer, _)| consumer)
    }

    pub fn handed_out(&mut self, offset: i64, count: i16, holder: (usize, i64), now_ms: i64) {
        assert!(self.holder(offset, now_ms).is_none(), "offset {offset} is held by two");
        if let Some(before) = self.0.insert(offset, Delivery { count, holder: Some(holder), is_over: false })
        {
            assert!(!before.is_over, "offset {offset} is handed out after its end");
            assert_eq!(count, before.count + 1, "the delivery count of offset {offset}");
        }
    }

    /// The leader has taken a verdict. Returns the delivery that it is about, if the consumer had the last one.
    pub fn taken(
        &mut self,
        offset: i64,
        verdict: AcknowledgeType,
        (consumer, until_ms): (usize, i64),
    ) -> Option<i16> {
        let delivery =
            self.0.get_mut(&offset).filter(|it| it.holder.is_some_and(|holder| holder.0 == consumer))?;
        delivery.holder = (verdict == AcknowledgeType::Renew).then_some((consumer, until_ms));
        delivery.is_over = matches!(verdict, AcknowledgeType::Accept | AcknowledgeType::Reject);
        Some(delivery.count)
    }

    pub fn session_ended(&mut self, consumer: usize) {
        for delivery in self.0.values_mut() {
            delivery.holder.take_if(|holder| holder.0 == consumer);
        }
    }
}

/// What all leaders have done with one record.
#[derive(Debug, Default)]
pub struct Fate {
    /// The highest delivery count so far.
    count: i16,
    /// The last delivery whose release was confirmed.
    released_count: i16,
    /// The latest leader epoch that it was handed out in.
    handed_out_in: i32,
    /// The first leader epoch in which somebody was told of its end.
    ended_in: Option<i32>,
    is_accepted: bool,
    is_rejected: bool,
    has_dead_letter: bool,
}

impl Fate {
    pub fn handed_out(&mut self, offset: i64, count: i16, (epoch, is_deposed): (i32, bool), limit: i16) {
        assert!(
            self.ended_in.is_none_or(|ended_in| ended_in > epoch),
            "offset {offset} is handed out after its end"
        );
        let least = if is_deposed { 1 } else { self.released_count + 1 };
        let possible = least..=limit.min(self.count + 1);
        assert!(possible.contains(&count), "offset {offset} has the delivery count {count}: {self:?}");
        self.count = self.count.max(count);
        self.handed_out_in = self.handed_out_in.max(epoch);
    }

    pub fn taken(&mut self, verdict: AcknowledgeType) {
        self.is_accepted |= verdict == AcknowledgeType::Accept;
        self.is_rejected |= verdict == AcknowledgeType::Reject;
    }

    pub fn confirmed(&mut self, offset: i64, verdict: AcknowledgeType, count: Option<i16>, epoch: i32) {
        match verdict {
            AcknowledgeType::Accept | AcknowledgeType::Reject => self.end(offset, epoch),
            AcknowledgeType::Release => self.released_count = self.released_count.max(count.unwrap_or(0)),
            AcknowledgeType::Renew | AcknowledgeType::Gap => {}
        }
    }

    pub fn dead_letter(&mut self, offset: i64, epoch: i32, limit: i16) {
        assert!(self.is_given_up(limit), "offset {offset} has a dead letter without a cause: {self:?}");
        self.has_dead_letter = true;
        self.end(offset, epoch);
    }

    /// The share coordinator counts the record as finished.
    pub fn finished(&self, offset: i64, settings: &DeliverySettings) {
        if !self.is_accepted {
            assert!(self.is_given_up(settings.delivery_count_limit), "offset {offset} is lost: {self:?}");
            assert!(
                self.has_dead_letter || settings.dead_letter_topic.is_none(),
                "offset {offset} has no dead letter"
            );
        }
    }

    fn is_given_up(&self, limit: i16) -> bool {
        self.is_rejected || self.count == limit
    }

    fn end(&mut self, offset: i64, epoch: i32) {
        assert!(self.handed_out_in <= epoch, "a later leader has handed out offset {offset} after its end");
        self.ended_in = Some(self.ended_in.map_or(epoch, |ended_in| ended_in.min(epoch)));
    }
}
