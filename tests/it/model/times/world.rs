//! Runs the steps, and compares the queries.

use std::path::Path;

use super::super::check::{OPEN_TRANSACTION, Violation};
use super::super::segments::segments;
use super::super::shell::{BACKGROUND, Shell};
use super::super::world::TIMEOUT;
use super::steps::{Action, Lines, Step};

/// 2024-01-01.
const FIRST_MS: i64 = 1_704_067_200_000;
const HOUR_MS: i64 = 3_600_000;
/// With this interval, an entry of the index covers a kibibyte.
const SETTINGS: &str = "--config index.interval.bytes=1 --config internal.segment.bytes=30000 --config retention.ms=-1 \
    --config segment.ms=10000d --config min.cleanable.dirty.ratio=0";
const PRODUCE: &str = "produce t --timestamp-field .ms --key-field .key -X batch.size=600";
const FORMAT: &str = r"-f '%T %o\n'";

pub struct World {
    pub shell: Shell,
    files: usize,
    has_open_transaction: bool,
    /// The hours to search after the current step.
    hours: Vec<i64>,
}

fn time_of(hour: i64) -> i64 {
    FIRST_MS + hour * HOUR_MS
}

/// The timestamp and the offset in a line of [`FORMAT`].
fn fields(line: &str) -> (i64, &str) {
    let (time, offset) = line.split_once(' ').unwrap();
    (time.parse().unwrap(), offset)
}

impl World {
    pub fn new(binary: &Path) -> Self {
        let mut shell = Shell::start(binary);
        shell.must(&format!("shopt -s nullglob; klamm topics create t {SETTINGS} -d d {TIMEOUT}")).unwrap();
        Self { shell, files: 0, has_open_transaction: false, hours: Vec::new() }
    }

    fn must(&mut self, line: &str) -> Result<(), Violation> {
        self.shell.must(line).map(drop)
    }

    fn write(&mut self, command: &str) -> Result<(), Violation> {
        self.must(&format!("$k {command} -d d {TIMEOUT}"))
    }

    pub fn step(&mut self, step: &Step) -> Result<(), Violation> {
        self.hours = vec![step.searched_hour];
        // Without an earlier release, the indexes are put back as they were.
        let earlier = std::env::var("KLAMM_MODEL_EARLIER")
            .ok()
            .filter(|_| step.is_unaware && !matches!(step.action, Action::Trim { .. }));
        let puts_back = step.is_unaware && earlier.is_none();
        self.must(&format!("k={}", earlier.as_deref().unwrap_or("klamm")))?;
        if puts_back {
            self.must("rm -rf saved; mkdir saved; for f in d/t-0/*.timerange; do cp $f saved; done")?;
        }
        self.apply(step.action)?;
        if puts_back {
            self.must("rm -f d/t-0/*.timerange; cp -r saved/. d/t-0")?;
        }
        let verified = self.shell.must("klamm verify -d d t")?;
        if verified.stdout.contains("can miss") {
            return Err(Violation::new("an index is wrong", &verified));
        }
        self.must("rm -rf bare; cp -a d bare; rm -f bare/*/*.timerange")?;
        std::mem::take(&mut self.hours).into_iter().try_for_each(|hour| self.search(hour))
    }

