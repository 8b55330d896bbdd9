//! Plays the program, runs the shipper, and knows every line that was written.

use std::collections::BTreeMap;
use std::path::Path;

use super::steps::{Compression, Flags, Scheme, Step, Voice};
use crate::model::check::Violation;
use crate::model::shell::{Output, Shell};

const KEPT_FILES: usize = 3;
/// Without the right to change its host name, the shipper stays on this one.
const AS_HOST: &str = r#"as() { if unshare -ru true 2> /dev/null; then unshare -ru sh -c 'hostname $0; exec "$@"' "$@"; else shift; "$@"; fi; }"#;
/// A file's time is that of the clock's last tick. Rotations that follow each other faster are not realistic.
const NEXT_TICK: &str = "touch tick; until touch tock; [ tock -nt tick ]; do :; done";

/// See [`World::outcomes`].
const FILTERS: &str = r#"--grep '![05]$' -R --where 'endswith("1") | not' --jq 'if endswith(" 2") then error
    elif endswith("3") then empty elif endswith("4") then ascii_upcase, "\(.) again" else sub("line"; "masked") end'"#;
const FAILURE: &str = "'--jq' failed";

type Checked = Result<(), Violation>;

/// What one file has got, under whichever name.
#[derive(Default)]
struct LogFile {
    /// `None` once it is deleted.
    path: Option<String>,
    lines: Vec<String>,
    /// How many of them the first run has passed over.
    passed_over: usize,
    bytes: usize,
    /// Whether a run has followed its rotation.
    is_shipped: bool,
    /// How many runs have named it.
    named: usize,
}

pub struct World {
    pub shell: Shell,
    scheme: Scheme,
    voice: Voice,
    flags: Flags,
    /// How often a run has reported a [`FAILURE`].
    failures: usize,
    /// The last is being written.
    files: Vec<LogFile>,
    /// The rest of a line that has been cut.
    unwritten: Option<String>,
    arguments: String,
    host: usize,
    is_named: bool,
    /// Whether something has happened that the shipper cannot be sure about. Until then, a warning excuses nothing.
    is_in_doubt: bool,
    /// Whether the host or the volume has changed since the last run.
    has_moved: bool,
    /// A first run has left out rotated files, whose lines it does not count.
    has_left_out: bool,
}

impl World {
    pub fn new(binary: &Path, scheme: Scheme, voice: Voice, flags: Flags) -> Self {
        let argument = match scheme {
            Scheme::DatesStreamed => "'l/*.log*'",
            Scheme::Jobs => "'l/job-*.log'",
            Scheme::Link => "l/now",
            Scheme::Release => "l/now/app.log",
            Scheme::Svlogd => "l/current",
            Scheme::SecondProgram => "'l/app*.log'",
            Scheme::LogbackMatched => "'l/app.log*'",
            Scheme::LogbackUnknown => "'l/app*'",
            _ => "l/app.log",
        };
        Self {
            shell: Shell::start(binary),
            scheme,
            voice,
            flags,
            failures: 0,
            files: Vec::new(),
            unwritten: None,
            arguments: argument.to_owned(),
            host: 0,
            is_named: false,
            // A file that is truncated and begins as before looks like one that is still to be truncated, and equal files that
            // have all been replaced look like a copied volume.
            is_in_doubt: matches!(
                scheme,
                Scheme::CopyTruncate | Scheme::CopyTruncateCompressed | Scheme::NumbersStreamed
            ) && voice != Voice::Unique,
            has_moved: false,
            has_left_out: false,
        }
    }

    pub fn start(&mut self) -> Checked {
        self.shell.must(&format!("mkdir l; {AS_HOST}"))?;
        if self.scheme == Scheme::SecondProgram {
            self.shell.must("echo other > l/app.log")?;
            let path = Some("l/app.log".to_owned());
            self.files.push(LogFile { path, lines: vec!["other".to_owned()], ..LogFile::default() });
        }
        self.begin_file()?;
        if self.flags.begins_at_end {
            self.write(7, true)?;
            self.files.iter_mut().for_each(|file| file.passed_over = file.lines.len());
            // The line that is cut is sent whole.
            self.current().passed_over -= 1;
        }
        self.ship()
    }

