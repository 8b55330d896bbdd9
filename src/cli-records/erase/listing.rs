//! What `erase` prints. The selection may be the secret, so it names only offsets unless it is asked for values.

use std::ffi::OsStr;
use std::ops::Range;
use std::path::PathBuf;

use anyhow::bail;
use indicatif::ProgressBar;
use klamm_cli_base::format::terminal::escape_text;
use klamm_cli_base::format::{RecordView, json};
use klamm_cli_base::output::{Output, Severity};
use klamm_directory::erase::{OtherTopic, Places, Reason};
use klamm_types::{TopicName, plural, suggest};
use serde_json::{Map, Value, json};

use super::Args;
use super::selection::{Records, Selection, range_text};

/// Beyond this, a command with all the offsets would be too long to be of use.
const COMMAND_RANGES_MAX: usize = 1_000;

/// Each reason's name in JSON, and its remark in a line of text.
fn words(reason: Reason) -> (&'static str, &'static str) {
    match reason {
        Reason::Selected => ("selected", ""),
        Reason::Trimmed => ("trimmed", " (trimmed)"),
        Reason::Earlier => ("earlier", " (earlier, with the key of a selected record)"),
        Reason::Unreadable => ("unreadable", " (kept: the condition cannot read it)"),
        Reason::InOpenTransaction => ("open_transaction", " (in an open transaction)"),
    }
}

/// Consecutive records with one reason, which share a line.
struct Stretch {
    partition: i32,
    offsets: Range<i64>,
    reason: Reason,
}

pub(super) struct Listing {
    topic: TopicName,
    /// The `-d` flags.
    dirs: Vec<PathBuf>,
    executes: bool,
    is_json: bool,
    shows_values: bool,
    pending: Option<Stretch>,
    erased: u64,
    unreadable: u64,
    in_open_transactions: u64,
    /// The selected records, up to [`COMMAND_RANGES_MAX`] ranges.
    selected: Vec<Records>,
    selected_ranges: usize,
    /// The partitions with trimmed records.
    trimmed: Vec<i32>,
}

impl Listing {
    pub(super) fn new(args: &Args, topic: &TopicName, dirs: &[PathBuf]) -> Self {
        Self {
            topic: topic.clone(),
            dirs: dirs.to_vec(),
            executes: args.execute,
            is_json: args.json,
            shows_values: args.values,
            pending: None,
            erased: 0,
            unreadable: 0,
            in_open_transactions: 0,
            selected: Vec::new(),
            selected_ranges: 0,
            trimmed: Vec::new(),
        }
    }

    pub(super) fn shows_values(&self) -> bool {
        self.shows_values
    }

    /// `content` is printed if it is given.
    pub(super) fn add(
        &mut self,
        partition: i32,
        offset: i64,
        reason: Reason,
        content: Option<&RecordView<'_>>,
        bar: &ProgressBar,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        self.count(partition, offset, reason);
        let continues =
            |it: &&mut Stretch| (it.partition, it.offsets.end, it.reason) == (partition, offset, reason);
        if let Some(pending) = self.pending.as_mut().filter(continues) {
            pending.offsets.end += 1;
            return Ok(());
        }
        let stretch = Stretch { partition, offsets: offset..offset + 1, reason };
        let finished = if content.is_some() { Some(stretch) } else { self.pending.replace(stretch) };
        let Some(stretch) = finished else { return Ok(()) };
        if bar.is_hidden() || !output.is_terminal() {
            return self.print(&stretch, content, output);
        }
        bar.suspend(|| self.print(&stretch, content, output).and_then(|()| Ok(output.flush_all()?)))
    }

    fn count(&mut self, partition: i32, offset: i64, reason: Reason) {
        match reason {
            Reason::Unreadable => self.unreadable += 1,
            Reason::InOpenTransaction => self.in_open_transactions += 1,
            Reason::Selected | Reason::Trimmed | Reason::Earlier => self.erased += 1,
        }
        if reason == Reason::Trimmed && self.trimmed.last() != Some(&partition) {
            self.trimmed.push(partition);
        }
        if reason != Reason::Selected || self.selected_ranges > COMMAND_RANGES_MAX {
            return;
        }
        if self.selected.last().is_none_or(|last| last.partition != partition) {
            self.selected.push(Records { partition, offsets: Vec::new() });
        }
        let Some(Records { offsets, .. }) = self.selected.last_mut() else { return };
        match offsets.last_mut().filter(|last| last.end == offset) {
            Some(last) => last.end += 1,
            None => {
                offsets.push(offset..offset + 1);
                self.selected_ranges += 1;
            }
        }
    }

    /// Prints the last line of the list.
    pub(super) fn finish(&mut self, output: &mut Output) -> anyhow::Result<()> {
        self.pending.take().map_or(Ok(()), |stretch| self.print(&stretch, None, output))?;
        Ok(output.flush_all()?)
    }

