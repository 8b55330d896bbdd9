//! What the lists of releases up to 0.4.0 lack.

use super::{Omitted, OmittedKind, Run, Topic};

impl Run {
    /// Fills in the subjects of its omissions, and its interval.
    pub(super) fn upgrade(mut self) -> Self {
        let without_subject = self.skipped.iter().skip(self.omitted.len());
        self.omitted.extend(without_subject.map(|sentence| subject_of(sentence)));
        if let Some((number, time_ms)) = self.earlier_success
            && number + 1 == self.number
        {
            self.interval_ms.get_or_insert(self.time_ms.saturating_sub(time_ms));
        }
        self
    }

    /// Whether the run has only noted that it could not read the settings of `topic`, which may be from a later catalog.
    pub fn lacks_settings(&self, name: &str, topic: &Topic) -> bool {
        let is_noted = self.omitted.iter().any(|it| it.kind == OmittedKind::TopicSettings && it.name == name);
        is_noted && topic.settings.is_empty() && !topic.has_unread_settings
    }
}

/// Releases up to 0.2.0 stored only sentences, in these words.
fn subject_of(sentence: &str) -> Omitted {
    let beginnings = [
        ("topic ", OmittedKind::Topic),
        ("the settings of topic ", OmittedKind::TopicSettings),
        ("user ", OmittedKind::User),
        ("users ", OmittedKind::User),
    ];
    let parse = |(beginning, kind): (&str, OmittedKind)| {
        let rest = sentence.strip_prefix(beginning)?;
        let subject = rest.split_once(" is not copied").or(rest.split_once(" are not copied"));
        Some(Omitted { kind, name: subject.map_or("", |(name, _)| name).to_owned() })
    };
    beginnings.into_iter().find_map(parse).unwrap_or_default()
}
