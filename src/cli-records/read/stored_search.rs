//! Says once that `--grep` searches the stored bytes of a topic with a schema, where a terminal would search its JSON.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::ops::ControlFlow;

use klamm_cli_base::internal_topics::InternalTopic;
use klamm_cli_base::output::note_directly;
use klamm_cli_base::schemas::{Formats, Side};
use klamm_client::{Fetched, ReadState};

use super::PrintError;

#[derive(Default)]
pub(super) struct StoredSearch {
    /// Those that are searched, and that no flag decodes.
    sides: Vec<Side>,
    formats: Formats,
    /// Whether records with a schema ID are searched as they are stored, too.
    includes_ids: bool,
    /// The topics whose first record has been looked at.
    seen: RefCell<HashSet<String>>,
    has_noted: Cell<bool>,
}

impl StoredSearch {
    pub(super) fn new(sides: Vec<Side>, formats: Formats, includes_ids: bool) -> Self {
        Self { sides, formats, includes_ids, ..Self::default() }
    }

    /// Only one record of each topic is read, so the search itself can still skip what cannot match.
    pub(super) fn observe(&self, fetched: &Fetched) {
        let topic: &str = &fetched.topic;
        if self.sides.is_empty() || self.has_noted.get() || self.seen.borrow().contains(topic) {
            return;
        }
        let mut has_schema = self.sides.iter().any(|side| self.formats.has_schema(topic, *side));
        let has_ids = self.includes_ids && InternalTopic::named(topic).is_none();
        // The search reports any damage.
        let _ = fetched.read(&mut ReadState::default(), |_, record| {
            has_schema |= has_ids && self.sides.iter().any(|side| side.probably_has_id_in(record));
            self.seen.borrow_mut().insert(topic.to_owned());
            Ok::<_, PrintError>(ControlFlow::Break(()))
        });
        if has_schema {
            self.has_noted.set(true);
            note_directly(format_args!(
                "'--grep' searches the stored bytes of {topic}, which has a schema; with '--schemas auto' it searches and prints \
                 the decoded records, and '--no-schemas' accepts the bytes"
            ));
        }
    }
}