    fn print(
        &self,
        stretch: &Stretch,
        content: Option<&RecordView<'_>>,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let Stretch { partition, offsets, reason } = stretch;
        let (name, remark) = words(*reason);
        if self.is_json {
            let mut row = json!({
                "topic": self.topic.as_str(),
                "partition": partition,
                "offset": offsets.start,
                "last_offset": offsets.end - 1,
                "reason": name,
            });
            if let (Value::Object(row), Some(record)) = (&mut row, content) {
                let mut line = Vec::new();
                json::write(record, &mut line);
                row.extend(serde_json::from_slice::<Map<String, Value>>(&line)?);
            }
            return Ok(output.json(&row)?);
        }
        let noun = if offsets.end - offsets.start == 1 { "offset" } else { "offsets" };
        let text = |bytes| String::from_utf8_lossy(&escape_text(bytes)).replace('\n', "\\n");
        let content = content.map_or_else(String::new, |record| {
            let key = record.key.map_or_else(String::new, |key| format!("{}\t", text(key)));
            format!(": {key}{}", record.value.map_or_else(|| "(tombstone)".to_owned(), text))
        });
        Ok(output.line(format_args!(
            "{}-{partition} {noun} {}{remark}{content}",
            self.topic,
            range_text(offsets)
        ))?)
    }

    pub(super) fn refuse_open_transaction(&self) -> anyhow::Result<()> {
        if self.in_open_transactions == 0 {
            return Ok(());
        }
        let topic = &self.topic;
        bail!(
            "nothing was erased, because topic {topic} has {} of an open transaction among the selected \
             ones; {} shows its id, and {} aborts it. In a backup, the next run of 'klamm backup' brings \
             its end",
            plural(self.in_open_transactions, "record"),
            suggest!("transactions list"),
            suggest!("transactions terminate ID --execute")
        )
    }

    /// A command that erases the same records without repeating the selection.
    fn fixed_command(&self) -> Option<String> {
        if self.selected_ranges > COMMAND_RANGES_MAX {
            return None;
        }
        let mut command = suggest!("erase {}", self.topic).without_target();
        for records in &self.selected {
            command = command.with_flags(["--record", &records.to_string()]);
        }
        if self.selected.is_empty() || !self.trimmed.is_empty() {
            command = command.with_flags(["--trimmed"]);
        }
        if !self.trimmed.is_empty() {
            command = command
                .with_flags(["-p", &Vec::from_iter(self.trimmed.iter().map(i32::to_string)).join(",")]);
        }
        for dir in &self.dirs {
            command = command.with_flags([OsStr::new("-d"), dir.as_os_str()]);
        }
        Some(command.with_flags(["--execute"]).line())
    }

    /// `discarded` are the files and directories of deleted records, which go with the others.
    pub(super) fn conclude(
        &self,
        selection: &Selection,
        discarded: &[PathBuf],
        places: &Places,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let records = match self.erased {
            0 if !discarded.is_empty() => format!("the deleted records of topic {}", self.topic),
            count => format!("{} of topic {}", plural(count, "record"), self.topic),
        };
        let has_work = self.erased > 0 || !discarded.is_empty();
        let command = self.fixed_command().filter(|_| has_work && !self.executes);
        for path in discarded {
            let verb = if self.executes { "cleared" } else { "would clear" };
            output.info(format_args!("{verb} {}, which was deleted or unfinished", path.display()));
        }
        let other_places = report_places(places, selection, output);
        if self.unreadable > 0 {
            output.error(format_args!(
                "the selection cannot read {}, which may be among those meant; '--values' shows them and why, '-R', \
                 '--parse', '--schema' and '--schemas' read other formats than JSON, '--no-schemas' compares the stored bytes, \
                 which a schema may escape, and '--record' selects by offset",
                plural(self.unreadable, "record")
            ));
        }
        match (&command, selection.moving) {
            _ if self.executes => output.info(format_args!(
                "erased {records}; backups, mirrors and snapshots of the directory still have what they had"
            )),
            _ if !has_work => output.info(format_args!("no record of topic {} is selected", self.topic)),
            (Some(command), _) => {
                output.info(format_args!("nothing was erased; this command erases {records}:"));
                output.info(format_args!("  {command}"));
            }
            (None, None) => output.info(format_args!("nothing was erased: add --execute to erase {records}")),
            (None, Some(flag)) => output.info(format_args!(
                "nothing was erased; these {records} are too scattered for a command with their offsets, so replace {flag} \
                 with -o N:M or with dates"
            )),
        }
        if !self.is_json {
            return Ok(());
        }
        Ok(output.json(&json!({
            "topic": self.topic.as_str(),
            "erased": self.executes,
            "records": self.erased,
            "unreadable": self.unreadable,
            "command": command,
            "other_places": other_places,
        }))?)
    }
}

/// Returns the names of the places besides the topic's logs that may have the records.
fn report_places(places: &Places, selection: &Selection, output: &mut Output) -> Vec<String> {
    let mut names = Vec::new();
    for (path, what) in &places.files {
        let path = path.display();
        output.error(format_args!(
            "selected records may be left in {path}: {what}. erase does not change it, because it may have the only copy \
             of others; save what you need of it, and delete it"
        ));
        names.push(path.to_string());
    }
    if places.unseen_disks > 0 {
        let disks = format!("{} of this node", plural(places.unseen_disks, "other disk"));
        output
            .error(format_args!("selected records may be left in {disks}: give each log directory with -d"));
        names.push(disks);
    }
    for (topic, kind) in &places.topics {
        let severity = if selection.can_search(*kind) { Severity::Failure } else { Severity::Warning };
        let why = match kind {
            OtherTopic::Superseded => "a backup has kept it",
            OtherTopic::DeadLetters => "it has a queue's dead letters",
        };
        output.report(
            severity,
            format_args!("the records may also be in topic {topic}: {why}; erase there too"),
        );
        names.push(format!("topic {topic}"));
    }
    names
}
