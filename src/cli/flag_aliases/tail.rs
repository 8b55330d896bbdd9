//! Rewrites the habits of tail(1) users for `klamm tail`: `-f TOPIC`, `-F TOPIC`, `-20`, `+5` and `-fn 20`.
//!
//! `-f` and `-F` take a value in klamm, so such a line can parse and mean something else. It is therefore rewritten
//! before it is parsed.

use std::collections::VecDeque;
use std::ffi::OsString;

use clap::Command;
use klamm_cli_base::format::JSON;

use super::{find_argument, split, takes_value};

enum Word {
    Topic(OsString),
    /// A flag or its value.
    Other(OsString),
    /// `-f` or `-F`, and the word after it: its value, or a topic.
    Follow(String, OsString),
}

/// Returns the lines of other commands unchanged.
pub(crate) fn with_tail_habits(tree: &Command, line: &[OsString]) -> Vec<OsString> {
    let tail = line.get(1).filter(|name| *name == "tail").and_then(|name| tree.find_subcommand(name));
    let Some(mut tail) = tail.cloned() else { return line.to_vec() };
    tail.build();
    let words = classify(&tail, line[2..].iter().cloned().collect());
    let is_format =
        |text: &str| !text.starts_with('^') && text.contains(|c: char| "%\\".contains(c) || c.is_control());
    let is_certain_topic = |word: &Word| match word {
        Word::Topic(_) => true,
        Word::Follow(flag, next) => flag == "-f" && next != JSON && !is_format(&next.to_string_lossy()),
        Word::Other(_) => false,
    };
    let mut needs_topic = !words.iter().any(is_certain_topic);
    let mut rewritten = line[..2].to_vec();
    let mut follows_topic = false;
    for (at, word) in words.iter().enumerate() {
        match word {
            Word::Topic(word) | Word::Other(word) => rewritten.push(word.clone()),
            Word::Follow(flag, next) => {
                // After a topic, a word that is no format is more likely a mistaken format, as in `-f text`.
                let is_topic = !follows_topic && is_certain_topic(word);
                let could_be_topic = |word: &Word| matches!(word, Word::Follow(_, next) if !is_format(&next.to_string_lossy()));
                let is_only_topic =
                    needs_topic && could_be_topic(word) && !words[at + 1..].iter().any(could_be_topic);
                needs_topic &= !is_only_topic;
                rewritten.extend((!is_topic && !is_only_topic).then(|| flag.into()));
                rewritten.push(next.clone());
            }
        }
        follows_topic |= matches!(word, Word::Topic(_));
    }
    rewritten
}

fn classify(tail: &Command, mut rest: VecDeque<OsString>) -> Vec<Word> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let mut words = Vec::new();
    while let Some(word) = rest.pop_front() {
        let text = word.to_string_lossy();
        // The old syntax allows an f after the number.
        let count = text.strip_prefix(['-', '+']).map(|count| count.trim_end_matches(['f', 'F']));
        if let Some(count) = count.filter(|count| is_number(count)) {
            words.push(Word::Other(format!("--lines={}{count}", &text[..1]).into()));
            continue;
        }
        match split(&word) {
            Some(("--", None)) => {
                words.push(Word::Other(word));
                words.extend(rest.drain(..).map(Word::Topic));
            }
            Some((flag @ ("-f" | "-F"), None)) => {
                let is_value = |next: &OsString| !next.as_encoded_bytes().starts_with(b"-");
                if rest.front().is_some_and(is_value) {
                    words.extend(rest.pop_front().map(|next| Word::Follow(flag.to_owned(), next)));
                }
            }
            Some(("-f" | "-F", Some(more)))
                if more
                    .strip_prefix('n')
                    .is_some_and(|n| n.is_empty() || is_number(n.trim_start_matches('+'))) =>
            {
                rest.push_front(format!("-{more}").into());
            }
            Some((flag, value)) => {
                let has_value = find_argument(tail, flag).is_some_and(takes_value);
                // Combined short flags.
                if let Some(more) = value.filter(|_| !has_value && !flag.starts_with("--")) {
                    words.push(Word::Other(flag.into()));
                    rest.push_front(format!("-{more}").into());
                    continue;
                }
                let value = if has_value && value.is_none() { rest.pop_front() } else { None };
                words.extend([word].into_iter().chain(value).map(Word::Other));
            }
            None => words.push(Word::Topic(word)),
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(line: &str) -> String {
        let words: Vec<OsString> =
            ["klamm", "tail"].into_iter().chain(line.split(' ')).map(OsString::from).collect();
        let words = with_tail_habits(&crate::command(), &words);
        words[2..].iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn habits_are_rewritten() {
        for (habit, expected) in [
            ("-f t", "t"),
            ("-f a b:0 -d data", "a b:0 -d data"),
            ("-f a -f b", "a b"),
            (r"-f ^a\d", r"^a\d"),
            ("-f json", "json"),
            ("-F t -n 5", "t -n 5"),
            ("-F client.properties -f t", "-F client.properties t"),
            ("-f json -F t", "-f json t"),
            ("-f t -f %s", "t -f %s"),
            ("t -f", "t"),
            ("-f -n 20 t", "-n 20 t"),
            ("-fn 20 t", "-n 20 t"),
            ("-Fn+1 t", "-n+1 t"),
            ("-20 -f t", "--lines=-20 t"),
            ("-20f t", "--lines=-20 t"),
            ("+5 t", "--lines=+5 t"),
            ("-qf t", "-q t"),
        ] {
            assert_eq!(rewritten(habit), expected, "{habit}");
        }
    }

    #[test]
    fn formats_files_and_values_keep_their_meaning() {
        for line in [
            r"-f %s\n t",
            "-f json t",
            "t -f text",
            "-f%s t",
            "-f %s",
            "-F client.properties t",
            "t -F client.properties",
            "t -n -5 --since -15m --grep -f",
            "-- -f -20",
        ] {
            assert_eq!(rewritten(line), line);
        }
    }
}
