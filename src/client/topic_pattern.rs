//! The patterns that select topics, in every command.

use std::fmt;
use std::str::FromStr;

use klamm_types::TopicName;
use regex::Regex;

/// A regular expression that begins with `^`, as in librdkafka, or a whole name in which `*` matches any text. No topic has
/// either character in its name. Backups store the text.
#[derive(Debug, Clone)]
pub struct TopicPattern {
    text: String,
    regex: Regex,
}

impl TopicPattern {
    pub fn new(text: &str) -> Result<Self, String> {
        let regex = if text.starts_with('^') {
            Regex::new(text)
        } else if TopicName::new(&text.replace('*', "x")).is_ok() {
            Regex::new(&format!("^{}$", text.replace('.', r"\.").replace('*', ".*")))
        } else {
            return Err(format!(
                "{text:?}: beside *, a pattern has only the characters of a topic's name; a regular expression begins with ^"
            ));
        };
        Ok(Self { text: text.to_owned(), regex: regex.map_err(|error| format!("{text:?}: {error}"))? })
    }

    /// Whether `text` is meant as a pattern, and not as a name.
    pub fn is_pattern(text: &str) -> bool {
        text.starts_with('^') || text.contains('*')
    }

    pub fn is_match(&self, topic: &str) -> bool {
        self.regex.is_match(topic)
    }

    /// Either form as a regular expression that begins with `^`.
    pub fn regex(&self) -> &Regex {
        &self.regex
    }
}

/// Parses what a user has typed. A regular expression without its `^`, such as `orders-.*`, would silently match nothing.
impl FromStr for TopicPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let pattern = Self::new(text)?;
        let has_dot_of_regex = text.starts_with(".*") || text.contains("-.*") || text.contains("_.*");
        if has_dot_of_regex && !text.starts_with('^') {
            let wildcard = text.replace(".*", "*");
            return Err(format!(
                "{text:?}: its dot would match only a dot; write '{wildcard}', or the regular expression '^{text}$'"
            ));
        }
        Ok(pattern)
    }
}

/// As it was written.
impl fmt::Display for TopicPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_matches_whole_names_and_a_regular_expression_their_beginning() {
        let names = ["pro", "prod", "prod.eu", "prod-eu", "preprod"];
        for (text, expected) in [
            ("prod*", "prod prod.eu prod-eu"),
            ("^prod", "prod prod.eu prod-eu"),
            ("*prod", "prod preprod"),
            ("prod.*", "prod.eu"),
            ("^prod.*u$", "prod.eu prod-eu"),
            ("p*o*-*", "prod-eu"),
            ("^prod-.*", "prod-eu"),
        ] {
            let pattern: TopicPattern = text.parse().unwrap();
            assert_eq!(
                Vec::from_iter(names.into_iter().filter(|it| pattern.is_match(it))).join(" "),
                expected
            );
        }
        for text in ["^(", "prod*:0", "a|b*", ".*", ".*-eu", "prod-.*", "prod_.*_eu"] {
            assert!(text.parse::<TopicPattern>().is_err(), "{text}");
        }
    }
}
