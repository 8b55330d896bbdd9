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
pub use report::{exit_of, lag_text, print_report};
use screen::Screen;
pub use signals::block_on;

/// Copies until the end or the first signal. With `json`, a copy that follows prints the report of each round.
pub async fn copy(
    source: Arc<dyn Source>,
    target: &mut dyn Target,
    options: &Options,
    json: bool,
    metrics: Option<Arc<Metrics>>,
    output: &mut Output,
) -> anyhow::Result<Report> {
    let mut signal = signals::first_signal()?;
    let stop = Box::pin(async {
        match signal.recv().await {
            Some(Exit::Interrupted) => Stop::Interrupt,
            Some(_) => Stop::Terminate,
            None => std::future::pending().await,
        }
    });
    Ok(klamm_copier::copy(source, target, options, &mut Screen::new(output, json, metrics), stop).await?)
}
