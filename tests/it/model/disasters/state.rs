//! The model: which events the cluster, each prefix of the bucket, and all of them together owe the user.

use std::collections::BTreeMap;

use super::remains::{Events, Objects, folder_of, is_manifest, value_of};
use super::steps::Tiering;
use crate::model::copies::{Record, Source, Topic};
use crate::model::state::Outcome;

/// A clone is the model of a copy.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub nodes: usize,
    pub has_fixed_id: bool,
    /// Commands have created its first directory.
    pub keeps_old: bool,
    /// It is a served backup that has not been released.
    pub is_held: bool,
    /// It began empty or from a copy, with the prefix of a cluster that had gone further. Its tiering may stop.
    pub is_astray: bool,
    /// Of those, it began empty.
    pub is_stranger: bool,
    /// The ID of the topic with the events, while that exists.
    pub topic_id: Option<String>,
    pub tiering: Option<Tiering>,
    pub served: Events,
    /// All that was written to the table, while that exists.
    pub table: Option<Vec<Record>>,
}

#[derive(Debug, Default)]
pub struct Prefix {
    pub name: String,
    /// What each folder has published.
    promised: BTreeMap<String, Events>,
    /// For the folders that begin so, the first event that the user has not given up.
    released: BTreeMap<String, usize>,
    /// The table at the last backup, if that was complete.
    pub table: Option<Vec<Record>>,
    /// It may have several logs of the events, of which a reader can print only one.
    pub has_rival_logs: bool,
    /// The user has deleted a tier on which its backup may count, so `verify` may miss that.
    pub has_given_up_tier: bool,
}

#[derive(Debug, Default)]
pub struct Model {
    /// The outcome of each event, by its number.
    pub outcomes: Vec<Outcome>,
    /// Those with timestamps beyond the default retention.
    pub old: Events,
    /// The old ones to which that retention applies.
    pub expiring: Events,
    /// Those that some documented command has to give.
    pub owed: Events,
    pub cluster: Cluster,
    /// The last one is the cluster's.
    pub prefixes: Vec<Prefix>,
}

impl Prefix {
    pub fn url(&self) -> String {
        format!("s3://b/{}", self.name)
    }

    pub fn key(&self, below: &str) -> String {
        format!("{}/{below}", self.name)
    }

    pub fn promised(&self) -> Events {
        self.promised.values().flatten().copied().collect()
    }

    /// Forgets what the folders that begin so have published, until they do so again.
    pub fn forget(&mut self, start: &str) {
        self.promised.retain(|folder, _| !folder.starts_with(start));
    }

    pub fn release(&mut self, start: &str, first_kept: usize) {
        self.forget(start);
        self.released.insert(start.to_owned(), first_kept);
    }
}

impl Model {
    pub fn prefix(&self) -> &Prefix {
        self.prefixes.last().unwrap()
    }

    pub fn prefix_mut(&mut self) -> &mut Prefix {
        self.prefixes.last_mut().unwrap()
    }

    pub fn add_prefix(&mut self) {
        self.prefixes.push(Prefix { name: format!("p{}", self.prefixes.len() + 1), ..Prefix::default() });
    }

    /// How the folders of the cluster's topic begin, below its prefix.
    pub fn folder(&self) -> String {
        format!("tiered/events-0.{}", self.cluster.topic_id.as_deref().unwrap_or("none"))
    }

    pub fn add_event(&mut self, outcome: Outcome, is_old: bool) -> usize {
        let number = self.outcomes.len();
        self.outcomes.push(outcome);
        if is_old {
            self.old.insert(number);
            if !self.cluster.keeps_old && !self.cluster.is_held {
                self.expiring.insert(number);
            }
        }
        self.serve(&Events::from([number]));
        number
    }

    /// Those that are committed, and do not expire.
    pub fn lasting(&self, events: &Events) -> Events {
        (events - &self.expiring)
            .into_iter()
            .filter(|number| self.outcomes[*number] == Outcome::Committed)
            .collect()
    }

    /// The cluster has got these.
    pub fn serve(&mut self, events: &Events) {
        let lasting = self.lasting(events);
        self.owed.extend(&lasting);
        self.cluster.served.extend(lasting);
    }

    /// The user has given up these, and all that the topic has in the tier.
    pub fn give_up(&mut self, events: &Events, objects: &Objects) {
        let (folder, first_kept) = (self.folder(), self.outcomes.len());
        let in_tier = objects.events(objects.keys(&self.prefix().key(&folder)));
        self.owed = &(&self.owed - events) - &in_tier;
        self.cluster.served = &self.cluster.served - events;
        self.prefix_mut().release(&folder, first_kept);
    }

    /// Retention applies to the old events from now on.
    pub fn expire_old(&mut self) {
        self.expiring.clone_from(&self.old);
        let promised = self.prefixes.iter_mut().flat_map(|prefix| prefix.promised.values_mut());
        for events in promised.chain([&mut self.owed, &mut self.cluster.served]) {
            *events = &*events - &self.old;
        }
    }

    /// What a manifest has once named has to stay in its prefix. A backup may drop what the tier has.
    pub fn note_published(&mut self, objects: &Objects) {
        for index in 0..self.prefixes.len() {
            let start = self.prefixes[index].key("");
            for key in objects.keys(&start).filter(|key| is_manifest(key)) {
                let folder = &folder_of(key)[start.len()..];
                let mut events = self.lasting(&objects.published(key));
                let prefix = &mut self.prefixes[index];
                if let Some(promised) = prefix.promised.get_mut(folder).filter(|_| folder == "copied/") {
                    *promised = &*promised - &objects.published(&format!("{start}tiered/"));
                }
                let released = prefix.released.iter().filter(|(start, _)| folder.starts_with(*start));
                let first = released.map(|(_, first_kept)| *first_kept).max().unwrap_or(0);
                prefix.promised.entry(folder.to_owned()).or_default().extend(events.split_off(&first));
            }
        }
    }

    /// For the checks of a reader that has to print these events and this table.
    pub fn source(&self, required: &Events, table: &[Record]) -> Source {
        let event = |(number, outcome): (usize, &Outcome)| Record {
            topic: Topic::Events,
            key: String::new(),
            value: value_of(number),
            outcome: *outcome,
            may_be_deleted: !required.contains(&number),
        };
        let records = self.outcomes.iter().enumerate().map(event).chain(table.iter().cloned()).collect();
        Source { records, ..Source::default() }
    }
}
