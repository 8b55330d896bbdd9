//! `--dry-run`: shows what a run would do with each file. It reads the positions and the files, and writes nothing.

use anyhow::anyhow;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::configs::configs_in;
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, Table, warn_directly};
use klamm_cli_base::runtime::Runtime;
use klamm_client::{ClientConfig, IsolationLevel};
use klamm_types::{Clock as _, SystemClock, plural};
use serde::Serialize;

use super::content::FileError;
use super::counter::Counter;
use super::ending::Ending;
use super::evidence::Basis;
use super::family_look::FamilyLook;
use super::held::HeldFiles;
use super::line_times::{finished_ms, first_time};
use super::look::{self, Look};
use super::notice::Notices;
use super::position::Position;
use super::preview::Preview;
use super::reading::{Format, ReadError, Reading, give_up};
use super::{LOOKS_MAX, Shipping, name_of};
use crate::read::source::Source;
use crate::write::decompress::Unsupported;
use crate::write::parser::{Receiver as _, Syntax};
use crate::write::sender::{SendOptions, SizeLimit, TopicRules, check_partition};

#[derive(Debug, Default, Serialize)]
struct Row {
    file: String,
    /// How its position was found; `None` for a file without one.
    recognized: Option<&'static str>,
    sent_lines: u64,
    sent_bytes: u64,
    records_to_send: u64,
    bytes_to_send: u64,
    /// By `--grep`, `--where` and `--jq`; `None` without them.
    #[serde(skip_serializing_if = "Option::is_none")]
    dropped_lines: Option<u64>,
    /// The lines that cannot be parsed or filtered, or that the topic or a schema forbids.
    bad_lines: u64,
    /// At the end of the file, for the end of their record.
    waiting_bytes: u64,
    passed_over: Option<String>,
}

/// What a dry run has in place of a session and a sender.
pub(crate) struct DryRun<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) config: &'a ClientConfig,
    pub(crate) limit: SizeLimit,
    pub(crate) prints_json: bool,
}

pub(crate) fn run(
    dry_run: &DryRun<'_>,
    shipping: &Shipping,
    syntax: &Syntax,
    options: &SendOptions,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let DryRun { config: ClientConfig { producer, .. }, limit, prints_json, .. } = *dry_run;
    let mut notices = Notices::default();
    let (Preview { stored, notices: found, .. }, rules) =
        Runtime::new(2)?.block_on(load(dry_run, shipping, options, output))?;
    found.into_iter().for_each(|notice| notices.report(notice, output));
    shipping.check_patterns(&stored, output)?;
    let now_ms = SystemClock::new().now_ms();
    let mut looks = (0..LOOKS_MAX).map(|_| look::take(shipping, &stored, &HeldFiles::default(), now_ms));
    let Look { families, passed_over, notices: found, .. } =
        looks.find_map(Result::transpose).unwrap_or_else(|| Err(FileError::Changed.into()))?;
    found.into_iter().for_each(|notice| notices.report(notice, output));
    let format =
        Format { syntax, schema: options.encoders.value.as_ref(), input_bytes_max: limit.input_bytes() };
    let mut counter =
        Counter::new(options, rules.unwrap_or_else(TopicRules::of_new_topic), limit, producer, now_ms)?;
    let mut rows = Vec::new();
    for family in &families {
        family.family.enter_zone();
        counter.begin_log(shipping.log_name(&family.root, &family.family));
        for index in 0..family.entries.len() {
            rows.push(row_of(family, index, shipping, format, &mut counter, &mut notices, output)?);
        }
    }
    let row = |(path, why): (std::path::PathBuf, String)| Row {
        file: name_of(&path),
        dropped_lines: counter.has_filter().then_some(0),
        passed_over: Some(why),
        ..Row::default()
    };
    rows.extend(passed_over.into_iter().map(row));
    counter.print_summary(output);
    print(&rows, prints_json, output)?;
    output.info("nothing was sent (--dry-run)");
    Ok(Exit::Done)
}

async fn load(
    DryRun { connection, config, .. }: &DryRun<'_>,
    shipping: &Shipping,
    options: &SendOptions,
    output: &Output,
) -> anyhow::Result<(Preview, Option<TopicRules>)> {
    let mut config = ClientConfig::clone(config);
    let id = config.producer.transactional_id.take().unwrap_or_default();
    config.consumer.retries_forever = false;
    let source = match connection.target()? {
        Target::Cluster(_) => Source::cluster(connection, config).await?,
        Target::Dir(dir) if dir.read_dir().is_ok_and(|mut entries| entries.next().is_some()) => {
            Source::directory(
                open_directory(&dir, output)?,
                IsolationLevel::ReadCommitted,
                SystemClock::new(),
            )
        }
        Target::Dir(_) => return Ok(Default::default()),
    };
    let rules = rules_of(&source, &shipping.topic).await;
    if let Some(count) = partition_count(&source, &shipping.topic).await {
        check_partition(&shipping.topic, options.fixed.partition, count)?;
        if rules.is_none() {
            warn_directly(format_args!(
                "the configuration of topic {} cannot be read, so the real run may reject more lines",
                shipping.topic
            ));
        }
    }
    Ok((Preview::load(source, shipping, &id).await?, rules))
}

