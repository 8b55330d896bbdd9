//! Recognizes the commands that read, print a result and end. They show a spinner whenever they have no progress bar.

use clap::ArgMatches;

/// `consume`, `tail`, `get` and `count` get theirs from their shared reader, which knows when they only wait.
const COMMANDS: [&str; 5] = ["audit", "dump-segment", "erase", "log-dirs", "verify"];
/// Of any command.
const SUBCOMMANDS: [&str; 9] =
    ["describe", "export", "find-hanging", "get", "lag", "list", "members", "producers", "status"];

pub(crate) fn is_requested(matches: &ArgMatches) -> bool {
    let Some((command, arguments)) = matches.subcommand() else { return false };
    match arguments.subcommand() {
        Some((name, arguments)) => SUBCOMMANDS.contains(&name) && !arguments.ids().any(|id| id == "watch"),
        None => COMMANDS.contains(&command),
    }
}
