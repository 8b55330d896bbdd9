//! What a shipper has to say about its files, and the exit code that follows from it.

use std::collections::BTreeSet;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Notice {
    Warning(String),
    /// A file cannot be sent at the moment.
    Failure(String),
    /// Lines will never arrive, or have been lost from the topic.
    Loss(String),
}

/// Prints a notice once, for as long as each look repeats it.
#[derive(Default)]
pub(super) struct Notices {
    of_last_look: BTreeSet<Notice>,
    of_this_look: BTreeSet<Notice>,
    has_failure: bool,
    has_loss: bool,
}

impl Notices {
    pub(super) fn next_look(&mut self) {
        self.of_last_look = std::mem::take(&mut self.of_this_look);
    }

    pub(super) fn report(&mut self, notice: Notice, output: &mut Output) {
        self.has_failure |= matches!(notice, Notice::Failure(_));
        self.has_loss |= matches!(notice, Notice::Loss(_));
        if !self.of_last_look.contains(&notice) && !self.of_this_look.contains(&notice) {
            match &notice {
                Notice::Warning(text) => output.warn(text),
                Notice::Failure(text) | Notice::Loss(text) => output.error(text),
            }
        }
        self.of_this_look.insert(notice);
    }

    pub(super) fn exit(&self, has_bad_lines: bool) -> Exit {
        if self.has_loss { Exit::Damage } else { Exit::failed_if(self.has_failure || has_bad_lines) }
    }
}
