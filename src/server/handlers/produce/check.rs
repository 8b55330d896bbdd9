//! Validates a produced batch before its partition's lock is taken.

use std::borrow::Cow;

use klamm_record::{
    BatchHeader, Codec, Rewrite, Scratch, ValidatedBatch, ValidationRules, rewrite, validate,
};
use klamm_replication::Partition;
use parking_lot::Mutex;

use super::error::ProduceError;
use super::{counted, objections, schemas};
use crate::schema_check::SchemaCheck;

/// The first version that allows zstd.
const ZSTD_FROM: i16 = 7;

/// The decompression buffers that are not in use. A stalled disk starts hundreds of threads, so no thread keeps one.
static SPARE_SCRATCH: Mutex<Vec<Scratch>> = Mutex::new(Vec::new());

/// A snapshot of one partition's validation rules.
pub(super) struct Check<'a> {
    schema_check: &'a SchemaCheck,
    partition: &'a Partition,
    rules: ValidationRules,
    /// For keys, then for values.
    schema_validation: [bool; 2],
    delays_delivery: bool,
}

/// The batch to store, and what its validation has found.
type Checked<'a> = (Cow<'a, [u8]>, ValidatedBatch);

impl<'a> Check<'a> {
    pub(super) fn new(
        schema_check: &'a SchemaCheck,
        partition: &'a Partition,
        version: i16,
        now_ms: i64,
    ) -> Self {
        let rules =
            ValidationRules { zstd_allowed: version >= ZSTD_FROM, ..partition.validation_rules(now_ms) };
        let config = partition.config();
        Self {
            schema_check,
            partition,
            rules,
            schema_validation: config.schema_validation,
            delays_delivery: config.delays_delivery,
        }
    }

    /// Validates a batch, and rewrites it if the topic's settings require that.
    pub(super) fn batch<'b>(&self, bytes: &'b [u8]) -> Result<Checked<'b>, ProduceError> {
        let is_uncompressed =
            BatchHeader::parse(bytes).is_ok_and(|header| matches!(header.codec(), Ok(Codec::None)));
        let checked = if is_uncompressed {
            self.with(bytes, &mut Scratch::new())
        } else {
            let mut scratch = SPARE_SCRATCH.lock().pop().unwrap_or_default();
            let checked = self.with(bytes, &mut scratch);
            if !scratch.is_oversized() {
                SPARE_SCRATCH.lock().push(scratch);
            }
            checked
        };
        checked.map_err(|failure| counted(self.partition, failure))
    }

    fn with<'b>(&self, bytes: &'b [u8], scratch: &mut Scratch) -> Result<Checked<'b>, ProduceError> {
        let walked = validate(bytes, &self.rules, scratch)?;
        let bytes = match walked.rewrite {
            Rewrite::None => Cow::Borrowed(&bytes[..walked.header.size()]),
            _ => Cow::Owned(rewrite(bytes, &walked, &self.rules, scratch)?),
        };
        if self.schema_validation != [false; 2]
            && let Some(failure) =
                schemas::check(self.schema_check, self.partition, self.schema_validation, &bytes, scratch)
        {
            return Err(failure);
        }
        if self.delays_delivery
            && let Some(failure) = objections::check_delays(&bytes, scratch)
        {
            return Err(failure);
        }
        Ok((bytes, walked))
    }
}
