//! Counts open connections by listener and by client software.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// For a client that has not reported its software.
const UNKNOWN: &str = "unknown";
/// Clients choose these names, so combinations beyond this number are counted as "other".
const KINDS_MAX: usize = 1_000;
const OTHER: &str = "other";
/// Longer names are truncated.
const NAME_LENGTH_MAX: usize = 64;

/// The labels of one connection count.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    pub listener: Arc<str>,
    pub software: Arc<str>,
    pub version: Arc<str>,
}

#[derive(Debug, Default)]
pub struct ConnectionCounts(Mutex<BTreeMap<Kind, usize>>);

/// Counts a connection until dropped.
#[derive(Debug)]
pub struct CountedConnection {
    counts: Arc<ConnectionCounts>,
    kind: Kind,
    /// The software name and version as reported; `kind` may hold truncated ones.
    software: (Arc<str>, Arc<str>),
}

impl ConnectionCounts {
    /// Counts a new connection, whose software is not known yet.
    pub fn count(self: &Arc<Self>, listener: &Arc<str>) -> CountedConnection {
        let unknown: Arc<str> = UNKNOWN.into();
        let software = (Arc::clone(&unknown), unknown);
        let kind = Kind::of(listener, &software);
        CountedConnection { counts: Arc::clone(self), kind: self.enter(kind), software }
    }

    pub fn kinds(&self) -> Vec<(Kind, usize)> {
        self.0.lock().iter().map(|(kind, count)| (kind.clone(), *count)).collect()
    }

    fn enter(&self, mut kind: Kind) -> Kind {
        let mut kinds = self.0.lock();
        if kinds.len() >= KINDS_MAX && !kinds.contains_key(&kind) {
            kind.software = OTHER.into();
            kind.version = OTHER.into();
        }
        *kinds.entry(kind.clone()).or_default() += 1;
        kind
    }

    fn leave(&self, kind: &Kind) {
        let mut kinds = self.0.lock();
        if let Some(count) = kinds.get_mut(kind) {
            *count -= 1;
            if *count == 0 {
                kinds.remove(kind);
            }
        }
    }
}

impl Kind {
    fn of(listener: &Arc<str>, (software, version): &(Arc<str>, Arc<str>)) -> Self {
        let short = |name: &Arc<str>| match name.char_indices().nth(NAME_LENGTH_MAX) {
            Some((end, _)) => name[..end].into(),
            None => Arc::clone(name),
        };
        Self { listener: Arc::clone(listener), software: short(software), version: short(version) }
    }
}

impl CountedConnection {
    /// The untruncated software name and version; `unknown` if not reported, as in Kafka.
    pub fn software(&self) -> (&str, &str) {
        (&self.software.0, &self.software.1)
    }

    /// Records the software name and version from ApiVersions.
    pub fn set_software(&mut self, software: &str, version: &str) {
        let name = |text: &str| -> Arc<str> { if text.is_empty() { UNKNOWN.into() } else { text.into() } };
        self.software = (name(software), name(version));
        let kind = Kind::of(&self.kind.listener, &self.software);
        if kind != self.kind {
            self.counts.leave(&self.kind);
            self.kind = self.counts.enter(kind);
        }
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.counts.leave(&self.kind);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_counted_by_client_software_until_they_end() {
        let counts = Arc::new(ConnectionCounts::default());
        let listener: Arc<str> = "PLAINTEXT".into();
        let mut first = counts.count(&listener);
        let mut second = counts.count(&listener);
        first.set_software("librdkafka", "2.12.0");
        first.set_software("librdkafka", "2.12.0");
        second.set_software("", "");
        let shown = || -> Vec<String> {
            let kinds = counts.kinds();
            kinds.iter().map(|(kind, count)| format!("{}/{}={count}", kind.software, kind.version)).collect()
        };
        assert_eq!(shown(), ["librdkafka/2.12.0=1", "unknown/unknown=1"]);
        drop((first, second));
        assert!(shown().is_empty());
    }

    #[test]
    fn clients_that_invent_names_cost_no_more_than_so_many_rows() {
        let counts = Arc::new(ConnectionCounts::default());
        let listener: Arc<str> = "PLAINTEXT".into();
        let all: Vec<CountedConnection> = (0..KINDS_MAX * 2)
            .map(|number| {
                let mut one = counts.count(&listener);
                one.set_software(&format!("{number}{}", "x".repeat(10_000)), "1");
                one
            })
            .collect();
        let last = all.last().unwrap();
        assert_eq!(last.software().0.len(), "1999".len() + 10_000, "a pattern matches all of it");
        let kinds = counts.kinds();
        assert!(
            kinds.len() <= KINDS_MAX + 1
                && kinds.iter().all(|(kind, _)| kind.software.len() <= NAME_LENGTH_MAX)
        );
        assert_eq!(kinds.iter().map(|(_, count)| count).sum::<usize>(), all.len());
        drop(all);
        assert!(counts.kinds().is_empty());
    }
}
