//! `ssl.principal.mapping.rules` (KIP-371): maps a certificate's distinguished name to a principal name.
//!
//! Rules are `RULE:pattern/replacement/[LU]` or `DEFAULT`, separated by commas. The first rule whose pattern matches
//! the whole name applies. A slash or backslash within a rule is escaped with a backslash.

use regex::{Captures, Regex};
use thiserror::Error;

#[derive(Debug, Clone)]
pub struct MappingRules(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    /// The name unchanged.
    Default,
    Replace {
        /// Unanchored, for the replacement.
        pattern: Regex,
        /// Anchored, to match the whole name.
        whole: Regex,
        replacement: String,
        case: Case,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Case {
    Kept,
    Lower,
    Upper,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidRules {
    #[error(
        "{0:?} is not a valid rule; expected RULE:PATTERN/REPLACEMENT/, optionally followed by L or U, or DEFAULT"
    )]
    Rule(String),
    #[error("invalid or unsupported pattern {pattern:?}: {why}")]
    Pattern { pattern: String, why: String },
}

impl MappingRules {
    /// An empty list has no rules, so no client can authenticate.
    pub fn parse(text: &str) -> Result<Self, InvalidRules> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, after) = next_rule(rest)?;
            rules.extend(rule);
            rest = after;
        }
        Ok(Self(rules))
    }

    /// The principal name; `None` if no rule matches.
    pub fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(name))
    }
}

/// The first rule (`None` for an empty item) and the remaining text.
fn next_rule(text: &str) -> Result<(Option<Rule>, &str), InvalidRules> {
    let replacing = text.strip_prefix("RULE:").and_then(|rest| {
        let (pattern, rest) = until_slash(rest)?;
        let (replacement, rest) = until_slash(rest)?;
        Some((pattern, replacement, rest))
    });
    let Some((pattern, replacement, rest)) = replacing else {
        let (item, rest) = text.split_once(',').unwrap_or((text, ""));
        return match item.trim_end() {
            "" => Ok((None, rest.trim_start())),
            "DEFAULT" => Ok((Some(Rule::Default), rest.trim_start())),
            other => Err(InvalidRules::Rule(other.to_owned())),
        };
    };
    let (flag, rest) = rest.split_once(',').unwrap_or((rest, ""));
    let case = match flag.trim_end() {
        "" => Case::Kept,
        "L" => Case::Lower,
        "U" => Case::Upper,
        _ => return Err(InvalidRules::Rule(text.to_owned())),
    };
    let compile = |compiled: &str| {
        Regex::new(compiled).map_err(|error| {
            let why = match error {
                regex::Error::Syntax(text) => text.lines().last().unwrap_or_default().to_owned(),
                error => error.to_string(),
            };
            InvalidRules::Pattern { pattern: pattern.to_owned(), why }
        })
    };
    let java = as_java(pattern);
    let pattern = compile(&java)?;
    let whole = compile(&format!(r"\A(?:{java})\z"))?;
    Ok((Some(Rule::Replace { pattern, whole, replacement: replacement.to_owned(), case }), rest.trim_start()))
}

/// Splits at the next unescaped slash.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    for (at, character) in text.char_indices() {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '/' => return Some((&text[..at], &text[at + 1..])),
            _ => {}
        }
    }
    None
}

/// Java's `\w`, `\d` and `\s` match only ASCII.
fn as_java(pattern: &str) -> String {
    let mut written = String::with_capacity(pattern.len());
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        let escaped = if character == '\\' { characters.next() } else { None };
        match escaped {
            Some('w') => written.push_str("[0-9A-Za-z_]"),
            Some('W') => written.push_str("[^0-9A-Za-z_]"),
            Some('d') => written.push_str("[0-9]"),
            Some('D') => written.push_str("[^0-9]"),
            Some('s') => written.push_str(r"[ \t\n\x0B\f\r]"),
            Some('S') => written.push_str(r"[^ \t\n\x0B\f\r]"),
            Some(other) => written.extend(['\\', other]),
            None => written.push(character),
        }
    }
    written
}

impl Rule {
    fn apply(&self, name: &str) -> Option<String> {
        let Self::Replace { pattern, whole, replacement, case } = self else { return Some(name.to_owned()) };
        if !whole.is_match(name) {
            return None;
        }
        let replaced = replace_all(pattern, name, replacement);
        Some(match case {
            Case::Kept => replaced,
            Case::Lower => replaced.to_lowercase(),
            Case::Upper => replaced.to_uppercase(),
        })
    }
}

