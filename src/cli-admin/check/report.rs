//! What was found, one step after the other: a line for people, or an object for programs.

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use serde_json::json;

/// How wide a step's name is, so that what was found stands in a column.
const STEP_COLUMNS: usize = 12;

/// One step and its outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    /// `name`, `port`, `tls` …, or what it is about: `broker 2`, `topic orders`.
    pub step: String,
    pub is_ok: bool,
    /// What was found, or what is wrong.
    pub found: String,
    /// What to do about it.
    pub remedy: Option<String>,
}

impl Finding {
    pub(super) fn ok(step: impl Into<String>, found: impl Into<String>) -> Self {
        Self { step: step.into(), is_ok: true, found: found.into(), remedy: None }
    }

    pub(super) fn failed(step: impl Into<String>, why: impl Into<String>, remedy: Option<String>) -> Self {
        Self { step: step.into(), is_ok: false, found: why.into(), remedy }
    }
}

/// Prints findings as they come.
pub(super) struct Report<'o> {
    output: &'o mut Output,
    is_json: bool,
    has_failed: bool,
}

impl<'o> Report<'o> {
    pub(super) fn new(output: &'o mut Output, is_json: bool) -> Self {
        Self { output, is_json, has_failed: false }
    }

    /// Prints a finding at once: the next step may take its time.
    pub(super) fn add(&mut self, finding: &Finding) -> anyhow::Result<()> {
        self.has_failed |= !finding.is_ok;
        let Finding { step, is_ok, found, remedy } = finding;
        if self.is_json {
            self.output.json(&json!({ "step": step, "ok": is_ok, "found": found, "remedy": remedy }))?;
        } else {
            let outcome = if *is_ok { "ok    " } else { "failed" };
            self.output.line(format_args!("{outcome}  {step:STEP_COLUMNS$}  {found}"))?;
            if let Some(remedy) = remedy {
                self.output.line(format_args!("        {:STEP_COLUMNS$}  {remedy}", ""))?;
            }
        }
        Ok(self.output.flush_all()?)
    }

    /// Whether everything works.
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
