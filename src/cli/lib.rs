//! The command line: one clap tree over the command crates, and the mapping of errors to exit codes.
//!
//! A command is a module with `pub struct Args` (clap derive, its examples as `after_help`) and `pub fn run(args: Args,
//! output: &mut Output) -> anyhow::Result<Exit>`; [`Command`] lists them all and [`Command::run`] calls them. Data goes
//! through [`Output`] to stdout, and messages go through it to stderr. Nothing else in klamm prints.
//!
//! `man/` and `completions/` are generated from this tree; `tests/it/repository/manual.rs` fails when they are stale.

pub mod completion;
mod embedded;
pub mod flag_aliases;
mod help;
pub mod manual;
mod parsing;
mod previews;
pub mod registry;
mod reports;
mod scripts;
pub mod serve;
mod thread_limit;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use klamm_cli_admin::{
    acls, check, cluster, configs, groups, log_dirs, offsets, quotas, reassign, schemas, topics,
    transactions, users,
};
use klamm_cli_base::args::Timeout;
use klamm_cli_base::exit::{BadFile, Exit, Usage, in_one_line};
use klamm_cli_base::output::{Output, WhenClosed, pause_bars, reading_spinner};
pub use klamm_cli_base::process::Allocator;
use klamm_cli_base::{buckets, target_flags};
use klamm_cli_copy::{backup, mirror, restore, tier};
use klamm_cli_inspect::{dump_segment, verify};
use klamm_cli_monitor::{bench, metrics, top};
use klamm_cli_records::{audit, consume, count, erase, get, pipe, produce, tail, work};
use klamm_client::ClientError;
use klamm_observe::printable;
use klamm_storage::disk::{raise_open_files_limit, restore_open_files_limit, survive_file_size_limit};
use klamm_types::TargetFlags;

use crate::parsing::print_clap;

/// Apache Kafka's core as one Unix program.
///
/// Pipe lines into topics, tail them and inspect their files: in a log directory with -d, without a server, or on any
/// Kafka cluster with -b. The same binary is a broker with Kafka's log directory format and wire protocol.
#[derive(Debug, Parser)]
#[command(
    name = "klamm",
    version,
    max_term_width = 100,
    arg_required_else_help = true,
    disable_help_subcommand = true,
    after_help = "\
Commands use the cluster at -b HOST:PORT[,…] or -b @NAME (or KLAMM_BOOTSTRAP) or, if their help lists it, the log directory \
-d DIR (or KLAMM_DIR). With neither, they connect to localhost:9092.
Exit codes: 0 success, 1 full or partial failure, 2 usage error, 3 corruption or mismatch found, 4 the checked condition \
is not met, 130 interrupted.

Examples:
  echo timeout | klamm produce logs -d data
  klamm tail logs --grep timeout -d data
  klamm count logs --per 1h -d data
  klamm serve -d data"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// Every command. `help` lists them by task.
// Building the arguments of all of them would take a tenth of a short run.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
enum Command {
    Serve(serve::Args),
    Produce(Box<produce::Args>),
    Consume(Box<consume::Args>),
    Tail(Box<tail::Args>),
    Get(Box<get::Args>),
    Count(Box<count::Args>),
    Pipe(Box<pipe::Args>),
    Work(Box<work::Args>),
    DumpSegment(dump_segment::Args),
    Verify(verify::Args),
    Erase(Box<erase::Args>),
    Backup(Box<backup::Args>),
    Audit(audit::Args),
    Restore(Box<restore::Args>),
    Mirror(Box<mirror::Args>),
    Tier(tier::Args),
    Topics(topics::Args),
    Configs(configs::Args),
    Quotas(quotas::Args),
    Offsets(offsets::Args),
    Groups(groups::Args),
    Metrics(Box<metrics::Args>),
    Transactions(transactions::Args),
    Schemas(Box<schemas::Args>),
    Registry(Box<registry::Args>),
    Users(users::Args),
    Acls(acls::Args),
    LogDirs(log_dirs::Args),
    Reassign(reassign::Args),
    Cluster(cluster::Args),
    Top(top::Args),
    Check(check::Args),
    Bench(bench::Args),
    Man(manual::ManArgs),
    Completions(completion::Args),
}

