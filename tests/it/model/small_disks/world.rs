//! Runs the steps on real file systems, and knows each record by its number.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::super::check::Violation;
use super::super::shell::{Output, Shell};
use super::steps::{INODES, Limit, Step, Topic};
use crate::support::preload;

/// Lines of 1 KiB, each with its key and its number.
const LINES: &str =
    r#"lines() { seq $1 $2 | awk -v keys=$3 '{ printf "%d:%d %01010d\n", $1 % keys, $1, 0 }'; }"#;
const NAMES_THE_SPACE: [&str; 2] = ["of free space; free another", "inodes"];
/// What the lock file takes of the disk that a quota seems to be.
const PREALLOCATED_MIB: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    RecordsRejected,
    Compacted,
    CompactionWaits,
    Moved,
    MoveCanceled,
    Erased,
    EraseRefused,
    Repaired,
    RepairRefused,
    BackupRefused,
    LogWaits,
}

impl Effect {
    pub const ALL: [Self; 11] = [
        Self::RecordsRejected,
        Self::Compacted,
        Self::CompactionWaits,
        Self::Moved,
        Self::MoveCanceled,
        Self::Erased,
        Self::EraseRefused,
        Self::Repaired,
        Self::RepairRefused,
        Self::BackupRefused,
        Self::LogWaits,
    ];
}

#[derive(Default)]
struct Records {
    /// The numbers up to it have been sent.
    sent: u64,
    acknowledged: BTreeSet<u64>,
    erased: BTreeSet<u64>,
}

pub struct World {
    pub shell: Shell,
    pub effects: BTreeSet<Effect>,
    dirs: Vec<&'static str>,
    segment_mib: u64,
    limit: Limit,
    /// They are named `added1` and so on.
    added_topics: usize,
    is_served: bool,
    topics: BTreeMap<Topic, Records>,
}

fn require(holds: bool, kind: &'static str, output: &Output) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation::new(kind, output)) }
}

impl World {
    /// `None` if this machine mounts no disk.
    pub fn new(binary: &Path) -> Option<Self> {
        let mut shell = Shell::with_small_disk(binary, "model::small_disks")?;
        shell.must(LINES).unwrap();
        let (effects, topics) = Default::default();
        Some(Self {
            shell,
            effects,
            dirs: Vec::new(),
            segment_mib: 0,
            limit: Limit::Size,
            added_topics: 0,
            is_served: false,
            topics,
        })
    }

    pub fn step(&mut self, step: &Step) -> Result<(), Violation> {
        let exists = |topic| self.topics.contains_key(&topic);
        match *step {
            Step::Mount { mib, second_mib, segment_mib, limit } if self.dirs.is_empty() => {
                self.segment_mib = segment_mib;
                self.set_limit(limit)?;
                self.mount("one/data", mib)?;
                second_mib.map_or(Ok(()), |mib| self.mount("two/data", mib))?;
            }
            _ if self.dirs.is_empty() => return Ok(()),
            Step::Produce { topic, mib } => self.produce(topic, mib)?,
            // The first start needs some.
            Step::TakeInodes if self.has_inode_limit() && !self.topics.is_empty() => self.take_inodes()?,
            Step::FreeInodes => drop(self.shell.must("rm -f one/other.*")?),
            Step::AddTopic { partitions } => self.add_topic(partitions)?,
            Step::WriteAddedTopics => self.write_added_topics()?,
            Step::DeleteAddedTopics => self.delete_added_topics()?,
            Step::Verify if !self.topics.is_empty() => {
                self.stop("TERM")?;
                let output = self.shell.run(&format!("klamm verify {}", self.dirs.join(" ")))?;
                require(output.code == 0, "a healthy directory is called damaged", &output)?;
            }
            Step::Serve => self.serve()?,
            Step::Stop(signal) => self.stop(signal)?,
            Step::AwaitCompaction => drop(self.shell.must("await $broker 'grep -q cleaned: broker.log'")?),
            Step::Move(topic) if exists(topic) && self.dirs.len() > 1 => self.move_away(topic)?,
            Step::Erase(topic) if exists(topic) => self.erase(topic)?,
            Step::Repair { topic, has_copy } if exists(topic) => self.repair(topic, has_copy)?,
            Step::Backup if !self.topics.is_empty() => self.back_up()?,
            Step::Delete(topic) if exists(topic) => {
                let target = self.target()?;
                self.shell.must(&format!("klamm topics delete {topic:?} --execute {target}"))?;
                self.topics.remove(&topic);
            }
            _ => return Ok(()),
        }
        self.check()
    }

