//! Runs the copier for a command: with its arguments, messages, progress bars and signals.

mod args;
mod metrics;
mod report;
mod screen;
mod signals;

use std::sync::Arc;

pub use args::{AccessArgs, CopyArgs, SelectionArgs, parse_pattern};
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_copier::{Options, Report, Source, Stop, Target};
pub use klamm_directory::contents::{time_text, unselected_topics};
pub use metrics::Metrics;
pub use report::{exit_of, lag_text, print_report, severity_of};
use screen::{Screen, Tolerance};
pub use signals::{block_on, first_signal, has_signal};

/// Copies until the end or the first signal. With `json`, a copy that follows prints the report of each round.
pub async fn copy(
    source: Arc<dyn Source>,
    target: &mut dyn Target,
    options: &Options,
    json: bool,
    metrics: Option<Arc<Metrics>>,
    output: &mut Output,
) -> anyhow::Result<Report> {
    let is_following = options.follow.is_some();
    let tolerance = if is_following { Tolerance::UntilLastRound } else { Tolerance::None };
    let report = run(source, target, options, Screen::new(output, json, tolerance, metrics)).await?;
    if is_following && exit_of(&report, is_following) == Exit::Failed {
        output.error("the last round has not copied everything, for the reasons above");
    }
    Ok(report)
}

/// Like [`copy`], but only damage affects the exit code.
pub async fn copy_what_is_reachable(
    source: Arc<dyn Source>,
    target: &mut dyn Target,
    options: &Options,
    output: &mut Output,
) -> anyhow::Result<Report> {
    run(source, target, options, Screen::new(output, false, Tolerance::All, None)).await
}

async fn run(
    source: Arc<dyn Source>,
    target: &mut dyn Target,
    options: &Options,
    mut screen: Screen<'_>,
) -> anyhow::Result<Report> {
    let mut signal = first_signal()?;
    let stop = Box::pin(async {
        match signal.recv().await {
            Some(Exit::Interrupted) => Stop::Interrupt,
            Some(_) => Stop::Terminate,
            None => std::future::pending().await,
        }
    });
    Ok(klamm_copier::copy(source, target, options, &mut screen, stop).await?)
}
