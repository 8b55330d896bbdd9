//! Compares a topic with the program's file. All lines differ, and they are numbered from 1, as in klamm's messages.

use std::collections::BTreeSet;

use super::steps::{Format, Pipeline, Target};

/// Whether every line of `file` is in `topic` or is reported in `messages`, and if so, how many are missing.
pub fn compare(
    pipeline: Pipeline,
    file: &str,
    topic: &str,
    messages: &str,
) -> Result<Option<usize>, &'static str> {
    let (timed_out, rejected): (Vec<&str>, Vec<&str>) = messages
        .lines()
        .filter(|line| line.starts_with("error") && !line.contains("are sent anyway"))
        .partition(|line| line.contains("not acknowledged within"));
    let mut unnamed: usize = rejected.iter().filter_map(|line| number_after(line, "… and ")).sum();
    let (timed_out, rejected) = (named_lines(&timed_out), named_lines(&rejected));
    if !timed_out.is_empty() && (pipeline.waits || pipeline.target != Target::BrokerWithShortTimeout) {
        return Err("lines are dropped although they may wait");
    }
    let mut stored = topic.lines().peekable();
    let (mut missing, mut is_accounted_for) = (0, true);
    for (number, line) in (1..).zip(file.lines()) {
        let is_bad = pipeline.format == Format::StrictJson
            && (!line.starts_with('{') || line.contains(r#""clock":"+"#));
        if rejected.contains(&number) && !is_bad {
            return Err("a good line is rejected");
        }
        if stored.next_if_eq(&line).is_some() {
            continue;
        }
        missing += 1;
        if !timed_out.contains(&number) && !rejected.contains(&number) {
            is_accounted_for &= is_bad && unnamed > 0;
            unnamed = unnamed.saturating_sub(1);
        }
    }
    match stored.next() {
        Some(_) => Err("a line is doubled, changed or out of order"),
        None => Ok(is_accounted_for.then_some(missing)),
    }
}

/// The lines that messages name as `stdin:3` or `stdin:3 to stdin:9`.
fn named_lines(messages: &[&str]) -> BTreeSet<usize> {
    let range = |message: &&str| {
        let first = number_after(message, "stdin:")?;
        Some(first..=number_after(message, " to stdin:").unwrap_or(first))
    };
    messages.iter().filter_map(range).flatten().collect()
}

fn number_after(text: &str, words: &str) -> Option<usize> {
    text.split_once(words)?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}
