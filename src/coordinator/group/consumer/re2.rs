//! Translates RE2 syntax for the `regex` crate, which accepts a superset and interprets a few constructs differently.
//! Patterns that RE2 rejects are rejected, and RE2-only constructs are rewritten.

use std::fmt::Write as _;

use thiserror::Error;

/// RE2 rejects larger repetition counts.
const REPEAT_MAX: u32 = 1000;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub(crate) struct InvalidPattern(pub(super) String);

pub(super) fn translate(pattern: &str) -> Result<String, InvalidPattern> {
    let mut rest = pattern;
    let mut out = String::with_capacity(pattern.len());
    let mut after_repeat = false;
    let mut open_groups = 0_usize;
    while let Some(first) = rest.chars().next() {
        let tail = &rest[first.len_utf8()..];
        let repeats = matches!(first, '*' | '+' | '?') || (first == '{' && repeat_length(tail)?.is_some());
        if repeats && after_repeat {
            return Err(InvalidPattern(format!("invalid nested repetition operator: `{rest}`")));
        }
        after_repeat = false;
        rest = match first {
            '\\' => escape(tail, &mut out)?,
            '[' => class(tail, &mut out)?,
            '{' => match repeat_length(tail)? {
                Some(length) => {
                    after_repeat = true;
                    push_repeat('{', &tail[..length], &tail[length..], &mut out)
                }
                None => {
                    out.push_str(r"\{");
                    tail
                }
            },
            '}' => {
                out.push_str(r"\}");
                tail
            }
            '*' | '+' | '?' => {
                after_repeat = true;
                push_repeat(first, "", tail, &mut out)
            }
            '(' => {
                open_groups += 1;
                group(tail, &mut out)?
            }
            ')' => {
                let unexpected = || InvalidPattern(format!("unexpected ): `{pattern}`"));
                open_groups = open_groups.checked_sub(1).ok_or_else(unexpected)?;
                out.push(')');
                tail
            }
            other => {
                out.push(other);
                tail
            }
        };
    }
    match open_groups {
        0 => Ok(out),
        _ => Err(InvalidPattern(format!("missing closing ): `{pattern}`"))),
    }
}

/// Copies a repetition and the `?` after it that makes it lazy.
fn push_repeat<'a>(first: char, body: &str, rest: &'a str, out: &mut String) -> &'a str {
    out.push(first);
    out.push_str(body);
    match rest.strip_prefix('?') {
        Some(rest) => {
            out.push('?');
            rest
        }
        None => rest,
    }
}

/// The length of a leading `n}`, `n,}` or `n,m}`; `None` if the brace is a literal.
fn repeat_length(text: &str) -> Result<Option<usize>, InvalidPattern> {
    let Some(end) = text.find('}') else { return Ok(None) };
    let (least, most) = text[..end].split_once(',').unwrap_or((&text[..end], ""));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(least) || !(most.is_empty() || is_number(most)) {
        return Ok(None);
    }
    let over =
        |text: &str| !text.is_empty() && text.parse::<u32>().map_or(true, |number| number > REPEAT_MAX);
    if over(least) || over(most) {
        return Err(InvalidPattern(format!("invalid repetition operator: `{{{}`", &text[..=end])));
    }
    Ok(Some(end + 1))
}

/// Translates what follows a backslash outside a class.
fn escape<'a>(tail: &'a str, out: &mut String) -> Result<&'a str, InvalidPattern> {
    let Some(escaped) = tail.chars().next() else {
        return Err(InvalidPattern("trailing backslash at end of expression: ``".to_owned()));
    };
    let rest = &tail[escaped.len_utf8()..];
    match escaped {
        'Q' => {
            let (literal, rest) = rest.split_once("\\E").unwrap_or((rest, ""));
            out.push_str(&regex::escape(literal));
            Ok(rest)
        }
        // Any byte; topic names are ASCII.
        'C' => {
            out.push('.');
            Ok(rest)
        }
        'b' if rest.starts_with('{') => Err(invalid_escape("b{")),
        '0'..='7' => Ok(octal(escaped, rest, out)?),
        other => push_escape(other, rest, out),
    }
}

/// An escape that means the same inside and outside of a class.
fn push_escape<'a>(escaped: char, rest: &'a str, out: &mut String) -> Result<&'a str, InvalidPattern> {
    if matches!(escaped, 'p' | 'P') {
        // Otherwise the engine would take whatever follows as the name, even a parenthesis.
        let length = unicode_name_length(rest).ok_or_else(|| invalid_escape(&escaped.to_string()))?;
        let _ = write!(out, "\\{escaped}{}", &rest[..length]);
        return Ok(&rest[length..]);
    }
    let known = matches!(
        escaped,
        'A' | 'b' | 'B' | 'z' | 'd' | 'D' | 's' | 'S' | 'w' | 'W' | 'x' | 'a' | 'f' | 'n' | 'r' | 't' | 'v'
    );
    if escaped.is_ascii_alphanumeric() && !known {
        return Err(invalid_escape(&escaped.to_string()));
    }
    if escaped.is_ascii_punctuation() || known {
        out.push('\\');
        // The engine treats `\<` and `\>` as word boundaries, so they are written as hex escapes.
        if matches!(escaped, '<' | '>') {
            let _ = write!(out, "x{:02x}", u32::from(escaped));
        } else {
            out.push(escaped);
        }
        return Ok(rest);
    }
    Err(invalid_escape(&escaped.to_string()))
}