    /// Writes the lines to a new file, and returns the flags that send it.
    fn file(&mut self, Lines { hour, count, stray_hour, codec }: Lines) -> Result<String, Violation> {
        self.files += 1;
        self.hours.push(stray_hour.unwrap_or(hour));
        let (file, start, stray) = (self.files, time_of(hour), time_of(stray_hour.unwrap_or(hour)));
        let time = format!("$((n == {count} / 2 ? {stray} : {start} + (n - 1) * {HOUR_MS} / {count}))");
        let line =
            format!(r#"printf '{{"ms":%d,"key":"k%03d","file":{file}}}\n' {time} $((n * {file} % 200))"#);
        self.must(&format!("for n in {{1..{count}}}; do {line}; done > f{file}x.json"))?;
        Ok(format!("{PRODUCE} -z {codec} f{file}x.json"))
    }

    fn apply(&mut self, action: Action) -> Result<(), Violation> {
        if !matches!(action, Action::Write(_) | Action::Ship(_) | Action::DamageIndexes { .. })
            && std::mem::take(&mut self.has_open_transaction)
        {
            self.write("transactions terminate x --execute")?;
        }
        match action {
            Action::Write(lines) => self.file(lines).and_then(|command| self.write(&command)),
            Action::Ship(lines) => {
                let command = self.file(lines)?;
                self.write(&format!("{command} --resume --commit-every 60 --shipper s{}", self.files))
            }
            Action::Kill(lines) => self.kill(lines),
            Action::Truncate { batches, then } => {
                self.truncate(batches)?;
                self.apply(Action::Write(then))
            }
            Action::Restore { then } => {
                self.restore()?;
                self.apply(Action::Write(then))
            }
            Action::Kafka(lines) => self.give_kafka_a_turn(lines),
            Action::Compact => self.write("configs set --execute topic:t cleanup.policy=compact,delete"),
            Action::Erase { hour } => {
                let times = format!("--since {} --until {}", time_of(hour), time_of(hour) + HOUR_MS / 3);
                self.must(&format!("$k erase t {times} --execute -d d || [ $? = 4 ]"))
            }
            Action::Trim { hour } => self.trim(time_of(hour)),
            Action::DamageIndexes { command } => {
                self.must(&format!("for f in d/t-0/*.timerange; do {command}; done"))
            }
            Action::Repair => self.must("$k verify --repair d"),
        }
    }

    fn kill(&mut self, lines: Lines) -> Result<(), Violation> {
        let command = self.file(lines)?;
        self.has_open_transaction = true;
        let start =
            format!("{BACKGROUND} $k {command} - --transactional-id x -d d {TIMEOUT} <> idle & writer=$!");
        self.must(&format!("rm -f idle; mkfifo idle; {start}"))?;
        let read = format!("klamm consume t -e --uncommitted -d d | grep -c file.:{}}}", self.files);
        self.must(&format!("await $writer '{read}' && kill -9 $writer && ! wait $writer"))
    }

    /// Stops at transactions, whose coordinator would have lost its last records too.
    fn truncate(&mut self, batches: usize) -> Result<(), Violation> {
        let last = segments(&self.shell.path("d/t-0")).pop().unwrap();
        let lost = last
            .batches
            .iter()
            .skip(1)
            .rev()
            .take(batches)
            .take_while(|batch| !batch.is_transactional)
            .last();
        let Some(lost) = lost else { return Ok(()) };
        let (size, end) = (lost.bytes.start, lost.offsets.start);
        self.must(&format!(
            "truncate -s {size} d/t-0/{}.log; rm -f d/.k*_cleanshutdown d/t-0/*.snapshot",
            last.stem
        ))?;
        self.must(&format!("sed -i 's/^t 0 .*/t 0 {end}/' d/re*-checkpoint"))
    }

    fn restore(&mut self) -> Result<(), Violation> {
        self.shell.start_broker("broker", "d", "")?;
        let to = format!("-b $broker_address {TIMEOUT}");
        if self.shell.path("backup").exists() {
            self.must(&format!(
                "klamm topics delete t --execute {to} && klamm restore backup t --execute {to}"
            ))?;
        } else {
            self.must(&format!("klamm backup backup t {to}"))?;
        }
        self.must("kill $broker; wait $broker")
    }

    fn give_kafka_a_turn(&mut self, lines: Lines) -> Result<(), Violation> {
        let Ok(port) = std::env::var("KLAMM_MODEL_KAFKA_PORT") else { return Ok(()) };
        let home = std::env::var("PEERS_HOME").unwrap();
        let kafka = format!("PEERS_HOME={home} {}/tests/interop/peers/kafka", env!("CARGO_MANIFEST_DIR"));
        self.truncate(3)?;
        let command = self.file(lines)?;
        self.must(&format!("mkdir -p kafka; mv d kafka/1; {kafka} start kafka --adopt --port {port}"))?;
        let written = self.must(&format!("klamm {command} -b 127.0.0.1:{port} {TIMEOUT}"));
        self.must(&format!("{kafka} stop kafka && mv kafka/1 d"))?;
        written
    }

    fn trim(&mut self, until_ms: i64) -> Result<(), Violation> {
        let read = format!("klamm consume t -e --uncommitted {FORMAT} -d d");
        let before = self.shell.must(&read)?.stdout;
        self.write(&format!("offsets trim t --until {until_ms} --execute"))?;
        let after = self.shell.must(&read)?;
        if after.stdout.lines().eq(before.lines().skip_while(|line| fields(line).0 < until_ms)) {
            return Ok(());
        }
        Err(Violation::new("a trim does not end at the first record of its time", &after))
    }

    fn search(&mut self, hour: i64) -> Result<(), Violation> {
        let length = self.shell.script_length();
        let (since, until) = (time_of(hour), time_of(hour) + HOUR_MS / 2);
        let all = self.shell.must(&format!("klamm consume t -e {FORMAT} -d d"))?;
        let lines = |times: std::ops::Range<i64>| {
            Vec::from_iter(all.stdout.split_inclusive('\n').filter(|line| times.contains(&fields(line).0)))
        };
        let (within, flags) = (lines(since..until), format!("--since {since} --until {until}"));
        let queries = [
            (format!("consume t {flags} {FORMAT}"), Some(within.concat())),
            (format!("consume t -r {flags} {FORMAT}"), Some(within.iter().rev().copied().collect())),
            (format!("count t --until {until}"), Some(format!("{}\n", lines(0..until).len()))),
            (format!("tail t -e --since {since} {FORMAT}"), Some(lines(since..i64::MAX).concat())),
            (
                format!("tail t -n 3 {flags} {FORMAT}"),
                Some(within[within.len().saturating_sub(3)..].concat()),
            ),
            (format!("offsets get t --at {since}"), None),
        ];
        for (query, expected) in queries {
            let without = self.shell.must(&format!("klamm {query} -d bare"))?;
            let with = self.shell.must(&format!("klamm {query} -d d"))?;
            if with.stdout != without.stdout
                || with.stderr.contains(OPEN_TRANSACTION) != without.stderr.contains(OPEN_TRANSACTION)
            {
                return Err(Violation::new("an index changes an answer", &with).with(&without.stdout));
            }
            if let Some(expected) = expected.filter(|it| *it != with.stdout && !self.has_open_transaction) {
                return Err(Violation::new("a search differs from a filter", &with).with(&expected));
            }
        }
        self.shell.truncate_script(length);
        Ok(())
    }
}
