//! The manual's ways back from a disaster.

use super::records::name;
use super::{Checked, World, violation};
use crate::model::check::Violation;
use crate::model::copies::{LINES, Topic};
use crate::model::disasters::remains::{Events, events_in, folder_of, is_manifest};
use crate::model::disasters::state::Cluster;
use crate::model::disasters::steps::{Tiering, Way};
use crate::model::segments::segments;
use crate::model::world::TIMEOUT;

const TIERED: &str = "--config remote.storage.enable=true --config local.retention.ms=1";

impl World {
    pub(super) fn recover(&mut self, way: Way, is_planned: bool, nodes: usize, tiers: bool) -> Checked {
        self.put_back();
        self.settle()?;
        let has_copy =
            |world: &Self| if way == Way::Mirror { &world.standby } else { &world.backup }.is_some();
        if way == Way::Prefix && is_planned {
            self.back_up_into_prefix()?;
        } else if way != Way::Prefix && (is_planned || !has_copy(self)) {
            self.copy(way == Way::Mirror)?;
        }
        let copy = match way {
            Way::Prefix => Some(self.model.cluster.clone()),
            Way::Backup | Way::ServedBackup => self.backup.take(),
            Way::Mirror => self.standby.take(),
        };
        let Some(mut copy) = copy else { return Ok(()) };
        if self.model.cluster.is_held || copy.is_held {
            self.model.expire_old();
        }
        self.destroy_cluster()?;
        self.model.note_published(&self.objects());
        let place = if way == Way::Prefix { self.model.prefix().url() } else { "backup".to_owned() };
        if way == Way::Prefix {
            let read = self.shell.query(&format!("klamm consume events -e -d {place}"))?;
            copy.served = events_in(read.stdout.as_bytes());
            copy.topic_id = (!copy.served.is_empty()).then(String::new);
            copy.table.clone_from(&self.model.prefix().table);
        }
        self.saved = None;
        self.model.add_prefix();
        self.model.cluster = Cluster { nodes: 1, is_held: way == Way::ServedBackup, ..Cluster::default() };
        match way {
            Way::Prefix | Way::Backup => {
                self.model.cluster.nodes = nodes;
                self.start_all()?;
                if copy.topic_id.is_some() {
                    self.restore(&place, Topic::Events, tiers)?;
                }
                if copy.table.is_some() {
                    self.restore(&place, Topic::Table, false)?;
                }
            }
            Way::ServedBackup => {
                self.shell.must("klamm verify backup && mv backup node1")?;
                self.start_all()?;
            }
            Way::Mirror => {
                self.shell.must("mv standby node1")?;
                self.start_all()?;
                self.klamm("mirror promote --force --execute")?;
            }
        }
        self.model.cluster.table = copy.table;
        self.model.serve(&copy.served);
        if copy.topic_id.is_some() { self.note_topic() } else { self.await_health() }
    }

    fn restore(&mut self, place: &str, topic: Topic, tiers: bool) -> Checked {
        let settings = if tiers { TIERED } else { "--config remote.storage.enable=false" };
        let line =
            format!("restore {place} {} -r {} {settings} --execute", name(topic), self.model.cluster.nodes);
        let mut output = self.shell.run(&format!("klamm {line} $at {TIMEOUT}"))?;
        // A trim may have come before a backup's run.
        let mut expected = if output.stderr.contains("has a gap") { 3 } else { 0 };
        // A backup that failed leaves its topics unfinished.
        if output.code == 1 && output.stderr.contains("--partial") && self.has_had_trouble() {
            output = self.shell.run(&format!("klamm {line} --partial $at {TIMEOUT}"))?;
            expected = 3;
        }
        if output.code != expected {
            return Err(Violation::new("a restore fails without a reason", &output));
        }
        if tiers {
            self.model.cluster.tiering = Some(Tiering::FreesDisks);
        }
        Ok(())
    }

