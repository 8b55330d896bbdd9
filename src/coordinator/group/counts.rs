//! Reference counts of what members share: assignors, patterns, protocols and topics. Entries are removed at zero.

use std::collections::BTreeMap;

use klamm_protocol::Str;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Counts(BTreeMap<Str, usize>);

impl Counts {
    pub(crate) fn add(&mut self, name: &Str) {
        match self.0.get_mut(name) {
            Some(count) => *count += 1,
            None => drop(self.0.insert(name.clone(), 1)),
        }
    }

    pub(crate) fn remove(&mut self, name: &str) {
        match self.0.get_mut(name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.0.remove(name)),
        }
    }

    pub(crate) fn of(&self, name: &str) -> usize {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// In name order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&Str, usize)> {
        self.0.iter().map(|(name, count)| (name, *count))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

/// How many members subscribe to a topic by name, and how many patterns match it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Subscribers {
    pub(crate) by_name: usize,
    pub(crate) by_regex: usize,
}

/// The subscribed topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Topics(BTreeMap<Str, Subscribers>);

impl Topics {
    pub(crate) fn names(&self) -> impl Iterator<Item = &Str> {
        self.0.keys()
    }

    pub(crate) fn subscribers(&self) -> impl Iterator<Item = Subscribers> {
        self.0.values().copied()
    }

    pub(crate) fn contains(&self, topic: &str) -> bool {
        self.0.contains_key(topic)
    }

    pub(crate) fn change(&mut self, topic: &Str, change: impl FnOnce(&mut Subscribers)) {
        let mut subscribers = self.0.get(topic).copied().unwrap_or_default();
        change(&mut subscribers);
        if subscribers == Subscribers::default() {
            self.0.remove(topic);
        } else if let Some(entry) = self.0.get_mut(topic) {
            *entry = subscribers;
        } else {
            self.0.insert(topic.clone(), subscribers);
        }
    }
}
