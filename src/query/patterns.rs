//! jq's regular expressions. jaq's own know only ASCII letters, have no look-around, and are compiled for every record.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use fancy_regex::{Captures, CompileError, Match, Regex, RegexBuilder};
use jaq_core::native::{self, Fun};
use jaq_core::{Cv, Native};
use jaq_json::{Error, Val, ValR};

use crate::Limited;

/// Patterns may come from records, so the cache is emptied at this size.
const CACHED_MAX: usize = 64;
/// A search with look-around backtracks once for each position of the text, so this allows for the largest records.
const BACKTRACKS_MAX: usize = 20_000_000;

thread_local! {
    static CACHE: RefCell<HashMap<(Val, Val), Rc<Pattern>>> = RefCell::default();
}

pub(crate) struct Pattern {
    regex: Regex,
    /// For a text that ends with a line break, before which jq's `$` matches too. It is slower.
    before_line_break: Option<Regex>,
    is_global: bool,
    wants_longest: bool,
}

impl Pattern {
    /// `source` is a string, or an array of it and its flags.
    pub(crate) fn new(source: &Val, flags: &Val) -> Result<Self, String> {
        if let Val::Arr(both) = source
            && let Some(source @ Val::TStr(_)) = both.first()
        {
            return Self::new(source, both.get(1).unwrap_or(&Val::Null));
        }
        let text =
            string(source).ok_or_else(|| format!("the regular expression {source} is not a string"))?;
        let letters = match flags {
            Val::Null => "".into(),
            flags => string(flags).ok_or_else(|| format!("the flags {flags} are not a string"))?,
        };
        if let Some(unknown) = letters.chars().find(|letter| !"gilmnpsx".contains(*letter)) {
            return Err(format!(
                "'{unknown}' is not a flag of regular expressions; use g, i, m, n, p, s or x"
            ));
        }
        let build = |text: &str| {
            RegexBuilder::new(text)
                .oniguruma_mode(true)
                .case_insensitive(letters.contains('i'))
                .ignore_whitespace(letters.contains('x'))
                .dot_matches_new_line(letters.contains(['m', 'p']))
                .find_not_empty(letters.contains('n'))
                .backtrack_limit(BACKTRACKS_MAX)
                .build()
        };
        Ok(Self {
            regex: build(&text)
                .map_err(|why| format!("invalid regular expression {source}: {}", reason(&why)))?,
            before_line_break: with_end_before_line_break(&text).and_then(|text| build(&text).ok()),
            is_global: letters.contains('g'),
            wants_longest: letters.contains('l'),
        })
    }

    fn cached(source: Val, flags: Val) -> Result<Rc<Self>, String> {
        CACHE.with_borrow_mut(|cache| {
            let key = (source, flags);
            if let Some(known) = cache.get(&key) {
                return Ok(Rc::clone(known));
            }
            let pattern = Rc::new(Self::new(&key.0, &key.1)?);
            if cache.len() >= CACHED_MAX {
                cache.clear();
            }
            cache.insert(key, Rc::clone(&pattern));
            Ok(pattern)
        })
    }

    /// Fails if the pattern can only tell whether a text matches, and not where.
    pub(crate) fn check_positions(&self) -> Result<(), String> {
        if self.wants_longest {
            return Err("the flag 'l' is not supported; put the longest alternative first".to_owned());
        }
        Ok(())
    }

    pub(crate) fn is_match(&self, text: &str) -> Result<bool, String> {
        self.regex_for(text).is_match(text).map_err(|why| why.to_string())
    }

    fn regex_for(&self, text: &str) -> &Regex {
        self.before_line_break.as_ref().filter(|_| text.ends_with('\n')).unwrap_or(&self.regex)
    }

    /// The matches, each as `describe` gives it, and the pieces of text around them.
    fn split<'t>(
        &self,
        text: &'t str,
        mut describe: impl FnMut(&Captures<'t, str>) -> Val,
    ) -> Result<(Vec<Val>, Vec<&'t str>), String> {
        self.check_positions()?;
        let regex = self.regex_for(text);
        let mut matches = Vec::new();
        let mut pieces = Vec::new();
        let mut piece_start = 0;
        let mut from = 0;
        while let Some(groups) = regex.captures_from_pos(text, from).map_err(|why| why.to_string())? {
            let Some(whole) = groups.get(0) else { break };
            matches.push(describe(&groups));
            pieces.push(text.get(piece_start..whole.start()).unwrap_or_default());
            piece_start = whole.end();
            // An empty match must not be found again.
            let next = text[whole.end()..].chars().next().map_or(1, char::len_utf8);
            from = whole.end() + if whole.range().is_empty() { next } else { 0 };
            if !self.is_global || from > text.len() {
                break;
            }
        }
        pieces.push(&text[piece_start..]);
        Ok((matches, pieces))
    }

    /// An object of the groups that have a name.
    fn named(&self, groups: &Captures<'_, str>) -> Val {
        let names = self.regex.capture_names().enumerate();
        Val::obj(names.filter_map(|(at, name)| Some((owned(name?), matched(groups.get(at))))).collect())
    }
}

/// Converts byte offsets to jq's, which count characters, without counting from the start each time.
struct Position<'a> {
    text: &'a str,
    byte: usize,
    character: usize,
}

