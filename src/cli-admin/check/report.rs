//! Prints the result of each step, as text or JSON.

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use serde_json::json;

/// Width of the step column.
const STEP_COLUMNS: usize = 12;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// `name`, `port`, `tls` …, or a resource: `broker 2`, `topic orders`.
    pub step: String,
    pub is_ok: bool,
    /// Worth knowing, but no failure.
    pub is_warning: bool,
    /// The result, or the reason for the failure.
    pub found: String,
    pub remedy: Option<String>,
}

impl Finding {
    pub(super) fn ok(step: impl Into<String>, found: impl Into<String>) -> Self {
        Self { step: step.into(), is_ok: true, is_warning: false, found: found.into(), remedy: None }
    }

    pub fn failed(step: impl Into<String>, why: impl Into<String>, remedy: Option<String>) -> Self {
        Self { step: step.into(), is_ok: false, is_warning: false, found: why.into(), remedy }
    }

    pub fn warning(step: impl Into<String>, found: impl Into<String>, remedy: Option<String>) -> Self {
        Self { is_warning: true, remedy, ..Self::ok(step, found) }
    }

    /// A key of Kafka 3 that lacks its successors.
    pub fn renamed(step: &str, name: &str, successors: &[&str]) -> Self {
        let remedy = format!("give its value to {}, or remove it", successors.join(" and "));
        Self::failed(step, format!("klamm ignores the old key {name}"), Some(remedy))
    }

    /// A setting that names Java classes, which klamm accepts and does not load.
    pub fn plugin(step: &str, name: &str, value: &str) -> Self {
        let remedy = "remove the class once nothing depends on it".to_owned();
        Self::failed(step, format!("klamm runs no Java classes, and ignores {name}={value}"), Some(remedy))
    }
}

pub(super) struct Report<'o> {
    output: &'o mut Output,
    is_json: bool,
    has_failed: bool,
    /// The addresses that have had a warning.
    warned: Vec<String>,
}

impl<'o> Report<'o> {
    pub(super) fn new(output: &'o mut Output, is_json: bool) -> Self {
        Self { output, is_json, has_failed: false, warned: Vec::new() }
    }

    /// Flushes immediately, because the next step may be slow.
    pub(super) fn add(&mut self, finding: &Finding) -> anyhow::Result<()> {
        self.has_failed |= !finding.is_ok;
        let Finding { step, is_ok, is_warning, found, remedy } = finding;
        if self.is_json {
            let mut object = json!({ "step": step, "ok": is_ok, "found": found, "remedy": remedy });
            if *is_warning {
                object["warning"] = json!(true);
            }
            self.output.json(&object)?;
        } else {
            let outcome = match (is_ok, is_warning) {
                (false, _) => "failed",
                (true, true) => "warn  ",
                (true, false) => "ok    ",
            };
            self.output.line(format_args!("{outcome}  {step:STEP_COLUMNS$}  {found}"))?;
            if let Some(remedy) = remedy {
                self.output.line(format_args!("        {:STEP_COLUMNS$}  {remedy}", ""))?;
            }
        }
        Ok(self.output.flush_all()?)
    }

    /// For what is no step, and so goes to stderr.
    pub(super) fn warn(&mut self, message: &str) {
        self.output.warn(message);
    }

    /// An address may be checked twice: as a bootstrap server and as a broker.
    pub(super) fn warn_once(&mut self, address: &str, message: &str) {
        if !self.warned.iter().any(|known| known == address) {
            self.warned.push(address.to_owned());
            self.warn(&format!("{address}: {message}"));
        }
    }

    pub(super) fn exit(&self) -> Exit {
        if self.has_failed { Exit::Condition } else { Exit::Done }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failure_sets_the_exit_code_and_prints_its_remedy() {
        let mut output = Output::in_memory();
        let mut report = Report::new(&mut output, false);
        report.add(&Finding::ok("port", "127.0.0.1:9092")).unwrap();
        assert_eq!(report.exit(), Exit::Done);
        report
            .add(&Finding::failed("topic t", "it has no leader", Some("start broker 2".to_owned())))
            .unwrap();
        report.add(&Finding::ok("tls", "")).unwrap();
        assert_eq!(report.exit(), Exit::Condition);
        let lines: Vec<&str> = output.text().lines().collect();
        assert_eq!(
            lines[..2],
            ["ok      port          127.0.0.1:9092", "failed  topic t       it has no leader"]
        );
        assert_eq!(lines[2], "                      start broker 2");
    }
}
