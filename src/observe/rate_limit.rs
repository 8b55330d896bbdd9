//! The rate limit on log lines.
//!
//! In a minute, one call site logs the same line at most [`REPEATS_MAX`] times, and at most [`LINES_MAX`] lines in all.
//! The rest is counted. The count is logged when it reaches 10, 100, 1,000 and so on, and with the first line of any
//! call site after the minute is over. Lines of the levels DEBUG and TRACE were asked for, and are not limited.
//!
//! Memory is bounded: the call sites are fixed, and each keeps at most [`LINES_MAX`] hashes and one shortened line.

use std::collections::HashMap;
use std::fmt::{self, Write as _};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use klamm_types::Clock;
use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use crate::{journal, printable};

const WINDOW: Duration = Duration::from_secs(60);
const REPEATS_MAX: usize = 5;
const LINES_MAX: usize = 100;
/// The first count of suppressed lines that is logged without waiting for the window's end.
const FIRST_REPORT: u64 = 10;
/// How much of a suppressed line is quoted with the count.
const QUOTED_CHARS_MAX: usize = 200;

/// A format that writes nothing for suppressed lines.
pub(crate) struct Limited<F> {
    pub(crate) format: F,
    pub(crate) limiter: Arc<Limiter>,
}

impl<S, N, F> FormatEvent<S, N> for Limited<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        if *event.metadata().level() <= Level::INFO {
            let (is_shown, reports) = self.limiter.admit(event);
            writer.write_str(&reports)?;
            if !is_shown {
                return Ok(());
            }
        }
        writer.write_str(journal::priority(*event.metadata().level()))?;
        self.format.format_event(context, writer, event)
    }
}

/// What each call site has logged lately.
pub(crate) struct Limiter {
    clock: Arc<dyn Clock>,
    hasher: RandomState,
    sites: Mutex<HashMap<Identifier, Site>>,
    /// How many steps run whose distinct lines are all shown.
    exemptions: AtomicUsize,
}

struct Site {
    level: Level,
    window_end: Duration,
    /// The hashes of the lines shown in this window.
    shown: Vec<u64>,
    /// Lines suppressed since their count was logged last.
    suppressed: u64,
    /// The last of them.
    example: String,
    next_report: u64,
}

impl Limiter {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, hasher: RandomState::new(), sites: Mutex::default(), exemptions: AtomicUsize::new(0) }
    }

    pub(crate) fn with_all_distinct_lines<T>(&self, step: impl FnOnce() -> T) -> T {
        self.exemptions.fetch_add(1, Ordering::Relaxed);
        let outcome = step();
        self.exemptions.fetch_sub(1, Ordering::Relaxed);
        outcome
    }

    /// The lines with all counts that have not been logged.
    pub(crate) fn take_reports(&self) -> String {
        let mut reports = String::new();
        self.sites.lock().values_mut().for_each(|site| site.report(&mut reports));
        reports
    }

    /// Whether the event is shown, and the lines with the counts that are due.
    fn admit(&self, event: &Event<'_>) -> (bool, String) {
        let text = comparable_text(event);
        let now = self.clock.elapsed();
        let hash = self.hasher.hash_one(&text);
        let mut reports = String::new();
        let mut sites = self.sites.lock();
        sites.retain(|_, site| now < site.window_end || site.end_window(now, &mut reports));
        let site = sites.entry(event.metadata().callsite()).or_insert_with(|| Site {
            level: *event.metadata().level(),
            window_end: now + WINDOW,
            shown: Vec::new(),
            suppressed: 0,
            example: String::new(),
            next_report: FIRST_REPORT,
        });
        let has_room = site.shown.len() < LINES_MAX;
        let is_shown = site.shown.iter().filter(|shown| **shown == hash).count() < REPEATS_MAX
            && (has_room || self.exemptions.load(Ordering::Relaxed) > 0);
        if !is_shown {
            site.suppress(&text, &mut reports);
        } else if has_room {
            site.shown.push(hash);
        }
        (is_shown, reports)
    }
}

impl Site {
    fn suppress(&mut self, text: &str, reports: &mut String) {
        self.suppressed += 1;
        self.example.clear();
        self.example.extend(text.chars().take(QUOTED_CHARS_MAX));
        if self.suppressed >= self.next_report {
            self.next_report = self.next_report.saturating_mul(10);
            self.report(reports);
        }
    }