/// `None` if the topic does not exist yet.
async fn partition_count(source: &Source, topic: &str) -> Option<usize> {
    match source {
        Source::Cluster { cluster, .. } => Some(cluster.topic(topic, false).await.ok()?.partitions.len()),
        Source::Directory { directory, .. } => {
            Some(directory.own_partitions(|name| name == topic).len()).filter(|count| *count > 0)
        }
    }
}

async fn rules_of(source: &Source, topic: &str) -> Option<TopicRules> {
    match source {
        Source::Cluster { cluster, .. } => TopicRules::request(cluster, topic).await,
        Source::Directory { directory, .. } => {
            let settings = configs_in(directory, &format!("topic:{topic}").parse().ok()?).ok()?;
            Some(TopicRules::of(|key| settings.iter().find(|setting| setting.key == key)?.value.as_deref()))
        }
    }
}

fn row_of(
    family: &FamilyLook,
    index: usize,
    shipping: &Shipping,
    format: Format<'_>,
    counter: &mut Counter<'_>,
    notices: &mut Notices,
    output: &mut Output,
) -> anyhow::Result<Row> {
    let entry = &family.entries[index];
    let before = &family.family.positions[&entry.id];
    let mut position = before.clone();
    let ending = Ending::of(family, index, before, shipping, SystemClock::new().now_ms());
    counter.begin_file(name_of(&entry.file.path), before, finished_ms(&entry.file, before));
    let mut passed_over = passed_over(before);
    let mut read = || {
        counter.use_first_time(|search| first_time(family, &family.family, index, shipping, format, search));
        let mut reading = Reading::open(&entry.file, &position, ending, format)?;
        while !counter.is_stopped() && reading.step(&mut position, counter)? {}
        if let Some((severity, message)) = &reading.content_message {
            output.report(*severity, message);
        }
        reading.notices.into_iter().for_each(|notice| notices.report(notice, output));
        Ok(())
    };
    match ending.has_work(before, format.syntax.splitter.joins_lines()).then(&mut read) {
        Some(Err(ReadError::File(error))) => {
            if let Some(notice) = give_up(&entry.file, &mut position, ending, &error) {
                notices.report(notice, output);
            }
            passed_over = Some(match &error {
                FileError::Undecodable(cause) => {
                    Unsupported::of(cause).map_or_else(|| error.to_string(), |it| it.why.clone())
                }
                _ => error.to_string(),
            });
        }
        Some(Err(ReadError::Send(error))) => return Err(anyhow!(anyhow::Error::from(error))),
        Some(Ok(())) | None => {}
    }
    ending.waiting(&entry.file.path, &position).into_iter().for_each(|notice| notices.report(notice, output));
    let start = before.start.unwrap_or_default();
    Ok(Row {
        file: name_of(&entry.file.path),
        recognized: Some(match entry.basis {
            Basis::Inode => "same inode",
            Basis::InodeOfOtherShipper => "same inode, from another shipper",
            Basis::Time => "same content and time",
            Basis::Rotation => "same content, rotated",
            Basis::Name => "same content and name",
            Basis::New => "new",
        }),
        sent_lines: before.sent_lines.saturating_sub(start.lines),
        sent_bytes: if before.has_sent() { before.sent_bytes.saturating_sub(start.bytes) } else { 0 },
        records_to_send: counter.file.records,
        bytes_to_send: position.sent_bytes - before.sent_bytes,
        dropped_lines: counter.has_filter().then_some(counter.file.dropped_lines),
        bad_lines: counter.file.bad_lines,
        waiting_bytes: position.unsent_bytes(),
        passed_over,
    })
}

/// Why the start of a file has not been sent.
fn passed_over(position: &Position) -> Option<String> {
    if let Some(start) = position.start {
        return Some(format!("its first {} ('--offset end')", plural(start.bytes, "byte")));
    }
    match position.skipped_bytes {
        Some(_) if position.is_skipped() => Some("left out by the first run; name it to send it".to_owned()),
        Some(bytes) => Some(format!("the first run left out its first {bytes} bytes")),
        None if position.is_only_header => Some("only a header so far".to_owned()),
        None => (position.sent_bytes > 0 && !position.has_sent())
            .then(|| "a copy of lines that were sent".to_owned()),
    }
}

fn print(rows: &[Row], json: bool, output: &mut Output) -> std::io::Result<()> {
    if json {
        return rows.iter().try_for_each(|row| output.json(row));
    }
    let mut headings = vec!["FILE", "RECOGNIZED", "SENT", "TO-SEND"];
    if rows.iter().any(|row| row.dropped_lines.is_some()) {
        headings.push("DROPPED");
    }
    headings.extend(["BAD", "WAITING", "PASSED-OVER"]);
    let mut table = Table::new(headings);
    for row in rows {
        let mut cells = vec![
            row.file.clone(),
            row.recognized.unwrap_or("-").to_owned(),
            row.sent_lines.to_string(),
            row.records_to_send.to_string(),
        ];
        cells.extend(row.dropped_lines.map(|count| count.to_string()));
        cells.extend([
            row.bad_lines.to_string(),
            klamm_types::ByteSize(row.waiting_bytes).to_string(),
            row.passed_over.clone().unwrap_or_else(|| "-".to_owned()),
        ]);
        table.row(cells);
    }
    output.table(&table)
}
