//! Lets a sink skip the records whose stored bytes show that they cannot match.

use klamm_cli_base::schemas::may_have_schema;
use klamm_client::{Fetched, Prefilter, Required};
use memchr::memmem::Finder;

use super::sink::Sink;

impl Sink {
    /// Lets reads skip most records that can neither match nor be context.
    pub(crate) fn start_prefilter(&mut self) {
        self.resting_prefilter = None;
        // Records of other times are not context, so no number of neighbors would be enough.
        if self.context.is_some() && self.renderer.selection.times_ms().is_some() {
            return;
        }
        // One more record shows that two groups are apart, and tells a merge how far a partition has come.
        let margin = self.context.as_ref().map_or(0, |context| context.leading.max(context.trailing)) + 1;
        self.reading.prefilter = margin.try_into().ok().and_then(|margin| self.prefilter(margin));
    }

    /// `None` if the bytes of no record show whether it can match. It does not apply to a topic that [has a file](Self::has_file_for).
    pub(crate) fn prefilter(&self, margin: i32) -> Option<Prefilter> {
        if self.decoder.as_ref().is_some_and(|decoder| !decoder.needs_ids()) {
            return None;
        }
        let required = match &self.renderer.selection.key {
            Some(key) if !key.is_empty() => Required::Bytes(Box::new(Finder::new(key).into_owned())),
            _ => self.renderer.selection.required()?,
        };
        Some(Prefilter { required, margin, is_opaque: self.expects_ids().then_some(may_have_schema) })
    }

    /// Must precede each read of the records of `fetched`.
    pub(super) fn prepare_for(&mut self, fetched: &Fetched) {
        self.stored_search.observe(fetched);
        let prefilter = self.reading.prefilter.take().or(self.resting_prefilter.take());
        if self.has_file_for(&fetched.topic) {
            self.resting_prefilter = prefilter;
        } else {
            self.reading.prefilter = prefilter;
        }
    }
}
