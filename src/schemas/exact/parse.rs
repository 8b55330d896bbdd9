//! Builds values from the tokens of [`klamm_json::scan`]. Of members with the same name, the last counts.

use klamm_json::scan::{self, MissingDigit, StringError};

use super::{Json, Members};

impl Json {
    /// `depth_max` is the maximum nesting of arrays and objects. An error has the line and column.
    pub fn parse(text: &[u8], depth_max: usize) -> Result<Self, String> {
        Parser::new(utf8(text)?, depth_max).whole()
    }

    /// Like [`Self::parse`], but refuses an object that has a name twice, since one of the values would be lost.
    pub fn parse_unique(text: &[u8], depth_max: usize) -> Result<Self, String> {
        Parser { has_unique_names: true, ..Parser::new(utf8(text)?, depth_max) }.whole()
    }

    /// Like [`Self::parse`], but skips `//` and `/* */` comments.
    pub(crate) fn parse_with_comments(text: &str, depth_max: usize) -> Result<Self, String> {
        Parser { has_comments: true, ..Parser::new(text, depth_max) }.whole()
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

struct Parser<'a> {
    text: &'a str,
    at: usize,
    depth_max: usize,
    has_comments: bool,
    has_unique_names: bool,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, depth_max: usize) -> Self {
        Self { text, at: 0, depth_max, has_comments: false, has_unique_names: false }
    }

    fn whole(mut self) -> Result<Json, String> {
        let value = self.value(0)?;
        match self.next() {
            None => Ok(value),
            Some(_) => Err(self.error("trailing characters")),
        }
    }

    fn error(&self, what: &str) -> String {
        let before = &self.text[..self.at];
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        format!("{what} at line {} column {column}", before.matches('\n').count() + 1)
    }

    fn expected(&self, what: &str) -> String {
        match self.rest() {
            "" => self.error(&format!("the text ends where {what} is expected,")),
            _ => self.error(&format!("{what} is expected")),
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Moves to where the scanner has `remaining` bytes left, and returns the text up to there.
    fn advance(&mut self, remaining: usize) -> &'a str {
        let start = std::mem::replace(&mut self.at, self.text.len() - remaining);
        &self.text[start..self.at]
    }

    fn take(&mut self, word: &str) -> bool {
        let is_there = self.rest().starts_with(word);
        self.at += if is_there { word.len() } else { 0 };
        is_there
    }

    /// Skips white space and comments, and returns the byte after them.
    fn next(&mut self) -> Option<u8> {
        loop {
            self.advance(scan::skip_space(self.rest().as_bytes()).len());
            match self.has_comments.then(|| self.comment_length()).flatten() {
                Some(length) => self.at += length,
                None => return self.rest().bytes().next(),
            }
        }
    }

    fn comment_length(&self) -> Option<usize> {
        let rest = self.rest();
        if rest.starts_with("//") {
            return Some(rest.find(['\n', '\r']).unwrap_or(rest.len()));
        }
        rest.strip_prefix("/*")?.find("*/").map(|length| length + "/**/".len())
    }

    fn value(&mut self, depth: usize) -> Result<Json, String> {
        match self.next() {
            Some(b'[' | b'{') if depth >= self.depth_max => {
                Err(self
                    .error(&format!("values are nested deeper than the limit of {} levels", self.depth_max)))
            }
            Some(b'[') => self.array(depth + 1),
            Some(b'{') => self.object(depth + 1),
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ => {
                let (rest, value) =
                    scan::literal(self.rest().as_bytes()).ok_or_else(|| self.expected("a value"))?;
                self.advance(rest.len());
                Ok(value.map_or(Json::Null, Json::Bool))
            }
        }
    }

    /// Moves past the opening bracket or comma before a part, or past the bracket `end`.
    fn has_more(&mut self, is_first: bool, end: &str) -> Result<bool, String> {
        self.at += usize::from(is_first);
        self.next();
        if self.take(end) {
            Ok(false)
        } else if is_first || self.take(",") {
            Ok(true)
        } else {
            Err(self.expected(&format!("',' or '{end}'")))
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
        while self.has_more(index == 0, if is_object { "}" } else { "]" })? {
            let mut name = index.to_string();
            if is_object {
                self.next();
                name = self.string()?;
                self.next();
                self.take(":");
            }
            if name == step {
                return Ok(true);
            }
            self.value(0)?;
            index += 1;
        }
        Ok(false)
    }

    fn array(&mut self, depth: usize) -> Result<Json, String> {
        let mut items = Vec::new();
        while self.has_more(items.is_empty(), "]")? {
            items.push(self.value(depth)?);
        }
        Ok(Json::Array(items))
    }

    fn object(&mut self, depth: usize) -> Result<Json, String> {
        let mut members = Members::new();
        while self.has_more(members.is_empty(), "}")? {
            if self.next() != Some(b'"') {
                return Err(self.expected("a name in double quotes"));
            }
            let name = self.string()?;
            if self.has_unique_names && members.contains_key(&name) {
                return Err(self.error(&format!("the name {:?} is repeated", crate::beginning(&name, 60))));
            }
            self.next();
            if !self.take(":") {
                return Err(self.expected("':'"));
            }
            members.insert(name, self.value(depth)?);
        }
        Ok(Json::Object(members))
    }

    fn string(&mut self) -> Result<String, String> {
        let (rest, has_escapes) = scan::string(&self.rest().as_bytes()[1..]).map_err(|error| {
            self.error(match error {
                StringError::Unterminated => "a string without an end",
                StringError::ControlCharacter => "a string with an unescaped control character",
                StringError::InvalidEscape => "a string with an invalid escape",
            })
        })?;
        if has_escapes {
            let quoted = &self.rest().as_bytes()[..self.rest().len() - rest.len()];
            let text = scan::unescape(quoted).and_then(|text| String::from_utf8(text).ok());
            let text = text.ok_or_else(|| self.error("a string with half a surrogate pair"))?;
            self.advance(rest.len());
            return Ok(text);
        }
        let quoted = self.advance(rest.len());
        Ok(quoted[1..quoted.len() - 1].to_owned())
    }

    fn number(&mut self) -> Result<Json, String> {
        match scan::number(self.rest().as_bytes()) {
            Ok(rest) => Ok(Json::Number(self.advance(rest.len()).to_owned())),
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
