//! The words, strings and punctuation of a Protobuf source.

use std::ops::RangeInclusive;

use crate::protobuf::tree::is_word_byte;

/// What is wrong, and at which byte.
pub(super) struct SyntaxError {
    pub(super) at: usize,
    pub(super) what: String,
}

pub(super) type Scanned<T> = Result<T, SyntaxError>;

/// How the escapes in strings are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Escapes {
    /// As in Confluent's registry, a numeric escape is a character, and `\u` is a `u`.
    Registry,
    /// A numeric escape is a byte, and `\u` and `\U` name a character.
    Protoc,
}

pub(super) struct Scanner<'a> {
    text: &'a str,
    escapes: Escapes,
    at: usize,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str, escapes: Escapes) -> Self {
        Self { text, escapes, at: 0 }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// The next byte after white space and comments. The text format of options also has comments with `#`.
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            let rest = self.rest();
            self.at += match rest.as_bytes() {
                [b' ' | b'\t'..=b'\r', ..] => 1,
                [b'/', b'/', ..] | [b'#', ..] => rest.find('\n').unwrap_or(rest.len()),
                [b'/', b'*', ..] => match rest[2..].find("*/") {
                    Some(length) => length + 4,
                    None => return Some(b'/'),
                },
                other => return other.first().copied(),
            };
        }
    }

    /// Where the next word begins.
    pub(super) fn position(&mut self) -> usize {
        self.peek();
        self.at
    }

    pub(super) fn error(&mut self, what: impl Into<String>) -> SyntaxError {
        SyntaxError { at: self.position(), what: what.into() }
    }

    pub(super) fn expected(&mut self, what: &str) -> SyntaxError {
        self.peek();
        let rest = self.rest();
        let found = match (rest.chars().next(), self.word_length()) {
            (None, _) => "the end of the file".to_owned(),
            _ if rest.starts_with("/*") => "a comment without an end".to_owned(),
            (Some(first), 0) => format!("{first:?}"),
            (_, length) => format!("'{}'", crate::beginning(&rest[..length], 60)),
        };
        self.error(format!("expected {what}, but found {found}"))
    }

    /// Consumes `byte` if it is next.
    pub(super) fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    pub(super) fn require(&mut self, byte: u8) -> Scanned<()> {
        if self.take(byte) { Ok(()) } else { Err(self.expected(&format!("'{}'", char::from(byte)))) }
    }

    fn word_length(&self) -> usize {
        self.rest().bytes().take_while(|byte| is_word_byte(*byte)).count()
    }

    /// The next word, which may be empty, without consuming it.
    pub(super) fn peek_word(&mut self) -> &'a str {
        self.peek();
        &self.rest()[..self.word_length()]
    }

    /// Consumes `keyword` if it is the next word.
    pub(super) fn take_word(&mut self, keyword: &str) -> bool {
        let is_next = self.peek_word() == keyword;
        self.at += if is_next { keyword.len() } else { 0 };
        is_next
    }

    pub(super) fn word(&mut self, what: &str) -> Scanned<&'a str> {
        let word = self.peek_word();
        self.at += word.len();
        if word.is_empty() { Err(self.expected(what)) } else { Ok(word) }
    }

    /// A qualified name, which may have white space around its dots.
    pub(super) fn name(&mut self, what: &str) -> Scanned<String> {
        let mut name = self.word(what)?.to_owned();
        while self.peek().is_some_and(|next| next == b'.' || (name.ends_with('.') && is_word_byte(next))) {
            name += self.word(what)?;
        }
        Ok(name)
    }

    /// A word that may have white space after its sign, and a plus sign in its exponent.
    pub(super) fn literal(&mut self, what: &str) -> Scanned<String> {
        let mut literal = self.word(what)?.to_owned();
        if literal == "-" {
            literal += self.word(what)?;
        }
        if literal.ends_with(['e', 'E']) && self.rest().starts_with('+') {
            self.at += 1;
            literal = format!("{literal}+{}", self.word("an exponent")?);
        }
        Ok(literal)
    }

    pub(super) fn integer(&mut self) -> Scanned<i32> {
        let at = self.position();
        let literal = self.literal("an integer")?;
        let number = super::integer(&literal).and_then(|number| i32::try_from(number).ok());
        number.ok_or_else(|| SyntaxError {
            at,
            what: format!("expected a 32-bit integer, but found '{}'", crate::beginning(&literal, 60)),
        })
    }

    pub(super) fn is_at_string(&mut self) -> bool {
        matches!(self.peek(), Some(b'"' | b'\''))
    }

    /// Adjacent strings are one.
    pub(super) fn string(&mut self) -> Scanned<String> {
        if !self.is_at_string() {
            return Err(self.expected("a string"));
        }
        let mut bytes = Vec::new();
        while self.is_at_string() {
            let at = self.at;
            let quote = self.next_char();
            let unterminated = || SyntaxError { at, what: "the string has no end".to_owned() };
            loop {
                match self.next_char().ok_or_else(unterminated)? {
                    '\\' => self.escape(&mut bytes).ok_or_else(|| self.expected("an escape sequence"))?,
                    end if Some(end) == quote => break,
                    other => push(other, &mut bytes),
                }
            }
        }
        // The default of a `bytes` field need not be text.
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    fn next_char(&mut self) -> Option<char> {
        let next = self.rest().chars().next()?;
        self.at += next.len_utf8();
        Some(next)
    }

    fn escape(&mut self, bytes: &mut Vec<u8>) -> Option<()> {
        let number = if self.rest().starts_with(|next: char| next.is_digit(8)) {
            self.digits(8, 1..=3)?
        } else {
            match self.next_char()? {
                'x' | 'X' => self.digits(16, 1..=2)?,
                letter => {
                    push(self.escaped_character(letter)?, bytes);
                    return Some(());
                }
            }
        };
        match self.escapes {
            Escapes::Registry => push(char::from_u32(number)?, bytes),
            Escapes::Protoc => bytes.push(number as u8),
        }
        Some(())
    }

    fn escaped_character(&mut self, letter: char) -> Option<char> {
        match (self.escapes, letter) {
            (Escapes::Protoc, 'U') => char::from_u32(self.digits(16, 8..=8)?),
            (Escapes::Protoc, 'u') => {
                let mut units = vec![u16::try_from(self.digits(16, 4..=4)?).ok()?];
                if (0xd800..0xdc00).contains(&units[0]) && self.rest().starts_with("\\u") {
                    self.at += 2;
                    units.push(u16::try_from(self.digits(16, 4..=4)?).ok()?);
                }
                char::decode_utf16(units).next()?.ok()
            }
            _ => {
                Some(super::ESCAPES.iter().find(|(known, _)| *known == letter).map_or(letter, |pair| pair.1))
            }
        }
    }

    fn digits(&mut self, radix: u32, counts: RangeInclusive<usize>) -> Option<u32> {
        let rest = self.rest();
        let length = rest.chars().take(*counts.end()).take_while(|digit| digit.is_digit(radix)).count();
        self.at += length;
        if counts.contains(&length) { u32::from_str_radix(&rest[..length], radix).ok() } else { None }
    }
}

fn push(character: char, bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
}
