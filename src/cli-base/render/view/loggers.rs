//! What logging libraries call their fields and levels.

/// What a field of a log line is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Level(Scale),
    Message(Wording),
    Time,
    /// A stack trace, which may be an array of lines or frames.
    Trace,
    /// The library adds it to every line, and it says little about the event.
    Routine,
    /// An object that may have the level or the message.
    Group,
    Other,
}

/// What the numbers in a field for the level mean.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scale {
    /// It has only names.
    Names,
    Pino,
    Python,
    Journal,
    /// As in the journal, if the line is known to be syslog's. Other programs count their severities otherwise.
    Syslog,
}

/// Of several fields for the message, the one that comes first here is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wording {
    /// Only loggers use this name.
    Msg,
    Message,
    Journal,
    /// Serilog's compact formats, which write no level for information.
    Compact,
    CompactTemplate,
    Template,
    Event,
}

/// The names of nested fields are joined by dots.
#[inline]
pub(super) fn role(name: &[u8]) -> Role {
    use Role::{Group, Level, Message, Routine, Time, Trace};
    match name {
        // zap, slog, logrus, zerolog and pino
        b"level" => Level(Scale::Pino),
        b"msg" => Message(Wording::Msg),
        b"message" => Message(Wording::Message),
        b"time" | b"ts" => Time,
        b"stack" | b"stacktrace" | b"err.stack" => Trace,
        b"pid" | b"hostname" | b"v" => Routine,
        // Logstash's encoder
        b"@timestamp" => Time,
        b"stack_trace" => Trace,
        b"@version" | b"level_value" | b"thread_name" => Routine,
        // ECS
        b"log" => Group,
        b"log.level" => Level(Scale::Names),
        b"error.stack_trace" => Trace,
        b"ecs" | b"ecs.version" | b"log.origin" | b"log.original" | b"host.hostname" => Routine,
        b"process" | b"process.pid" | b"process.thread.name" => Routine,
        // Serilog, and .NET's console
        b"@l" | b"Level" | b"LogLevel" => Level(Scale::Names),
        b"@m" => Message(Wording::Compact),
        b"@mt" => Message(Wording::CompactTemplate),
        b"RenderedMessage" | b"Message" => Message(Wording::Message),
        b"MessageTemplate" => Message(Wording::Template),
        b"@t" | b"Timestamp" => Time,
        b"@i" => Routine,
        // python-json-logger and structlog
        b"levelname" => Level(Scale::Names),
        b"levelno" | b"level_number" => Level(Scale::Python),
        b"event" => Message(Wording::Event),
        b"asctime" | b"created" | b"timestamp" => Time,
        b"exc_info" | b"stack_info" | b"exception" => Trace,
        // Loguru
        b"record" | b"record.level" => Group,
        b"record.level.name" => Level(Scale::Names),
        b"record.message" => Message(Wording::Message),
        b"record.time.repr" | b"record.time.timestamp" => Time,
        // The journal
        b"PRIORITY" => Level(Scale::Journal),
        b"MESSAGE" => Message(Wording::Journal),
        b"__REALTIME_TIMESTAMP" | b"_SOURCE_REALTIME_TIMESTAMP" => Time,
        [b'_', b'_' | b'A'..=b'Z', ..] | b"SYSLOG_FACILITY" | b"SYSLOG_TIMESTAMP" => Routine,
        // `--parse syslog`, and Google Cloud
        b"severity" => Level(Scale::Syslog),
        b"facility" => Routine,
        // Rust's tracing, Monolog and log15
        b"fields" => Group,
        b"fields.message" => Message(Wording::Message),
        b"level_name" | b"lvl" => Level(Scale::Names),
        b"datetime" => Time,
        _ => Role::Other,
    }
}

impl Scale {
    /// The name of the level with this number.
    pub(super) fn name(self, number: &[u8]) -> Option<&'static str> {
        const PINO: [&str; 6] = ["trace", "debug", "info", "warn", "error", "fatal"];
        const PYTHON: [&str; 5] = ["debug", "info", "warning", "error", "critical"];
        const SYSLOG: [&str; 8] = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"];
        let name = match (self, number) {
            (Self::Pino, [tens @ b'1'..=b'9', b'0']) => PINO.get(usize::from(tens - b'1')),
            (Self::Python, [tens @ b'1'..=b'9', b'0']) => PYTHON.get(usize::from(tens - b'1')),
            (Self::Journal | Self::Syslog, [digit @ b'0'..=b'9']) => SYSLOG.get(usize::from(digit - b'0')),
            _ => None,
        };
        name.copied()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Severity {
    Detail,
    Normal,
    Warning,
    Error,
    Fatal,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Level<'a> {
    pub(super) label: &'static str,
    /// slog writes a level between two others as `INFO+2`.
    pub(super) distance: &'a [u8],
    pub(super) severity: Severity,
}

impl<'a> Level<'a> {
    /// In upper or lower case.
    pub(super) fn named(text: &'a [u8]) -> Option<Self> {
        let (name, distance) =
            text.split_at(text.iter().take_while(|byte| byte.is_ascii_alphabetic()).count());
        if !matches!(distance, [] | [b'+' | b'-', b'0'..=b'9'] | [b'+' | b'-', b'0'..=b'9', b'0'..=b'9']) {
            return None;
        }
        let mut letters = [0; "informational".len()];
        let lower = letters.get_mut(..name.len())?;
        lower.copy_from_slice(name);
        lower.make_ascii_lowercase();
        let (label, severity) = match &*lower {
            b"trace" | b"verbose" | b"finest" | b"finer" | b"silly" => ("TRACE", Severity::Detail),
            b"debug" | b"dbug" | b"fine" => ("DEBUG", Severity::Detail),
            b"info" | b"information" | b"informational" | b"log" => ("INFO", Severity::Normal),
            b"notice" => ("NOTICE", Severity::Normal),
            b"warn" | b"warning" => ("WARN", Severity::Warning),
            b"error" | b"err" | b"eror" | b"severe" => ("ERROR", Severity::Error),
            b"crit" | b"critical" => ("CRIT", Severity::Fatal),
            b"alert" => ("ALERT", Severity::Fatal),
            b"emerg" | b"emergency" => ("EMERG", Severity::Fatal),
            b"dpanic" => ("DPANIC", Severity::Fatal),
            b"panic" => ("PANIC", Severity::Fatal),
            b"fatal" => ("FATAL", Severity::Fatal),
            _ => return None,
        };
        Some(Self { label, distance, severity })
    }
}
