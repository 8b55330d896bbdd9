//! `groups lag`: prints the lag of groups, once or repeatedly, and checks it against `--fail-above`.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, block_on, in_one_line};
use klamm_cli_base::groups::view::Progress;
use klamm_cli_base::lag_limit::{Limit, parse_limit};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_types::{Clock, Collect as _, SystemClock, print_duration};
use serde_json::json;

use super::blocked::name_transactions;
use super::source::{Source, views};

/// Show the lag of groups, in records and in time.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
If an assigned partition has no committed offset, its lag is measured from the log start offset. The lag of a group with \
neither committed offsets nor assigned partitions is unknown: - in tables, null in JSON. --fail-above treats an unknown \
lag as too large. The lag includes records of open transactions, although read_committed consumers wait for those to \
complete; a transaction that blocks a group for more than a second is reported.

For a share group, CURRENT is the start offset, before which all records are finished, and LAG is the number of \
unfinished records from there on, including delayed ones.

BEHIND is the lag in time: the age, by its timestamp, of the oldest record that the group has not yet read. klamm fetches \
that record, which requires permission to read the topic; without it the time is unknown.

Examples:
  klamm groups lag -d data
  klamm groups lag billing --topic orders:0-3
  klamm groups lag billing --watch 5s
  klamm groups lag --total --json
  klamm groups lag billing --fail-above 1000 || alert
  klamm groups lag billing --fail-above 30s || alert")]
pub(super) struct LagArgs {
    /// Groups to show [default: all]
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,

    /// Only these topics and partitions: orders:0,2-4, web*, ^regex; may be repeated
    #[arg(long, value_name = "TOPIC[:PARTITIONS]")]
    topic: Vec<TopicSelector>,

    /// Print one line per group instead of one per partition
    #[arg(long)]
    total: bool,

    /// Exit with 4 if a group's lag exceeds this number of records or this time (30s, 5m), or is unknown; may be
    /// repeated
    #[arg(long, value_name = "N|TIME", value_parser = parse_limit, allow_negative_numbers = true)]
    fail_above: Vec<Limit>,

    /// Repeat until interrupted or until the lag exceeds --fail-above
    #[arg(long, value_name = "INTERVAL", num_args = 0..=1, default_missing_value = "2s", value_parser = parse_duration)]
    watch: Option<Duration>,

    /// Print one JSON object per line: group, topic, partition, current, start, end, lag, member, client, host, lag_seconds,
    /// and transaction if one blocks the group
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(args: &LagArgs, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let clock = SystemClock::new();
        let mut source =
            Source::open(&args.connection.for_alert(!args.fail_above.is_empty()), output).await?;
        if let Source::Cluster(cluster) = &source
            && args.watch.is_some()
        {
            cluster.options().reach_limit.lift();
        }
        source.check_topics(&args.topic, output).await?;
        let mut exit = report_lag(args, &source, clock.now_ms(), output).await?;
        while let Some(interval) = args.watch
            && exit != Exit::Condition
        {
            output.flush_all()?;
            tokio::select! {
                () = clock.wait(interval) => {}
                _ = output.closed() => break,
            }
            if matches!(source, Source::Directory(_)) {
                source = Source::open(&args.connection, output).await?;
            }
            exit = match report_lag(args, &source, clock.now_ms(), output).await {
                Ok(exit) => exit,
                // Keep watching while a broker restarts.
                Err(error) => {
                    output.error(in_one_line(&error));
                    Exit::Failed
                }
            };
        }
        Ok(exit)
    })
}

async fn report_lag(
    args: &LagArgs,
    source: &Source,
    now_ms: i64,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    if let Source::Cluster(cluster) = source
        && !args.fail_above.is_empty()
    {
        cluster.check_quorum().await?;
    }
    let (views, mut failed) = views(source, &args.groups, output).await?;
    let (progress, some_failed) = source.progress(&views, output).await?;
    failed |= some_failed;
    let mut all: Vec<Progress> = progress.into_iter().flatten().filter(|one| args.shows(one)).collect();
    let blocked = name_transactions(source, &mut all, now_ms).await;
    blocked.iter().for_each(|message| output.warn(message));
    source.add_ages(&mut all, now_ms).await;
    let mut totals: Totals<'_> =
        views.iter().map(|view| (view.group.as_str(), Total::default())).collect_map();
    for one in &all {
        totals.entry(&one.group).or_default().add(one);
    }
    let by_group = all.chunk_by(|a, b| a.group == b.group).map(|rows| (rows[0].group.as_str(), rows));
    let by_group: BTreeMap<&str, &[Progress]> = by_group.collect_map();
    if args.groups.is_empty() && !args.topic.is_empty() {
        // With --topic and no group names, show only the groups that use these topics.
        totals.retain(|group, _| by_group.contains_key(group));
    }
    print(args, &all, &totals, now_ms, output)?;
    let is_above = check_limits(args, &by_group, &totals, failed, output);
    // An incomplete result takes precedence over the lag check.
    Ok(if failed {
        Exit::Failed
    } else if is_above {
        Exit::Condition
    } else {
        Exit::Done
    })
}

