//! The steps that write, tier, copy and delete records.

use super::{Checked, World, violation};
use crate::model::check::Violation;
use crate::model::copies::{Record, TABLE_SETTINGS, Topic};
use crate::model::disasters::remains::{field, is_manifest, value_of};
use crate::model::disasters::steps::{Object, Tiering};
use crate::model::shell::BACKGROUND;
use crate::model::state::Outcome;
use crate::model::world::TIMEOUT;

/// Each command's records get a segment.
pub const EVENTS_SETTINGS: &str = "--config segment.ms=1";

pub fn name(topic: Topic) -> &'static str {
    if topic == Topic::Events { "events" } else { "table" }
}

impl World {
    /// Creates the topic, unless it exists.
    pub(super) fn create(&mut self, topic: Topic) -> Checked {
        let replicas = self.model.cluster.nodes;
        if topic == Topic::Table && self.model.cluster.table.is_none() {
            self.resume()?;
            self.klamm(&format!("topics create table -p 1 -r {replicas} {TABLE_SETTINGS}"))?;
            self.model.cluster.table = Some(Vec::new());
            self.await_health()?;
        } else if topic == Topic::Events && self.model.cluster.topic_id.is_none() {
            self.resume()?;
            self.klamm(&format!("topics create events -p 1 -r {replicas} {EVENTS_SETTINGS}"))?;
            self.note_topic()?;
        }
        Ok(())
    }

    /// Tells the model that the cluster has a new topic of the events.
    pub(super) fn note_topic(&mut self) -> Checked {
        self.await_health()?;
        self.until("a topic does not appear", |world| {
            world.model.cluster.topic_id = world.describe()?["id"].as_str().map(str::to_owned);
            Ok(world.model.cluster.topic_id.is_some())
        })?;
        let (objects, own) = (self.objects(), self.folder());
        let start = self.model.prefix().key("");
        let has_other = objects.keys(&start).any(|key| key.contains("/events-0.") && !key.starts_with(&own));
        self.model.prefix_mut().has_rival_logs |= has_other && !self.model.cluster.is_astray;
        Ok(())
    }

    /// Adds a record to the model, and returns its line.
    fn record(&mut self, topic: Topic, key: &str, outcome: Outcome, is_old: bool) -> String {
        if topic == Topic::Events {
            return format!("{key}:{}", value_of(self.model.add_event(outcome, is_old)));
        }
        self.next_value += 1;
        let value = format!("v{}", self.next_value);
        let line = format!("{key}:{value}");
        let record = Record { topic, key: key.to_owned(), value, outcome, may_be_deleted: false };
        self.model.cluster.table.get_or_insert_default().push(record);
        line
    }

    pub(super) fn produce(
        &mut self,
        topic: Topic,
        key: &str,
        is_old: bool,
        commits: Option<bool>,
    ) -> Checked {
        self.create(topic)?;
        // The writer of an aborted record waits until it has read it.
        if commits == Some(false) && !self.is_impaired() {
            self.begin_transaction(topic, key)?;
            return self.abort_transaction();
        }
        let is_old = is_old && topic == Topic::Events;
        let lines = [(); 2].map(|()| self.record(topic, key, Outcome::Committed, is_old)).join(" ");
        let timestamp = if is_old { " --timestamp -30d" } else { "" };
        let id = if commits.is_some() { " --transactional-id x" } else { "" };
        let command = format!("klamm produce {} -K :{timestamp}{id} $at {TIMEOUT}", name(topic));
        self.shell.must(&format!(r"printf '%s\n' {lines} | {command}"))?;
        if commits.is_some() { self.await_markers() } else { Ok(()) }
    }

    /// Leaves a transaction open, which is to be aborted.
    pub(super) fn begin_transaction(&mut self, topic: Topic, key: &str) -> Checked {
        let line = self.record(topic, key, Outcome::Aborted, false);
        let command = format!("klamm produce {} -K : --transactional-id x $at {TIMEOUT}", name(topic));
        self.shell.must(&format!(
            "rm -f in; mkfifo in; {BACKGROUND} {command} < in & writer=$!; exec 3<> in; echo {line} >&3"
        ))?;
        let read = format!("klamm consume {} -e --uncommitted -K : $at {TIMEOUT}", name(topic));
        self.shell.must(&format!("await $writer '{read} | grep -qx {line}'")).map(drop)
    }