    fn has_had_trouble(&self) -> bool {
        self.model.prefixes.iter().any(|prefix| prefix.has_rival_logs)
    }

    pub(super) fn release(&mut self) -> Checked {
        if !self.model.cluster.is_held || !self.shell.path("node1/backup.json").exists() {
            return Ok(());
        }
        self.model.cluster.is_held = false;
        self.model.expire_old();
        self.shell.must("klamm backup --release node1").map(drop)
    }

    /// Whether the topic can leave the cluster and come back as it was.
    fn may_replace_topic(&self) -> bool {
        self.model.cluster.tiering.is_some() && self.harmed.is_none() && self.refused.is_none()
    }

    pub(super) fn undelete(&mut self, tiers: bool) -> Checked {
        let uploaded = &self.objects().published(&self.folder()) & &self.model.cluster.served;
        let has_rival = self.model.prefix().has_rival_logs;
        if !self.may_replace_topic()
            || self.is_impaired()
            || self.deletes_soon
            || has_rival
            || uploaded.is_empty()
        {
            return Ok(());
        }
        self.delete_topic()?;
        self.restore(&self.model.prefix().url(), Topic::Events, tiers)?;
        self.model.serve(&uploaded);
        self.model.prefix_mut().has_rival_logs = true;
        self.note_topic()
    }

    pub(super) fn restore_in_place(&mut self, moves: bool) -> Checked {
        let Cluster { is_stranger, is_astray, .. } = self.model.cluster;
        // The tier of the deleted topic must outlast the restore.
        let is_safe = is_stranger || !(self.deletes_soon || is_astray);
        if !is_safe || self.harmed.is_some() || self.refused.is_some() || self.model.prefix().has_rival_logs {
            return Ok(());
        }
        let url = self.model.prefix().url();
        let shown =
            events_in(self.shell.query(&format!("klamm consume events -e -d {url}"))?.stdout.as_bytes());
        // A stranger may have taken a prefix that had no tier.
        if shown.is_empty() || (is_stranger && self.objects().keys(&self.folder()).next().is_some()) {
            return Ok(());
        }
        if is_stranger && moves {
            self.stop(self.nodes(), false)?;
            self.shell.must("find node[123] -name tier-url -delete")?;
            self.model.add_prefix();
            (self.model.cluster.is_astray, self.model.cluster.is_stranger, self.saved) = (false, false, None);
            self.start_all()?;
        }
        if self.model.cluster.topic_id.is_some() {
            let plan = self.shell.run(&format!("klamm restore {url} events $at {TIMEOUT}"))?;
            if !plan.stderr.contains("delete it in the target") {
                return Ok(());
            }
            self.delete_topic()?;
        }
        self.restore(&url, Topic::Events, false)?;
        self.model.serve(&shown);
        self.model.prefix_mut().has_rival_logs = true;
        self.note_topic()
    }

    /// The advice to delete the topic gives up nothing: all that it and its tier had must then be elsewhere.
    pub(super) fn rewrite(&mut self) -> Checked {
        if !self.may_replace_topic() {
            return Ok(());
        }
        self.shell.must("rm -rf aside")?;
        let output = self.attempt("backup aside events")?;
        if output.code != 0 {
            let failure = Violation::new("a backup fails without a reason", &output);
            return if self.is_impaired() { Ok(()) } else { Err(failure) };
        }
        if self.model.cluster.is_astray {
            let tier = format!("{}/tiered", self.model.prefix().url());
            let output = self.shell.run(&format!("klamm consume events {LINES} -d {tier}"))?;
            self.printed.extend(events_in(output.stdout.as_bytes()));
        } else {
            self.klamm("verify events --against aside")?;
        }
        let (served, folder) = (self.model.cluster.served.clone(), self.model.folder());
        let first_kept = self.model.outcomes.len();
        self.model.prefix_mut().release(&folder, first_kept);
        self.saved = None;
        self.remove_topic()?;
        self.restore("aside", Topic::Events, false)?;
        self.model.serve(&served);
        self.model.prefix_mut().has_rival_logs = true;
        self.note_topic()
    }

