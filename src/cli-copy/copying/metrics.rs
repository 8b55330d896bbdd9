//! `--metrics`: the state of a copy that follows its source, for Prometheus.

use std::sync::Arc;

use klamm_cli_base::listen::listen;
use klamm_cli_base::output::Output;
use klamm_copier::{PartitionReport, Report, SkippedKind};
use klamm_net::http::pages::{self, Page, Pages};
use klamm_observe::exposition::{CONTENT_TYPE, Exposition, Kind};
use klamm_types::{Clock as _, SystemClock, task};
use parking_lot::Mutex;

#[derive(Default)]
pub struct Metrics(Mutex<State>);

/// The times of rounds are when they began, and 0 before the first.
#[derive(Default)]
struct State {
    report: Report,
    started_ms: i64,
    round_ms: i64,
    success_ms: i64,
}

impl Metrics {
    /// Serves them until the process ends. `success_ms` is the time of an earlier process's last complete round.
    pub async fn serve(
        address: Option<&str>,
        success_ms: i64,
        output: &mut Output,
    ) -> anyhow::Result<Option<Arc<Self>>> {
        let Some(address) = address else { return Ok(None) };
        let listener = listen(address).await?;
        output.info(format_args!("metrics at http://{}/metrics", listener.local_addr()?));
        let clock = SystemClock::new();
        let state = State { started_ms: clock.now_ms(), success_ms, ..State::default() };
        let metrics = Arc::new(Self(Mutex::new(state)));
        task::spawn(pages::serve(listener, Arc::clone(&metrics), clock));
        Ok(Some(metrics))
    }

    pub(super) fn update(&self, report: &Report) {
        let mut state = self.0.lock();
        state.round_ms = report.time_ms;
        if report.complete && !report.has_failed() {
            state.success_ms = report.time_ms;
        }
        state.report = report.clone();
    }
}

impl Pages for Metrics {
    type Page = Page;

    async fn page(&self, path: &str) -> Option<Page> {
        (path == "/metrics").then(|| Page {
            status: 200,
            content_type: CONTENT_TYPE,
            text: self.0.lock().text(),
        })
    }
}

impl State {
    fn text(&self) -> String {
        let report = &self.report;
        let mut page = Exposition::default();
        let mut add =
            |name: &str, kind: Kind, help: &str, value: f64| page.family(name, kind, help).sample(&[], value);
        let help = "When this process started.";
        add("klamm_copy_start_timestamp_seconds", Kind::Gauge, help, self.started_ms as f64 / 1e3);
        let help = "When the last round began that copied everything.";
        add("klamm_copy_last_success_timestamp_seconds", Kind::Gauge, help, self.success_ms as f64 / 1e3);
        let help = "When the last round began that was committed.";
        add("klamm_copy_last_round_timestamp_seconds", Kind::Gauge, help, self.round_ms as f64 / 1e3);
        add("klamm_copy_records_total", Kind::Counter, "Records copied.", report.records as f64);
        add("klamm_copy_bytes_total", Kind::Counter, "Bytes of batches copied.", report.bytes as f64);
        let help = "Ranges of offsets that the source deleted before they were copied.";
        add("klamm_copy_gaps_total", Kind::Counter, help, report.gaps.len() as f64);
        let defects = report.skipped.iter().filter(|item| item.kind == SkippedKind::Defect).count();
        add("klamm_copy_defects", Kind::Gauge, "Defects in the catalog of a backup.", defects as f64);
        let failures = report.skipped.iter().filter(|item| item.is_failure).count();
        let help = "Topics, settings, groups, ACLs and quotas that the last round could not copy.";
        add("klamm_copy_failures", Kind::Gauge, help, failures as f64);

        let mut add = |name: &str, help: &str, value: fn(&PartitionReport) -> Option<f64>| {
            let mut family = page.family(name, Kind::Gauge, help);
            for (partition, value) in report.partitions.iter().filter_map(|it| Some((it, value(it)?))) {
                let number = partition.partition.to_string();
                family.sample(&[("topic", partition.topic.as_str()), ("partition", &number)], value);
            }
        };
        let help = "1 if the partition is no longer copied.";
        add("klamm_copy_partition_stopped", help, |it| Some(f64::from(u8::from(it.error.is_some()))));
        add("klamm_copy_lag_records", "Offsets that the copy lacks.", |it| it.lag.map(|lag| lag as f64));
        add("klamm_copy_lag_seconds", "How long the copy has been behind.", |it| {
            it.lag_ms.map(|ms| ms as f64 / 1e3)
        });
        page.into_text()
    }
}