/// The length of a leading `L` or `{Greek}`.
fn unicode_name_length(text: &str) -> Option<usize> {
    let Some(braced) = text.strip_prefix('{') else {
        return text.starts_with(|first: char| first.is_ascii_alphabetic()).then_some(1);
    };
    let (name, _) = braced.split_once('}')?;
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_').then_some(name.len() + 2)
}

/// `\0` to `\777`. A single nonzero digit would be a backreference, which RE2 does not support.
fn octal<'a>(first: char, rest: &'a str, out: &mut String) -> Result<&'a str, InvalidPattern> {
    let more = rest.bytes().take(2).take_while(|byte| (b'0'..=b'7').contains(byte)).count();
    if first != '0' && more == 0 {
        return Err(invalid_escape(&first.to_string()));
    }
    let digits = format!("{first}{}", &rest[..more]);
    let number = u32::from_str_radix(&digits, 8).unwrap_or(0);
    let _ = write!(out, "\\x{{{number:x}}}");
    Ok(&rest[more..])
}

fn invalid_escape(escaped: &str) -> InvalidPattern {
    InvalidPattern(format!("invalid escape sequence: `\\{escaped}`"))
}

/// Translates what follows an opening bracket. RE2 classes neither nest nor intersect.
fn class<'a>(tail: &'a str, out: &mut String) -> Result<&'a str, InvalidPattern> {
    out.push('[');
    let mut rest = tail;
    if let Some(negated) = rest.strip_prefix('^') {
        out.push('^');
        rest = negated;
    }
    let mut first = true;
    loop {
        let Some(next) = rest.chars().next() else {
            return Err(InvalidPattern(format!("missing closing ]: `[{tail}`")));
        };
        let tail = &rest[next.len_utf8()..];
        rest = match next {
            ']' if !first => {
                out.push(']');
                return Ok(tail);
            }
            '\\' => class_escape(tail, out)?,
            '[' => match named_class(rest) {
                Some(named) => {
                    out.push_str(named);
                    &rest[named.len()..]
                }
                None => {
                    out.push_str("\\[");
                    tail
                }
            },
            ']' | '&' | '~' | '^' => {
                out.push('\\');
                out.push(next);
                tail
            }
            // A hyphen at either end is a literal; the engine would read two of them as a set difference.
            '-' if first || tail.starts_with(']') => {
                out.push_str("\\-");
                tail
            }
            other => {
                out.push(other);
                tail
            }
        };
        first = false;
    }
}

/// `[:alpha:]` and the like.
fn named_class(text: &str) -> Option<&str> {
    let body = text.strip_prefix("[:")?;
    let end = body.find(":]")?;
    let name = body[..end].trim_start_matches('^');
    (!name.is_empty() && name.bytes().all(|byte| byte.is_ascii_lowercase())).then(|| &text[..end + 4])
}

fn class_escape<'a>(tail: &'a str, out: &mut String) -> Result<&'a str, InvalidPattern> {
    match tail.chars().next() {
        None => Err(InvalidPattern("missing closing ]".to_owned())),
        Some(escaped @ '0'..='7') => octal(escaped, &tail[1..], out),
        Some(escaped @ ('A' | 'b' | 'B' | 'z')) => Err(invalid_escape(&escaped.to_string())),
        Some(escaped) => push_escape(escaped, &tail[escaped.len_utf8()..], out),
    }
}

/// Translates what follows an opening parenthesis, rejecting flags that RE2 lacks.
fn group<'a>(tail: &'a str, out: &mut String) -> Result<&'a str, InvalidPattern> {
    out.push('(');
    let Some(special) = tail.strip_prefix('?') else { return Ok(tail) };
    if special.starts_with("P<") || special.starts_with('<') {
        return Ok(tail);
    }
    let flags: String = special.chars().take_while(|flag| !matches!(flag, ':' | ')')).collect();
    if flags.chars().any(|flag| !matches!(flag, 'i' | 'm' | 's' | 'U' | '-')) {
        return Err(InvalidPattern(format!("invalid or unsupported Perl syntax: `(?{flags}`")));
    }
    out.push('?');
    out.push_str(&flags);
    Ok(&special[flags.len()..])
}

#[cfg(test)]
mod tests {
    use super::translate;

    #[test]
    fn only_a_name_follows_a_unicode_class() {
        for pattern in [r"\pL+", r"\p{Latin}", r"[\P{Lu}-]"] {
            assert!(
                translate(pattern).is_ok_and(|translated| regex::Regex::new(&translated).is_ok()),
                "{pattern}"
            );
        }
        for pattern in [r"a\p()?b", r"[\p{]}]", r"\P"] {
            assert!(translate(pattern).is_err(), "{pattern}");
        }
    }
}