    pub fn step(&mut self, step: &Step) -> Checked {
        // With both a new host and new inodes, nothing leads to a file that the arguments no longer name.
        let names_all = !matches!(
            self.scheme,
            Scheme::Link | Scheme::Release | Scheme::Log4j | Scheme::Svlogd | Scheme::DateFirst
        );
        if matches!(step, Step::NewHost | Step::CopyVolume { .. })
            && std::mem::replace(&mut self.has_moved, true)
            && !names_all
        {
            return Ok(());
        }
        match *step {
            Step::Program(..) => Ok(()),
            Step::Write { lines, is_cut } => self.write(lines, is_cut),
            Step::Rotate { cuts_to_size, compression } => self.rotate(cuts_to_size, compression),
            Step::Ship => self.ship(),
            // Another shipper's positions are sought only under the name of their log, which these files lose.
            Step::NewHost if self.scheme == Scheme::LogbackUnknown && !self.is_named => Ok(()),
            Step::NewHost => {
                self.host += 1;
                self.is_in_doubt |= !self.is_named;
                Ok(())
            }
            Step::NameShipper => {
                // It takes over the positions of its host.
                self.ship()?;
                self.is_named = true;
                self.ship()
            }
            // With the times, it would lose the only sign that the line is not finished.
            Step::CopyVolume { keeps_times: false }
                if self.scheme == Scheme::SecondProgram && self.unwritten.is_some() =>
            {
                Ok(())
            }
            Step::CopyVolume { keeps_times } => {
                self.is_in_doubt = true;
                if !keeps_times && self.scheme == Scheme::Log4j {
                    // As the manual says, a short file with another name and time is sent without a warning.
                    self.files.iter_mut().filter(|file| file.bytes < 1024).for_each(|file| file.named += 1);
                }
                let flags = if keeps_times { "-a" } else { "-rP" };
                self.shell.must(&format!("{NEXT_TICK}; cp {flags} l copy; rm -r l; mv copy l")).map(drop)
            }
        }
    }

    pub fn finish(&mut self) -> Checked {
        self.write(1, false)?;
        self.ship()
    }

    fn current(&mut self) -> &mut LogFile {
        self.files.last_mut().unwrap()
    }

    fn begin_file(&mut self) -> Checked {
        let number = self.files.len() + 10;
        let (path, then) = match self.scheme {
            Scheme::Jobs => (format!("l/job-{number}.log"), String::new()),
            Scheme::Link => {
                (format!("l/cdr202601{number}.txt"), format!("; ln -sfn cdr202601{number}.txt l/now"))
            }
            Scheme::Release => (format!("l/v{number}/app.log"), format!("; ln -sfn v{number} l/now")),
            Scheme::Svlogd => ("l/current".to_owned(), String::new()),
            Scheme::SecondProgram => ("l/app.2.log".to_owned(), String::new()),
            Scheme::Preallocated => ("l/app.log".to_owned(), "; truncate -s 64K l/app.log".to_owned()),
            _ => ("l/app.log".to_owned(), String::new()),
        };
        self.shell.must(&format!("{NEXT_TICK}; mkdir -p $(dirname {path}); : > {path}{then}"))?;
        self.files.push(LogFile { path: Some(path), ..LogFile::default() });
        Ok(())
    }