impl Command {
    fn run(self, output: &mut Output) -> anyhow::Result<Exit> {
        match self {
            Self::Serve(args) => serve::run(args, output),
            Self::Produce(args) => produce::run(&args, output),
            Self::Consume(args) => consume::run(*args, output),
            Self::Tail(args) => tail::run(&args, output),
            Self::Get(args) => get::run(&args, output),
            Self::Count(args) => count::run(&args, output),
            Self::Pipe(args) => pipe::run(&args, output),
            Self::Work(args) => work::run(&args, output),
            Self::DumpSegment(args) => dump_segment::run(args, output),
            Self::Verify(args) => verify::run(&args, output),
            Self::Erase(args) => erase::run(&args, output),
            Self::Backup(args) => backup::run(&args, output),
            Self::Audit(args) => audit::run(&args, output),
            Self::Restore(args) => restore::run(&args, output),
            Self::Mirror(args) => mirror::run(&args, output),
            Self::Tier(args) => tier::run(&args, output),
            Self::Topics(args) => topics::run(args, output),
            Self::Configs(args) => configs::run(args, output),
            Self::Quotas(args) => quotas::run(args, output),
            Self::Offsets(args) => offsets::run(args, output),
            Self::Groups(args) => groups::run(args, output),
            Self::Metrics(args) => metrics::run(&args, output),
            Self::Transactions(args) => transactions::run(args, output),
            Self::Schemas(args) => schemas::run(&args, output),
            Self::Registry(args) => registry::run(&args, output),
            Self::Users(args) => users::run(args, output),
            Self::Acls(args) => acls::run(args, output),
            Self::LogDirs(args) => log_dirs::run(&args, output),
            Self::Reassign(args) => reassign::run(args, output),
            Self::Cluster(args) => cluster::run(args, output),
            Self::Top(args) => top::run(&args, output),
            Self::Check(args) => check::run(&args, serve::review, output),
            Self::Bench(args) => bench::run(args, output),
            Self::Man(args) => manual::print_page(&args, output),
            Self::Completions(args) => completion::run(&args, output),
        }
    }
}

/// The whole tree: what help, errors, manual pages and completions are made from.
pub fn command() -> clap::Command {
    let mut command = Cli::command();
    command.build();
    NEED_A_CLUSTER.iter().fold(command, |command, path| without_dir(command, path))
}

/// The commands that cannot work on a directory; a name stands for all commands below it.
const NEED_A_CLUSTER: &[&[&str]] =
    &[&["check"], &["cluster"], &["log-dirs", "move"], &["metrics"], &["mirror"], &["reassign"], &["top"]];

/// Hides `-d` in the help of the commands at and below `path`. If it is given anyway, an error explains why it cannot
/// be used.
fn without_dir(command: clap::Command, path: &[&str]) -> clap::Command {
    match path.split_first() {
        Some((first, rest)) => {
            command.mut_subcommands(
                |below| if below.get_name() == *first { without_dir(below, rest) } else { below },
            )
        }
        None => command
            .mut_args(|arg| if arg.get_id() == "dir" { arg.hide(true) } else { arg })
            .mut_subcommands(|below| without_dir(below, path)),
    }
}

/// Runs the command in `args`, which start with the program name, and returns its exit code.
pub fn run(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let mut output = Output::new();
    let matches = match parsing::parse(args.into_iter().collect(), &mut output) {
        Ok(matches) => matches,
        Err(error) => return print_clap(error),
    };
    let cli = match Cli::from_arg_matches(&matches) {
        Ok(cli) => cli,
        Err(error) => return print_clap(error),
    };
    if previews::is_requested(&matches) {
        klamm_cli_base::preview::begin();
    }
    target_of(&matches).set_for_process();
    raise_open_files_limit();
    survive_file_size_limit();
    thread_limit::exit_instead_of_panicking();
    klamm_net::credential_program::prepare_with(|program| {
        restore_open_files_limit(program);
        pause_bars();
    });
    klamm_cli_base::embedded::install(embedded::start);
    if !matches!(matches.subcommand_name(), Some("backup")) {
        buckets::set_patience(timeout_of(&matches), buckets::READER_GRACE);
    }
    let spinner = reports::is_requested(&matches).then(reading_spinner);
    let mut outcome = cli.command.run(&mut output);
    drop(spinner);
    // Buffered output is delivered whatever the outcome is, and a reader that has left does not change that outcome.
    output.when_closed(WhenClosed::Continue);
    if let Err(error) = output.flush_all() {
        outcome = outcome.and(Err(error.into()));
    }
    klamm_net::credential_program::kill_running();
    klamm_observe::report_suppressed_lines();
    match outcome {
        Ok(exit @ (Exit::Usage | Exit::Interrupted)) => exit.into(),
        // Whatever the command has concluded from files that it could not read, the bucket's failure is the cause.
        outcome => match (outcome, buckets::report_failure(&mut output)) {
            (Err(error), _) if buckets::is_local(&error) => report_error(&error, &matches, &mut output),
            (Err(error), Some(exit)) if !output.has_printed_error() => {
                let _ = report_error(&error, &matches, &mut output);
                exit.into()
            }
            (_, Some(exit)) => exit.into(),
            (Ok(exit), None) => output.verdict(exit).into(),
            (Err(error), None) => report_error(&error, &matches, &mut output),
        },
    }
}

