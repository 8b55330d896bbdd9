//! Tests records for `erase`, which must tell a record that is not selected from one that cannot be judged.

use klamm_cli_base::render::{LogRecord, Skipped};
use klamm_cli_base::schemas::{Decoded, Side};
use klamm_record::RecordRef;

use super::sink::{Sink, decode};

impl Sink {
    /// Whether the record is selected. `None` if a part that decides it cannot be decoded, if a condition cannot read it, or if it
    /// is not selected but was decoded only in part or has a match in its stored bytes. The cause is not reported, since it may
    /// quote the record.
    pub(crate) fn test(&mut self, record: LogRecord<'_>) -> anyhow::Result<Option<bool>> {
        let mut decode = |record: LogRecord<'_>| {
            decode(&mut self.decoder, record)
                .map_err(|error| error.in_partition(record.topic, record.partition))
        };
        let selection = &mut self.renderer.selection;
        if selection.rejects_metadata(record) {
            return Ok(Some(false));
        }
        let only_key = LogRecord { record: &RecordRef { value: None, ..*record.record }, ..record };
        if selection.key.as_deref().is_some_and(|key| record.record.key != Some(key)) {
            match decode(only_key)? {
                Ok(decoded) if decoded.has_key(&self.key_json) => {}
                Ok(decoded) if !decoded.is_incomplete && !decoded.has_misfit_key => return Ok(Some(false)),
                _ => return Ok(None),
            }
        }
        if selection.searches(Side::Key) {
            let Ok(decoded) = decode(only_key)? else { return Ok(None) };
            if decoded.has_misfit_key {
                return Ok(None);
            }
            if !decoded.is_incomplete
                && selection.rejects_key(record, &decoded)
                && selection.rejects_key(record, Decoded::NONE)
            {
                return Ok(Some(false));
            }
        }
        if !selection.tests_content() {
            return Ok(Some(true));
        }
        let Ok(decoded) = decode(record)? else { return Ok(None) };
        if decoded.has_misfit_key && self.has_key_condition {
            return Ok(None);
        }
        let outcome = selection.has_content(record, &decoded);
        let has_stored_match = outcome == Ok(false)
            && Side::BOTH.into_iter().any(|side| decoded.has(side))
            && selection.has_stored_content(record, &decoded) == Ok(true);
        let is_read = std::mem::take(&mut selection.conditions.skipped) == Skipped::default();
        match outcome {
            Err(error) if !error.is_of_record() => Err(error.into()),
            Ok(false) if decoded.is_incomplete || has_stored_match => Ok(None),
            outcome => Ok(outcome.ok().filter(|_| is_read)),
        }
    }

    /// As far as it can be decoded.
    pub(crate) fn decoded(&mut self, record: LogRecord<'_>) -> Decoded {
        self.decoder.as_mut().map(|decoder| decoder.decode_what_fits(record)).unwrap_or_default()
    }
}