    pub(super) fn repair(&mut self, node: usize) -> Checked {
        let node = node.min(self.model.cluster.nodes);
        if self.is_impaired() || self.model.cluster.topic_id.is_none() {
            return Ok(());
        }
        self.await_health()?;
        self.stop(node..=node, false)?;
        if self.model.cluster.nodes > 1 {
            self.shell.must(&format!("rm -r node{node}/events-0"))?;
        } else if let Some(damaged) = self.damage_last_batch()? {
            self.note_loss();
            self.model.cluster.served = &self.model.cluster.served - &damaged;
            self.model.owed = &self.model.owed - &damaged;
            self.note_reused_offsets();
            let repair = self.shell.run("klamm verify node1 --repair")?;
            if self.shell.run("klamm verify node1")?.code != 0 {
                return Err(Violation::new("a repair leaves the damage", &repair));
            }
            self.shell.must("find node1 -name '*.kept' -delete")?;
        }
        self.start(node..=node)?;
        self.await_health()
    }

    /// Returns the events of that batch.
    fn damage_last_batch(&mut self) -> Result<Option<Events>, Violation> {
        let segments = segments(&self.shell.path("node1/events-0"));
        let batches =
            segments.iter().flat_map(|segment| segment.batches.iter().map(move |batch| (segment, batch)));
        let Some((segment, batch)) = batches.rev().find(|(_, batch)| !batch.is_transactional) else {
            return Ok(None);
        };
        let file = format!("node1/events-0/{}.log", segment.stem);
        let events = events_in(&std::fs::read(self.shell.path(&file)).unwrap()[batch.bytes.clone()]);
        self.shell
            .must(&format!("printf X | dd of={file} bs=1 seek={} conv=notrunc", batch.bytes.end - 1))?;
        Ok(Some(events))
    }

    pub(super) fn move_tier(&mut self) -> Checked {
        if self.harmed.is_some() {
            return Ok(());
        }
        self.stop(self.nodes(), false)?;
        let (objects, old) = (self.objects(), self.model.prefix().name.clone());
        self.shell.note(&format!("# Move all objects from {old}/ to {old}m/."));
        for key in objects.keys(&format!("{old}/")) {
            let mut store = self.bucket.store.lock();
            store.objects.remove(key);
            store.put(&key.replacen('/', "m/", 1), objects.current[key].clone());
        }
        self.model.prefix_mut().name += "m";
        self.saved = None;
        self.shell.must("find node[123] -name tier-url -delete")?;
        self.start_all()
    }

    /// It may be refused, or have nothing to do.
    pub(super) fn unlock(&mut self) -> Checked {
        if self.model.cluster.is_astray {
            self.shell.run(&format!("klamm tier unlock {} --execute", self.model.prefix().url()))?;
        }
        Ok(())
    }

    /// One folder of the previous prefix.
    pub(super) fn delete_folders(&mut self) -> Checked {
        let Some(index) = self.model.prefixes.len().checked_sub(2) else { return Ok(()) };
        let (objects, start) = (self.objects(), self.model.prefixes[index].key("tiered/"));
        let Some(key) = objects.keys(&start).find(|key| is_manifest(key)) else { return Ok(()) };
        let (folder, url) = (&folder_of(key)[start.len()..], self.model.prefixes[index].url());
        self.shell.must(&format!("klamm tier delete {url} {} --execute", folder.trim_end_matches('/')))?;
        if let Some(left) = self.objects().keys(folder_of(key)).find(|key| key.ends_with(".log")) {
            return Err(violation("a deleted folder has objects left", left));
        }
        let prefix = &mut self.model.prefixes[index];
        prefix.forget(&format!("tiered/{folder}"));
        prefix.has_rival_logs = true;
        self.note_loss();
        Ok(())
    }
}
