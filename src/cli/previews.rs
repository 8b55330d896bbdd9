//! Tells from a command line whether it asks for a preview, so that no command has to.

use clap::ArgMatches;

/// The commands that need their `--execute` only for some changes. Each calls [`klamm_cli_base::preview::begin`] itself if its
/// arguments alone tell that it is a preview.
const MAY_ACT_WITHOUT_EXECUTE: [&[&str]; 7] = [
    &["acls", "revoke"],
    &["cluster", "elect-leaders"],
    &["configs", "set"],
    &["configs", "unset"],
    &["mirror", "run"],
    &["reassign", "run"],
    &["topics", "alter"],
];

pub(crate) fn is_requested(mut matches: &ArgMatches) -> bool {
    let mut path = Vec::new();
    while let Some((name, below)) = matches.subcommand() {
        path.push(name);
        matches = below;
    }
    // `None` if the command has no such flag.
    let flag = |id| matches.try_get_one::<bool>(id).ok().flatten().copied();
    if flag("dry_run") == Some(true) || flag("validate_only") == Some(true) {
        return true;
    }
    flag("execute") == Some(false) && !MAY_ACT_WITHOUT_EXECUTE.contains(&path.as_slice())
}
