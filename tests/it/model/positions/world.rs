//! Runs the steps of a history of positions. The broker that is in use is always at `$live_address`.

use std::collections::BTreeSet;
use std::path::Path;

use super::steps::{Copy, Restore, Step};
use crate::model::check::Violation;
use crate::model::shell::{BACKGROUND, Output, Shell};
use crate::model::world::{SHORT_PERIODS, TIMEOUT};
use crate::support::ports::free_port;

const LIVE: &str = "-b $live_address";
/// A line that is shipped again is another record.
const RECORDS: &str = r"-f '%s %T\n'";
const LINES_PER_STEP: usize = 5;

type Checked = Result<(), Violation>;

pub struct World {
    pub shell: Shell,
    address: String,
    is_started: bool,
    lines: usize,
    /// Once there are such lines, the shipper filters.
    noise_lines: usize,
    rotations: usize,
    partitions: usize,
    /// Numbers the directories.
    clusters: usize,
    copy: Option<Copy>,
    /// What the cursor has printed.
    read: BTreeSet<String>,
    /// Whether the log has been replaced since the cursor's last run, and since the follower's start.
    is_cursor_stale: bool,
    is_follower_stale: bool,
    needs_longer_log: bool,
    /// Whether `--until` has given the pipe an earlier offset than it had.
    may_pipe_twice: bool,
    /// The lines that were ever erased, and those that no return to a copy can have brought back.
    erased: BTreeSet<usize>,
    gone: BTreeSet<usize>,
}

impl World {
    pub fn new(binary: &Path) -> Self {
        Self {
            shell: Shell::start(binary),
            address: format!("127.0.0.1:{}", free_port()),
            is_started: false,
            lines: 0,
            noise_lines: 0,
            rotations: 0,
            partitions: 1,
            clusters: 0,
            copy: None,
            read: BTreeSet::new(),
            is_cursor_stale: false,
            is_follower_stale: false,
            needs_longer_log: false,
            may_pipe_twice: false,
            erased: BTreeSet::new(),
            gone: BTreeSet::new(),
        }
    }

    pub fn step(&mut self, step: &Step) -> Checked {
        if !std::mem::replace(&mut self.is_started, true) {
            self.shell.must(": > app.log; : > done")?;
            self.serve("live", "data0")?;
            self.klamm(&format!("topics create lines piped -p 1 {LIVE}"))?;
            self.ship(LINES_PER_STEP, false)?;
            self.follow()?;
        }
        match *step {
            Step::Ship { rotates } => self.ship(LINES_PER_STEP, rotates),
            Step::ShipNoise { rotates } => {
                self.noise_lines += 1;
                self.ship(0, rotates)
            }
            Step::Read => self.read().and_then(|()| self.check_follower()),
            Step::Process => self.process(),
            Step::AddPartition => {
                self.partitions += 1;
                self.klamm(&format!("topics alter lines -p {} {LIVE}", self.partitions)).map(drop)
            }
            Step::Erase => self.erase(),
            Step::Copy(copy) => self.copy(copy),
            Step::GoBack(restore) => self.go_back(restore),
        }
    }

    fn klamm(&mut self, line: &str) -> Result<Output, Violation> {
        self.shell.must(&format!("klamm {line} {TIMEOUT}"))
    }

    fn serve(&mut self, name: &str, directory: &str) -> Checked {
        let address = if name == "live" { &self.address } else { "127.0.0.1:0" };
        self.shell.start_broker_at(
            name,
            directory,
            address,
            &format!("--set {}", SHORT_PERIODS.join(" --set ")),
        )
    }

    fn stop(&mut self, name: &str) -> Checked {
        self.shell.must(&format!("kill ${name}; wait ${name}")).map(drop)
    }

    fn follow(&mut self) -> Checked {
        self.is_follower_stale = false;
        let command = format!("klamm consume lines -u {RECORDS} {LIVE}");
        self.shell.must(&format!("{BACKGROUND} {command} > followed 2> follower.log & follower=$!")).map(drop)
    }

    /// The markers of a transaction follow its commit.
    fn await_markers(&mut self) -> Checked {
        self.shell.must(&format!("await $$ '! klamm transactions list {LIVE} | grep -qi prepare'")).map(drop)
    }