impl Position<'_> {
    fn move_to(&mut self, byte: usize) -> usize {
        if byte >= self.byte {
            self.character += self.text[self.byte..byte].chars().count();
        } else {
            self.character -= self.text[byte..self.byte].chars().count();
        }
        self.byte = byte;
        self.character
    }

    /// The object that `match` gives for a group. The whole match has no `name`, and an unnamed group has null.
    #[allow(clippy::option_option, reason = "a member is absent, null or a string")]
    fn group(&mut self, found: Option<Match<'_>>, name: Option<Option<&str>>) -> Val {
        let members = [
            ("offset", found.map_or(Val::from(-1isize), |found| self.move_to(found.start()).into())),
            ("length", found.map_or(0, |found| found.as_str().chars().count()).into()),
            ("string", matched(found)),
        ];
        let members = members.into_iter().chain(name.map(|name| ("name", name.map_or(Val::Null, owned))));
        Val::obj(members.map(|(key, value)| (Val::utf8_str(key), value)).collect())
    }
}

/// An error of the underlying engine names its cause only in the last line of an inner error.
fn reason(error: &fancy_regex::Error) -> String {
    if let fancy_regex::Error::CompileError(error) = error
        && let CompileError::InnerError(error) = &**error
        && let Some(error) = error.syntax_error()
        && let Some((_, cause)) = error.to_string().rsplit_once("error: ")
    {
        return cause.to_owned();
    }
    error.to_string()
}

fn owned(text: &str) -> Val {
    Val::utf8_str(text.to_owned())
}

fn matched(group: Option<Match<'_>>) -> Val {
    group.map_or(Val::Null, |group| owned(group.as_str()))
}

fn string(value: &Val) -> Option<std::borrow::Cow<'_, str>> {
    if let Val::TStr(bytes) = value { Some(String::from_utf8_lossy(bytes)) } else { None }
}

/// `pattern` with each `$` also matching before a last line break; `None` if it has none.
fn with_end_before_line_break(pattern: &str) -> Option<String> {
    let mut changed = String::new();
    let mut open_classes = 0usize;
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        if character == '$' && open_classes == 0 {
            changed.push_str(r"(?:$|(?=\n\z))");
            continue;
        }
        changed.push(character);
        match character {
            '\\' => changed.extend(characters.next()),
            '[' => open_classes += 1,
            ']' => open_classes = open_classes.saturating_sub(1),
            _ => {}
        }
    }
    (changed != pattern).then_some(changed)
}

/// Calls `search` with the two arguments of a function as a pattern, and with its input.
fn run((mut context, input): Cv<'_, Limited>, search: fn(&Pattern, &str) -> Result<Val, String>) -> ValR {
    let flags = context.pop_var();
    let pattern = Pattern::cached(context.pop_var(), flags).map_err(Error::str)?;
    let text = string(&input).ok_or_else(|| Error::typ(input.clone(), "string"))?;
    search(&pattern, &text).map_err(Error::str)
}

fn test(pattern: &Pattern, text: &str) -> Result<Val, String> {
    pattern.is_match(text).map(Val::from)
}

/// Each match as an array of its groups.
fn matches(pattern: &Pattern, text: &str) -> Result<Val, String> {
    let mut position = Position { text, byte: 0, character: 0 };
    let describe = |groups: &Captures<'_, str>| {
        let names = pattern.regex.capture_names().enumerate();
        names.map(|(at, name)| position.group(groups.get(at), (at > 0).then_some(name))).collect()
    };
    Ok(pattern.split(text, describe)?.0.into_iter().collect())
}

/// The text of each match, or an array of its groups if it has any.
fn scan(pattern: &Pattern, text: &str) -> Result<Val, String> {
    let describe = |groups: &Captures<'_, str>| match groups.len() {
        1 => matched(groups.get(0)),
        _ => groups.iter().skip(1).map(matched).collect(),
    };
    Ok(pattern.split(text, describe)?.0.into_iter().collect())
}

fn captures(pattern: &Pattern, text: &str) -> Result<Val, String> {
    Ok(pattern.split(text, |groups| pattern.named(groups))?.0.into_iter().collect())
}

fn pieces(pattern: &Pattern, text: &str) -> Result<Val, String> {
    Ok(pattern.split(text, |_| Val::Null)?.1.into_iter().map(owned).collect())
}

fn pieces_and_captures(pattern: &Pattern, text: &str) -> Result<Val, String> {
    let (captures, pieces) = pattern.split(text, |groups| pattern.named(groups))?;
    let mut captures = captures.into_iter();
    Ok(pieces.into_iter().flat_map(|piece| [owned(piece)].into_iter().chain(captures.next())).collect())
}

/// The functions on which klamm's definitions rest, and replacements for those on which jaq defines `match` and `splits`.
pub(crate) fn functions() -> [Fun<Limited>; 6] {
    let with_pattern = |name, run| (name, native::v(2), Native::<Limited>::new(run));
    [
        with_pattern("_test", |call| native::bome(run(call, test))),
        with_pattern("_scan", |call| native::bome(run(call, scan))),
        with_pattern("_capture", |call| native::bome(run(call, captures))),
        with_pattern("_pieces_and_captures", |call| native::bome(run(call, pieces_and_captures))),
        with_pattern("matches", |call| native::bome(run(call, matches))),
        with_pattern("split_", |call| native::bome(run(call, pieces))),
    ]
}
