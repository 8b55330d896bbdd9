//! The steps of a source whose events are in a tier.

use super::{Checked, LINES, SOURCE, World, lines_of};
use crate::model::check::Violation;
use crate::model::copies::steps::{TierEvent, Topic};
use crate::model::steps::KEYS;
use crate::model::world::TIMEOUT;
use crate::support::bucket::{Bucket, Fault};
use crate::support::eventually_blocking;

pub const BROKER_SETTINGS: [&str; 3] = [
    "klamm.tier.url=s3://b/tier",
    "remote.log.manager.task.interval.ms=100",
    "klamm.tier.delete.delay.ms=3000",
];

impl World {
    fn store(&self) -> &Bucket {
        &self.bucket.as_ref().unwrap().0
    }

    pub(super) fn turn_tiering_on(&mut self) -> Checked {
        self.klamm(&format!(
            "configs set topic:events remote.storage.enable=true local.retention.ms=1 {SOURCE}"
        ))
        .map(drop)
    }

    pub(super) fn change_tier(&mut self, event: TierEvent) -> Checked {
        if !self.has_tier || self.has_open_transaction {
            return Ok(());
        }
        self.produce(Topic::Events, KEYS[0], false, false)?;
        match event {
            TierEvent::Nothing => {}
            TierEvent::Kill => self.kill_source()?,
            TierEvent::Outage => {
                self.store().fail(|_| Some(Fault::Status(403, "AccessDenied")));
                self.produce(Topic::Events, KEYS[1], false, true)?;
                self.kill_source()?;
                self.produce(Topic::Events, KEYS[0], false, false)?;
                self.store().recover();
            }
            TierEvent::Sweep => self.delete_other_topic()?,
            TierEvent::TurnOff { waits } => self.turn_tiering_off_and_on(waits)?,
            TierEvent::Rebuild => self.rebuild()?,
        }
        self.check_tier()
    }

    fn kill_source(&mut self) -> Checked {
        self.shell.run("kill -9 $source; wait $source")?;
        self.start_broker("source", &self.source.defaults.clone())
    }

    fn await_all_remote(&mut self, topic: &str) -> Checked {
        let describe = format!("klamm topics describe {topic} --json {SOURCE} {TIMEOUT}");
        self.shell.must(&format!("await $source '{describe} | grep -q size_bytes.:0,'")).map(drop)
    }

    fn await_no_segments(&self, topic: &str) {
        let is_left =
            |key: &String| key.starts_with(&format!("tier/tiered/{topic}-")) && key.ends_with(".log");
        eventually_blocking("its segments leave the bucket", || !self.store().keys().iter().any(is_left));
    }

    fn delete_other_topic(&mut self) -> Checked {
        let settings = "--config remote.storage.enable=true --config local.retention.ms=1";
        self.klamm(&format!("topics create other -p 1 {settings} {SOURCE}"))?;
        self.shell.must(&format!("echo x | klamm produce other {SOURCE} {TIMEOUT}"))?;
        self.await_all_remote("other")?;
        self.klamm(&format!("topics delete other --execute {SOURCE}"))?;
        self.await_no_segments("other");
        Ok(())
    }

    fn turn_tiering_off_and_on(&mut self, waits: bool) -> Checked {
        let events = self.source.records.iter_mut().filter(|record| record.topic == Topic::Events);
        events.for_each(|record| record.may_be_deleted = true);
        let settings = "remote.storage.enable=false remote.log.delete.on.disable=true";
        self.klamm(&format!("configs set --execute topic:events {settings} {SOURCE}"))?;
        self.produce(Topic::Events, KEYS[1], false, false)?;
        if waits {
            self.await_no_segments("events");
        }
        self.turn_tiering_on()
    }

    fn rebuild(&mut self) -> Checked {
        self.await_all_remote("events")?;
        self.start_target("rebuilt")?;
        self.klamm("restore s3://b/tier --execute -b $rebuilt_address")?;
        self.await_retention("rebuilt")?;
        let (lines, output) = self.read("-b $rebuilt_address", Topic::Events)?;
        self.source.check_records(Topic::Events, &lines).map_err(|kind| Violation::new(kind, &output))?;
        self.check_settings("rebuilt", &self.source.clone())?;
        self.shell.must("kill $rebuilt; wait $rebuilt; rm -r rebuilt.data").map(drop)
    }

    /// Waits until the events are only in the tier, and reads them through the broker, its directory and the bucket.
    pub(super) fn check_tier(&mut self) -> Checked {
        if !self.has_tier || self.has_open_transaction {
            return Ok(());
        }
        self.await_all_remote("events")?;
        for place in [SOURCE, "-d source.data", "-d s3://b/tier"] {
            let output = self.shell.must(&format!("klamm consume events {LINES} {place}"))?;
            let lines = lines_of(&output);
            self.source.check_records(Topic::Events, &lines).map_err(|kind| Violation::new(kind, &output))?;
            // Otherwise records may expire between two readers.
            if !self.source.may_have_deleted() {
                self.check_other_readers("events", &lines, place)?;
                self.check_lookup_by_time(place)?;
            }
        }
        self.shell.must("klamm verify s3://b/tier source.data").map(drop)
    }

    /// No recent record may precede the offset that the lookup finds.
    fn check_lookup_by_time(&mut self, place: &str) -> Checked {
        let all = self.shell.must(&format!(r"klamm consume events -e -f '%T %o\n' {place}"))?;
        let yesterday_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() - 86_400_000;
        let is_recent = |(time_ms, _): &(&str, &str)| time_ms.parse::<u128>().unwrap() > yesterday_ms;
        let first = all.stdout.lines().filter_map(|line| line.split_once(' ')).find(is_recent);
        let found = self.shell.must(&format!("klamm consume events -e -c 1 --since 1d -f %o {place}"))?;
        if found.stdout != first.map_or("", |(_, offset)| offset) {
            return Err(Violation::new("a lookup by time misses the first recent record", &found));
        }
        Ok(())
    }
}