    fn values(&mut self, topic: &str) -> Result<(Vec<usize>, Output), Violation> {
        self.await_markers()?;
        let output = self.shell.query(&format!("klamm consume {topic} -e {LIVE} {TIMEOUT}"))?;
        let mut values: Vec<usize> = output.stdout.lines().filter_map(|line| line.parse().ok()).collect();
        if topic == "lines" && values.iter().any(|line| self.gone.contains(line)) {
            return Err(Violation::new("an erased line is in the topic", &output));
        }
        values.retain(|line| !self.erased.contains(line));
        values.sort_unstable();
        Ok((values, output))
    }

    fn erase(&mut self) -> Checked {
        // A reader recognizes another log by its last record, and so has to see it before that goes.
        if self.is_cursor_stale || self.is_follower_stale {
            self.ship(LINES_PER_STEP, false)?;
            self.read().and_then(|()| self.check_follower())?;
        }
        let (lines, _) = self.values("lines")?;
        let Some(first) = lines.iter().rev().take(2).min() else { return Ok(()) };
        self.stop("live")?;
        let directory = format!("data{}", self.clusters);
        self.shell.must(&format!("klamm erase lines --where '. >= {first}' -d {directory} --execute"))?;
        self.gone.extend(lines.iter().filter(|line| *line >= first));
        self.erased.extend(&self.gone);
        self.serve("live", &directory)
    }

    /// No copy is made while the shipper runs, so its positions always match and it has nothing to say.
    fn ship(&mut self, count: usize, rotates: bool) -> Checked {
        if rotates {
            self.rotations += 1;
            let date = 20_000_000 + self.rotations;
            self.shell.must(&format!("mv app.log app.log-{date}; gzip app.log-{date}"))?;
        }
        if count == 0 {
            self.shell.must(&format!("echo noise {} >> app.log", self.noise_lines))?;
        }
        self.shell.must(&format!("seq {} {} >> app.log", self.lines + 1, self.lines + count))?;
        self.lines += count;
        let filter = if self.noise_lines > 0 { "--grep '!noise'" } else { "" };
        let run =
            self.klamm(&format!("produce lines --resume app.log {filter} --partitioner round-robin {LIVE}"))?;
        let (values, output) = self.values("lines")?;
        if output.stdout.contains("noise") {
            return Err(Violation::new("a dropped line is in the topic", &run));
        }
        if !values.into_iter().eq((1..=self.lines).filter(|line| !self.erased.contains(line))) {
            return Err(Violation::new("a line is not in the topic once", &run).with(&output.stdout));
        }
        if run.stderr.is_empty() {
            Ok(())
        } else {
            Err(Violation::new("the shipper raises a false alarm", &run))
        }
    }

    fn read(&mut self) -> Checked {
        let line = format!("klamm consume lines -e --cursor cursor {RECORDS} {LIVE} {TIMEOUT}");
        let mut run = self.shell.run(&line)?;
        if std::mem::take(&mut self.is_cursor_stale) && run.code == 3 {
            self.read.extend(run.stdout.lines().map(str::to_owned));
            run = self.shell.run(&format!("echo > cursor; {line}"))?;
        }
        if run.code != 0 {
            return Err(Violation::new("the cursor raises a false alarm", &run));
        }
        self.read.extend(run.stdout.lines().map(str::to_owned));
        let all = self.shell.query(&format!("klamm consume lines -e {RECORDS} {LIVE} {TIMEOUT}"))?;
        match all.stdout.lines().find(|record| !self.read.contains(*record)) {
            Some(record) => Err(Violation::new("the cursor passes a record", &run).with(record)),
            None => Ok(()),
        }
    }

    /// It prints every record, or names an offset. It sees the change only with a record after its position.
    fn check_follower(&mut self) -> Checked {
        if std::mem::take(&mut self.needs_longer_log) {
            self.ship(2 * self.lines * self.partitions, false)?;
        }
        self.shell.must(&format!("klamm consume lines -e {RECORDS} {LIVE} {TIMEOUT} > all"))?;
        let is_complete = "! grep -qvxFf followed all";
        // A follower that starts during a shipper's transaction says so, and prints those records after the commit.
        let has_warned = r#"grep offset follower.log | grep -qv "open transaction""#;
        self.shell.run(&format!("await $follower '{is_complete} || {has_warned}'"))?;
        let stderr = self.shell.read("follower.log");
        if self.shell.query(has_warned)?.code == 0 && self.is_follower_stale {
            self.shell.run("kill $follower; wait $follower")?;
            return self.follow();
        }
        let complete = self.shell.query(&format!("{is_complete} && ! {has_warned}"))?;
        if complete.code == 0 {
            Ok(())
        } else {
            Err(Violation::new("the follower is wrong", &Output { stderr, ..complete }))
        }
    }