    fn is_quota(&self) -> bool {
        matches!(self.limit, Limit::Quota | Limit::QuotaAndInodes)
    }

    fn has_inode_limit(&self) -> bool {
        matches!(self.limit, Limit::SizeAndInodes | Limit::QuotaAndInodes)
    }

    fn set_limit(&mut self, limit: Limit) -> Result<(), Violation> {
        self.limit = limit;
        if self.is_quota() {
            preload::library(&self.shell.path(""), include_str!("quota.c"));
            self.shell
                .note("cc -shared -fPIC -o preloaded.so \"$OLDPWD/tests/it/model/small_disks/quota.c\"");
            self.shell.must("export LD_PRELOAD=$PWD/preloaded.so")?;
        }
        Ok(())
    }

    fn take_inodes(&mut self) -> Result<(), Violation> {
        self.shell.must(&format!(
            "for _ in $(seq {INODES}); do mktemp -p one other.XXXXXX || break; done &> /dev/null"
        ))?;
        if !self.is_served {
            // A broker's second run keeps one more producer snapshot of its metadata log, and would have no inode to end clean.
            self.shell
                .must("test -e one/data/.klamm_cleanshutdown || rm -f $(ls one/other.* | head -n 1)")?;
        }
        Ok(())
    }

    fn add_topic(&mut self, partitions: u32) -> Result<(), Violation> {
        let target = self.target()?;
        self.added_topics += 1;
        let name = format!("added{}", self.added_topics);
        self.shell.must(&format!("klamm topics create {name} --partitions {partitions} {target}"))?;
        let output =
            self.shell.run(&format!("echo a > input; klamm produce {name} -p 0 {target} < input"))?;
        require(
            output.code == 0 || output.stderr.contains("the disk is full"),
            "a command fails without a reason",
            &output,
        )
    }

    fn write_added_topics(&mut self) -> Result<(), Violation> {
        let target = self.target()?;
        for number in 1..=self.added_topics {
            let produce = format!("echo b | klamm produce added{number} -p 0 --wait {target}");
            self.shell.must(&format!("{produce} && klamm consume added{number} -e {target} | grep b"))?;
        }
        Ok(())
    }

    fn delete_added_topics(&mut self) -> Result<(), Violation> {
        for number in 1..=std::mem::take(&mut self.added_topics) {
            let target = self.target()?;
            self.shell.must(&format!("klamm topics delete added{number} --execute {target}"))?;
        }
        Ok(())
    }

    fn mount(&mut self, dir: &'static str, mib: u64) -> Result<(), Violation> {
        let mib = if self.is_quota() { mib + PREALLOCATED_MIB } else { mib };
        let inodes = if self.has_inode_limit() { format!(",nr_inodes={INODES}") } else { String::new() };
        self.dirs.push(dir);
        let disk = dir.trim_end_matches("/data");
        self.shell
            .must(&format!("mkdir {disk} && mount -t tmpfs -o size={mib}m{inodes} {disk} {disk}"))
            .map(drop)
    }

    fn all_dirs(&self) -> String {
        self.dirs.join(" -d ")
    }

