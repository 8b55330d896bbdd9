//! What a shipper has to say about its files.

use std::collections::BTreeSet;

use klamm_cli_base::output::Output;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Notice {
    Warning(String),
    /// A file cannot be sent at the moment, or lines arrive twice, in parts or not at all although their file has them.
    Failure(String),
    /// Lines will never arrive, or have been lost from the topic.
    Loss(String),
}

/// Prints a notice once, for as long as each look repeats it.
#[derive(Default)]
pub(super) struct Notices {
    of_last_look: BTreeSet<Notice>,
    of_this_look: BTreeSet<Notice>,
}

impl Notices {
    pub(super) fn next_look(&mut self) {
        self.of_last_look = std::mem::take(&mut self.of_this_look);
    }

    pub(super) fn report(&mut self, notice: Notice, output: &mut Output) {
        if !self.of_last_look.contains(&notice) && !self.of_this_look.contains(&notice) {
            match &notice {
                Notice::Warning(text) => output.warn(text),
                Notice::Failure(text) => output.error(text),
                Notice::Loss(text) => output.damage(text),
            }
        }
        self.of_this_look.insert(notice);
    }
}
