//! A command that leaves logs closed must leave the same records as one that opens them all.

use super::check::Violation;
use super::world::{TIMEOUT, World};

impl World {
    /// Writes to another topic in two copies of the directory, of which one lacks the word of the last command.
    pub fn compare_with_full_start(&mut self) -> Result<(), Violation> {
        let is_intact =
            self.model.partitions().all(|it| it.damages.is_empty() && it.damaged_indexes.is_empty());
        if !self.is_shut_down_cleanly() || !is_intact || self.model.topics.is_empty() {
            return Ok(());
        }
        let topics = Vec::from_iter(self.model.topics.keys().copied()).join(" ");
        let mut outputs = Vec::new();
        for (copy, prepare) in [("closed", "true"), ("opened", "rm -f opened/.klamm_cleanshutdown")] {
            self.must(&format!("cp -a {} {copy} && {prepare}", self.directory))?;
            self.must(&format!("echo k:x | klamm produce bystander -K : -d {copy} {TIMEOUT}"))?;
            let read = format!("klamm consume {topics} -e --uncommitted -f '%t %p %o' -d {copy} | sort");
            outputs.push(self.must(&format!("{read}; rm -r {copy}"))?);
        }
        if outputs[0].stdout != outputs[1].stdout {
            return Err(Violation::new("a log that stays closed misses its housekeeping", &outputs[0]));
        }
        Ok(())
    }
}
