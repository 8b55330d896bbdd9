//! Runs the program, its pipe, and the faults around them.

use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::lines::compare;
use super::steps::{Format, Pipeline, Step, Target};
use crate::model::check::Violation;
use crate::model::shell::{BACKGROUND, Output, Shell};
use crate::support::eventually_blocking;
use crate::support::ports::free_port;

/// The program runs the commands on its input. On a signal, it takes a moment to shut down, and logs that.
const PROGRAM: &str = r#"cat > app << 'END'
log() { printf '%s\n' "$1" >> app.log; printf '%s\n' "$1"; }
lines() { seq -f "{\"t\":\"$(date -Iseconds -d "${2:-now}")\",\"clock\":\"$2\",\"n\":\"$BASHPID-$step-$i-%.0f\"}" "$1"; }
trap 'step=last; sleep 0.3; log "$(lines 3)"; touch saved; exit' INT TERM HUP
echo $$ > app.pid
while read -r step command; do eval "$command"; echo > "done.$step"; done
END
mkfifo commands other; mkdir -p disk"#;

/// For a message, or for lines to arrive. It is below the default delivery timeout, after which any version says something.
const PATIENCE: Duration = Duration::from_secs(45);

pub struct World {
    pub shell: Shell,
    has_small_disk: bool,
    address: String,
    pipeline: Option<Pipeline>,
    has_other_writer: bool,
    /// Whether the topic has rejected the time of a line.
    has_future_time: bool,
    /// How many pipelines have been started, and how many commands they have got.
    runs: u32,
    commands: u32,
}

impl World {
    pub fn new(binary: &Path) -> Self {
        let shell = Shell::with_small_disk(binary, "the full disks of model::programs");
        let has_small_disk = shell.is_some();
        let mut shell = shell.unwrap_or_else(|| Shell::start(binary));
        shell.must(PROGRAM).unwrap();
        let address = format!("127.0.0.1:{}", free_port());
        Self {
            shell,
            has_small_disk,
            address,
            pipeline: None,
            has_other_writer: false,
            has_future_time: false,
            runs: 0,
            commands: 0,
        }
    }

