//! The step that adds lines to a log file, perhaps rotates it, and runs its shipper.

use super::check::Violation;
use super::shell::BACKGROUND;
use super::state::{Outcome, Partition};
use super::steps::{Ending, Form, Name, Produce, Rotation, Route};
use super::world::World;

/// Commands that write to the directory abort the transaction of a killed shipper, which they know by this prefix.
const IDS: [(Name, Name); 2] = [("a", "klamm-files-a"), ("b", "klamm-files-b")];

/// The log file of a topic.
#[derive(Default)]
pub struct LogFile {
    /// The numbers of the lines that no run has committed.
    unsent: Vec<usize>,
    has_had_run: bool,
}

fn may_have_lost_last_line(partition: &Partition, id: Name) -> bool {
    let mut lines = partition.records.iter().filter(|record| record.transactional_id == Some(id));
    let Some(last) = lines.rfind(|record| record.outcome != Outcome::Aborted) else { return false };
    let is_damaged = partition.damages.iter().any(|damage| last.is_in(&damage.offsets));
    is_damaged || (partition.has_accepted_loss && !last.is_required())
}

impl World {
    /// A shipper that is killed follows the file, and has not committed its lines yet.
    pub fn ship(
        &mut self,
        options: &Produce,
        rotation: Option<Rotation>,
        is_killed: bool,
    ) -> Result<(), Violation> {
        let topic = options.topic;
        let id = IDS.iter().find(|(of, _)| *of == topic).unwrap().1;
        let kill = Ending::Signal { name: "KILL", after_lines: 0 };
        let ending = if is_killed { kill } else { Ending::EndOfInput };
        let options =
            Produce { form: Form::File, transactional_id: Some(id), ending: Some(ending), ..options.clone() };
        if is_killed && !self.can_observe(&options) {
            return Ok(());
        }
        // The shipper would send those lines again, and the model's values are unique. `log_ends.rs` has that case.
        let mut partitions = self.model.topics.get(topic).into_iter().flat_map(|it| &it.partitions);
        if partitions.any(|partition| may_have_lost_last_line(partition, id)) {
            return Ok(());
        }
        let first = self.take_numbers(options.lines.count);
        let last = first + options.lines.count - 1;
        self.must(&format!("printf '%s\\n' r{{{first}..{last}}} >> {topic}.log"))?;
        let mut file = self.log_files.remove(topic).unwrap_or_default();
        file.unsent.extend(first..=last);
        // The first run leaves out the files that are rotated already.
        if let Some(rotation) = rotation.filter(|_| file.has_had_run) {
            let old = format!("{topic}.log-{}", 20_000_000 + first);
            self.must(&match rotation {
                Rotation::Rename => format!("mv {topic}.log {old}"),
                Rotation::Compress => format!("mv {topic}.log {old}; gzip {old}"),
                Rotation::CopyTruncate => format!("cp {topic}.log {old}; : > {topic}.log"),
            })?;
        }
        file.has_had_run = true;
        let mut writer = self.new_writer(&options);
        let partition = writer.partitions[0];
        file.unsent.iter().for_each(|number| self.add_record(&mut writer, partition, "", Some(*number)));
        let command = writer.command(&self.target(options.route));
        if !is_killed {
            self.log_files.insert(topic, LogFile { unsent: Vec::new(), ..file });
            let output = self.shell.run(&format!("{command} --resume {topic}.log"))?;
            return self.conclude(writer, ending, &output);
        }
        self.log_files.insert(topic, file);
        let name = &writer.name;
        let follow =
            format!("--follow {topic}.log --commit-every 1h --linger 0 -X transaction.timeout.ms=900000");
        self.must(&format!("{BACKGROUND} {command} {follow} > {name}.out 2> {name}.err & {name}=$!"))?;
        self.await_written(&mut writer, "")?;
        self.end(writer, ending)
    }

    /// Tells the model that a command is about to write by this route.
    pub fn abort_killed_shippers(&mut self, route: Route) {
        if route == Route::Directory || !self.model.is_served {
            IDS.iter().for_each(|(_, id)| self.fence(id));
        }
    }
}