    /// Begins the next window. `false` where the site has stayed within its limits and can be forgotten.
    fn end_window(&mut self, now: Duration, reports: &mut String) -> bool {
        let is_flooding = self.suppressed > 0 && now < self.window_end + WINDOW;
        self.report(reports);
        self.window_end = now + WINDOW;
        self.shown.clear();
        is_flooding
    }

    fn report(&mut self, reports: &mut String) {
        let lines = match std::mem::take(&mut self.suppressed) {
            0 => return,
            1 => "1 line".to_owned(),
            count => format!("{count} lines"),
        };
        reports.push_str(journal::priority(self.level));
        // Writing to a String cannot fail.
        let _ = SystemTime.format_time(&mut Writer::new(reports));
        let _ = writeln!(
            reports,
            " {:>5} suppressed {lines} like this: {}",
            self.level,
            printable(&self.example)
        );
    }
}

/// The event's message and fields, without what differs between repetitions: a peer's port, and how long it took.
fn comparable_text(event: &Event<'_>) -> String {
    let mut parts = Vec::new();
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        let value = format!("{value:?}");
        match field.name() {
            "message" => parts.push(value),
            "took_ms" => {}
            "peer" => {
                let address = value.trim_matches('"');
                parts.push(format!("peer={}", address.rsplit_once(':').map_or(address, |(host, _)| host)));
            }
            name => parts.push(format!("{name}={value}")),
        }
    });
    parts.join(" ")
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use klamm_types::ManualClock;

    use super::*;

    /// The lines that `act` has logged, and how many they say were suppressed.
    fn logged(act: impl FnOnce(&ManualClock, &Limiter)) -> (Vec<String>, u64) {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = Arc::new(File::create(file.path()).unwrap());
        let clock = ManualClock::new(0);
        let limiter = Arc::new(Limiter::new(Arc::<ManualClock>::clone(&clock)));
        let subscriber = crate::lines(log, false, "debug".parse().unwrap(), Arc::clone(&limiter));
        tracing::subscriber::with_default(subscriber, || act(&clock, &limiter));
        let text = std::fs::read_to_string(file.path()).unwrap();
        let count = |line: &str| line.split_once(" suppressed ")?.1.split(' ').next()?.parse::<u64>().ok();
        let shown = text.lines().filter(|line| count(line).is_none()).map(str::to_owned).collect();
        (shown, text.lines().filter_map(count).sum())
    }

    #[test]
    fn a_repeating_line_is_shown_a_few_times_a_minute_and_every_other_one_is_counted() {
        let (shown, suppressed) = logged(|clock, _| {
            for _ in 0..3 {
                for port in 0..2_000 {
                    tracing::warn!(peer = format!("10.0.0.1:{port}"), took_ms = port, "refused");
                }
                clock.advance(WINDOW);
            }
            tracing::info!("something else");
        });
        assert_eq!((shown.len(), suppressed), (3 * REPEATS_MAX + 1, 6_000 - 3 * REPEATS_MAX as u64));
    }

    #[test]
    fn distinct_lines_are_limited_by_call_site_and_hide_no_other_site() {
        let (shown, suppressed) = logged(|_, limiter| {
            (0..LINES_MAX + 13).for_each(|client| tracing::warn!("client {client} is refused"));
            tracing::error!("the disk is full");
            assert!(limiter.sites.lock().values().all(|site| site.shown.len() <= LINES_MAX));
            let rest = limiter.take_reports();
            assert!(rest.ends_with(" WARN suppressed 3 lines like this: client 112 is refused\n"), "{rest}");
        });
        assert_eq!((shown.len(), suppressed), (LINES_MAX + 1, 10));
        assert!(shown[LINES_MAX].ends_with("the disk is full"));
    }

    #[test]
    fn all_distinct_lines_of_a_start_and_all_debug_lines_are_shown() {
        let (shown, suppressed) = logged(|_, limiter| {
            limiter.with_all_distinct_lines(|| {
                (0..1_000).for_each(|partition| tracing::error!(partition, "damaged"));
            });
            (0..500).for_each(|_| tracing::debug!("again"));
        });
        assert_eq!((shown.len(), suppressed), (1_500, 0));
    }
}
