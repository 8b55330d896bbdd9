//! Selects records on all cores for a sink that reads them itself: to keep the last ones, or to print their context.

use std::collections::VecDeque;

use klamm_client::Fetched;

use super::pipeline::Pipeline;
use super::sink::Sink;
use super::worker::Purpose;

/// Those of the one fetch that the sink is reading.
pub(super) struct Verdicts {
    pipeline: Pipeline,
    /// By offset.
    received: VecDeque<(i64, bool)>,
    /// That of the sink for which they hold; `None` if there are none.
    version: Option<u64>,
}

impl Default for Verdicts {
    fn default() -> Self {
        Self { pipeline: Pipeline::new(Purpose::Select), received: VecDeque::new(), version: None }
    }
}

impl Verdicts {
    /// Whether the record at `offset` is selected, unless the sink, which has `version` by now, must test it. Offsets must ascend.
    #[inline]
    pub(super) fn take(&mut self, offset: i64, version: u64) -> Option<bool> {
        if self.version != Some(version) {
            return None;
        }
        loop {
            match self.received.front() {
                Some((next, _)) if *next > offset => return None,
                Some((next, is_selected)) if *next == offset => return Some(*is_selected),
                Some(_) => drop(self.received.pop_front()),
                None => self.received = self.pipeline.take_verdicts()?.into(),
            }
        }
    }

    /// Must follow the read.
    pub(super) fn clear(&mut self) {
        self.version = None;
        self.received.clear();
        self.pipeline.cancel();
    }
}

impl Sink {
    /// Starts the tests of `fetched`, if they take longer than reading it twice. Must follow [`Self::prepare_for`].
    pub(super) fn select_ahead(&mut self, fetched: &Fetched) {
        let selection = &self.renderer.selection;
        let is_slow = if self.has_schemas() {
            selection.tests_content()
        } else {
            !selection.conditions.is_empty() && self.reading.prefilter.is_none()
        };
        if !is_slow {
            return;
        }
        let mut verdicts = std::mem::take(&mut self.verdicts);
        if verdicts.pipeline.submit(fetched, self) {
            verdicts.version = Some(self.version());
        }
        self.verdicts = verdicts;
    }
}
