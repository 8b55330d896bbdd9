//! The overview of `klamm --help`, and the summary of a command that `-h` prints.
//!
//! Both are made from the clap tree: a flag's summary is the first sentence of its help.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::builder::StyledStr;
use clap::builder::styling::Styles;
use clap::{Arg, Command};
use klamm_types::plural;

/// Every command, by task, with a description that fits one line.
const TASKS: &[(&str, &[(&str, &str)])] = &[
    (
        "Write and read records",
        &[
            ("produce", "Send lines, CSV or growing log files to a topic"),
            ("consume", "Print records as text, JSON or CSV"),
            ("tail", "Print the last records, and follow"),
            ("count", "Count records, by a field and by time"),
            ("get", "Print the newest value of a key"),
            ("pipe", "Transform a topic with any program, exactly once"),
            ("work", "Run a program for each record, as a job queue"),
        ],
    ),
    (
        "Manage topics and their readers",
        &[
            ("topics", "List, describe, create, alter and delete topics"),
            ("configs", "Show and change settings"),
            ("offsets", "Look up offsets, and delete the oldest records"),
            ("erase", "Remove single records from a directory's files"),
            ("groups", "Show the lag of groups, and reset their offsets"),
            ("transactions", "List and abort transactions"),
            ("schemas", "Register and check schemas"),
        ],
    ),
    (
        "Inspect and protect data",
        &[
            ("dump-segment", "Print the files of a log directory"),
            ("verify", "Check, compare and repair logs"),
            ("audit", "Compare what was consumed with what was produced"),
            ("backup", "Back up a log directory or a cluster"),
            ("restore", "Copy a backup into a log directory or a cluster"),
            ("mirror", "Keep a standby cluster, and fail over to it"),
            ("tier", "List and delete the folders of a tier"),
        ],
    ),
    (
        "Run brokers",
        &[
            ("serve", "Run a broker"),
            ("registry", "Run a schema registry"),
            ("cluster", "Show and change nodes, quorum and features"),
            ("reassign", "Move partitions between brokers"),
            ("log-dirs", "Show disks, and move partitions between them"),
            ("users", "Manage SCRAM users"),
            ("acls", "Manage permissions"),
            ("quotas", "Limit users, clients and addresses"),
        ],
    ),
    (
        "Monitor a cluster",
        &[
            ("top", "Watch brokers, topics and groups live"),
            ("check", "Check connections, or whether a node can be replaced"),
            ("metrics", "Print or serve Prometheus metrics"),
            ("bench", "Measure throughput and latency"),
        ],
    ),
    ("Get help", &[("man", "Show a manual page"), ("completions", "Print a shell completion script")]),
];

const COLUMNS: usize = 80;
const FLAG_COLUMNS: usize = 29;
const EXAMPLES_MAX: usize = 2;

/// Makes the help of the top level list the commands by task. The short one has no empty lines, and only the examples after it.
pub(crate) fn with_overview(tree: Command, is_short: bool) -> Command {
    let styles = Styles::default();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let (about, gap, end) = if is_short {
        ("{about}", "", format!("\nExamples:\n{}", examples(&tree)))
    } else {
        ("{about-with-newline}", "\n", "{after-help}".to_owned())
    };
    let mut template = format!("{about}\n{{usage-heading}} {{usage}}\n");
    for (task, commands) in TASKS {
        // Writing to memory cannot fail.
        let _ = writeln!(template, "{gap}{header}{task}:{header:#}");
        for (name, about) in *commands {
            let _ = writeln!(template, "  {literal}{name:14}{literal:#}{about}");
        }
    }
    tree.help_template(format!(
        "{template}{gap}'klamm COMMAND -h' sums up a command, and --help explains it.\n--version prints the version.{end}"
    ))
}

/// The lines below `Examples:` in the help of a command.
pub(crate) fn examples(command: &Command) -> String {
    let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    after.split_once("Examples:\n").map_or("", |(_, examples)| examples).to_owned()
}

/// Makes the help of each command without subcommands its summary.
pub(crate) fn with_summaries(tree: Command) -> Command {
    fn apply(command: Command) -> Command {
        if command.has_subcommands() {
            return command.mut_subcommands(apply);
        }
        let summary = summary(&mut command.clone());
        command.override_help(summary)
    }
    apply(tree)
}