/// Each group's lag over all its partitions.
type Totals<'a> = BTreeMap<&'a str, Total>;

#[derive(Debug, Default)]
struct Total {
    /// The sum of the known lags.
    records: Option<i64>,
    /// Some lookups failed, so the sum is a lower bound.
    is_partial: bool,
    /// The largest known time lag.
    longest: Option<Duration>,
    /// Why the time lag of some partition is unknown.
    unknown_reason: Option<String>,
}

impl Total {
    fn add(&mut self, one: &Progress) {
        if one.lookup_failed {
            self.is_partial = true;
            self.unknown_reason
                .get_or_insert_with(|| format!("no response for {}-{}", one.topic, one.partition));
        }
        let Some(lag) = one.lag else { return };
        self.records = Some(self.records.unwrap_or(0) + lag);
        match &one.age {
            Some(Ok(age)) => self.longest = self.longest.max(Some(*age)),
            Some(Err(why)) if self.unknown_reason.is_none() => self.unknown_reason = Some(why.clone()),
            _ => {}
        }
    }

    /// The lag in records, if it is known for all partitions.
    fn lag(&self) -> Option<i64> {
        self.records.filter(|_| !self.is_partial)
    }

    /// The time lag, if it is known for all partitions.
    fn age(&self) -> Option<Duration> {
        self.longest.filter(|_| self.unknown_reason.is_none())
    }

    /// The message if the group exceeds `limit`, or may exceed it.
    fn exceeds(&self, group: &str, limit: Limit) -> Option<String> {
        match (limit, self.records, self.longest, &self.unknown_reason) {
            (Limit::Records(most), Some(records), ..) if records > most => {
                Some(format!("group {group} is {records} records behind, more than {most}"))
            }
            (Limit::Time(most), _, Some(longest), _) if longest > most => {
                let longest = print_duration(longest);
                let most = print_duration(most);
                Some(format!("group {group} is {longest} behind, more than {most}"))
            }
            (Limit::Time(_), .., Some(why)) => {
                Some(format!("the time lag of group {group} is unknown: {why}"))
            }
            _ => None,
        }
    }
}

/// Reports groups whose lag is too large or unknown, and returns whether `--fail-above` is violated. If `has_failed`,
/// the causes of unknown lags were already reported.
fn check_limits(
    args: &LagArgs,
    by_group: &BTreeMap<&str, &[Progress]>,
    totals: &Totals<'_>,
    has_failed: bool,
    output: &mut Output,
) -> bool {
    let mut is_above = false;
    for (group, total) in totals {
        let of_group = || by_group.get(group).copied().unwrap_or_default().iter();
        let lost = of_group().find(|one| one.lag.is_none() && (one.member.is_some() || one.end.is_some()));
        let why = match (total.records, lost) {
            (_, Some(Progress { topic, partition, current: Some(current), end: Some(end), .. })) => format!(
                "{topic}-{partition} ends at {end}, before the committed offset {current}: auto.offset.reset determines \
                 where its consumer starts"
            ),
            (_, Some(one)) => {
                format!("{}-{} is assigned to a member, but does not exist", one.topic, one.partition)
            }
            (Some(_), None) => String::new(),
            (None, None) if of_group().next().is_some() => {
                "it has committed offsets only for deleted partitions".to_owned()
            }
            (None, None) if !args.topic.is_empty() => {
                "'--topic' selects none of its committed offsets or assigned partitions".to_owned()
            }
            (None, None) => "it has no committed offsets and no assigned partitions".to_owned(),
        };
        let exceeded: Vec<String> =
            args.fail_above.iter().filter_map(|limit| total.exceeds(group, *limit)).collect();
        if !exceeded.is_empty() {
            is_above = true;
            exceeded.iter().for_each(|message| output.error(message));
        } else if !why.is_empty() && !has_failed {
            let message = format!("the lag of group {group} is unknown: {why}");
            if args.fail_above.is_empty() {
                output.warn(message);
            } else {
                output.error(message);
            }
            is_above |= !args.fail_above.is_empty();
        }
    }
    is_above
}