/// The cluster or directory of the commands that messages suggest.
fn target_of(matches: &ArgMatches) -> TargetFlags {
    match matches.subcommand() {
        // A broker does not know how the reader of its log reaches it.
        Some(("serve", _)) => TargetFlags::default().with("-b", "HOST:PORT"),
        Some((_, below)) => target_of(below),
        None => target_flags::of_arguments(matches),
    }
}

/// The `--timeout` of a command that connects, if it is given.
fn timeout_of(matches: &ArgMatches) -> Option<Duration> {
    if let Some((_, below)) = matches.subcommand() {
        return timeout_of(below);
    }
    if let Ok(timeout) = matches.try_get_one::<Timeout>("timeout") {
        return timeout.filter(|it| it.is_given).map(|it| it.time);
    }
    let plain = matches.try_get_one::<Duration>("timeout").ok()?.copied();
    plain.filter(|_| matches.value_source("timeout") == Some(ValueSource::CommandLine))
}

/// Prints an error if it needs a message, and returns its exit code.
fn report_error(error: &anyhow::Error, matches: &ArgMatches, output: &mut Output) -> ExitCode {
    if let Some(Usage(message)) = error.downcast_ref::<Usage>() {
        return print_clap(as_clap_error(matches, message));
    }
    if let Some(klamm_directory::BadPaths(message)) = error.downcast_ref() {
        return print_clap(as_clap_error(matches, message));
    }
    if let Some(exit) = error.downcast_ref::<Exit>() {
        return output.verdict(*exit).into();
    }
    if klamm_directory::contents::is_damage(error) {
        output.damage(in_one_line(error));
        return output.verdict(Exit::Damage).into();
    }
    let is_no_broker = matches!(error.downcast_ref(), Some(ClientError::NoBroker { .. }));
    let message = in_one_line(error);
    let remedy = if is_no_broker && takes_dir(matches) {
        "; '-d DIR' uses a log directory instead"
    } else {
        thread_limit::remedy_for(&message)
    };
    output.error(format_args!("{message}{remedy}"));
    if error.is::<BadFile>() { Exit::Usage.into() } else { Exit::Failed.into() }
}

/// Whether the command would work on a directory, and has not been given one.
fn takes_dir(matches: &ArgMatches) -> bool {
    let levels: Vec<(&str, &ArgMatches)> =
        std::iter::successors(matches.subcommand(), |(_, it)| it.subcommand()).collect();
    let path: Vec<&str> = levels.iter().map(|(name, _)| *name).collect();
    let needs_cluster = NEED_A_CLUSTER.iter().any(|it| path.starts_with(it));
    !needs_cluster
        && levels.last().is_some_and(|(_, it)| matches!(it.try_get_one::<PathBuf>("dir"), Ok(None)))
}

/// A usage error that clap could not detect, in clap's style and with the usage line of the right command.
fn as_clap_error(matches: &ArgMatches, message: &str) -> clap::Error {
    let mut command = command();
    let mut level = matches;
    while let Some((name, below)) = level.subcommand() {
        if let Some(next) = command.find_subcommand(name).cloned() {
            command = next;
        }
        level = below;
    }
    // An error in a pattern is shown on a line below the pattern.
    let lines: Vec<_> = message.lines().map(printable).collect();
    command.error(ErrorKind::ValueValidation, lines.join("\n"))
}