    fn write(&mut self, count: usize, is_cut: bool) -> Checked {
        let (number, voice) = (self.files.len(), self.voice);
        let mut text = self.unwritten.take().unwrap_or_default();
        let file = self.current();
        let banner = if let (Voice::Banner(banner), []) = (voice, &file.lines[..]) { banner - 1 } else { 0 };
        for index in file.lines.len()..file.lines.len() + banner + count {
            let is_common =
                voice == Voice::Repeating || matches!(voice, Voice::Banner(banner) if index < banner);
            let line = format!(
                "{} line {index}",
                if is_common { "common".to_owned() } else { format!("file{number}") }
            );
            text += &format!("{line}\n");
            file.lines.push(line);
        }
        self.unwritten = is_cut.then(|| text.split_off(text.len() - 4));
        self.append(&text)
    }

    fn append(&mut self, text: &str) -> Checked {
        let is_second = self.scheme == Scheme::SecondProgram;
        let file = self.current();
        let (path, offset) = (file.path.clone().unwrap(), file.bytes);
        file.bytes += text.len();
        let text = text.replace('\n', r"\n");
        self.shell.must(&format!(
            "printf '{text}' | dd of={path} seek={offset} oflag=seek_bytes conv=notrunc status=none"
        ))?;
        if is_second {
            self.files[0].lines.push("other".to_owned());
            self.shell.must(&format!("{NEXT_TICK}; echo other >> l/app.log"))?;
        }
        Ok(())
    }

    fn rotate(&mut self, cuts_to_size: bool, compression: Compression) -> Checked {
        if let Some(rest) = self.unwritten.take() {
            self.append(&rest)?;
        }
        let count = self.files.len();
        if self.scheme == Scheme::SecondProgram || self.current().lines.is_empty() {
            return Ok(());
        }
        if self.scheme == Scheme::Preallocated && cuts_to_size {
            let bytes = self.current().bytes;
            self.shell.must(&format!("truncate -s {bytes} l/app.log"))?;
        }
        for index in 0..count {
            let Some(old) = self.files[index].path.take() else { continue };
            if count - index > KEPT_FILES && self.files[index].is_shipped {
                self.shell.must(&format!("rm {old}"))?;
                // A file that takes its place and begins with all its lines looks like a longer version of it, and an equal one
                // that is compressed without its time looks like its copy.
                self.is_in_doubt |=
                    matches!(self.scheme, Scheme::Log4j | Scheme::NumbersCompressed | Scheme::DatesStreamed)
                        && self.files[index].lines.iter().all(|line| line.starts_with("common"));
                continue;
            }
            let new = self.rotated_name(index, count - index).unwrap_or_else(|| old.clone());
            self.rename(&old, &new, count - index)?;
            self.files[index].path = Some(new);
        }
        match self.scheme {
            Scheme::Logback | Scheme::LogbackMatched | Scheme::CompressedInPlace => {
                self.compress(&format!("l/app.log.2026-01-01.{count}"), compression)
            }
            Scheme::LogbackUnknown => self.compress(&format!("l/app-{count}.log"), compression),
            _ => self.begin_file(),
        }
    }

    /// Compresses the current file to `name` with `.gz`, step by step, and begins the next.
    fn compress(&mut self, name: &str, Compression { looks, killed_after }: Compression) -> Checked {
        let index = self.files.len() - 1;
        let is_renamed = self.scheme != Scheme::CompressedInPlace;
        let original = if is_renamed { format!("{name}0123456789.tmp") } else { "l/app.log".to_owned() };
        let mut is_due = (0..u8::BITS).map(|step| looks & (1 << step) != 0);
        let mut look = |world: &mut Self| if is_due.next() == Some(true) { world.ship() } else { Ok(()) };
        // The first run on a new host refuses a file that does not exist.
        if self.has_moved && looks != 0 {
            self.ship()?;
        }
        // If the next file begins with all of its lines, it looks like a copy of that.
        self.is_in_doubt |= self.files[index].lines.iter().all(|line| line.starts_with("common"));
        self.shell.must(&format!("{NEXT_TICK}; gzip < l/app.log > whole"))?;
        if is_renamed {
            self.shell.must(&format!("mv l/app.log {original}"))?;
            self.files[index].path = Some(original.clone());
            look(self)?;
            self.begin_file()?;
            look(self)?;
        }
        let lengths = ["0", "10", "$(($(wc -c < whole) * 3 / 4))", "1G"];
        for (step, length) in lengths.into_iter().enumerate() {
            if is_renamed && killed_after == Some(step) {
                return Ok(());
            }
            self.shell.must(&format!("head -c {length} whole > {name}.gz"))?;
            look(self)?;
        }
        if is_renamed && killed_after.is_some() {
            return Ok(());
        }
        self.shell.must(&format!("rm {original}"))?;
        self.files[index].path = Some(format!("{name}.gz"));
        look(self)?;
        if is_renamed { Ok(()) } else { self.begin_file() }
    }

