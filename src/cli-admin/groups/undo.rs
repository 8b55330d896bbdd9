//! The commands that bring back the offsets that `groups reset` and `groups delete` have changed.

use klamm_cli_base::output::Output;
use klamm_types::{shell_word, suggest};

use super::csv::Row;

/// What a group had committed before a change.
pub(super) struct Before<'a> {
    pub(super) group: &'a str,
    pub(super) is_share: bool,
    /// Topic, partition and offset. The offset is `None` if the group had none.
    pub(super) offsets: Vec<(&'a str, i32, Option<i64>)>,
}

impl Before<'_> {
    pub(super) fn print_undo(&self, output: &mut Output) {
        let mut rows = Vec::new();
        let mut added = Vec::new();
        for &(topic, partition, offset) in &self.offsets {
            match offset {
                Some(offset) => rows
                    .push(shell_word(Row { group: None, topic: topic.to_owned(), partition, offset }.text())),
                None => added.push(format!("{topic}:{partition}")),
            }
        }
        if !rows.is_empty() {
            let reset = suggest!("groups reset {} --from-file - --execute", self.group)
                .with_flags(self.is_share.then_some("--share"));
            output.info(format_args!("to undo: printf '%s\\n' {} | {}", rows.join(" "), reset.line()));
        }
        // A share group's offsets can be deleted only for whole topics.
        if !added.is_empty() && !self.is_share {
            let delete = suggest!("groups delete-offsets {}", self.group).with_arguments(added);
            output.info(format_args!("to undo: {}", delete.with_flags(["--execute"]).line()));
        }
    }
}