/// Java's `replaceAll`, which unlike the `regex` crate allows an empty match directly after a match.
fn replace_all(pattern: &Regex, text: &str, replacement: &str) -> String {
    let mut replaced = String::with_capacity(text.len());
    let mut copied = 0;
    let mut from = 0;
    while from <= text.len()
        && let Some(found) = pattern.captures_at(text, from)
        && let Some(range) = found.get(0).map(|whole| whole.range())
    {
        replaced.push_str(&text[copied..range.start]);
        expand(&found, replacement, &mut replaced);
        copied = range.end;
        let step = text[range.end..].chars().next().map_or(1, char::len_utf8);
        from = if range.is_empty() { range.end + step } else { range.end };
    }
    replaced.push_str(&text[copied.min(text.len())..]);
    replaced
}

/// Expands a replacement: `$1` is the first capture group, and stays literal if there is no such group.
fn expand(found: &Captures<'_>, replacement: &str, written: &mut String) {
    let mut rest = replacement;
    while let Some(character) = rest.chars().next() {
        rest = &rest[character.len_utf8()..];
        match character {
            '\\' => {
                let escaped = rest.chars().next();
                rest = &rest[escaped.map_or(0, char::len_utf8)..];
                written.extend(escaped);
            }
            '$' => match group(rest, found.len()) {
                Some((group, digits)) => {
                    written.push_str(found.get(group).map_or("", |group| group.as_str()));
                    rest = &rest[digits..];
                }
                None => written.push('$'),
            },
            other => written.push(other),
        }
    }
}

/// The longest run of leading digits that names an existing group, and its length.
fn group(text: &str, groups: usize) -> Option<(usize, usize)> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let of = |length: usize| text[..length].parse().ok().filter(|group: &usize| *group < groups);
    (1..=digits.min(3)).rev().find_map(|length| Some((of(length)?, length)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(rules: &str, name: &str) -> Option<String> {
        MappingRules::parse(rules).unwrap().apply(name)
    }

    /// The examples of KIP-371 and of Kafka's documentation.
    #[test]
    fn documented_rules_give_the_documented_names() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, \
            RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, \
            RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L, DEFAULT";
        for (name, principal) in [
            ("CN=serviceuser,OU=ServiceUsers,O=Unknown,L=Unknown,ST=Unknown,C=Unknown", "serviceuser"),
            ("CN=adminUser,OU=Admin,O=Unknown,L=Unknown,ST=Unknown,C=Unknown", "adminuser@admin"),
            ("UID=7,cn=Bert.B,O=Org", "bert.b"),
            ("OU=JavaSoft,O=Sun Microsystems,C=US", "OU=JavaSoft,O=Sun Microsystems,C=US"),
        ] {
            assert_eq!(map(rules, name).as_deref(), Some(principal));
        }
        assert_eq!(map("RULE:^cn=(.*?),ou=(.*?)$/$1@$2/U", "cn=duke,ou=sme").as_deref(), Some("DUKE@SME"));
    }

    #[test]
    fn rules_may_contain_slashes_commas_and_backslashes() {
        let name = "CN=Tkac\\, Adam,OU=ITZ,DC=geodis,DC=cz";
        let rules = r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/,DEFAULT";
        assert_eq!(map(rules, name).as_deref(), Some("Tkac\\, Adam"));
        assert_eq!(map(r"RULE:^CN=(.*)\/(.*)$/$2\/$1/", "CN=a/b").as_deref(), Some("b/a"));
        assert_eq!(map(r"RULE:CN=(.*),O=(.*)/\$1 $1 $12 $4/", "CN=a,O=b").as_deref(), Some("$1 a a2 $4"));
        assert_eq!(map(",, RULE://,,DEFAULT,,", "CN=a").as_deref(), Some("CN=a"), "empty rules are none");
    }

    #[test]
    fn the_first_rule_that_fits_the_whole_name_decides() {
        let rules = "RULE:CN=(.)/$1/,RULE:CN=(..)/$1/";
        assert_eq!(map(rules, "CN=ab").as_deref(), Some("ab"));
        assert_eq!(map(rules, "CN=abc"), None);
        assert_eq!(map("", "CN=a"), None);
        assert_eq!(map("RULE:.*/x/", "CN=a").as_deref(), Some("xx"), "as Java's replaceAll");
        assert_eq!(map(r"RULE:CN=\w+/x/", "CN=Jörg"), None, "Java's letters are those of ASCII");
    }

    #[test]
    fn invalid_rules_are_rejected() {
        for rules in [
            "default",
            "DEFAUL",
            "DEFAULT/L",
            "RULE:CN=(.*?),OU=ServiceUsers.*/$1",
            "rule:^CN=(.*?),OU=ServiceUsers.*$/$1/",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L/U",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/LU",
        ] {
            assert!(matches!(MappingRules::parse(rules), Err(InvalidRules::Rule(_))), "{rules}");
        }
        let error = MappingRules::parse("RULE:CN=(?=a).*/x/").unwrap_err();
        assert!(matches!(error, InvalidRules::Pattern { .. }), "{error}");
    }
}
