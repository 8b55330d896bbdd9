//! Lets a sink skip the records whose stored bytes show that they cannot match.

use klamm_cli_base::schemas::{Side, may_have_schema};
use klamm_client::{Fetched, Prefilter, Required};
use klamm_query::StringSearch;
use memchr::memmem::Finder;

use super::decoding::Decoder;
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
        let required = match &self.renderer.selection.key {
            Some(key) if !key.is_empty() => Required::Bytes(Box::new(Finder::new(key).into_owned())),
            _ => self.renderer.selection.required()?,
        };
        self.prefilter_of(required, margin)
    }

    /// Like [`Self::prefilter`], for records that are printed in their order. One without a result of `--jq` still counts for a
    /// limit, and has a place in a merge.
    pub(super) fn output_prefilter(&self) -> Option<Prefilter> {
        let of_selection = self.prefilter(0);
        if of_selection.is_some() || self.has_limit() {
            return of_selection;
        }
        self.prefilter_of(self.renderer.required_for_results()?, 0)
    }

    fn prefilter_of(&self, required: Required, margin: i32) -> Option<Prefilter> {
        if self.decoder.as_ref().is_some_and(|decoder| !decoder.needs_ids()) {
            return None;
        }
        Some(Prefilter { required, margin, is_opaque: self.expects_ids().then_some(may_have_schema) })
    }

    /// Must precede each read of the records of `fetched`.
    pub(super) fn prepare_for(&mut self, fetched: &Fetched) {
        self.stored_search.observe(fetched);
        switch_for(
            &fetched.topic,
            self.decoder.as_ref(),
            &mut self.reading.prefilter,
            &mut self.resting_prefilter,
        );
    }
}

/// Makes a prefilter `active` if it applies to `topic`, and otherwise `resting`.
pub(super) fn switch_for(
    topic: &str,
    decoder: Option<&Decoder>,
    active: &mut Option<Prefilter>,
    resting: &mut Option<Prefilter>,
) {
    let Some(prefilter) = active.take().or(resting.take()) else { return };
    if decoder.is_none_or(|decoder| shows_in_bytes(&prefilter.required, topic, decoder)) {
        *active = Some(prefilter);
    } else {
        *resting = Some(prefilter);
    }
}

fn shows_in_bytes(required: &Required, topic: &str, decoder: &Decoder) -> bool {
    if Side::BOTH.into_iter().any(|side| decoder.has_file(topic, side)) {
        return false;
    }
    match required {
        Required::Bytes(_) | Required::Pattern(_) => true,
        Required::ValueUnless(_) => decoder
            .without_schema(topic)
            .is_some_and(|decoded| StringSearch::applies_to(decoded.lines.as_deref())),
    }
}
