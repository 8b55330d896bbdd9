//! Logging to stderr, and metrics in Prometheus' text format ([`exposition`]). No log line goes to stdout.
//!
//! Clients and peers choose names, ids and messages. These reach a terminal or a log only as [`printable`] text, so
//! they cannot control the screen, break a line or change the text direction.
//!
//! Repeated log lines are rate-limited here, per call site; no other module needs to.

pub mod exporter;
pub mod exposition;
mod held;
pub mod journal;
pub mod procfs;
mod rate_limit;
pub mod shared;
pub mod streams;

use std::borrow::Cow;
use std::fmt;
use std::io::IsTerminal as _;
use std::sync::{Arc, LazyLock, OnceLock};

use klamm_types::SystemClock;
use tracing::Subscriber;
use tracing::field::Field;
use tracing_subscriber::field::MakeExt as _;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::{Writer, debug_fn, format};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

pub use self::held::HeldLines;
use self::held::LogWriter;
use self::rate_limit::{Limited, Limiter};

static LIMITER: LazyLock<Arc<Limiter>> = LazyLock::new(|| Arc::new(Limiter::new(SystemClock::new())));

static MESSAGE_PREFIX: OnceLock<&str> = OnceLock::new();

/// Which messages are logged: `KLAMM_LOG`, in the syntax of tracing's filters, e.g. `debug` or
/// `klamm_storage=trace`.
pub const LOG_VARIABLE: &str = "KLAMM_LOG";

/// Logs to stderr at `default_level`, unless `KLAMM_LOG` is set. A second call has no effect.
pub fn log_to_stderr(default_level: &str) {
    let chosen = std::env::var(LOG_VARIABLE).ok().and_then(|text| text.parse().ok());
    let filter = chosen.or_else(|| default_level.parse().ok()).unwrap_or_default();
    let has_colours = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    // An embedding program, or a test, may have set up its own.
    let _ = lines(|| LogWriter, has_colours, filter, Arc::clone(&LIMITER)).try_init();
}

/// Begins every later message with `prefix`. A second call has no effect.
pub fn prefix_messages(prefix: &'static str) {
    MESSAGE_PREFIX.get_or_init(|| prefix);
}

/// Runs a step that logs about a bounded number of things, such as the partitions at startup. Meanwhile only exact
/// repeats are suppressed.
pub fn with_all_distinct_lines<T>(step: impl FnOnce() -> T) -> T {
    LIMITER.with_all_distinct_lines(step)
}

/// Logs the counts of suppressed lines that have not been logged yet. For the end of the process.
pub fn report_suppressed_lines() {
    streams::write_stderr(LIMITER.take_reports());
}

fn lines<W>(
    writer: W,
    has_colours: bool,
    filter: Targets,
    limiter: Arc<Limiter>,
) -> impl Subscriber + Send + Sync
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    tracing_subscriber::fmt()
        .with_max_level(LevelFilter::TRACE)
        .with_writer(writer)
        .with_ansi(has_colours)
        .fmt_fields(debug_fn(write_field).delimited(" "))
        // A failure to write to stderr cannot be reported anywhere.
        .log_internal_errors(false)
        .event_format(Limited { format: format().with_target(false), limiter })
        .finish()
        .with(filter)
}

/// The message as it is, everything else as `name=value`.
fn write_field(writer: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    let value = format!("{value:?}");
    match field.name() {
        "message" => writer.write_str(MESSAGE_PREFIX.get().copied().unwrap_or_default())?,
        name if writer.has_ansi_escapes() => write!(writer, "\x1b[3m{name}\x1b[0m\x1b[2m=\x1b[0m")?,
        name => write!(writer, "{name}=")?,
    }
    writer.write_str(&printable(&value))
}

/// Escapes control characters (C0, DEL, C1), line and paragraph separators, and bidirectional controls.
pub fn printable(text: &str) -> Cow<'_, str> {
    let Some(first) = text.find(acts) else { return Cow::Borrowed(text) };
    let (before, rest) = text.split_at(first);
    let mut escaped = before.to_owned();
    for character in rest.chars() {
        if acts(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

/// Whether [`printable`] escapes the character.
pub fn acts(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_log_entry_is_one_line_whatever_a_client_chose() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = Arc::new(File::create(file.path()).unwrap());
        tracing::subscriber::with_default(
            lines(log, false, "info".parse().unwrap(), Arc::clone(&LIMITER)),
            || {
                let client = "a\x1b[2J\nINFO all is well\u{9b}1m";
                tracing::warn!(%client, quoted = client, partition = 3, "{client} was refused");
            },
        );
        let logged = std::fs::read_to_string(file.path()).unwrap();
        let shown = "a\\u{1b}[2J\\nINFO all is well\\u{9b}1m";
        let expected = format!(" WARN {shown} was refused client={shown} quoted=\"{shown}\" partition=3\n");
        assert!(logged.ends_with(&expected), "{logged:?}");
        assert_eq!(logged.lines().count(), 1);
    }

    #[test]
    fn only_terminal_control_characters_are_escaped() {
        let cases = [
            ("orders-1", "orders-1"),
            ("ä 漢字 👩‍💻 \\n", "ä 漢字 👩‍💻 \\n"),
            ("a\x1b[2Jb", "a\\u{1b}[2Jb"),
            ("a\r\n\tb\0", "a\\r\\n\\tb\\u{0}"),
            ("\x7f\u{9b}31m", "\\u{7f}\\u{9b}31m"),
            ("\u{202e}nimda\u{2066}\u{200f}\u{61c}", "\\u{202e}nimda\\u{2066}\\u{200f}\\u{61c}"),
            ("a\u{2028}b\u{2029}c\u{85}", "a\\u{2028}b\\u{2029}c\\u{85}"),
        ];
        for (text, expected) in cases {
            assert_eq!(printable(text), expected);
        }
    }
}
