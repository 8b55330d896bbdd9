//! One scan of a value for the members that several queries read.

use crate::fast_path::{MEMBERS_MAX, Members, find_members};
use crate::results::Evaluated;
use crate::{Input, Printed, Query, QueryError};

#[derive(Clone, Default)]
pub struct SharedScan {
    /// Empty if there is nothing to share.
    names: Vec<String>,
}

/// What a [`SharedScan`] has found in a value.
pub struct Scanned<'a> {
    json: &'a [u8],
    names: &'a [String],
    members: Members<'a>,
}

impl SharedScan {
    pub fn of<'q>(queries: impl IntoIterator<Item = &'q Query>) -> Self {
        let wanted: Vec<&[String]> = queries.into_iter().filter_map(Query::shared_names).collect();
        if wanted.len() < 2 {
            return Self::default();
        }
        let mut names = wanted.concat();
        names.sort();
        names.dedup();
        names.truncate(MEMBERS_MAX);
        Self { names }
    }

    /// `None` if each query has to read the value itself.
    #[inline]
    pub fn scan<'a>(&'a self, input: &Input<'a>) -> Option<Scanned<'a>> {
        if self.names.is_empty() || input.with_numbers.is_some() || input.origin.lines.is_some() {
            return None;
        }
        let json = input.value?;
        Some(Scanned { json, names: &self.names, members: find_members(json, &self.names)? })
    }
}

impl<'a> Scanned<'a> {
    /// `None` if one of `names` was not sought.
    #[inline]
    fn members_of(&self, names: &[String]) -> Option<Members<'a>> {
        let mut members = Members::default();
        for (member, name) in members.iter_mut().zip(names) {
            *member = self.members[self.names.iter().position(|known| known == name)?];
        }
        Some(members)
    }
}

impl Query {
    /// `None` if the query cannot use a shared scan, or has a faster way.
    #[inline]
    fn shared_names(&self) -> Option<&[String]> {
        if self.lines.is_some() || self.program.is_some() || !self.reads_value() {
            return None;
        }
        self.names()
    }

    /// Like [`Self::each`]. `scanned` is of the same `input`.
    #[inline]
    pub fn each_after_scan(
        &self,
        scanned: Option<&Scanned<'_>>,
        input: &Input<'_>,
        mut each: impl FnMut(Printed<'_>),
    ) -> Result<Evaluated, QueryError> {
        if let Some(scanned) = scanned
            && let Some(members) = self.shared_names().and_then(|names| scanned.members_of(names))
            && let Some(fast_path) = self.fast_path.as_deref()
        {
            return self.each_of_scanned(scanned.json, Some(&(fast_path, members)), input, &mut each);
        }
        self.each(input, each)
    }
}
