//! The step that erases records.

use super::check::Violation;
use super::state::{Deletion, Outcome, Record};
use super::steps::{Name, Selection};
use super::world::World;
use crate::support::stored::{files_in, values_in};

impl World {
    /// `record` chooses among those of the partition, aborted ones too.
    pub fn erase(
        &mut self,
        topic: Name,
        partition: usize,
        record: usize,
        by: Selection,
    ) -> Result<(), Violation> {
        let Some(known) = self.model.topics.get(topic) else { return Ok(()) };
        let partition = partition % known.partitions.len();
        let records = known.partitions[partition].records.iter();
        let present: Vec<&Record> =
            records.filter(|it| it.offset.is_some() && it.deletion != Deletion::Done).collect();
        let is_intact =
            known.partitions.iter().all(|it| it.damages.is_empty() && it.damaged_indexes.is_empty());
        let Some(index) = record.checked_rem(present.len()).filter(|_| is_intact) else { return Ok(()) };
        let chosen = present[present.len() - 1 - index].clone();
        let is_plain = !chosen.value.is_empty() && chosen.value.chars().all(char::is_alphanumeric);
        let by_key = by == Selection::Key && !chosen.key.is_empty();
        let flags = match by {
            _ if by_key => format!("--key {}", chosen.key),
            Selection::Value if is_plain => format!("--grep '^{}$'", chosen.value),
            _ => format!("--record {partition}@{}", chosen.offset.unwrap()),
        };
        let is_selected = |number, record: &Record| {
            if by_key {
                record.key == chosen.key
            } else {
                number == partition && record.offset == chosen.offset
            }
        };

        let may_be_open = known.partitions.iter().flat_map(|it| &it.records).any(Record::may_be_open);
        let was_killed = !self.is_shut_down_cleanly();
        let output =
            self.shell.run(&format!("klamm erase {topic} {flags} -d {} --execute", self.directory))?;
        let says = |words| output.stderr.contains(words);
        match output.code {
            0 => {}
            1 if says(".kept: recovery or a repair has saved it") || says("damaged bytes of a journal") => {}
            1 if says("in use") && !self.is_idle() => return Ok(()),
            1 if says("open transaction") && (may_be_open || was_killed) => return Ok(()),
            1 | 3 if was_killed && (says("was interrupted") || says("--repair")) => return Ok(()),
            _ => return Err(Violation::new("an erasure fails without a reason", &output)),
        }
        let erased = self.note_erased(topic, is_selected);
        // A `.kept` file may have the same value at another offset.
        let promises_kept = output.code == 0 && !flags.starts_with("--record");
        for (path, bytes) in files_in(&self.shell.path(&self.directory)) {
            let name = path.to_str().unwrap();
            let is_kept = name.ends_with(".kept");
            if !name.contains(&format!("/{}/{topic}-", self.directory)) || (is_kept && !promises_kept) {
                continue;
            }
            let is_left =
                |value: &Vec<u8>| erased.contains(value) && (!is_kept || value == chosen.value.as_bytes());
            if let Some(value) = values_in(&bytes).into_iter().find(is_left) {
                return Err(
                    Violation::new("an erased record is in a file", &output).with(&format!("{value:?}"))
                );
            }
        }
        Ok(())
    }

    /// Returns the values that must be gone.
    fn note_erased(&mut self, topic: Name, is_selected: impl Fn(usize, &Record) -> bool) -> Vec<Vec<u8>> {
        let is_compacted = self.model.has_policy(topic, "compact");
        let mut erased = Vec::new();
        for (number, partition) in self.model.topics.get_mut(topic).unwrap().partitions.iter_mut().enumerate()
        {
            let mut later: Vec<Record> = Vec::new();
            for record in partition.records.iter_mut().rev() {
                let of_key =
                    || later.iter().filter(|it| is_compacted && !it.key.is_empty() && it.key == record.key);
                let is_replaced = of_key().any(Record::is_required);
                // That record may not be in the log.
                let may_be_replaced = of_key().any(|it| it.outcome != Outcome::Aborted);
                if is_selected(number, record) {
                    later.push(record.clone());
                } else if !is_replaced || record.offset.is_none() {
                    if may_be_replaced {
                        record.allow_deletion();
                    }
                    continue;
                }
                record.deletion = Deletion::Done;
                erased.extend(Some(record.value.clone().into_bytes()).filter(|value| !value.is_empty()));
            }
        }
        erased
    }
}