    fn process(&mut self) -> Checked {
        let (lines, _) = self.values("lines")?;
        let run = self.shell.must(&format!("klamm pipe lines piped -g pipe -e {LIVE} {TIMEOUT} -- cat"))?;
        let (mut piped, output) = self.values("piped")?;
        if self.may_pipe_twice {
            piped.dedup();
        }
        if piped != lines {
            return Err(Violation::new("the pipe has not written each line once", &run).with(&output.stdout));
        }
        let run = self.shell.must(&format!(
            "klamm work lines -g jobs -e --batch 500 {LIVE} {TIMEOUT} -- sh -c 'cat >> done'"
        ))?;
        let done: BTreeSet<usize> =
            self.shell.read("done").lines().filter_map(|line| line.parse().ok()).collect();
        if lines.iter().all(|line| done.contains(line)) {
            Ok(())
        } else {
            Err(Violation::new("a job is not done", &run))
        }
    }

    fn copy(&mut self, copy: Copy) -> Checked {
        if let Some(Copy::Mirror { .. }) = self.copy.replace(copy) {
            self.stop("standby")?;
        }
        self.await_markers()?;
        let topics = |is_named| if is_named { "lines piped" } else { "" };
        self.shell.must("rm -rf copy")?;
        match copy {
            Copy::Backup { is_named } => {
                self.klamm(&format!("backup copy {} --keep 1ms {LIVE}", topics(is_named)))?;
                self.shell.must("copied_ms=$(date +%s%3N)").map(drop)
            }
            Copy::Mirror { is_named } => {
                self.serve("standby", "copy")?;
                self.klamm(&format!(
                    "mirror run {} --once --from $live_address -b $standby_address",
                    topics(is_named)
                ))
                .map(drop)
            }
            Copy::Directory => {
                self.stop("live")?;
                self.shell.must(&format!("cp -a data{} copy", self.clusters))?;
                self.serve("live", &format!("data{}", self.clusters))
            }
        }
    }

    fn go_back(&mut self, restore: Restore) -> Checked {
        let Some(copy) = self.copy.take() else { return Ok(()) };
        self.gone.clear();
        self.is_cursor_stale = true;
        self.is_follower_stale = true;
        self.needs_longer_log = true;
        match (copy, restore) {
            (Copy::Backup { .. }, Restore::IntoSource) => self.restore_into_source("")?,
            (Copy::Backup { is_named }, Restore::Until) => {
                self.klamm(&format!("backup copy {} {LIVE}", if is_named { "lines piped" } else { "" }))?;
                self.may_pipe_twice = true;
                self.restore_into_source("--until $copied_ms --earlier-offsets")?;
            }
            (Copy::Backup { .. }, Restore::NewCluster | Restore::Produce) => {
                self.serve("standby", "restored")?;
                let flag = if restore == Restore::Produce { "--produce" } else { "" };
                self.klamm(&format!("restore copy {flag} --execute -b $standby_address"))?;
                self.stop("standby")?;
                self.switch_to("restored")?;
            }
            (Copy::Backup { .. }, Restore::Serve) => {
                self.klamm("backup copy --release")?;
                self.switch_to("copy")?;
            }
            (Copy::Mirror { .. }, _) => {
                self.klamm("mirror promote --force --execute -b $standby_address")?;
                self.stop("standby")?;
                self.switch_to("copy")?;
            }
            (Copy::Directory, _) => self.switch_to("copy")?,
        }
        let topic = self.klamm(&format!("topics describe lines --json {LIVE}"))?;
        self.partitions = topic.stdout.matches("\"partition\":").count();
        Ok(())
    }

    fn restore_into_source(&mut self, flags: &str) -> Checked {
        self.klamm(&format!("topics delete lines piped --execute {LIVE}"))?;
        self.klamm(&format!("restore copy lines piped {flags} --execute {LIVE}")).map(drop)
    }

    fn switch_to(&mut self, directory: &str) -> Checked {
        self.stop("live")?;
        self.clusters += 1;
        self.shell.must(&format!("mv {directory} data{}", self.clusters))?;
        self.serve("live", &format!("data{}", self.clusters))
    }
}
