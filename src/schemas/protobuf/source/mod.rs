//! Parses and prints the source of a Protobuf file.
//!
//! The grammar is the union of protoc's and the looser one of Confluent's registry, which no library for Rust reads.

mod options;
mod parse;
mod print;
mod scanner;

pub(super) use parse::{parse, parse_as_protoc};
pub(super) use print::{constant_text, print};

/// The maximum nesting of messages, and of an option, where each part of its name counts too. protoc accepts 32 nested
/// messages.
const DEPTH_MAX: usize = 64;

/// The letter after a backslash, and the character that it stands for.
const ESCAPES: [(char, char); 10] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\x0b'),
    ('\\', '\\'),
    ('\'', '\''),
    ('"', '"'),
];

/// A decimal, octal or hexadecimal integer.
pub(super) fn integer(literal: &str) -> Option<i128> {
    let (sign, digits) = literal.strip_prefix('-').map_or((1, literal), |digits| (-1, digits));
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', rest @ ..] if rest.iter().all(|digit| matches!(digit, b'0'..=b'7')) => (8, digits),
        _ => (10, digits),
    };
    i128::try_from(u128::from_str_radix(digits, radix).ok()?).ok().map(|number| number * sign)
}
