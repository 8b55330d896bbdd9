//! What must hold after each step: of the cluster, of each prefix, of `verify`, and of all places together.

use super::records::name;
use super::{Checked, World, violation};
use crate::model::check::Violation;
use crate::model::copies::{LINES, Record, Topic, lines_of};
use crate::model::disasters::remains::{Events, Objects, events_in, is_manifest};
use crate::model::disasters::steps::Tiering;
use crate::model::shell::Output;

fn printed(output: &Output) -> Events {
    events_in(output.stdout.as_bytes())
}

fn by(reader: &'static str) -> impl Fn(Violation) -> Violation {
    move |violation| Violation { reader: Some(reader), ..violation }
}

impl World {
    /// Waits until the tier has done what it is set to do, or has stopped for a reason.
    pub(super) fn settle(&mut self) -> Checked {
        let Some(tiering) = self.model.cluster.tiering else { return Ok(()) };
        let may_stop = self.is_impaired() || self.refused.is_some();
        self.until("tiering does not go on", |world| {
            let partition = world.describe()?["partitions"][0].take();
            let tier = &partition["tier"];
            if !tier["error"].is_null() {
                return Ok(may_stop);
            }
            let frees_disks = tiering == Tiering::FreesDisks && !world.model.cluster.is_held;
            let is_freed = || {
                let mut nodes = world.responding().into_iter();
                partition["size_bytes"] == 0
                    && (may_stop || nodes.all(|node| world.events_on(node).is_empty()))
            };
            let has_claimed = may_stop || !tier["remote_bytes"].is_null();
            Ok(tier["upload_lag_bytes"] == 0 && has_claimed && (!frees_disks || is_freed()))
        })
    }

    /// A failure counts only if the bucket has not changed under the readers.
    pub(super) fn check(&mut self) -> Checked {
        let length = self.shell.script_length();
        let mut attempts = 0..10;
        loop {
            let objects = self.objects();
            match self.check_places(&objects) {
                Err(violation) if objects == self.objects() || attempts.next().is_none() => {
                    return Err(violation);
                }
                Err(_) => self.shell.truncate_script(length),
                Ok(()) => break,
            }
        }
        self.shell.truncate_script(length);
        Ok(())
    }

    fn check_places(&mut self, objects: &Objects) -> Checked {
        self.model.note_published(objects);
        if self.model.cluster.is_astray && !objects.published(&self.folder()).is_empty() {
            let start = self.model.prefix().key("");
            let has_other = objects
                .keys(&start)
                .any(|key| key.contains("/events-0.") && !key.starts_with(&self.folder()));
            self.model.prefix_mut().has_rival_logs |= has_other;
        }
        let mut had = &self.check_cluster().map_err(by("the cluster"))? | &self.printed;
        for index in 0..self.model.prefixes.len() {
            self.check_verify(index, objects).map_err(by("verify"))?;
            had.extend(self.check_prefix(index, objects).map_err(by("the bucket"))?);
        }
        self.check_owed(&had, objects)
    }

    fn check_lines(&self, topic: Topic, required: &Events, table: &[Record], output: &Output) -> Checked {
        let source = self.model.source(required, table);
        source.check_records(topic, &lines_of(output)).map_err(|kind| Violation::new(kind, output))
    }

    /// Returns the events that it serves. An impaired one may fail, but not leave out any in silence.
    fn check_cluster(&mut self) -> Result<Events, Violation> {
        if let Some(table) = self.model.cluster.table.clone() {
            let output = self.klamm(&format!("consume table {LINES}"))?;
            self.check_lines(Topic::Table, &Events::new(), &table, &output)?;
        }
        if self.model.cluster.topic_id.is_none() {
            return Ok(Events::new());
        }
        let output = self.attempt(&format!("consume events {LINES}"))?;
        if output.code != 0 && !self.is_impaired() {
            return Err(Violation::new("a command fails without a reason", &output));
        }
        let required = if output.code == 0 { self.model.cluster.served.clone() } else { Events::new() };
        self.check_lines(Topic::Events, &required, &[], &output)?;
        Ok(printed(&output))
    }

    /// The key of the harmed object, if it is in this prefix.
    fn harm_in(&self, index: usize) -> Option<&str> {
        let start = self.model.prefixes[index].key("");
        self.harmed.as_ref().map(|(key, _)| key.as_str()).filter(|key| key.starts_with(&start))
    }

    fn check_verify(&mut self, index: usize, objects: &Objects) -> Checked {
        let prefix = &self.model.prefixes[index];
        let is_missing = self.harm_in(index).is_some_and(|key| objects.show_loss_of(key));
        let is_whole = self.harm_in(index).is_none()
            && !prefix.has_rival_logs
            && !prefix.has_given_up_tier
            && !prefix.promised().is_empty();
        if !is_missing && !is_whole {
            return Ok(());
        }
        let output = self.shell.run(&format!("klamm verify {}", prefix.url()))?;
        match output.code {
            0 if is_missing => Err(Violation::new("it passes a bucket that lacks an object", &output)),
            1.. if is_whole => Err(Violation::new("it reports a loss that did not happen", &output)),
            _ => Ok(()),
        }
    }