/// Lets clap wrap each paragraph after the flags only once, and no example at all, in the help of the commands that `line` names.
pub(crate) fn with_whole_examples(tree: Command, line: &[OsString]) -> Command {
    tree.mut_subcommands(|command| {
        if !line.iter().any(|word| word == command.get_name()) {
            return command;
        }
        let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let (notes, examples) = after.split_at(after.find("Examples:\n").unwrap_or(after.len()));
        let notes = notes
            .split("\n\n")
            .map(|it| if it.contains("\n ") { it.to_owned() } else { it.replace('\n', " ") });
        let help = command.clone().after_help(notes.collect::<Vec<_>>().join("\n\n")).render_long_help();
        let help = format!("{}\n\n{examples}", help.ansi().to_string().trim_end());
        with_whole_examples(command, line).override_help(help)
    })
}

fn summary(command: &mut Command) -> StyledStr {
    let header = *Styles::default().get_header();
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let mut text = wrap("", first_sentence(&about), 0);
    let _ = writeln!(text, "\n{}", command.render_usage().ansi());
    let visible = || command.get_arguments().filter(|arg| !arg.is_hide_set() && arg.get_id() != "help");
    let heading_of = |arg: &Arg| {
        arg.get_help_heading().unwrap_or(if arg.is_positional() { "Arguments" } else { "Options" }).to_owned()
    };
    let (shown, rare): (Vec<&Arg>, Vec<&Arg>) = visible().partition(|arg| !arg.is_hide_short_help_set());
    let mut headings = vec!["Arguments".to_owned(), "Options".to_owned()];
    for heading in shown.iter().map(|arg| heading_of(arg)) {
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }
    for heading in headings.iter().filter(|heading| shown.iter().any(|arg| heading_of(arg) == **heading)) {
        let _ = writeln!(text, "{header}{heading}:{header:#}");
        text.extend(shown.iter().filter(|arg| heading_of(arg) == *heading).map(|arg| entry(arg)));
    }
    let _ = writeln!(text, "{header}Examples:{header:#}");
    for example in examples(command).lines().filter(|line| line.chars().count() <= COLUMNS).take(EXAMPLES_MAX)
    {
        let _ = writeln!(text, "{example}");
    }
    let also =
        if rare.is_empty() { String::new() } else { format!(", and {}", plural(rare.len(), "more flag")) };
    text += &wrap("", &format!("--help has the details{also}"), 0);
    text.into()
}

fn entry(arg: &Arg) -> String {
    let value = arg.get_value_names().filter(|_| arg.get_action().takes_values()).unwrap_or_default();
    let value = value.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let name = match (arg.get_short(), arg.get_long()) {
        (Some(short), Some(long)) => format!("  -{short}, --{long} {value}"),
        (Some(short), None) => format!("  -{short} {value}"),
        (None, Some(long)) => format!("      --{long} {value}"),
        (None, None) => format!("  {value}"),
    };
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    wrap(
        &format!("{:width$}  ", name.trim_end(), width = FLAG_COLUMNS - 2),
        first_sentence(&help),
        FLAG_COLUMNS,
    )
}

pub(crate) fn first_sentence(help: &str) -> &str {
    let ends = [". ", "; ", " [default", " [env"].into_iter().filter_map(|end| help.find(end));
    help[..ends.min().unwrap_or(help.len())].trim_end_matches('.')
}

/// Lines that begin with `start`, and then with `indent` spaces.
pub(crate) fn wrap(start: &str, text: &str, indent: usize) -> String {
    let mut lines = String::new();
    let mut line = start.to_owned();
    for word in text.split_whitespace() {
        if line.chars().count() + word.chars().count() > COLUMNS {
            let _ = writeln!(lines, "{}", line.trim_end());
            line = " ".repeat(indent);
        }
        line = line + word + " ";
    }
    lines + line.trim_end() + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_one_task() {
        let mut listed: Vec<&str> =
            TASKS.iter().flat_map(|(_, commands)| *commands).map(|(name, _)| *name).collect();
        let tree = crate::command();
        let mut all: Vec<&str> = tree.get_subcommands().map(Command::get_name).collect();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
    }

    #[test]
    fn every_summary_fits_two_screens() {
        fn find_long(command: &mut Command, long: &mut Vec<(String, usize)>) {
            let lines = summary(command).to_string().lines().count();
            if !command.has_subcommands() && lines > 2 * 24 {
                long.push((command.get_name().to_owned(), lines));
            }
            command.get_subcommands_mut().for_each(|below| find_long(below, long));
        }
        let mut tree = crate::command();
        let mut long = Vec::new();
        find_long(&mut tree, &mut long);
        assert_eq!(long, []);
    }
}
