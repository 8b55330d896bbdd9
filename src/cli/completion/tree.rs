//! Copies of the command tree for completion. clap cannot remove an argument or a constraint from a command.

use clap::{Arg, ArgAction, Command};

/// The tree without hidden commands and options.
pub(super) fn visible() -> Command {
    fn copy(command: &Command) -> Command {
        let is_visible = |arg: &&Arg| !arg.is_hide_set();
        let args = command.get_arguments().filter(is_visible).map(|arg| {
            let conflicts = command.get_arg_conflicts_with(arg).into_iter().filter(is_visible);
            outline(arg)
                .help(arg.get_help().cloned().unwrap_or_default())
                .action(arg.get_action().clone())
                .value_parser(arg.get_value_parser().clone())
                .value_hint(arg.get_value_hint())
                .required(arg.is_required_set())
                .conflicts_with_all(conflicts.map(Arg::get_id).filter(|id| *id != arg.get_id()))
        });
        let subcommands = command.get_subcommands().filter(|below| !below.is_hide_set());
        let about = command.get_about().cloned().unwrap_or_default();
        bare(command).about(about).args(args).subcommands(subcommands.map(copy))
    }
    copy(&crate::command())
}

/// A tree that parses any line as far as it can. It checks no value, so it reads no file.
pub(super) fn lenient() -> Command {
    fn copy(command: &Command) -> Command {
        let args = command.get_arguments().map(|arg| {
            if !arg.get_action().takes_values() {
                outline(arg).action(ArgAction::Count)
            } else if arg.is_positional() {
                outline(arg).action(arg.get_action().clone())
            } else {
                outline(arg).action(ArgAction::Append).allow_hyphen_values(arg.is_allow_hyphen_values_set())
            }
        });
        bare(command).ignore_errors(true).args(args).subcommands(command.get_subcommands().map(copy))
    }
    copy(&crate::command())
}

/// A built command has `--help` among its arguments already.
fn bare(command: &Command) -> Command {
    Command::new(command.get_name().to_owned())
        .visible_aliases(command.get_visible_aliases().map(str::to_owned))
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .disable_version_flag(true)
        .version(env!("CARGO_PKG_VERSION"))
}

/// How an argument is written.
fn outline(arg: &Arg) -> Arg {
    let mut copy = Arg::new(arg.get_id().clone())
        .short(arg.get_short())
        .visible_aliases(arg.get_visible_aliases().into_iter().flatten().map(str::to_owned))
        .last(arg.is_last_set())
        .require_equals(arg.is_require_equals_set());
    if let Some(long) = arg.get_long() {
        copy = copy.long(long.to_owned());
    }
    // clap_complete does not escape a value name, and zsh takes a colon for the end of it.
    let names = arg.get_value_names().into_iter().flatten().map(|name| name.replace(':', "\\:"));
    match arg.get_num_args().filter(|_| arg.get_action().takes_values()) {
        Some(count) => copy.num_args(count).value_names(names),
        None => copy,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn both_copies_are_sound() {
        super::visible().debug_assert();
        super::lenient().debug_assert();
    }
}