    /// Its writer might wait for a suspended node, so another one fences it.
    pub(super) fn abort_transaction(&mut self) -> Checked {
        self.shell.run("kill -9 $writer; wait $writer; exec 3>&-")?;
        self.klamm("transactions terminate x --execute")?;
        self.await_markers()
    }

    fn await_markers(&mut self) -> Checked {
        let list = format!("klamm transactions list $at {TIMEOUT}");
        self.shell.must(&format!("await $$ '! {list} | grep -qi prepare'")).map(drop)
    }

    pub(super) fn delete_key(&mut self, key: &str) -> Checked {
        let Some(table) = &mut self.model.cluster.table else { return Ok(()) };
        let (topic, outcome) = (Topic::Table, Outcome::Committed);
        table.push(Record {
            topic,
            key: key.to_owned(),
            value: String::new(),
            outcome,
            may_be_deleted: false,
        });
        self.shell.must(&format!("echo {key}: | klamm produce table -K : -Z $at {TIMEOUT}")).map(drop)
    }

    /// A marker stays one cleaning longer than a tombstone. The transaction would decide an earlier one whose marker is missed.
    pub(super) fn compact(&mut self) -> Checked {
        if self.model.cluster.table.is_none() || self.model.cluster.is_held {
            return Ok(());
        }
        self.produce(Topic::Table, "other", false, Some(true))?;
        for _ in 0..2 {
            self.delete_key("expiring")?;
            let write = format!("echo filler: | klamm produce table -K : -Z $at {TIMEOUT}");
            let read = format!("klamm consume table -e -K : $at {TIMEOUT}");
            self.shell.must(&format!("await $$ '{write}; ! {read} | grep -q ^expiring'"))?;
        }
        Ok(())
    }

    /// Tells the model that the user gives up all records of the topic, which may reach an older copy through the tier.
    pub(super) fn give_up_events(&mut self) {
        let served = self.model.cluster.served.clone();
        self.model.give_up(&served, &self.objects());
        self.saved.iter_mut().for_each(|saved| saved.served = &saved.served - &served);
    }

    /// It is also what a broker advises whose tier ends too early.
    pub(super) fn trim(&mut self) -> Checked {
        if self.model.cluster.topic_id.is_none() || self.model.cluster.is_astray {
            return Ok(());
        }
        self.give_up_events();
        self.klamm("offsets trim events:0=end --execute")?;
        self.await_deletions()
    }

    pub(super) fn delete_topic(&mut self) -> Checked {
        if self.model.cluster.topic_id.is_none() {
            return Ok(());
        }
        self.give_up_events();
        self.remove_topic()
    }

    /// Deletes the topic, without telling the model that anything was given up.
    pub(super) fn remove_topic(&mut self) -> Checked {
        self.klamm("topics delete events --execute")?;
        self.await_health()?;
        if self.model.cluster.tiering.is_some() {
            self.await_mark()?;
            self.await_deletions()?;
        }
        let cluster = &mut self.model.cluster;
        (cluster.topic_id, cluster.tiering) = (None, None);
        cluster.served.clear();
        Ok(())
    }

    fn can_change_manifest(&self) -> bool {
        !self.is_impaired() && self.refused != Some(Object::Manifest)
    }

    /// After the topic was deleted, or its tiering turned off.
    fn await_mark(&mut self) -> Checked {
        self.model.prefix_mut().has_given_up_tier |= self.has_backup();
        self.until("the tier does not note that a topic is deleted", |world| {
            let (objects, folder) = (world.objects(), world.folder());
            let mut manifests = objects.keys(&folder).filter(|key| is_manifest(key));
            let is_marked = |key: &String| !field(&objects.current[key], "deleted_ms").is_null();
            Ok(!world.can_change_manifest() || manifests.all(is_marked))
        })
    }