    pub fn step(&mut self, step: &Step) -> Result<(), Violation> {
        let Some(pipeline) = self.pipeline else {
            return if let Step::Start(pipeline) = step { self.start(*pipeline) } else { Ok(()) };
        };
        match *step {
            Step::Burst(count) => self.burst(count),
            Step::Pause(tenths) => self.tell(&format!("sleep 0.{tenths}")),
            Step::StackTrace => {
                self.tell(r#"log "$(lines 1; echo "panic: $step"; seq -f "  at f$step:%.0f" 12)""#)
            }
            Step::WrongClock(by) => {
                self.has_future_time |= by.starts_with('+') && pipeline.format != Format::Plain;
                self.tell(&format!(r#"log "$(i=a lines 40; lines 1 "{by}"; i=b lines 40)""#))
            }
            Step::Settle => self.settle(),
            Step::FullDisk { lines, hands_over }
                if self.has_small_disk
                    && (pipeline.waits || pipeline.target != Target::BrokerWithShortTimeout) =>
            {
                self.fill_disk(lines, hands_over)
            }
            Step::Outage { signal, is_long } if self.has_broker() => {
                self.outage(signal, is_long && pipeline.target == Target::BrokerWithShortTimeout)
            }
            Step::OtherWriterExits { is_killed } => self.end_other_writer(is_killed),
            Step::SignalGroup(signal) => self.signal_group(signal),
            Step::SignalKlamm(signal) => self.signal_klamm(signal),
            Step::Exit => self.conclude("true", None),
            _ => Ok(()),
        }
    }

    fn has_broker(&self) -> bool {
        self.pipeline.is_some_and(|it| matches!(it.target, Target::Broker | Target::BrokerWithShortTimeout))
    }

    fn start_broker(&mut self) -> Result<(), Violation> {
        self.shell.start_broker_at("broker", "disk/data", &self.address, "")
    }

    fn start(&mut self, mut pipeline: Pipeline) -> Result<(), Violation> {
        // A message names only the first line of a dropped record.
        if (pipeline.target, pipeline.format) == (Target::BrokerWithShortTimeout, Format::Joined) {
            pipeline.format = Format::Pattern;
        }
        self.pipeline = Some(pipeline);
        self.runs += 1;
        if self.has_broker() {
            self.start_broker()?;
        }
        self.has_other_writer = pipeline.target == Target::HeldDirectory;
        if self.has_other_writer {
            let other = "klamm produce other --report -d disk/data < other > other.out 2> other.log";
            self.shell.must(&format!("rm -f other.out; {BACKGROUND} {other} & other=$!"))?;
            self.shell.must("exec 4> other; echo >&4; await $other '[ -s other.out ]'")?;
        }
        let (run, flags) = (self.runs, self.flags(pipeline));
        // With job control, the pipeline is a process group.
        self.shell.must(&format!(
            "rm -f app.log saved; set -m\n{BACKGROUND} bash app < commands | \
             {BACKGROUND} klamm produce t{run} {flags} 2> klamm.log & writer=$!\nset +m; exec 3<> commands"
        ))?;
        self.burst(2)?;
        self.shell
            .must(&format!("await $writer 'klamm consume t{run} -e -d disk/data | grep -q .'"))
            .map(drop)
    }

    fn flags(&self, Pipeline { target, format, waits, compresses }: Pipeline) -> String {
        let target = match target {
            Target::Directory | Target::HeldDirectory => "-d disk/data".to_owned(),
            Target::Broker => format!("-b {}", self.address),
            Target::BrokerWithShortTimeout => format!("-b {} -X delivery.timeout.ms=4000", self.address),
        };
        let format = match format {
            Format::Plain => "",
            Format::StrictJson => "--timestamp-field .t",
            Format::Json => "--timestamp-field .t --parse json",
            Format::Pattern => r#"--timestamp-field .t --parse '"t":"(?<t>[^"]+)'"#,
            Format::Joined => r#"--timestamp-field .t --parse '"t":"(?<t>[^"]+).*$' --record-start '^[{]'"#,
        };
        [&*target, format, if waits { "--wait" } else { "" }, if compresses { "-z zstd" } else { "" }]
            .join(" ")
    }

    /// Has the program run a command.
    fn tell(&mut self, command: &str) -> Result<(), Violation> {
        self.commands += 1;
        let step = self.commands;
        let told =
            self.shell.run(&format!("echo '{step} {command}' >&3; await $writer '[ -e done.{step} ]'"))?;
        self.require(told.code == 0, "klamm has exited under a running program")
    }

    fn burst(&mut self, count: usize) -> Result<(), Violation> {
        self.tell(&format!(r#"log "$(lines {count})""#))
    }

    fn require(&self, holds: bool, kind: &'static str) -> Result<(), Violation> {
        let output = || Output { code: 0, stdout: String::new(), stderr: self.shell.read("klamm.log") };
        if holds { Ok(()) } else { Err(Violation::new(kind, &output())) }
    }

    /// Waits until `holds`, while klamm runs.
    fn wait_until(
        &mut self,
        kind: &'static str,
        mut holds: impl FnMut(&mut Self) -> Result<bool, Violation>,
    ) -> Result<(), Violation> {
        let began = Instant::now();
        eventually_blocking(kind, || match holds(self) {
            Ok(false) if self.shell.query("kill -0 $writer").is_ok_and(|it| it.code != 0) => {
                Some(self.require(false, "klamm has exited under a running program"))
            }
            Ok(false) if began.elapsed() < PATIENCE => None,
            outcome => Some(outcome.and_then(|holds| self.require(holds, kind))),
        })
    }

    /// Waits until the last message about an outage has `words`.
    fn wait_for_state(&mut self, words: &str, kind: &'static str) -> Result<(), Violation> {
        self.shell.note(&format!(
            "await $writer \"grep -E 'waiting for|continuing' klamm.log | tail -n 1 | grep -q '{words}'\""
        ));
        self.wait_until(kind, |world| {
            let log = world.shell.read("klamm.log");
            let last = log.lines().rfind(|line| line.contains("waiting for") || line.contains("continuing"));
            Ok(last.is_some_and(|line| line.contains(words)))
        })
    }

    /// How many lines are missing and reported; `None` if others are missing too.
    fn missing_lines(&mut self) -> Result<Option<usize>, Violation> {
        let topic = self.shell.query(&format!("klamm consume t{} -e -d disk/data", self.runs))?.stdout;
        compare(self.pipeline.unwrap(), &self.shell.read("app.log"), &topic, &self.shell.read("klamm.log"))
            .or_else(|kind| self.require(false, kind).map(|()| None))
    }

    fn settle(&mut self) -> Result<(), Violation> {
        self.wait_until("missing lines are not reported while klamm runs", |world| {
            Ok(world.missing_lines()?.is_some())
        })
    }

    fn fill_disk(&mut self, lines: usize, hands_over: bool) -> Result<(), Violation> {
        let before = self.shell.read("klamm.log").len();
        self.shell.run("cat /dev/zero > disk/filler")?;
        self.burst(lines)?;
        // The first lines may still fit into the reserve.
        self.tell(r#"sleep 0.1; log "$(lines 100)""#)?;
        self.wait_for_state("waiting for", "a full disk is not reported")?;
        if hands_over {
            self.end_other_writer(false)?;
        }
        self.shell.must("rm disk/filler")?;
        self.wait_for_state("continuing", "the end of a wait is not reported")?;
        let said = self.shell.read("klamm.log").split_off(before);
        self.require(
            said.matches("full").count() <= 1 && !said.contains("No space"),
            "a full disk gets several messages",
        )
    }

    fn outage(&mut self, signal: &str, is_long: bool) -> Result<(), Violation> {
        self.shell.run(&format!("kill -{signal} $broker; wait $broker"))?;
        self.tell(r#"for i in {1..25}; do log "$(lines 1)"; sleep 0.01; done"#)?;
        match self.pipeline {
            Some(Pipeline { waits: true, .. }) if is_long => self.tell("sleep 5")?,
            _ if is_long => self.settle()?,
            _ => {}
        }
        self.wait_for_state("waiting for", "an outage is not reported")?;
        self.start_broker()?;
        self.burst(2)?;
        self.wait_for_state("continuing", "the end of a wait is not reported")
    }

    fn end_other_writer(&mut self, is_killed: bool) -> Result<(), Violation> {
        match std::mem::take(&mut self.has_other_writer) {
            true if is_killed => self.shell.run("kill -9 $other; exec 4>&-; wait $other").map(drop),
            true => self.shell.must("exec 4>&-; wait $other || ! cat other.log").map(drop),
            false => Ok(()),
        }
    }

    fn signal_group(&mut self, signal: &str) -> Result<(), Violation> {
        self.conclude(&format!("kill -{signal} -- -$(< app.pid); await $(< app.pid) false"), Some(130))?;
        self.require(self.shell.path("saved").exists(), "the program dies during its shutdown")
    }

    /// The program goes on, and outlasts klamm.
    fn signal_klamm(&mut self, signal: &str) -> Result<(), Violation> {
        self.shell.must(&format!("kill -{signal} $writer"))?;
        self.burst(5)?;
        self.conclude("await $writer false", Some(130))?;
        self.require(self.shell.read("klamm.log").contains("--drain"), "klamm leaves an open pipe in silence")
    }

    /// Ends the pipeline with `line`. Without a `code`, the exit code tells whether lines have failed.
    fn conclude(&mut self, line: &str, code: Option<i32>) -> Result<(), Violation> {
        let ended = self.shell.run(&format!("{line}; exec 3>&-; wait $writer"))?;
        let missing = self.missing_lines()?;
        self.require(missing.is_some(), "lines are missing and not reported")?;
        let has_failed = std::mem::take(&mut self.has_future_time)
            || missing != Some(0)
            || self.shell.read("klamm.log").contains("may still have been written");
        self.require(ended.code == code.unwrap_or(has_failed.into()), "the exit code is wrong")?;
        self.end_other_writer(false)?;
        if self.has_broker() {
            self.shell.must("kill $broker; wait $broker")?;
        }
        self.pipeline = None;
        self.shell.must("klamm verify disk/data").map(drop)
    }
}

impl Drop for World {
    /// The pipeline is outside the shell's process group.
    fn drop(&mut self) {
        if let (Some(_), Ok(group)) = (self.pipeline, self.shell.read("app.pid").trim().parse()) {
            let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
        }
    }
}
