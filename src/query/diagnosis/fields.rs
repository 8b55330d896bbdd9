//! The fields that a condition reads, and the constants that it compares them with.

use std::ops::Range;

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::BinaryOp;
use jaq_core::ops::Cmp;
use jaq_core::path::Part;

use crate::operators::is_order;
use crate::syntax::{Term, children, constant_string};

pub(super) struct Field {
    pub(super) keys: Vec<String>,
    /// Its place in the condition, if it is written as [`path`] would.
    pub(super) span: Option<Range<usize>>,
    pub(super) constant: Option<Constant>,
}

pub(super) struct Constant {
    pub(super) kind: Kind,
    /// Without quotes.
    pub(super) text: String,
    pub(super) span: Option<Range<usize>>,
    /// Whether the comparison is `<` or its kin.
    pub(super) is_ordered: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    String,
    Number,
    Boolean,
    Array,
    Object,
}

impl Kind {
    pub(super) const ALL: [Self; 5] = [Self::String, Self::Number, Self::Boolean, Self::Array, Self::Object];

    /// The type of a valid JSON value; `None` for null.
    pub(super) fn of(json: &[u8]) -> Option<Self> {
        Some(match json.first()? {
            b'n' => return None,
            b'"' => Self::String,
            b't' | b'f' => Self::Boolean,
            b'[' => Self::Array,
            b'{' => Self::Object,
            _ => Self::Number,
        })
    }

    pub(super) fn name(self) -> &'static str {
        ["a string", "a number", "a boolean", "an array", "an object"][self as usize]
    }
}

/// `.a."b.c"`.
pub(super) fn path(keys: &[String]) -> String {
    let mut path = Vec::new();
    for key in keys {
        path.push(b'.');
        let is_plain = key.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
        if is_plain && key.starts_with(|first: char| !first.is_ascii_digit()) {
            path.extend_from_slice(key.as_bytes());
        } else {
            klamm_json::write_string(key, &mut path);
        }
    }
    String::from_utf8_lossy(&path).into_owned()
}

/// The fields of the record itself, in the order of `text`, from which `condition` was parsed.
pub(super) fn find(condition: &mut Term<'_>, text: &str) -> Vec<Field> {
    let mut fields = Vec::new();
    let mut open = vec![condition];
    while let Some(term) = open.pop() {
        if let Some(field) = compared(term, text).or_else(|| field(term, text)) {
            fields.push(field);
            continue;
        }
        let with_same_input = match &*term {
            // Such a field is expected to be missing.
            Term::BinOp(_, BinaryOp::Cmp(Cmp::Eq), right) if matches!(**right, Term::Call("null", _)) => 0,
            Term::BinOp(_, BinaryOp::Pipe(None), right) if matches!(**right, Term::Call("not", _)) => 0,
            Term::BinOp(_, BinaryOp::Pipe(_), _)
            | Term::TryCatch(..)
            | Term::Path(..)
            | Term::Call("select", _) => 1,
            Term::BinOp(_, BinaryOp::And | BinaryOp::Or | BinaryOp::Math(_) | BinaryOp::Cmp(_), _) => 2,
            _ => 0,
        };
        open.extend(children(term).into_iter().take(with_same_input).rev());
    }
    fields
}

fn compared(term: &Term<'_>, text: &str) -> Option<Field> {
    let Term::BinOp(left, BinaryOp::Cmp(operator), right) = term else { return None };
    [(left, right), (right, left)].into_iter().find_map(|(one, other)| {
        let field = field(one, text)?;
        let is_whole = matches!(&**one, Term::Path(_, path) if path.0.len() == field.keys.len());
        let constant = constant(other, text, is_order(*operator)).filter(|_| is_whole)?;
        Some(Field { constant: Some(constant), ..field })
    })
}

/// The constant keys that a path begins with.
fn field(term: &Term<'_>, text: &str) -> Option<Field> {
    let Term::Path(start, parts) = term else { return None };
    let indexes = || {
        parts.0.iter().map_while(|(part, _)| if let Part::Index(index) = part { Some(index) } else { None })
    };
    let keys: Vec<String> = indexes().map_while(constant_string).collect();
    let span = indexes().next().and_then(string_start).and_then(|inside| span(text, &path(&keys), inside));
    (matches!(**start, Term::Id) && !keys.is_empty()).then_some(Field { keys, span, constant: None })
}

fn constant(term: &Term<'_>, condition: &str, is_ordered: bool) -> Option<Constant> {
    let (kind, text, inside) = match term {
        Term::Num(digits) => (Kind::Number, (*digits).to_owned(), Some(*digits)),
        Term::Neg(number) => match **number {
            Term::Num(digits) => (Kind::Number, format!("-{digits}"), Some(digits)),
            _ => return None,
        },
        Term::Call(name @ ("true" | "false"), _) => (Kind::Boolean, (*name).to_owned(), Some(*name)),
        _ => (Kind::String, constant_string(term)?, string_start(term)),
    };
    let written = if kind == Kind::String { format!("\"{text}\"") } else { text.clone() };
    Some(Constant {
        kind,
        span: inside.and_then(|inside| span(condition, &written, inside)),
        text,
        is_ordered,
    })
}

fn string_start<'s>(term: &Term<'s>) -> Option<&'s str> {
    let Term::Str(_, parts) = term else { return None };
    if let StrPart::Str(start) = parts.first()? { Some(start) } else { None }
}

/// The place of `written` in `text`. jaq's syntax tree has no positions, but its strings are slices of the text, and `inside` is the
/// one that follows any dot, quote or sign at the start of `written`.
fn span(text: &str, written: &str, inside: &str) -> Option<Range<usize>> {
    let at = inside.as_ptr().addr().checked_sub(text.as_ptr().addr())?;
    (at.saturating_sub(2)..=at)
        .map(|start| start..start + written.len())
        .find(|span| text.get(span.clone()) == Some(written))
}