    /// The flag of a command that writes.
    fn target(&mut self) -> Result<&'static str, Violation> {
        if self.dirs.len() > 1 {
            self.serve()?;
        }
        Ok(if self.is_served { "-b $broker_address" } else { "-d one/data" })
    }

    fn serve(&mut self) -> Result<(), Violation> {
        if std::mem::replace(&mut self.is_served, true) {
            return Ok(());
        }
        self.shell.start_broker("broker", &self.all_dirs(), "--set log.cleaner.backoff.ms=10")
    }

    fn stop(&mut self, signal: &str) -> Result<(), Violation> {
        if !std::mem::take(&mut self.is_served) {
            return Ok(());
        }
        let output = self.shell.run(&format!("kill -{signal} $broker; wait $broker"))?;
        let output = Output { stderr: self.shell.read("broker.log"), ..output };
        require(output.code == if signal == "KILL" { 137 } else { 0 }, "the node has ended", &output)?;
        self.check_messages(&output)
    }

    fn produce(&mut self, topic: Topic, mib: u64) -> Result<(), Violation> {
        let target = self.target()?;
        if !self.topics.contains_key(&topic) {
            let policy = if topic == Topic::Plain { "delete" } else { "compact" };
            let settings =
                format!("--config cleanup.policy={policy} --config segment.bytes={}MiB", self.segment_mib);
            self.shell.must(&format!("klamm topics create {topic:?} {settings} {target}"))?;
        }
        let records = self.topics.entry(topic).or_default();
        let first = records.sent + 1;
        records.sent += mib << 10;
        let lines = format!("lines {first} {} {}", records.sent, topic.keys());
        let output =
            self.shell.run(&format!("{lines} > input; klamm produce {topic:?} -K : {target} < input"))?;
        let mut count = mib << 10;
        if output.code != 0 {
            require(output.stderr.contains("the disk is full"), "a command fails without a reason", &output)?;
            self.effects.insert(Effect::RecordsRejected);
            let after = output.stderr.split_once("written up to line ").map_or("0", |(_, after)| after);
            count = after.split(' ').next().unwrap().parse().unwrap();
        }
        records.acknowledged.extend(first..first + count);
        Ok(())
    }

    /// Runs a command that succeeds or names the space. Returns whether it has succeeded.
    fn attempt(&mut self, line: &str, [done, refused]: [Effect; 2]) -> Result<bool, Violation> {
        let mut output = self.shell.run(line)?;
        if output.stderr.contains("see the log of broker") {
            output.stderr += &self.shell.read("broker.log");
        }
        let is_refused =
            output.code == 1 && NAMES_THE_SPACE.iter().any(|words| output.stderr.contains(words));
        require(output.code == 0 || is_refused, "a command fails without naming the space", &output)?;
        self.effects.insert(if is_refused { refused } else { done });
        let drafts = self.shell.query("find */data -name '*.log.tmp' -o -name '*-future'")?;
        require(drafts.stdout.is_empty(), "a partial copy stays", &drafts)?;
        Ok(!is_refused)
    }

    fn move_away(&mut self, topic: Topic) -> Result<(), Violation> {
        let target = self.target()?;
        let other = format!("$(test -d one/data/{topic:?}-0 && echo two || echo one)/data");
        let awaited = "await $broker '! ls -d */data/*-future || grep offline broker.log' &> /dev/null";
        let line = format!(
            "(klamm log-dirs move {topic:?}:0=$PWD/{other} {target}; code=$?; {awaited}; exit $code)"
        );
        self.attempt(&line, [Effect::Moved, Effect::MoveCanceled]).map(drop)
    }

    /// Erases the first record that the topic still has.
    fn erase(&mut self, topic: Topic) -> Result<(), Violation> {
        self.stop("TERM")?;
        let Some(&number) = self.read(topic)?.0.first() else { return Ok(()) };
        // It fails beside what a repair has saved.
        self.shell.must("rm -f */data/*/*.kept")?;
        let line = format!("klamm erase {topic:?} --grep '^{number} ' --execute -d {}", self.all_dirs());
        if self.attempt(&line, [Effect::Erased, Effect::EraseRefused])? {
            self.topics.entry(topic).or_default().erased.insert(number);
        }
        Ok(())
    }

    fn repair(&mut self, topic: Topic, has_copy: bool) -> Result<(), Violation> {
        self.serve()?;
        self.stop("TERM")?;
        let (before, _) = self.read(topic)?;
        let segment = format!("segment=$(find */data/{topic:?}-0 -name '*.log' -size +1 | sort | head -n 1)");
        if self.shell.run(&format!("{segment}; test -n \"$segment\""))?.code != 0 {
            return Ok(());
        }
        self.shell
            .must(&format!("rm -rf safe; klamm backup safe -d {}; cp $segment intact", self.all_dirs()))?;
        self.shell.must("printf X | dd of=$segment bs=1 seek=500 conv=notrunc")?;
        let from = if has_copy { "--from safe" } else { "" };
        let line = format!("klamm verify --repair {} {from}", self.dirs.join(" "));
        if !self.attempt(&line, [Effect::Repaired, Effect::RepairRefused])? {
            return self
                .shell
                .must("dd if=intact of=$segment bs=1 skip=500 seek=500 count=1 conv=notrunc")
                .map(drop);
        }
        if !has_copy {
            // The damaged batch is the first, and has at most 1 MiB.
            let (after, _) = self.read(topic)?;
            let lost = before.iter().take(1 << 10).filter(|number| after.binary_search(number).is_err());
            self.topics.entry(topic).or_default().erased.extend(lost);
        }
        Ok(())
    }

    fn back_up(&mut self) -> Result<(), Violation> {
        let output = self.shell.run(&format!("klamm backup one/safe -d {}", self.all_dirs()))?;
        // Exit code 3 is for the batches that a repair has given up.
        if output.code == 1 {
            require(
                output.stderr.contains("make room"),
                "a command fails without naming the space",
                &output,
            )?;
            self.effects.insert(Effect::BackupRefused);
        }
        self.shell.must("rm -rf one/safe").map(drop)
    }

    /// The numbers of the records, in their order.
    fn read(&mut self, topic: Topic) -> Result<(Vec<u64>, Output), Violation> {
        let consume = format!("klamm consume {topic:?} -e -d {}", self.all_dirs());
        let output = self.shell.query(&format!("(set -o pipefail; {consume} | cut -d ' ' -f 1)"))?;
        require(output.code == 0, "a topic cannot be read", &output)?;
        Ok((output.stdout.lines().map(|line| line.parse().unwrap()).collect(), output))
    }

    fn check_messages(&mut self, output: &Output) -> Result<(), Violation> {
        let failures = ["No space left", "Disk quota exceeded", "taken offline"];
        let has_failed = failures.iter().any(|words| output.stderr.contains(words));
        if output.stderr.contains("the new log of") {
            self.effects.insert(Effect::LogWaits);
        }
        if output.stderr.contains("compaction waits for space") {
            self.effects.insert(Effect::CompactionWaits);
        }
        require(!has_failed, "klamm has filled the disk", output)
    }

    fn check(&mut self) -> Result<(), Violation> {
        let is_alive = self.shell.query(if self.is_served { "kill -0 $broker" } else { "true" })?;
        let stderr = self.shell.take_messages() + &self.shell.read("broker.log");
        let output = Output { stderr, ..is_alive };
        self.check_messages(&output)?;
        require(output.code == 0, "the node has ended", &output)?;
        Vec::from_iter(self.topics.keys().copied())
            .into_iter()
            .try_for_each(|topic| self.check_records(topic))
    }

    fn check_records(&mut self, topic: Topic) -> Result<(), Violation> {
        let (found, output) = self.read(topic)?;
        require(found.is_sorted_by(|one, next| one < next), "records are doubled or reordered", &output)?;
        let Records { acknowledged, erased, .. } = &self.topics[&topic];
        require(!found.iter().any(|number| erased.contains(number)), "an erased record is back", &output)?;
        // The latest record of each key may have replaced the earlier ones.
        let mut latest = BTreeMap::new();
        for number in found.iter().chain(erased) {
            let of_key: &mut u64 = latest.entry(number % topic.keys()).or_default();
            *of_key = (*number).max(*of_key);
        }
        let is_lost = |number: &&u64| latest.get(&(*number % topic.keys())) < Some(*number);
        if let Some(number) = acknowledged.iter().find(is_lost) {
            return Err(Violation::new("an acknowledged record is lost", &output)
                .with(&format!("{topic:?} {number}")));
        }
        if found.len() + erased.len() < acknowledged.len() {
            self.effects.insert(Effect::Compacted);
        }
        Ok(())
    }
}
