//! `klamm man`. The pages are generated from the clap definition at run time, so they need no installed files.

use std::io::{self, Write as _};
use std::process::{Command as Process, Stdio};

use anyhow::{Context as _, anyhow};
use clap::builder::Resettable;
use clap::{Arg, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::Output;
use klamm_config::{ConfigKey, Fallback, Scope, Update, table};

use crate::command;

/// The name of the page of configuration keys.
const SETTINGS: &str = "klamm.properties";

/// Show the manual page of a command or of the configuration keys. If stdout is not a terminal, print its roff source.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm man
  klamm man groups reset
  klamm man klamm.properties
  klamm man consume > ~/.local/share/man/man1/klamm-consume.1")]
pub struct ManArgs {
    /// A command, or klamm.properties for the configuration keys [default: klamm itself]
    #[arg(value_name = "COMMAND")]
    names: Vec<String>,
}

pub fn print_page(args: &ManArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let name = args.names.join(" ");
    let page = if name == SETTINGS {
        settings_page()
    } else {
        let tree = command();
        let found = args.names.iter().try_fold(&tree, |command, name| command.find_subcommand(name));
        page(found.ok_or_else(|| usage(format!("unknown command '{name}'")))?)?
    };
    if !output.is_terminal() {
        output.write_all(&page)?;
        return Ok(Exit::Done);
    }
    let instead = || match name.as_str() {
        SETTINGS => {
            "cannot display the page with man; 'klamm configs get broker:ID --all -d DIR' lists the keys"
                .to_owned()
        }
        name => format!("cannot display the page with man; 'klamm {name} --help' has the same content"),
    };
    let mut man = Process::new("man");
    klamm_storage::disk::restore_open_files_limit(&mut man);
    let mut man = man.args(["-l", "-"]).stdin(Stdio::piped()).spawn().with_context(instead)?;
    // A broken pipe means that the user quit the pager early.
    let _ = man.stdin.take().map(|mut stdin| stdin.write_all(&page));
    if man.wait()?.success() { Ok(Exit::Done) } else { Err(anyhow!(instead())) }
}

/// The arguments of `klamm man` that can follow `earlier`.
pub(crate) fn names_after<'a>(mut earlier: impl Iterator<Item = &'a str>) -> Vec<String> {
    let tree = command();
    let Some(found) = earlier.try_fold(&tree, |command, name| command.find_subcommand(name)) else {
        return Vec::new();
    };
    let commands = found.get_subcommands().filter(|below| !below.is_hide_set()).map(Command::get_name);
    commands.chain((found.get_name() == tree.get_name()).then_some(SETTINGS)).map(str::to_owned).collect()
}

/// All manual pages, with their file names.
pub fn pages() -> io::Result<Vec<(String, Vec<u8>)>> {
    fn add(command: &Command, pages: &mut Vec<(String, Vec<u8>)>) -> io::Result<()> {
        pages.push((Man::new(command.clone()).get_filename(), page(command)?));
        command.get_subcommands().try_for_each(|below| add(below, pages))
    }
    let tree = command();
    let mut pages = Vec::new();
    add(&tree, &mut pages)?;
    Ok(pages)
}

/// Renders one page. The command's `after_help` becomes a filled NOTES section and a verbatim EXAMPLES section.
fn page(command: &Command) -> io::Result<Vec<u8>> {
    let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let (notes, examples) = after.split_once("Examples:\n").unwrap_or((&after, ""));
    let mut page = Vec::new();
    // clap_mangen leaves out the descriptions that `-h` does not show.
    let mut command = command.clone().mut_args(|arg| arg.hide_short_help(false));
    // Flags without a heading come first, where these two would hide the main ones.
    let is_minor = |arg: &Arg| ["time_zone", "help"].contains(&arg.get_id().as_str());
    let has_place = |arg: &Arg| arg.is_positional() || arg.is_hide_set() || arg.get_help_heading().is_some();
    if command.get_opts().any(is_minor) && command.get_arguments().all(|arg| has_place(arg) || is_minor(arg))
    {
        command =
            command.mut_args(|arg| if is_minor(&arg) { arg.help_heading("Other options") } else { arg });
    }
    Man::new(command.after_help(Resettable::Reset)).render(&mut page)?;
    let mut behind = Roff::new();
    if !notes.is_empty() {
        behind.control("SH", ["NOTES"]).text([roman(notes.trim_end())]);
    }
    behind.control("SH", ["EXAMPLES"]).control("nf", []);
    for example in examples.lines() {
        behind.text([roman(example.strip_prefix("  ").unwrap_or(example))]);
    }
    behind.control("fi", []);
    // roff renders a plain apostrophe as a curly quote, which cannot be pasted into a shell.
    page.extend_from_slice(behind.to_roff().replace('\'', "\\*(Aq").as_bytes());
    Ok(page)
}

/// The page `klamm.properties(5)`, generated from the table of configuration keys.
pub fn settings_page() -> Vec<u8> {
    let mut page = Roff::new();
    page.control("TH", [SETTINGS, "5"]);
    page.control("SH", ["NAME"]).text([roman(format!("{SETTINGS} - configuration keys of klamm"))]);
    page.control("SH", ["DESCRIPTION"]).text([roman(
        "'klamm serve --config FILE' reads an Apache Kafka server.properties file, with one KEY=VALUE per line. 'klamm \
         serve --set KEY=VALUE' sets a key for one run and overrides the file. 'klamm configs set' changes keys of \
         running brokers, topics and groups, and overrides both.",
    )]);
    for (scope, title) in [
        (Scope::Broker, "BROKERS"),
        (Scope::Topic, "TOPICS"),
        (Scope::Group, "GROUPS"),
        (Scope::ClientMetrics, "CLIENT METRICS"),
    ] {
        page.control("SH", [title]);
        for key in table::keys(scope).filter(|key| !key.internal) {
            page.control("TP", []).text([bold(key.name)]);
            page.text([roman(facts(key))]).control("br", []);
            page.text([roman(key.documentation().replace('`', ""))]);
        }
    }
    page.render().into_bytes()
}

/// A key's type, default, valid values and update mode.
fn facts(key: &ConfigKey) -> String {
    let shown = |fallback: Fallback| match fallback {
        Fallback::Null => "not set",
        Fallback::Required => "none, a value is required",
        Fallback::Value("") => "empty",
        Fallback::Value(text) => text,
    };
    let mut facts = format!("{}; default: {}", key.kind, shown(key.fallback()));
    if key.ours.is_some() {
        facts += &format!(" (Kafka: {})", shown(key.default));
    }
    let valid = key.valid.to_string();
    if !valid.is_empty() {
        facts += &format!("; values: {valid}");
    }
    facts += match key.update {
        _ if key.scope != Scope::Broker => "",
        _ if !key.is_dynamic() => "; read-only, requires a restart",
        Update::ClusterWide => "; dynamic, per broker or cluster-wide",
        Update::PerBroker | Update::ReadOnly => "; dynamic, per broker",
    };
    facts
}