    /// For a node that has stopped cleanly. Its log shows which offsets the manifest has to reach.
    pub(super) fn check_directory(&mut self, node: usize) -> Checked {
        let objects = self.objects();
        let local = self.events_on(node);
        let remote = &self.model.cluster.served - &local;
        let is_manifest_harmed = self.harmed.as_ref().is_some_and(|(key, _)| is_manifest(key));
        let is_missing = is_manifest_harmed && !remote.is_subset(&objects.published(&self.folder()));
        let output = self.shell.run(&format!("klamm verify node{node}"))?;
        let kind = match output.code {
            0 if is_missing && self.model.cluster.nodes == 1 => {
                "it passes a log whose first records are nowhere"
            }
            1.. if !self.is_impaired() && self.refused.is_none() => "it reports a loss that did not happen",
            _ => return Ok(()),
        };
        Err(by("verify")(Violation::new(kind, &output)))
    }

    /// Returns the events that it gives. A reader of the whole prefix has to print all that it has published, or say why not.
    fn check_prefix(&mut self, index: usize, objects: &Objects) -> Result<Events, Violation> {
        let prefix = &self.model.prefixes[index];
        let (url, promised, has_rival_logs) = (prefix.url(), prefix.promised(), prefix.has_rival_logs);
        let harm = self.harm_in(index).map(str::to_owned);
        // Damage to one topic blocks no other.
        let spares_table = harm.as_ref().is_none_or(|key| key.contains("/events-0."));
        if let Some(table) = prefix.table.clone().filter(|_| spares_table) {
            let output =
                self.shell.must(&format!("klamm consume {} {LINES} -d {url}", name(Topic::Table)))?;
            self.check_lines(Topic::Table, &Events::new(), &table, &output)?;
        }
        if promised.is_empty() || harm.is_some() {
            return Ok(Events::new());
        }
        let deleted = &promised - &objects.events(objects.keys(&self.model.prefixes[index].key("")));
        if !deleted.is_empty() {
            return Err(violation("records are deleted that no rule has removed", &format!("{deleted:?}")));
        }
        let output = self.shell.run(&format!("klamm consume events {LINES} -d {url}"))?;
        self.check_lines(Topic::Events, &Events::new(), &[], &output)?;
        let mut missing = &promised - &printed(&output);
        if !missing.is_empty()
            && !has_rival_logs
            && (output.stderr.is_empty() || output.stdout.is_empty() && output.code != 0)
        {
            return Err(Violation::new("a reader hides records", &output).with(&format!("{missing:?}")));
        }
        self.rescue_from_prefix(index, &mut missing)?;
        if !missing.is_empty() {
            return Err(Violation::new("no command gives its records", &output).with(&format!("{missing:?}")));
        }
        Ok(&promised | &printed(&output))
    }

    /// Takes from `missing` what a command prints.
    fn rescue(&mut self, command: &str, missing: &mut Events) -> Checked {
        if !missing.is_empty() {
            *missing = &*missing - &printed(&self.shell.run(&format!("klamm {command}"))?);
        }
        Ok(())
    }

    /// Tries the manual's other ways to read a prefix.
    fn rescue_from_prefix(&mut self, index: usize, missing: &mut Events) -> Checked {
        let url = self.model.prefixes[index].url();
        for place in [url.clone(), format!("{url}/tiered"), format!("{url}/copied")] {
            if missing.is_empty() {
                break;
            }
            let topics = self.shell.run(&format!("klamm topics list -d {place}"))?.stdout;
            for topic in topics.lines().filter(|topic| topic.contains("events")) {
                self.rescue(&format!("consume {topic} -e -d {place}"), missing)?;
                self.rescue(&format!("consume {topic} -d {place} --skip-damaged"), missing)?;
            }
        }

        Ok(())
    }

    /// `had` is what the cluster and the prefixes have given.
    fn check_owed(&mut self, had: &Events, objects: &Objects) -> Checked {
        let mut missing = &self.model.owed - had;
        let mut left: Events = (1..=3).flat_map(|node| self.events_on(node)).collect();
        left.extend(objects.events(objects.current.keys()));
        let deleted = &missing - &left;
        if !deleted.is_empty() {
            return Err(violation("records are deleted that no rule has removed", &format!("{deleted:?}")));
        }
        missing = &missing - &self.behind_harm(objects);
        for node in self.nodes() {
            self.rescue(&format!("consume node{node}/events-0/*.log --skip-damaged"), &mut missing)?;
        }
        for index in 0..self.model.prefixes.len() {
            self.rescue_from_prefix(index, &mut missing)?;
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(violation("no command gives records that the faults have left", &format!("{missing:?}")))
    }
}
