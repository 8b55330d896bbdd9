//! Parses text with the tokens of [`klamm_json::scan`].

use std::borrow::Cow;

use klamm_json::scan::{self, MissingDigit, StringError};

use super::Json;
use super::tape::{Index, Members, SEARCHED_MEMBERS_MAX, Tape, Token};

/// What is reserved at first: a token for so many bytes of text, up to a limit.
const BYTES_PER_TOKEN: usize = 4;
const RESERVED_TOKENS_MAX: usize = 1_024;

impl<'a> Tape<'a> {
    /// Like [`Json::parse`], but refuses an object that has a name twice, since one of the values would be lost.
    pub fn parse(text: &'a [u8], depth_max: usize) -> Result<Self, String> {
        Parser { has_unique_names: true, ..Parser::new(utf8(text)?, depth_max) }.whole()
    }
}

impl Json {
    /// `depth_max` is the maximum nesting of arrays and objects. Of members with the same name, the last counts. An error has the line
    /// and column.
    pub fn parse(text: &[u8], depth_max: usize) -> Result<Self, String> {
        Ok(Parser::new(utf8(text)?, depth_max).whole()?.root().to_json())
    }

    /// What [`Self::parse`] reads, as text without white space.
    pub fn compact(text: &[u8], depth_max: usize) -> Result<String, String> {
        // Only a tree merges members with the same name.
        let Ok(tape) = Tape::parse(text, depth_max) else {
            return Ok(Self::parse(text, depth_max)?.to_string());
        };
        let mut compact = String::with_capacity(text.len());
        tape.root().append_to(&mut compact);
        Ok(compact)
    }

    /// Like [`Self::parse`], but skips `//` and `/* */` comments.
    pub(crate) fn parse_with_comments(text: &str, depth_max: usize) -> Result<Self, String> {
        Ok(Parser { has_comments: true, ..Parser::new(text, depth_max) }.whole()?.root().to_json())
    }

    /// The line of `text` on which the value at a JSON `pointer` begins, or else the nearest one around it.
    pub(crate) fn line_of(text: &str, pointer: &str, depth_max: usize) -> usize {
        let mut parser = Parser { has_comments: true, ..Parser::new(text, depth_max) };
        parser.next();
        let mut found = parser.at;
        for step in pointer.split('/').skip(1) {
            if parser.enter(step) != Ok(true) {
                break;
            }
            parser.next();
            found = parser.at;
        }
        text[..found].matches('\n').count() + 1
    }
}

fn utf8(text: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(text).map_err(|error| format!("invalid UTF-8 at byte {}", error.valid_up_to() + 1))
}

/// The names of an object so far.
#[derive(Default)]
struct Names {
    /// Each name sets one bit, so most are known to be new without a search.
    bits: u64,
    index: Option<Box<Index>>,
}

impl Names {
    /// Returns whether `name` is new. `members` are the tokens of the `count` members before it.
    #[inline]
    fn add(&mut self, name: &str, members: &[Token<'_>], count: usize) -> bool {
        if count >= SEARCHED_MEMBERS_MAX {
            return self.index.get_or_insert_with(|| Index::of(members)).add(name, members);
        }
        let letter = |byte: Option<&u8>| byte.map_or(0, |byte| usize::from(*byte));
        let mixed = 11 * name.len() + 5 * letter(name.as_bytes().first()) + letter(name.as_bytes().last());
        let bit = 1 << (mixed % 64);
        let may_be_known = self.bits & bit != 0;
        self.bits |= bit;
        !may_be_known || Members(members).all(|(other, _)| other != name)
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    tokens: Vec<Token<'a>>,
    depth_max: usize,
    has_comments: bool,
    has_unique_names: bool,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, depth_max: usize) -> Self {
        let tokens = Vec::with_capacity((text.len() / BYTES_PER_TOKEN).min(RESERVED_TOKENS_MAX));
        Self { text, at: 0, tokens, depth_max, has_comments: false, has_unique_names: false }
    }

    fn whole(mut self) -> Result<Tape<'a>, String> {
        self.value(0)?;
        match self.next() {
            None => Ok(Tape(self.tokens)),
            Some(_) => Err(self.error("trailing characters")),
        }
    }

    #[cold]
    fn error(&self, what: &str) -> String {
        let before = &self.text[..self.at];
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        format!("{what} at line {} column {column}", before.matches('\n').count() + 1)
    }

