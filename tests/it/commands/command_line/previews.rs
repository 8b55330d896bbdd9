//! `--dry-run` asks every command for its preview.

use super::shell::Shell;
use crate::support::tree::{commands, flag};

#[test]
fn every_command_with_a_preview_takes_dry_run() {
    let mut count = 0;
    for (path, command) in commands() {
        let dry_run = flag(command, "dry-run");
        if let Some(execute) = flag(command, "execute") {
            assert!(command.get_arg_conflicts_with(dry_run.expect(&path)).contains(&execute), "{path}");
            count += 1;
        }
        if let Some(validate_only) = flag(command, "validate-only") {
            assert_eq!(dry_run, Some(validate_only), "{path}");
            count += 1;
        }
    }
    assert!(count >= 26, "{count}");
}

#[test]
fn a_dry_run_changes_nothing_also_where_no_execute_is_needed() {
    let mut shell = Shell::new();
    shell.variables.push(("KLAMM_DIR", "d".to_owned()));
    shell.out("seq 3 | klamm produce t; klamm acls allow anna read topic:t");
    let state = "klamm topics describe; klamm configs get topic:t; klamm acls list; klamm quotas list";
    let before = shell.out(state);
    for line in [
        "topics create u",
        "topics alter t -p 2",
        "topics delete t",
        "configs set topic:t retention.ms=1",
        "quotas set user:anna producer_byte_rate=1",
        "acls revoke anna read topic:t",
    ] {
        shell.out(&format!("klamm {line} --dry-run"));
        shell.run(&format!("klamm {line} --dry-run --execute")).failed(2);
    }
    assert_eq!(shell.out(state), before);
}
