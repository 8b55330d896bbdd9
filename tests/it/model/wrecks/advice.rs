//! A user who runs the first command of a message that they can run and have not run yet.

use regex::Regex;

use super::super::check::Violation;
use super::super::shell::{Output, Shell};
use crate::support::suggestions::suggested;

pub const TIER: &str = "s3://b/tier";
const STEPS_MAX: usize = 3;
const FROM_COPY: &str = " --from COPY";

pub struct User {
    /// The directory that is to work. A restore leads to another.
    pub dir: String,
    /// All that klamm has said.
    pub said: String,
    /// A repair has taken what the copies have, although no message had advised it.
    pub has_tried_copies: bool,
    /// The node was started before any repair.
    pub has_restarted: bool,
    /// What it has said since the last step.
    advice: String,
    /// Paths and URLs.
    copies: Vec<String>,
    steps: Vec<String>,
}

impl User {
    pub fn new(dir: &str, copies: Vec<String>) -> Self {
        Self {
            dir: dir.to_owned(),
            said: String::new(),
            has_tried_copies: false,
            has_restarted: false,
            advice: String::new(),
            copies,
            steps: Vec::new(),
        }
    }

    pub fn run(&mut self, shell: &mut Shell, line: &str) -> Result<Output, Violation> {
        let output = shell.run(line)?;
        let text = format!("{}{}", output.stdout, output.stderr);
        if text.contains(&format!("--from {TIER}")) && !self.copies.iter().any(|copy| copy == TIER) {
            self.copies.push(TIER.to_owned());
        }
        self.said += &text;
        self.advice += &text;
        Ok(output)
    }

    /// What somebody with a backup does after a crash. It is no step, because it follows no advice.
    pub fn try_copies(&mut self, shell: &mut Shell) -> Result<(), Violation> {
        if let Some(repair) = self.repair_from_copies(shell)? {
            self.has_tried_copies = repair.code == 0;
        }
        Ok(())
    }

    pub fn has_run(&self, words: &str) -> bool {
        self.steps.iter().any(|step| step.contains(words))
    }

    /// Counts a step, unless it was taken before or is one too many.
    pub fn takes_step(&mut self, step: &str) -> bool {
        // An abort that is refused because a coordinator tracks the transaction is no step.
        let refused_aborts = self.said.matches("is not hanging").count();
        let has_steps_left = self.steps.len() < STEPS_MAX + refused_aborts;
        let is_taken = has_steps_left && !self.steps.iter().any(|taken| taken == step);
        if is_taken {
            self.steps.push(step.to_owned());
        }
        is_taken
    }

    /// Whether nothing is left to do but to start the node, so that it fetches what it lacks.
    pub fn is_told_to_start(&self) -> bool {
        let has_command = self
            .commands()
            .iter()
            .any(|it| !self.steps.contains(it) && (it.contains("--from") || it.contains("mv ")));
        self.advice.contains("start this node") && !has_command
    }

    /// `failure` is the output that shows that the directory does not work yet.
    pub fn follow_advice(&mut self, shell: &mut Shell, failure: &Output) -> Result<(), Violation> {
        if self.follow_first(shell, |_| true)? {
            return Ok(());
        }
        Err(Violation::new("the advice leads nowhere", failure).with(&self.advice))
    }

    /// Runs the first new command that is chosen. Returns whether there was one.
    pub fn follow_first(
        &mut self,
        shell: &mut Shell,
        is_chosen: fn(&str) -> bool,
    ) -> Result<bool, Violation> {
        for command in self.commands() {
            if is_chosen(&command) && self.takes_step(&command) {
                return self.follow(shell, &command).map(|()| true);
            }
        }
        Ok(false)
    }

    fn follow(&mut self, shell: &mut Shell, command: &str) -> Result<(), Violation> {
        self.advice.clear();
        let output = self.run(shell, command)?;
        if command.starts_with("klamm restore")
            && let Some((_, target)) = command.split_once(" -d ")
        {
            if ![0, 3].contains(&output.code) || output.stdout.contains("unfinished") {
                return Err(Violation::new("a suggested restore fails", &output));
            }
            target.split(' ').next().unwrap().clone_into(&mut self.dir);
            self.advice.clear();
            if self.said.contains(&format!("klamm verify --repair {}{FROM_COPY}", self.dir)) {
                self.repair_from_copies(shell)?;
            }
        }
        let was_only_tier = command.ends_with(&format!("--repair {} --from {TIER}", self.dir));
        if was_only_tier && output.stdout.contains("repeat it if you find another copy") {
            self.repair_from_copies(shell)?;
        }
        Ok(())
    }

    /// `None` if the user has no copy.
    fn repair_from_copies(&mut self, shell: &mut Shell) -> Result<Option<Output>, Violation> {
        let repair = self.filled_in(&format!("klamm verify --repair {}{FROM_COPY}", self.dir));
        repair.map(|repair| self.run(shell, &repair)).transpose()
    }

    fn commands(&self) -> Vec<String> {
        let mut commands =
            Vec::from_iter(suggested(&self.advice).into_iter().filter_map(|it| self.filled_in(it)));
        let moves = Regex::new(r"'((?:mkdir|mv) [^']+)'").unwrap();
        let mut moves = Vec::from_iter(moves.captures_iter(&self.advice).map(|found| found[1].to_owned()));
        moves.sort();
        moves.dedup();
        if !moves.is_empty() {
            commands.push(moves.join(" && "));
        }
        if self.advice.contains("--repair") {
            commands.push(format!("klamm verify --repair {}", self.dir));
        }
        commands
    }

    /// `None` if the command mends nothing, or is for another situation.
    fn filled_in(&self, command: &str) -> Option<String> {
        let mends = (command.starts_with("klamm restore") && command.contains(" -d "))
            || (command.starts_with("klamm transactions") && command.contains("--execute"))
            || command.starts_with("klamm verify --repair ");
        let lacks_copy = command.contains(FROM_COPY) && self.copies.is_empty();
        if !mends || lacks_copy || [" DIR", " BACKUP", "--last-replica"].iter().any(|it| command.contains(it))
        {
            return None;
        }
        let from: String = self.copies.iter().map(|copy| format!(" --from {copy}")).collect();
        Some(command.replace(FROM_COPY, &from).replace(" ID ", " x "))
    }
}
