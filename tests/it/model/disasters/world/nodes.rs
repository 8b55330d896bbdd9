//! The steps that start, grow, suspend and lose nodes.

use std::ops::RangeInclusive;

use serde_json::Value;

use super::records::{EVENTS_SETTINGS, name};
use super::{Checked, SHORT_TIMEOUT, World};
use crate::model::check::Violation;
use crate::model::copies::Topic;
use crate::model::disasters::remains::{Events, field, is_manifest};
use crate::model::disasters::state::Cluster;
use crate::model::disasters::steps::{Origin, Others};
use crate::model::shell::{BACKGROUND, Output};
use crate::model::steps::KEYS;
use crate::model::world::{SHORT_PERIODS, TIMEOUT};

const SETTINGS: [&str; 7] = [
    "remote.log.manager.task.interval.ms=100",
    "broker.heartbeat.interval.ms=200",
    "broker.session.timeout.ms=3000",
    "replica.fetch.backoff.ms=100",
    "replica.fetch.wait.max.ms=100",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
];
const CLUSTER_ID: &str = "bW9kZWwtb2YtYS1sb3NzIQ";

impl World {
    pub(super) fn begin(&mut self, origin: Origin, deletes_soon: bool) -> Checked {
        self.deletes_soon = deletes_soon;
        self.model.add_prefix();
        self.model.cluster = Cluster {
            nodes: if origin == Origin::ThreeNodes { 3 } else { 1 },
            has_fixed_id: origin == Origin::OneNodeWithId,
            keeps_old: origin == Origin::Commands,
            ..Cluster::default()
        };
        let variables = self.bucket.variables().map(|(name, value)| format!("{name}={value}")).join(" ");
        self.shell.note("# Put the address and the keys of a store with a bucket b here:");
        self.shell.must(&format!("export {variables}"))?;
        let delay = deletes_soon.then_some(&"klamm.tier.delete.delay.ms=1000");
        let settings: Vec<&str> = SHORT_PERIODS.iter().chain(&SETTINGS).chain(delay).copied().collect();
        let ports = self.ports.map(|[client, _]| client.to_string()).join(" ");
        self.shell.must(&format!("port=(0 {ports}); settings='--set {}'", settings.join(" --set ")))?;
        let command = "klamm serve -d node$1 --node $1 --listen 127.0.0.1:${port[$1]} $flags $settings";
        self.shell.must(&format!(
            "serve() {{ rm -f ready$1; {BACKGROUND} {command} > ready$1 2>> node$1.log & pid[$1]=$!; }}"
        ))?;
        if origin != Origin::Commands {
            return self.start_all();
        }
        self.shell.must(&format!("klamm topics create events -p 1 {EVENTS_SETTINGS} -d node1"))?;
        self.start_all()?;
        self.note_topic()
    }

    pub(super) fn nodes(&self) -> RangeInclusive<usize> {
        1..=self.model.cluster.nodes
    }

    pub(super) fn responding(&self) -> Vec<usize> {
        self.nodes().filter(|node| self.suspended != Some(*node)).collect()
    }

    fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[node - 1][0])
    }

    fn controller(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[node - 1][1])
    }

    fn set_bootstrap(&mut self) -> Checked {
        let addresses: Vec<String> = self.responding().into_iter().map(|node| self.address(node)).collect();
        self.shell.must(&format!("at='-b {}'", addresses.join(","))).map(drop)
    }

    /// With the command lines that the model's cluster has.
    pub(super) fn start_all(&mut self) -> Checked {
        let mut flags = format!("--tier {}", self.model.prefix().url());
        if self.model.cluster.nodes > 1 {
            let voters: Vec<String> =
                self.nodes().map(|node| format!("{node}@{}", self.controller(node))).collect();
            flags += &format!(" --quorum {}", voters.join(","));
        }
        if self.model.cluster.has_fixed_id {
            flags += &format!(" --cluster-id {CLUSTER_ID}");
        }
        self.shell.must(&format!("flags='{flags}'"))?;
        self.set_bootstrap()?;
        self.start(self.nodes())?;
        self.await_health()
    }

    pub(super) fn start(&mut self, nodes: RangeInclusive<usize>) -> Checked {
        self.shell.must(&nodes.clone().map(|node| format!("serve {node}")).collect::<Vec<_>>().join("; "))?;
        for node in nodes {
            let output = self.shell.run(&format!("await ${{pid[{node}]}} '[ -s ready{node} ]'"))?;
            if output.code != 0 {
                let stderr = self.shell.read(&format!("node{node}.log"));
                return Err(Violation::new("a broker does not start", &Output { stderr, ..output }));
            }
        }
        Ok(())
    }

    pub(super) fn stop(&mut self, nodes: RangeInclusive<usize>, is_killed: bool) -> Checked {
        let pids = nodes.map(|node| format!("${{pid[{node}]}}")).collect::<Vec<_>>().join(" ");
        self.shell.run(&format!("kill{} {pids}; wait {pids}", if is_killed { " -9" } else { "" })).map(drop)
    }

    pub(super) fn await_health(&mut self) -> Checked {
        if self.model.cluster.nodes == 1 || self.suspended.is_some() {
            return Ok(());
        }
        let output = self.shell.run(&format!("klamm cluster wait --allow-downtime $at {TIMEOUT}"))?;
        if output.code == 0 {
            Ok(())
        } else {
            Err(Violation::new("the cluster does not become healthy", &output))
        }
    }

    pub(super) fn grow(&mut self) -> Checked {
        // New replicas of a tiered partition need its tier.
        if self.model.cluster.nodes > 1 || self.is_impaired() {
            return Ok(());
        }
        self.stop(1..=1, false)?;
        self.model.cluster.nodes = 3;
        self.start_all()?;
        (2..=3).try_for_each(|node| self.add_voter(node))?;
        self.await_health()?;
        self.replicate()?;
        self.klamm("configs set broker min.insync.replicas=2").map(drop)
    }

    fn replicate(&mut self) -> Checked {
        if self.klamm("topics list --internal")?.stdout.is_empty() {
            return Ok(());
        }
        self.shell.must(&format!(
            "klamm reassign plan --replication-factor 3 $at {TIMEOUT} | klamm reassign run - $at {TIMEOUT}"
        ))?;
        self.await_health()
    }

    pub(super) fn move_leaders(&mut self, node: usize) -> Checked {
        let cluster = &self.model.cluster;
        let topics =
            [cluster.topic_id.as_ref().map(|_| Topic::Events), cluster.table.as_ref().map(|_| Topic::Table)];
        let order = format!("{node},{},{}", node % 3 + 1, (node + 1) % 3 + 1);
        for topic in topics.into_iter().flatten().filter(|_| self.model.cluster.nodes > 1).collect::<Vec<_>>()
        {
            self.klamm(&format!("reassign run --execute {}:0={order}", name(topic)))?;
            let leads = format!("klamm topics describe {} --json $at | grep -q leader.:{node},", name(topic));
            self.shell.must(&format!("await $$ 'klamm cluster elect-leaders $at; {leads}'"))?;
        }
        self.await_health()
    }

    pub(super) fn suspend(&mut self, node: usize, aborts: bool) -> Checked {
        if self.model.cluster.nodes == 1 {
            return Ok(());
        }
        // The topics, and that of the transactions, get their three replicas first.
        self.create(Topic::Events)?;
        self.produce(Topic::Table, KEYS[0], false, Some(true))?;
        if aborts {
            self.begin_transaction(Topic::Table, KEYS[1])?;
        }
        self.await_health()?;
        self.shell.must(&format!("kill -STOP ${{pid[{node}]}}"))?;
        self.suspended = Some(node);
        self.await_fenced(node)?;
        if aborts { self.abort_transaction() } else { Ok(()) }
    }

    pub(super) fn resume(&mut self) -> Checked {
        let Some(node) = self.suspended.take() else { return Ok(()) };
        self.shell.must(&format!("kill -CONT ${{pid[{node}]}}"))?;
        // It would answer from the metadata that it had.
        self.await_health()?;
        self.set_bootstrap()?;
        self.move_leaders(node)
    }

    pub(super) fn restart(&mut self, node: usize, is_killed: bool, loses: Option<&str>) -> Checked {
        let node = node.min(self.model.cluster.nodes);
        self.stop(node..=node, is_killed)?;
        if !is_killed {
            self.check_directory(node)?;
        }
        if let Some(file) = loses {
            self.shell.must(&format!("rm -f node{node}/{file} node{node}/events-0/{file}"))?;
        }
        self.start(node..=node)?;
        self.await_health()
    }

    pub(super) fn lose_disk(&mut self, node: usize, others: Others) -> Checked {
        if self.model.cluster.nodes == 1 || self.is_impaired() {
            return Ok(());
        }
        self.put_back();
        self.create(Topic::Events)?;
        let other = node % 3 + 1;
        match others {
            Others::InSync => self.await_health()?,
            Others::Nowhere => self.klamm(&format!("reassign run --execute events:0={node}")).map(drop)?,
            Others::Behind => {
                self.klamm("configs set topic:events min.insync.replicas=1")?;
                self.klamm(&format!("reassign run --execute events:0={node},{other}"))?;
                self.await_health()?;
                self.stop(other..=other, false)?;
                self.suspended = Some(other);
                self.await_fenced(other)?;
                self.produce(Topic::Events, KEYS[0], false, None)?;
            }
        }
        self.settle()?;
        self.stop(node..=node, true)?;
        self.shell.must(&format!("rm -r node{node} node{node}.log"))?;
        if others != Others::InSync {
            self.note_loss();
        }
        if self.suspended.take().is_some() {
            self.set_bootstrap()?;
            self.start(other..=other)?;
        }
        self.start(node..=node)?;
        match others {
            Others::InSync => {}
            Others::Behind => self.elect_unclean(&self.events_on(other))?,
            Others::Nowhere => self.revive_partition(node)?,
        }
        self.await_health()?;
        self.replicate()
    }

    /// Does what the node's log advises for a partition whose only replica is lost.
    fn revive_partition(&mut self, node: usize) -> Checked {
        let log = self.shell.read(&format!("node{node}.log"));
        let advises_deletion = log.contains("topics delete") && !log.contains("elect-leaders");
        if self.model.cluster.tiering.is_none() || advises_deletion {
            return self.remove_topic();
        }
        self.elect_unclean(&Events::new())
    }

    /// The partition then has what is `on_disk` and what is in its tier.
    fn elect_unclean(&mut self, on_disk: &Events) -> Checked {
        let left = on_disk | &self.objects().published(&self.folder());
        self.model.cluster.served = &self.model.cluster.served & &left;
        self.note_reused_offsets();
        let elect = format!("klamm cluster elect-leaders events --unclean --execute $at {SHORT_TIMEOUT}");
        self.until("an unclean election gives the partition no leader", |world| {
            world.shell.query(&elect)?;
            Ok(world.describe()?["partitions"][0]["end_offset"].as_i64() >= Some(0))
        })?;
        self.shell.note(&elect);
        Ok(())
    }

    pub(super) fn lose_vote(&mut self, node: usize) -> Checked {
        if self.model.cluster.nodes == 1 || self.is_impaired() {
            return Ok(());
        }
        self.klamm(&format!("cluster remove-voter {node} --execute"))?;
        self.stop(node..=node, false)?;
        self.shell.must(&format!("rm node{node}/__cluster_metadata-0/*"))?;
        self.start(node..=node)?;
        self.add_voter(node)?;
        self.await_health()
    }

    fn add_voter(&mut self, node: usize) -> Checked {
        let caught_up = format!(r#"grep -q "node.:{node},.role.:.observer.*lag.:0,""#);
        self.shell.must(&format!("await $$ 'klamm cluster quorum --json $at | {caught_up}'"))?;
        self.klamm(&format!("cluster add-voter {node} --listener CONTROLLER={}", self.controller(node)))
            .map(drop)
    }

    /// Until then, clients may be sent to it.
    fn await_fenced(&mut self, node: usize) -> Checked {
        self.set_bootstrap()?;
        for other in self.responding() {
            let nodes = format!("klamm cluster nodes --json -b {} --timeout 1s", self.address(other));
            self.shell.must(&format!(r#"await $$ '{nodes} | grep -q "node.:{node},.*fenced.:true"'"#))?;
        }
        Ok(())
    }

    /// The cluster's log has lost records that a backup in its prefix may have.
    pub(super) fn note_reused_offsets(&mut self) {
        self.model.prefix_mut().has_rival_logs |= self.has_backup();
    }

    pub(super) fn destroy_cluster(&mut self) -> Checked {
        self.stop(self.nodes(), true)?;
        self.shell.must("rm -rf node[123]")?;
        self.note_loss();
        Ok(())
    }

    pub(super) fn lose_all_disks(&mut self) -> Checked {
        self.destroy_cluster()?;
        let Cluster { nodes, has_fixed_id, .. } = self.model.cluster;
        if self.model.cluster.is_held {
            self.model.expire_old();
        }
        self.model.cluster =
            Cluster { nodes, has_fixed_id, is_astray: true, is_stranger: true, ..Cluster::default() };
        self.start_all()?;
        self.outgrow_manifests()
    }

    /// Lets the metadata log pass the offsets that the manifests name, as it does in time.
    fn outgrow_manifests(&mut self) -> Checked {
        let (objects, start) = (self.objects(), self.model.prefix().key("tiered/"));
        let manifests = objects.keys(&start).filter(|key| is_manifest(key));
        let named =
            manifests.filter_map(|key| field(&objects.current[key], "metadata_offset").as_i64()).max();
        let quorum = self.klamm("cluster quorum --json")?.stdout;
        let voter: Value =
            serde_json::from_str(quorum.lines().next().unwrap_or_default()).unwrap_or_default();
        let lacking = named.unwrap_or(0) - voter["high_watermark"].as_i64().unwrap_or(0);
        if lacking >= 0 {
            self.klamm(&format!("topics create filler -r 1 -p {}", lacking + 1))?;
            self.klamm("topics delete filler --execute")?;
        }
        self.await_health()
    }

    pub(super) fn save_directories(&mut self) -> Checked {
        self.stop(self.nodes(), false)?;
        self.shell.must("rm -rf saved; mkdir saved; cp -a node[123] saved")?;
        self.saved = Some(self.model.cluster.clone());
        self.start_all()
    }

    pub(super) fn start_from_copy(&mut self) -> Checked {
        let Some(saved) = self.saved.take() else { return Ok(()) };
        self.destroy_cluster()?;
        self.shell.must("mv saved/* .")?;
        self.model.cluster = Cluster { is_astray: true, served: self.model.lasting(&saved.served), ..saved };
        let on_disks = self.nodes().flat_map(|node| self.events_on(node)).collect();
        self.model.owed.extend(&self.model.cluster.served & &on_disks);
        self.start_all()?;
        self.outgrow_manifests()
    }
}