    /// The name of the file at `index` after it has been rotated so many `times`; `None` if it keeps its name.
    fn rotated_name(&self, index: usize, times: usize) -> Option<String> {
        let gz = if times > 1 { ".gz" } else { "" };
        Some(match self.scheme {
            Scheme::Numbers | Scheme::CopyTruncate | Scheme::Preallocated => format!("l/app.log.{times}"),
            Scheme::NumbersCompressed | Scheme::NumbersStreamed | Scheme::CopyTruncateCompressed => {
                format!("l/app.log.{times}{gz}")
            }
            Scheme::DatesStreamed => format!("l/app.log.20260101-{}{gz}", 100_000 + index),
            Scheme::Log4j => format!("l/app-{times}.log"),
            Scheme::Svlogd => format!("l/@4000000{}.s", 10 + index),
            Scheme::DateFirst => format!("l/2026-01-{}-app.log", 10 + index),
            Scheme::Jobs | Scheme::Link | Scheme::Release | Scheme::SecondProgram => return None,
            Scheme::Logback | Scheme::LogbackMatched | Scheme::LogbackUnknown | Scheme::CompressedInPlace => {
                return None;
            }
        })
    }

    fn rename(&mut self, old: &str, new: &str, times: usize) -> Checked {
        let line = match (self.scheme, new.strip_suffix(".gz").filter(|_| !old.ends_with(".gz"))) {
            _ if old == new => return Ok(()),
            (Scheme::CopyTruncate, _) if times == 1 => format!("cp {old} {new}"),
            (Scheme::CopyTruncateCompressed, _) if times == 1 => {
                format!("touch -r {old} written; {NEXT_TICK}; cp {old} {new}")
            }
            (Scheme::CopyTruncateCompressed, Some(_)) => {
                format!("gzip < {old} > {new}; touch -r written {new}; rm {old}")
            }
            (Scheme::NumbersCompressed, Some(plain)) => format!("mv {old} {plain}; gzip {plain}"),
            (_, Some(plain)) => {
                format!("{NEXT_TICK}; gzip < {old} > {plain}.tmp; mv {plain}.tmp {new}; rm {old}")
            }
            (_, None) => format!("mv {old} {new}"),
        };
        self.shell.must(&line).map(drop)
    }

    /// Runs the shipper, and again with each pattern that it suggests.
    fn ship(&mut self) -> Checked {
        let name = if self.is_named { " --shipper web" } else { "" };
        let mut line =
            format!("as host{} klamm produce t --resume {}{name} -d data", self.host, self.arguments);
        if self.flags.begins_at_end {
            line += " -o end";
        }
        if self.flags.filters {
            line += &format!(" {}", FILTERS.replace('\n', ""));
        }
        let output = self.shell.run(&line)?;
        let output = self.without_failures(output)?;
        self.has_moved = false;
        let is_explained =
            output.code == 3 || (output.code == 1 && output.stderr.contains("left out its first"));
        // The next run has the pattern, and must then send those lines.
        let lacks_pattern = output.code == 3 && output.stderr.contains("no argument names it; add '");
        if output.code != 0 && !lacks_pattern && !(is_explained && self.is_in_doubt) {
            return Err(Violation::new("the shipper fails without a reason", &output));
        }
        self.has_left_out |= output.stderr.contains("leaves out");
        let count = self.files.len();
        for (index, file) in self.files.iter_mut().enumerate() {
            let is_named = |path: &String| {
                [" ", ":", ";"].iter().any(|end| output.stderr.contains(&format!("{path}{end}")))
            };
            // A file that cannot be found is named as it was last seen, and a first run names only its newest.
            let is_missed = !file.is_shipped
                && ["are lost", "were not sent", "leaves out"].iter().any(|it| output.stderr.contains(it));
            file.named += usize::from(is_missed || file.path.as_ref().is_some_and(is_named));
            file.is_shipped = index + 1 < count;
        }
        let suggested = output.stderr.split("; add '").nth(1).and_then(|rest| rest.split('\'').next());
        if let Some(pattern) = suggested.filter(|pattern| !self.arguments.contains(pattern)) {
            self.arguments += &format!(" '{pattern}'");
            return self.ship();
        }
        self.check(&output)
    }

