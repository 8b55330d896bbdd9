//! The commands that bring back the offsets that `groups reset` and `groups delete` have changed.

use klamm_cli_base::output::Output;
use klamm_directory::suggestions::shell_word;

use super::csv::Row;

/// What a group had committed before a change.
pub(super) struct Before<'a> {
    pub(super) group: &'a str,
    pub(super) is_share: bool,
    /// Topic, partition and offset. The offset is `None` if the group had none.
    pub(super) offsets: Vec<(&'a str, i32, Option<i64>)>,
}

impl Before<'_> {
    /// `target` is the command's `-b` or `-d` flag.
    pub(super) fn print_undo(&self, target: &str, output: &mut Output) {
        let group = shell_word(self.group);
        // A name that begins like a flag must follow all flags.
        let end_of_flags = if self.group.starts_with('-') { " --" } else { "" };
        let mut rows = Vec::new();
        let mut added = Vec::new();
        for &(topic, partition, offset) in &self.offsets {
            match offset {
                Some(offset) => rows.push(shell_word(
                    &Row { group: None, topic: topic.to_owned(), partition, offset }.text(),
                )),
                None => added.push(format!("{topic}:{partition}")),
            }
        }
        if !rows.is_empty() {
            let share = if self.is_share { " --share" } else { "" };
            output.info(format_args!(
                "to undo: printf '%s\\n' {} | klamm groups reset --from-file -{share} --execute{target}{end_of_flags} {group}",
                rows.join(" ")
            ));
        }
        // A share group's offsets can be deleted only for whole topics.
        if !added.is_empty() && !self.is_share {
            let added = added.join(" ");
            output.info(format_args!(
                "to undo: klamm groups delete-offsets --execute{target}{end_of_flags} {group} {added}"
            ));
        }
    }
}
