//! The command tree, for the tests of rules that hold in every command.

use std::sync::LazyLock;

use clap::Command;

pub static TREE: LazyLock<Command> = LazyLock::new(klamm_cli::command);

/// Every command that can be run, with its path, such as `topics list`.
pub fn commands() -> Vec<(String, &'static Command)> {
    fn below(command: &'static Command, path: &str, found: &mut Vec<(String, &'static Command)>) {
        for command in command.get_subcommands().filter(|it| it.get_name() != "help") {
            let path = format!("{path} {}", command.get_name()).trim().to_owned();
            below(command, &path, found);
            if !command.is_subcommand_required_set() {
                found.push((path, command));
            }
        }
    }
    let mut found = Vec::new();
    below(&TREE, "", &mut found);
    found
}

pub fn flag<'a>(command: &'a Command, long: &str) -> Option<&'a clap::Arg> {
    let has_name =
        |arg: &&clap::Arg| arg.get_long_and_visible_aliases().is_some_and(|names| names.contains(&long));
    command.get_arguments().find(has_name)
}
