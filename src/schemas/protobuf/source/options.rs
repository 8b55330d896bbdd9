//! Parses options and their values.

use indexmap::IndexMap;
use indexmap::map::Entry;

use super::DEPTH_MAX;
use super::scanner::{Scanned, Scanner};
use crate::protobuf::tree::{Constant, NamedOption};

impl Scanner<'_> {
    /// What follows the keyword `option`.
    pub(super) fn option_statement(&mut self) -> Scanned<NamedOption> {
        let option = self.option()?;
        self.require(b';')?;
        Ok(option)
    }

    /// The options in brackets, if there are any.
    pub(super) fn bracketed_options(&mut self) -> Scanned<Vec<NamedOption>> {
        let mut options = Vec::new();
        if self.take(b'[') {
            options.push(self.option()?);
            while self.take(b',') {
                options.push(self.option()?);
            }
            self.require(b']')?;
        }
        Ok(options)
    }

    fn option(&mut self) -> Scanned<NamedOption> {
        let (name, is_extension) = self.option_name()?;
        self.option_rest(name, is_extension, b'=', 1)
    }

    /// The first part of an option's name, and whether it is in parentheses.
    fn option_name(&mut self) -> Scanned<(String, bool)> {
        let is_extension = self.take(b'(');
        let mut name = String::new();
        if !is_extension && self.take(b'[') {
            name = format!("[{}", self.name("an extension")?);
            while self.take(b'/') {
                name = name + "/" + &self.name("a type")?;
            }
            self.require(b']')?;
            name.push(']');
        } else {
            name += &self.name("the name of an option")?;
        }
        if is_extension {
            self.require(b')')?;
        }
        Ok((name, is_extension))
    }

    /// The further parts of an option's name, the separator and the value.
    fn option_rest(
        &mut self,
        mut name: String,
        is_extension: bool,
        separator: u8,
        depth: usize,
    ) -> Scanned<NamedOption> {
        let mut parts = Vec::new();
        let mut has_dot = !is_extension && name.ends_with('.') && name.pop().is_some();
        while has_dot || self.take(b'.') {
            let (part, is_extension) = self.option_name()?;
            has_dot = !is_extension && part.ends_with('.');
            if is_extension {
                parts.push((part, true));
            } else {
                parts.extend(part.split_terminator('.').take(DEPTH_MAX).map(|word| (word.to_owned(), false)));
            }
            self.check_depth(depth + parts.len())?;
        }
        if separator == b':' && matches!(self.peek(), Some(b'{' | b'<' | b'[')) {
            // The text format needs no colon before a message or a list of messages.
        } else {
            self.require(separator)?;
        }
        let value = self.constant(depth + parts.len())?;
        let value = parts.into_iter().rev().fold(value, |value, (name, is_extension)| {
            Constant::Part(Box::new(NamedOption { name, is_extension, value }))
        });
        Ok(NamedOption { name, is_extension, value })
    }

    fn check_depth(&mut self, depth: usize) -> Scanned<()> {
        match depth {
            0..=DEPTH_MAX => Ok(()),
            _ => Err(self.error(format!("an option is nested deeper than the limit of {DEPTH_MAX} levels"))),
        }
    }

    fn constant(&mut self, depth: usize) -> Scanned<Constant> {
        if self.is_at_string() {
            return self.string().map(Constant::Text);
        }
        for (open, close) in [(b'{', b'}'), (b'<', b'>'), (b'[', b']')] {
            if self.take(open) {
                self.check_depth(depth)?;
                return if open == b'[' { self.list(depth + 1) } else { self.map(close, depth + 1) };
            }
        }
        let literal = self.literal("the value of an option")?;
        let is_number = literal.starts_with(|first: char| first.is_ascii_digit() || first == '-');
        Ok(if is_number { Constant::Number(literal) } else { Constant::Word(literal) })
    }

    fn list(&mut self, depth: usize) -> Scanned<Constant> {
        let mut items = Vec::new();
        while !self.take(b']') {
            items.push(self.constant(depth)?);
            if !self.take(b',') && self.peek() != Some(b']') {
                return Err(self.expected("',' or ']'"));
            }
        }
        Ok(Constant::List(items))
    }

    /// The values of a repeated key become one list.
    fn map(&mut self, close: u8, depth: usize) -> Scanned<Constant> {
        let mut entries = IndexMap::new();
        while !self.take(close) {
            let (name, is_extension) = self.option_name()?;
            let NamedOption { name, value, .. } = self.option_rest(name, is_extension, b':', depth)?;
            let value = value.with_braces();
            match entries.entry(name) {
                Entry::Vacant(entry) => drop(entry.insert(value)),
                Entry::Occupied(mut entry) => match entry.get_mut() {
                    Constant::List(all) => all.extend_from_slice(value.items()),
                    one => {
                        let first = std::mem::replace(one, Constant::List(Vec::new()));
                        let rest = if let Constant::List(all) = value { all } else { vec![value] };
                        *one = Constant::List(std::iter::once(first).chain(rest).collect());
                    }
                },
            }
            if !self.take(b',') {
                self.take(b';');
            }
        }
        Ok(Constant::Map(entries))
    }
}
