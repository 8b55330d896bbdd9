//! Translates those flags of Kafka's scripts that only have a meaning together, or whose value has to be taken apart.

mod configs;
mod console;
mod partitions;

/// A flag with its value, which is empty if it takes none.
pub(super) type Given = (String, String);

/// What the flags stand for.
#[derive(Debug, Default)]
pub(super) struct Equivalent {
    /// Replaces the selected command.
    pub(super) command: Option<&'static str>,
    pub(super) flags: Vec<String>,
    pub(super) positionals: Vec<String>,
}

impl Equivalent {
    fn of_flags(flags: Vec<String>) -> Self {
        Self { flags, ..Self::default() }
    }

    fn of_positionals(positionals: Vec<String>) -> Self {
        Self { positionals, ..Self::default() }
    }
}

/// `given` has the flags of the command at `path` that the table marks as `Collected`, in their order.
pub(super) fn translate(path: &str, given: &[Given]) -> Result<Equivalent, String> {
    match path {
        _ if given.is_empty() => Ok(Equivalent::default()),
        "consume" | "tail" | "get" | "count" => console::formatter(given).map(Equivalent::of_flags),
        "produce" => console::reader(given).map(Equivalent::of_flags),
        "configs get" | "configs set" | "configs unset" => configs::translate(path, given),
        "topics list" | "topics describe" | "topics alter" => {
            Ok(Equivalent::of_positionals(given.iter().map(|(_, topic)| topic_or_pattern(topic)).collect()))
        }
        _ => partitions::translate(given),
    }
}

/// The `--topic` of kafka-topics is a regular expression for whole names, so `orders.*` also selects `orders`.
fn topic_or_pattern(text: &str) -> String {
    if text.contains(".*") || text.contains(['+', '?', '|', '(', '[']) {
        format!("^(?:{text})$")
    } else {
        text.to_owned()
    }
}
