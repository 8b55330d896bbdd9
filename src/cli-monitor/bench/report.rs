//! The results of a run, printed as text or as one JSON object.

use std::time::Duration;

use hdrhistogram::Histogram;
use indicatif::HumanCount;
use klamm_cli_base::output::Output;
use klamm_types::{ByteSize, print_duration};
use serde::Serialize;

use super::process::{self, Sample};

/// A histogram of latencies in nanoseconds, with three significant digits, up to 15 minutes.
pub fn histogram() -> anyhow::Result<Histogram<u64>> {
    Ok(Histogram::new_with_bounds(1, 900_000_000_000, 3)?)
}

/// Samples processes at the start and the end of the measurement.
#[derive(Debug)]
pub struct Watch {
    before: Vec<(u32, Sample)>,
}

impl Watch {
    /// Samples the processes `pids` and this process.
    pub fn start(pids: &[u32]) -> anyhow::Result<Self> {
        let own = std::process::id();
        let before = pids
            .iter()
            .chain([&own])
            .map(|&pid| Ok((pid, process::sample(pid)?)))
            .collect::<anyhow::Result<_>>()?;
        Ok(Self { before })
    }

    /// The resource usage of the watched processes and of this one. Fails if a process has exited, which invalidates
    /// the measurement.
    pub fn stop(self, bytes: u64) -> anyhow::Result<(Vec<ProcessUse>, ProcessUse)> {
        let mut uses = Vec::new();
        for (pid, before) in self.before {
            let after = process::sample(pid)?;
            let cpu_seconds = after.cpu_ms.saturating_sub(before.cpu_ms) as f64 / 1e3;
            uses.push(ProcessUse {
                pid,
                cpu_seconds,
                cpu_seconds_per_gb: (bytes > 0).then(|| round(cpu_seconds / (bytes as f64 / 1e9))),
                resident_bytes: after.resident_bytes,
                resident_bytes_max: after.resident_bytes_max,
            });
        }
        match uses.pop() {
            Some(own) => Ok((uses, own)),
            None => anyhow::bail!("no process was sampled"),
        }
    }
}

#[derive(Debug, Clone, Serialize)]
pub struct ProcessUse {
    pid: u32,
    cpu_seconds: f64,
    cpu_seconds_per_gb: Option<f64>,
    resident_bytes: u64,
    resident_bytes_max: u64,
}

/// Percentiles of one histogram, in microseconds.
#[derive(Debug, Clone, Serialize)]
pub struct Latencies {
    p50: f64,
    p90: f64,
    p99: f64,
    #[serde(rename = "p99.9")]
    p999: f64,
    max: f64,
    mean: f64,
    count: u64,
}

impl Latencies {
    /// `None` if nothing was recorded.
    pub fn of(histogram: &Histogram<u64>) -> Option<Self> {
        let at = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e3;
        (!histogram.is_empty()).then(|| Self {
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            max: histogram.max() as f64 / 1e3,
            mean: round(histogram.mean() / 1e3),
            count: histogram.len(),
        })
    }

    fn line(&self) -> String {
        let print = |micros: f64| print_duration(Duration::from_nanos((micros * 1e3) as u64));
        format!(
            "p50 {}, p90 {}, p99 {}, p99.9 {}, max {}",
            print(self.p50),
            print(self.p90),
            print(self.p99),
            print(self.p999),
            print(self.max)
        )
    }
}

#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// `produce`, `consume`, `latency`, `transactions`, `share` or `connect`.
    pub bench: &'static str,
    pub topics: Vec<String>,
    pub connections: usize,
    /// Records acknowledged or fetched.
    pub records: u64,
    /// The size of their batches, as on the wire and on disk.
    pub bytes: u64,
    /// Completed requests; for `transactions`, completed transactions; for `connect`, connections.
    pub requests: u64,
    pub seconds: f64,
    /// From sending a request (with `--rate`, from its due time) to its response. For a transaction, from the first
    /// request to the last response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency_us: Option<Latencies>,
    /// From a record's due time to its delivery to a consumer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_to_end_us: Option<Latencies>,
    /// Of the first topic, for a benchmark that writes. With 1, each acknowledgement has waited for the disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flush_messages: Option<i64>,
    /// The processes of `--pid`.
    pub processes: Vec<ProcessUse>,
    pub generator: ProcessUse,
}

fn round(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

impl Report {
    pub fn print(&self, json: bool, output: &mut Output) -> std::io::Result<()> {
        let rate = |count: u64| count as f64 / self.seconds.max(1e-9);
        if json {
            let mut object = serde_json::to_value(self)?;
            if let Some(object) = object.as_object_mut() {
                object.insert("records_per_second".to_owned(), round(rate(self.records)).into());
                object.insert("mb_per_second".to_owned(), round(rate(self.bytes) / 1e6).into());
                object.insert("requests_per_second".to_owned(), round(rate(self.requests)).into());
            }
            return output.json(&object);
        }
        let requests = HumanCount(self.requests);
        let requests_per_second = HumanCount(rate(self.requests) as u64);
        if self.bench == "connect" {
            output.line(format_args!("opened      {requests} connections, {:.2} s", self.seconds))?;
            output.line(format_args!("throughput  {requests_per_second} connections/s"))?;
        } else {
            let verb = match self.bench {
                "consume" => "read",
                "share" if self.end_to_end_us.is_none() => "accepted",
                _ => "sent",
            };
            let unit = if self.bench == "transactions" { "transactions" } else { "requests" };
            output.line(format_args!(
                "{verb:<12}{} records in {requests} {unit}, {:.1} MB, {:.2} s",
                HumanCount(self.records),
                self.bytes as f64 / 1e6,
                self.seconds
            ))?;
            output.line(format_args!(
                "throughput  {} records/s, {:.1} MB/s, {requests_per_second} {unit}/s",
                HumanCount(rate(self.records) as u64),
                rate(self.bytes) / 1e6,
            ))?;
        }
        for (name, latencies) in [("latency", &self.latency_us), ("end to end", &self.end_to_end_us)] {
            if let Some(latencies) = latencies {
                output.line(format_args!("{name:<12}{}", latencies.line()))?;
            }
        }
        if let Some(messages) = self.flush_messages {
            let when = if messages == 1 { "before" } else { "not before" };
            output
                .line(format_args!("syncs       {when} each acknowledgement (flush.messages={messages})"))?;
        }
        for process in &self.processes {
            output.line(format_args!("{:<12}{}", "broker", process.line()))?;
        }
        output.line(format_args!("{:<12}{}", "generator", self.generator.line()))
    }
}

impl ProcessUse {
    fn line(&self) -> String {
        let per_gb = self.cpu_seconds_per_gb.map(|per_gb| format!(" ({per_gb:.2} s/GB)")).unwrap_or_default();
        format!(
            "{:.2} CPU s{per_gb}, {} resident, {} at most (pid {})",
            self.cpu_seconds,
            ByteSize(self.resident_bytes),
            ByteSize(self.resident_bytes_max),
            self.pid
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_come_in_microseconds() {
        let mut histogram = histogram().unwrap();
        assert!(Latencies::of(&histogram).is_none());
        for micros in 1..=1_000 {
            histogram.record(micros * 1_000).unwrap();
        }
        let latencies = Latencies::of(&histogram).unwrap();
        assert!((latencies.p50 - 500.0).abs() < 2.0, "{latencies:?}");
        assert!((latencies.p99 - 990.0).abs() < 2.0, "{latencies:?}");
    }
}