    /// Counts the failures of the jq program, and returns what else the run has to say.
    fn without_failures(&mut self, output: Output) -> Result<Output, Violation> {
        let (failures, others): (Vec<_>, Vec<_>) = output.stderr.lines().partition(|it| it.contains(FAILURE));
        if failures.is_empty() {
            return Ok(output);
        }
        let has_number = |message: &str| message.contains(":3: ") || self.has_left_out;
        let is_wrong = |message: &&str| !has_number(message) || message.contains("line 2");
        if output.code != 1 || failures.iter().any(is_wrong) {
            return Err(Violation::new("a failure of the program is not reported as it should be", &output));
        }
        self.failures += failures.len();
        Ok(Output { code: 0, stderr: others.join("\n"), ..output })
    }

    /// The records that a line becomes, or its [`FAILURE`].
    fn outcomes(&self, line: &str) -> Vec<String> {
        if !self.flags.filters {
            vec![line.to_owned()]
        } else if line.ends_with(['0', '5', '1', '3']) {
            Vec::new()
        } else if line.ends_with(" 2") {
            vec![FAILURE.to_owned()]
        } else if line.ends_with('4') {
            vec![line.to_uppercase(), format!("{line} again")]
        } else {
            vec![line.replace("line", "masked")]
        }
    }

    fn check(&mut self, run: &Output) -> Checked {
        let read = self.shell.query("klamm consume t -e -d data")?;
        let mut bounds = BTreeMap::<String, (usize, usize)>::new();
        for (index, file) in self.files.iter().enumerate().rev() {
            let is_cut = self.unwritten.is_some() && index + 1 == self.files.len();
            let excuses = if self.is_in_doubt { file.named } else { 0 };
            for (number, line) in file.lines[..file.lines.len() - usize::from(is_cut)].iter().enumerate() {
                let due = usize::from(number >= file.passed_over);
                for outcome in self.outcomes(line) {
                    let (least, most) = bounds.entry(outcome).or_default();
                    if excuses == 0 {
                        *least += due;
                    } else if due == 0 {
                        // A later file with the same lines may continue at this file's position.
                        *least = least.saturating_sub(1);
                    }
                    *most += due + excuses;
                }
            }
        }
        let mut counts = BTreeMap::from([(FAILURE.to_owned(), self.failures)]);
        read.stdout.lines().for_each(|line| *counts.entry(line.to_owned()).or_default() += 1);
        for line in counts.keys().chain(bounds.keys()) {
            let (count, (least, most)) =
                (counts.get(line).copied().unwrap_or(0), bounds.get(line).copied().unwrap_or_default());
            let kind = match count {
                _ if (least..=most).contains(&count) => continue,
                _ if most == 0 => "a line arrives that was not written",
                _ if count < least => "a line is missing",
                _ => "a line arrives twice",
            };
            return Err(
                Violation::new(kind, run).with(&format!("{line:?}: {count} times, not {least} to {most}"))
            );
        }
        Ok(())
    }
}