    /// Also while uploads fail.
    fn await_deletions(&mut self) -> Checked {
        if !self.deletes_soon || !self.can_change_manifest() {
            return Ok(());
        }
        self.until("what the user has given up stays in the bucket", |world| {
            Ok(!world.objects().keys(&world.folder()).any(|key| key.ends_with(".log")))
        })
    }

    pub(super) fn tier(&mut self, tiering: Tiering) -> Checked {
        if tiering == Tiering::Paused && self.model.cluster.tiering.is_none() {
            return Ok(());
        }
        self.create(Topic::Events)?;
        let local_ms = if tiering == Tiering::FreesDisks { 1 } else { -2 };
        let is_paused = tiering == Tiering::Paused;
        self.model.cluster.tiering = Some(tiering);
        self.klamm(&format!(
            "configs set topic:events remote.storage.enable=true local.retention.ms={local_ms} \
             remote.log.copy.disable={is_paused}"
        ))
        .map(drop)
    }

    pub(super) fn turn_off(&mut self) -> Checked {
        if self.model.cluster.tiering.is_none() || self.is_impaired() || self.refused.is_some() {
            return Ok(());
        }
        let objects = self.objects();
        let uploaded = objects.events(objects.keys(&self.folder()));
        self.model.give_up(&uploaded, &objects);
        self.saved.iter_mut().for_each(|saved| saved.served = &saved.served - &uploaded);
        self.model.cluster.tiering = None;
        self.klamm("configs set --execute topic:events remote.storage.enable=false remote.log.delete.on.disable=true")?;
        self.await_mark()?;
        self.await_deletions()
    }

    /// The names of the topics that exist.
    fn topics(&self) -> String {
        let cluster = &self.model.cluster;
        let names = [cluster.topic_id.as_ref().map(|_| "events"), cluster.table.as_ref().map(|_| "table")];
        names.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    /// Also after a disaster, as a timer would.
    pub(super) fn back_up_into_prefix(&mut self) -> Checked {
        if self.topics().is_empty() {
            return Ok(());
        }
        let output = self.attempt(&format!("backup {}", self.model.prefix().url()))?;
        let is_sound = !self.is_impaired() && self.harmed.is_none();
        let (cluster, prefix) = (&self.model.cluster, self.model.prefixes.last_mut().unwrap());
        prefix.has_rival_logs |= cluster.is_astray;
        // 3 is a gap, as after a trim.
        let has_ended = matches!(output.code, 0 | 3);
        prefix.table = cluster.table.clone().filter(|_| has_ended && self.harmed.is_none());
        if !has_ended && is_sound && !prefix.has_rival_logs {
            return Err(Violation::new("a backup fails without a reason", &output));
        }
        let left = &self.model.cluster.served & &self.model.owed;
        let missing = &left - &self.objects().published(&self.model.prefix().key(""));
        if output.code == 0 && !missing.is_empty() {
            let details = format!("{missing:?}\n{}", output.stderr);
            return Err(violation("a complete backup leaves records out of the bucket", &details));
        }
        Ok(())
    }

    /// Replaces the earlier copy of its kind.
    pub(super) fn copy(&mut self, mirrors: bool) -> Checked {
        let topics = self.topics();
        if topics.is_empty() || self.is_impaired() {
            return Ok(());
        }
        if mirrors {
            self.shell.must("rm -rf standby")?;
            self.shell.start_broker("standby", "standby", "")?;
            self.shell.must(&format!(
                "klamm mirror run {topics} --once --from ${{at#-b }} -b $standby_address {TIMEOUT}"
            ))?;
            self.shell.must("kill $standby; wait $standby")?;
            self.standby = Some(self.model.cluster.clone());
        } else {
            self.shell.must("rm -rf backup")?;
            self.klamm("backup backup")?;
            self.backup = Some(self.model.cluster.clone());
        }
        Ok(())
    }
}
