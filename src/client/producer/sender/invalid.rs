//! Reports the invalid records of a rejected batch, and sends the others again.

use std::sync::Arc;

use klamm_protocol::ErrorCode;

use super::super::delivery::{Delivery, DeliveryCause, DeliveryError, ProducerNotice};
use super::super::error_codes::Outcome;
use super::super::queue::Content;
use super::super::revision::{Revision, clock_skew};
use super::Sender;

/// For this long, a batch's timestamps are replaced by the same time, so that a rejection of that time is recognized.
const REPLACEMENT_AGE_MS_MAX: i64 = 10_000;

impl Sender {
    /// Returns false if the rejection concerns the whole batch. `errors` has the broker's reason for each invalid record.
    pub(super) fn revise(
        &mut self,
        queue: usize,
        id: u64,
        code: ErrorCode,
        message: Option<&str>,
        errors: &[(usize, String)],
    ) -> bool {
        let route = &mut self.routes[queue];
        let keeps_order = route.queue.can_resend_in_order(&self.rules);
        let (true, Some(batch)) = (keeps_order, route.queue.in_flight_batch(id)) else { return false };
        let now_ms = self.cluster.clock().now_ms();
        batch
            .rejected_ms
            .take_if(|rejected_ms| !(0..REPLACEMENT_AGE_MS_MAX).contains(&(now_ms - *rejected_ms)));
        let now_ms = *batch.rejected_ms.get_or_insert(now_ms);
        if code == ErrorCode::InvalidTimestamp
            && let Some(why) = clock_skew(batch, errors, now_ms)
        {
            self.on_clock_skew(queue, id, why);
            return true;
        }
        let revision = match code {
            ErrorCode::MessageTooLarge if batch.records == 1 && self.invalid_records.skips_too_large => {
                Some(Revision::empty(batch, message.unwrap_or(code.message()).to_owned()))
            }
            ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp => {
                Revision::of(batch, errors, self.invalid_records, self.rules.compression, now_ms)
            }
            _ => None,
        };
        let Some(Revision { bytes, tags, skipped, retimed, is_renewed }) = revision else { return false };
        let is_shorter = !skipped.is_empty();
        for (tags, why) in skipped {
            let cause = DeliveryCause::Invalid { code, why };
            let error = DeliveryError { cause, maybe_written: batch.maybe_written };
            let topic = Arc::clone(&self.topics[route.topic].name);
            // The caller may have dropped the receiver.
            let _ = self.deliveries.send(Delivery {
                topic,
                partition: route.partition,
                batch: batch.bytes(),
                tags,
                outcome: Err(error),
            });
        }
        if tags.is_empty() {
            self.budget.release(std::mem::take(&mut batch.weight));
        }
        batch.records = tags.len() as i32;
        batch.tags = tags;
        batch.content = Content::Built(bytes);
        if is_renewed {
            batch.generated_ms.push(now_ms);
            self.notify(ProducerNotice::TimestampsRenewed);
        }
        if let Some((tags, why)) = retimed {
            self.notify(ProducerNotice::TimestampsReplaced { tags, why });
        }
        self.note_progress(queue);
        self.retry(queue, id, Outcome::Revised { is_shorter });
        true
    }

    fn on_clock_skew(&mut self, queue: usize, id: u64, why: &str) {
        let why =
            format!("the clock of this machine or of the broker is wrong, so a record is rejected: {why}");
        if self.outlasts_rejections() {
            return self.retry(queue, id, Outcome::Retry { maybe_written: false, why });
        }
        let cause = DeliveryCause::Rejected {
            code: ErrorCode::InvalidTimestamp,
            message: Some(why),
            records: Vec::new(),
        };
        self.finish_attempt(queue, id, Outcome::Rejected { maybe_written: false }, Err(cause));
    }
}
