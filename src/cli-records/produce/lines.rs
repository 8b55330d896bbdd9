//! The fast path for delimited records that need nothing but to be appended, in a loop that decides nothing per record.
//!
//! It reports no errors: it stops before any record that it cannot append, and the general path continues there.

use klamm_cli_base::format::input::{Delimited, Splitter};
use klamm_client::NewRecord;

use super::feed::{Feed, Run};
use super::transaction::CommitInterval;

impl Feed {
    /// The splitter, if no option has work to do for each record.
    pub(super) fn plain_splitter(&self) -> Option<&Delimited> {
        let Splitter::Delimited(delimited) = &self.splitter else { return None };
        let is_plain = !self.is_tee
            && !self.reads_json_values()
            && self.rate.is_none()
            && self
                .commits
                .is_none_or(|it| it.ships && !matches!(it.every, Some(CommitInterval::Records(_))))
            && self.fixed.headers.is_empty()
            && self.fixed.due.is_none();
        is_plain.then_some(delimited)
    }
}

impl Run<'_> {
    /// Appends the leading records of `bytes`, and returns the number of bytes consumed.
    pub(super) fn take_plain(
        &mut self,
        delimited: &Delimited,
        bytes: &[u8],
        counts_returns: bool,
    ) -> anyhow::Result<usize> {
        let (Some(topic), Some(ends), None) = (self.topic, delimited.ends(bytes), &self.blank_lines) else {
            return Ok(0);
        };
        self.renew_if_idle()?;
        let fixed = &self.feed.fixed;
        let partition = fixed.partition;
        let timestamp_ms = fixed.timestamp_ms.unwrap_or(self.now_ms);
        let default_key = fixed.key.as_deref();
        let count_max = self.feed.count_max - self.sent;
        let mut at = 0;
        let mut count = 0;
        for end in ends {
            let Some((key, value)) = delimited.split(&bytes[at..end]) else { break };
            let record = NewRecord { partition, timestamp_ms, key: key.or(default_key), value };
            if count == count_max
                || !self.producer.has_capacity()
                || self.producer.append(topic, record, &[], self.tag + count + 1).is_err()
            {
                break;
            }
            self.returns += u64::from(counts_returns && value.and_then(<[u8]>::last) == Some(&b'\r'));
            at = end + 1;
            count += 1;
        }
        if count > 0 {
            self.check_age(topic, timestamp_ms, self.tag + 1);
            self.add_to_transaction(count)?;
        }
        self.tag += count;
        self.sent += count;
        Ok(at)
    }
}