impl LagArgs {
    fn shows(&self, one: &Progress) -> bool {
        selector::selects(&self.topic, &one.topic, one.partition)
    }
}

fn print(
    args: &LagArgs,
    all: &[Progress],
    totals: &Totals<'_>,
    now_ms: i64,
    output: &mut Output,
) -> anyhow::Result<()> {
    if args.json {
        let stamp = |mut object: serde_json::Value| {
            if args.watch.is_some() {
                object["time"] = json!(now_ms);
            }
            object
        };
        if args.total {
            for (group, total) in totals {
                let seconds = total.age().map(|age| age.as_secs_f64());
                output.json(&stamp(json!({ "group": group, "lag": total.lag(), "lag_seconds": seconds })))?;
            }
        } else {
            for one in all {
                output.json(&stamp(serde_json::to_value(one)?))?;
            }
        }
        return Ok(());
    }
    if args.watch.is_some() && output.is_terminal() {
        // Move the cursor home and clear the screen.
        std::io::Write::write_all(output, b"\x1b[H\x1b[2J")?;
    }
    if args.total {
        let mut table = Table::new(["GROUP", ">LAG", ">BEHIND"]);
        for (group, total) in totals {
            table.row([(*group).to_owned(), number(total.lag()), time(total.age())]);
        }
        return Ok(output.table(&table)?);
    }
    Ok(output.table(&progress_table(all, true))?)
}

fn number(number: Option<i64>) -> String {
    number.map_or_else(|| "-".to_owned(), |number| number.to_string())
}

fn time(time: Option<Duration>) -> String {
    match time {
        Some(Duration::ZERO) => "0s".to_owned(),
        Some(time) => print_duration(time),
        None => "-".to_owned(),
    }
}

/// With `has_ages`, adds the time lag and a total for each group.
pub(super) fn progress_table(all: &[Progress], has_ages: bool) -> Table {
    let headings = ["GROUP", "TOPIC", ">PARTITION", ">CURRENT", ">END", ">LAG", "MEMBER", "CLIENT", "HOST"];
    // Last, so that scripts that count columns keep working.
    let mut table = Table::new(headings.into_iter().chain(has_ages.then_some(">BEHIND")))
        .with_expendable(&["MEMBER", "HOST", "CLIENT"]);
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    let mut total = Total::default();
    for (index, one) in all.iter().enumerate() {
        total.add(one);
        let cells = [
            one.group.clone(),
            one.topic.clone(),
            one.partition.to_string(),
            number(one.current),
            number(one.end),
            number(one.lag),
            text(&one.member),
            text(&one.client),
            text(&one.host).trim_start_matches('/').to_owned(),
        ];
        let age = one.age.as_ref().map(|age| time(age.as_ref().ok().copied()));
        table.row(cells.into_iter().chain(age.filter(|_| has_ages)));
        let is_last = all.get(index + 1).is_none_or(|next| next.group != one.group);
        if has_ages && is_last {
            let mut cells = [const { String::new() }; 10];
            cells[0] = one.group.clone();
            cells[1] = "(total)".to_owned();
            cells[5] = number(total.lag());
            cells[9] = time(total.age());
            table.row(cells);
        }
        if is_last {
            total = Total::default();
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_records_or_times_with_a_unit() {
        assert_eq!(parse_limit("1000"), Ok(Limit::Records(1_000)));
        assert_eq!(parse_limit("30s"), Ok(Limit::Time(Duration::from_secs(30))));
        assert_eq!(parse_limit("1.5h"), Ok(Limit::Time(Duration::from_secs(5_400))));
        for bad in ["1.5", "many", "", "30 apples", "-5s"] {
            assert!(parse_limit(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_unknown_partition_makes_the_total_a_lower_bound() {
        let mut total =
            Total { records: Some(5), longest: Some(Duration::from_secs(60)), ..Total::default() };
        assert!(total.exceeds("g", Limit::Time(Duration::from_secs(61))).is_none());
        total.unknown_reason = Some("why".to_owned());
        assert_eq!(total.age(), None);
        let message = |limit| total.exceeds("g", Limit::Time(Duration::from_secs(limit))).unwrap();
        assert_eq!(message(30), "group g is 1m behind, more than 30s");
        assert_eq!(message(90), "the time lag of group g is unknown: why");
        assert!(total.exceeds("g", Limit::Records(5)).is_none());
    }
}