    #[cold]
    fn expected(&self, what: &str) -> String {
        match self.rest() {
            [] => self.error(&format!("the text ends where {what} is expected,")),
            _ => self.error(&format!("{what} is expected")),
        }
    }

    #[inline]
    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }

    /// Moves to where the scanner has `remaining` bytes left.
    #[inline]
    fn advance(&mut self, remaining: usize) {
        self.at = self.text.len() - remaining;
    }

    /// Moves past `byte`, if it is the next after white space.
    #[inline]
    fn take(&mut self, byte: u8) -> bool {
        let is_there = self.next() == Some(byte);
        self.at += usize::from(is_there);
        is_there
    }

    /// Skips white space and comments, and returns the byte after them.
    #[inline]
    fn next(&mut self) -> Option<u8> {
        if let Some(..=b' ' | b'/') = self.text.as_bytes().get(self.at) {
            self.skip_space();
        }
        self.text.as_bytes().get(self.at).copied()
    }

    #[inline(never)]
    fn skip_space(&mut self) {
        loop {
            self.advance(scan::skip_space(self.rest()).len());
            let Some(length) = self.comment_length() else { return };
            self.at += length;
        }
    }

    fn comment_length(&self) -> Option<usize> {
        if !self.has_comments {
            return None;
        }
        let rest = &self.text[self.at..];
        if rest.starts_with("//") {
            return Some(rest.find(['\n', '\r']).unwrap_or(rest.len()));
        }
        rest.strip_prefix("/*")?.find("*/").map(|length| length + "/**/".len())
    }

    #[inline]
    fn value(&mut self, depth: usize) -> Result<(), String> {
        match self.next() {
            Some(b'[' | b'{') if depth >= self.depth_max => Err(self.too_deep()),
            Some(b'[') => self.array(depth + 1),
            Some(b'{') => self.object(depth + 1),
            first => self.scalar(first),
        }
    }

    #[inline]
    fn scalar(&mut self, first: Option<u8>) -> Result<(), String> {
        let token = match first {
            Some(b'"') => Token::String(self.string()?),
            Some(b'-' | b'0'..=b'9') => Token::Number(self.number()?.into()),
            _ => {
                let (rest, value) = scan::literal(self.rest()).ok_or_else(|| self.expected("a value"))?;
                self.advance(rest.len());
                value.map_or(Token::Null, Token::Bool)
            }
        };
        self.tokens.push(token);
        Ok(())
    }

    #[cold]
    fn too_deep(&self) -> String {
        self.error(&format!("values are nested deeper than the limit of {} levels", self.depth_max))
    }

    /// Moves past the opening bracket or comma before a part, or past the bracket `end`.
    #[inline]
    fn has_more(&mut self, is_first: bool, end: u8) -> Result<bool, String> {
        if is_first {
            self.at += 1;
            Ok(!self.take(end))
        } else if self.take(b',') {
            Ok(true)
        } else if self.take(end) {
            Ok(false)
        } else {
            Err(self.expected(if end == b']' { "',' or ']'" } else { "',' or '}'" }))
        }
    }

    /// Moves to the member or element `step` of the next value, and returns whether it has one.
    fn enter(&mut self, step: &str) -> Result<bool, String> {
        let is_object = match self.next() {
            Some(b'{') => true,
            Some(b'[') => false,
            _ => return Ok(false),
        };
        let mut index = 0_usize;
        while self.has_more(index == 0, if is_object { b'}' } else { b']' })? {
            let mut name = Cow::Owned(index.to_string());
            if is_object {
                self.next();
                name = self.string()?;
                self.take(b':');
            }
            if name == step {
                return Ok(true);
            }
            self.value(0)?;
            index += 1;
        }
        Ok(false)
    }

    fn array(&mut self, depth: usize) -> Result<(), String> {
        self.tokens.push(Token::Null);
        let first = self.tokens.len();
        let mut count = 0;
        while self.has_more(count == 0, b']')? {
            self.value(depth)?;
            count += 1;
        }
        self.tokens[first - 1] = Token::Array { count, tokens: self.tokens.len() - first };
        Ok(())
    }

    fn object(&mut self, depth: usize) -> Result<(), String> {
        self.tokens.push(Token::Null);
        let first = self.tokens.len();
        let mut names = Names::default();
        let mut count = 0;
        while self.has_more(count == 0, b'}')? {
            self.name(&mut names, first, count)?;
            self.value(depth)?;
            count += 1;
        }
        self.tokens[first - 1] =
            Token::Object { count, tokens: self.tokens.len() - first, index: names.index };
        Ok(())
    }

    /// Reads a name and its colon. The object has `count` members so far, from the token `first` on.
    #[inline]
    fn name(&mut self, names: &mut Names, first: usize, count: usize) -> Result<(), String> {
        if self.next() != Some(b'"') {
            return Err(self.expected("a name in double quotes"));
        }
        let name = self.string()?;
        if self.has_unique_names && !names.add(&name, &self.tokens[first..], count) {
            return Err(self.error(&format!("the name {:?} is repeated", crate::beginning(&name, 60))));
        }
        self.tokens.push(Token::String(name));
        if !self.take(b':') {
            return Err(self.expected("':'"));
        }
        Ok(())
    }

    #[inline(always)]
    fn string(&mut self) -> Result<Cow<'a, str>, String> {
        let (rest, has_escapes) = scan::string(&self.rest()[1..]).map_err(|error| {
            self.error(match error {
                StringError::Unterminated => "a string without an end",
                StringError::ControlCharacter => "a string with an unescaped control character",
                StringError::InvalidEscape => "a string with an invalid escape",
            })
        })?;
        let end = self.text.len() - rest.len();
        let text = if has_escapes {
            Cow::Owned(self.unescaped(end)?)
        } else {
            Cow::Borrowed(&self.text[self.at + 1..end - 1])
        };
        self.at = end;
        Ok(text)
    }

    /// The string from here to `end`.
    fn unescaped(&self, end: usize) -> Result<String, String> {
        let text =
            scan::unescape(&self.text.as_bytes()[self.at..end]).and_then(|text| String::from_utf8(text).ok());
        text.ok_or_else(|| self.error("a string with half a surrogate pair"))
    }

    #[inline(always)]
    fn number(&mut self) -> Result<&'a str, String> {
        let start = self.at;
        match scan::number(self.rest()) {
            Ok(rest) => {
                self.advance(rest.len());
                Ok(&self.text[start..self.at])
            }
            Err(MissingDigit { remaining }) => {
                self.advance(remaining);
                Err(self.expected("a digit"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        let text = r#"{"a":[123456789012345678.90,1e400,-0,0.00000001],"b":"\u001f\n\"é"}"#;
        assert_eq!(Json::parse(text.as_bytes(), 2).unwrap().to_string(), text);
        assert!(
            Json::parse(text.as_bytes(), 1).unwrap_err().contains("limit of 1 levels at line 1 column 6")
        );
    }

    #[test]
    fn every_text_with_one_change_is_read_as_serde_json_reads_it() {
        let text = r#" {"a" : [1, -0.5e+3, true, null, {}, []], "é\u00e9\ud83d\ude00\\":"x", "a":false} "#;
        for (at, old) in text.char_indices() {
            for new in ["", ",", "0", "\"", "\\", "]", "}", ".", "-", " ", "\n", "/", "é"] {
                let changed = [&text[..at], new, &text[at + old.len_utf8()..]].concat();
                let own = Json::parse(changed.as_bytes(), 10).ok().map(|json| json.to_value());
                let compact = Json::compact(changed.as_bytes(), 10);
                assert_eq!(compact, Json::parse(changed.as_bytes(), 10).map(|json| json.to_string()));
                assert_eq!(own, serde_json::from_str::<Value>(&changed).ok(), "{changed}");
            }
        }
    }

    #[test]
    fn an_error_names_the_problem_and_its_position() {
        for (text, message) in [
            ("[1.e3]", "a digit is expected at line 1 column 4"),
            ("\n-", "the text ends where a digit is expected, at line 2 column 2"),
            ("[nul]", "a value is expected at line 1 column 2"),
            (r#" "é\"#, "a string without an end at line 1 column 2"),
            ("\"\t\"", "a string with an unescaped control character at line 1 column 1"),
            (r#"["\q"]"#, "a string with an invalid escape at line 1 column 2"),
            (r#"["\ud83d"]"#, "a string with half a surrogate pair at line 1 column 2"),
        ] {
            assert_eq!(Json::parse(text.as_bytes(), 1).unwrap_err(), message);
        }
    }

    #[test]
    fn comments_are_skipped_only_on_request() {
        let text = "/* a */ [1, // b\n \"/* c */\" /***/] // d";
        assert_eq!(Json::parse_with_comments(text, 1).unwrap().to_string(), r#"[1,"/* c */"]"#);
        assert!(Json::parse(text.as_bytes(), 1).is_err());
        assert!(Json::parse_with_comments("1 /*/", 1).is_err());
    }
}
