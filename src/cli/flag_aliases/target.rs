//! Repeats the `-b`, `-d` and `-F` of a command line that cannot be parsed in the commands that its error suggests.

use std::ffi::OsString;

use clap::Command;
use klamm_types::{Suggestion, TargetFlags};

use super::table::{Alias, look_up};
use super::{descend, find_argument, path_of, split, with_tail_habits};

const FLAGS: [(&str, &str); 3] = [("-b", "--bootstrap"), ("-d", "--dir"), ("-F", "--command-config")];

/// Completes each `'klamm …'` in `advice` with those flags of `line` that the command takes.
pub(super) fn with_target(tree: &Command, line: &[OsString], advice: &str) -> String {
    let given = target_flags(tree, &with_tail_habits(tree, line));
    let mut parts = advice.split("'klamm ");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (template, after) = part.split_once('\'').unwrap_or((part, ""));
        let words = Vec::from_iter(template.split(' '));
        let (command, _) = descend(tree, &words);
        let mut target = TargetFlags::default();
        for (flag, value) in &given {
            if find_argument(command, flag).is_some_and(|arg| !arg.is_hide_set()) && !words.contains(flag) {
                target = target.with(flag, value);
            }
        }
        text = format!("{text}{}{after}", Suggestion::new(template, &[]).at(&target));
    }
    text
}

fn target_flags(tree: &Command, line: &[OsString]) -> Vec<(&'static str, OsString)> {
    let (command, rest) = descend(tree, line.get(1..).unwrap_or_default());
    let path = path_of(command);
    let mut found = Vec::new();
    let mut words = rest.iter().take_while(|word| *word != "--");
    while let Some(word) = words.next() {
        let Some((flag, value)) = split(word) else { continue };
        let flag = match look_up(path, flag) {
            Some(Alias::Flag(alias)) if find_argument(command, flag).is_none() => alias,
            _ => flag,
        };
        if let Some((short, _)) = FLAGS.iter().find(|(short, long)| flag == *short || flag == *long) {
            let value = value.map(|value| value.strip_prefix('=').unwrap_or(value).into());
            let value = value.or_else(|| words.next().cloned());
            if found.iter().all(|(known, _)| known != short) {
                found.extend(value.map(|value| (*short, value)));
            }
        }
    }
    found
}
