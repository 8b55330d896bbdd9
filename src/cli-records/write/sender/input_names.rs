//! Names a record by its input and its line, as in `stdin:3`.

/// Maps record tags to input names and line numbers.
#[derive(Debug, Default)]
pub(super) struct InputNames {
    pub(super) inputs: Vec<InputName>,
}

#[derive(Debug)]
pub(super) struct InputName {
    pub(super) name: String,
    /// The tag before its first record.
    pub(super) before: u64,
    /// The number of lines in the file before that record.
    pub(super) skipped: u64,
}

impl InputNames {
    /// The input is read from after line `skipped`.
    pub(super) fn begin(&mut self, before: u64, name: &str, skipped: u64) {
        self.inputs.pop_if(|last| last.before == before);
        self.inputs.push(InputName { name: name.to_owned(), before, skipped });
    }

    /// The name of a record's input, and its number in that input.
    pub(super) fn find(&self, tag: u64) -> Option<(&str, u64)> {
        let input = self.inputs.iter().rev().find(|input| tag > input.before)?;
        Some((&input.name, input.skipped + tag - input.before))
    }

    /// `stdin:3`.
    pub(super) fn name(&self, tag: u64) -> String {
        self.find(tag).map_or_else(|| tag.to_string(), |(name, number)| format!("{name}:{number}"))
    }

    /// `stdin:3 to stdin:9`.
    pub(super) fn range(&self, first: u64, last: u64) -> String {
        if first == last { self.name(first) } else { format!("{} to {}", self.name(first), self.name(last)) }
    }

    /// `stdin:3`, or `7 records, stdin:3 to stdin:9,`.
    pub(super) fn records(&self, tags: &[u64]) -> String {
        match tags {
            [first, .., last] => format!("{} records, {},", tags.len(), self.range(*first, *last)),
            _ => tags.first().map(|tag| self.name(*tag)).unwrap_or_default(),
        }
    }
}
