//! Builds a value of only the parts that a query names.

use jaq_json::{Map, Val};

use super::{MEMBERS_MAX, Members, find_members};
use crate::limits::SMALL_DEPTH_MAX;
use crate::read;

/// The members of an object that a query can see.
pub(super) struct Projection {
    pub(super) names: Vec<String>,
    /// For each name, the parts of its value; `None` for all of it.
    within: Vec<Option<Self>>,
}

impl Projection {
    /// `paths` are sorted. `None` if one is empty, or if they begin with too many names.
    pub(super) fn of(paths: &[&[String]], depth_max: usize) -> Option<Self> {
        let mut projection = Self { names: Vec::new(), within: Vec::new() };
        let depth_max = depth_max.checked_sub(1)?;
        for alike in paths.chunk_by(|one, other| one.first() == other.first()) {
            projection.names.push(alike[0].first()?.clone());
            let rests = Vec::from_iter(alike.iter().map(|path| &path[1..]));
            projection.within.push(Self::of(&rests, depth_max));
        }
        (projection.names.len() <= MEMBERS_MAX).then_some(projection)
    }

    /// An object that the query cannot tell from the one that has these `members`.
    pub(super) fn object(&self, members: &Members<'_>) -> Option<Val> {
        let mut object = Map::with_capacity_and_hasher(self.names.len(), Default::default());
        for ((name, within), text) in self.names.iter().zip(&self.within).zip(members) {
            let Some(text) = text else { continue };
            let projected =
                within.as_ref().and_then(|within| within.object(&find_members(text, &within.names)?));
            let value = projected.or_else(|| read::strict(text, SMALL_DEPTH_MAX))?;
            object.insert(Val::utf8_str(name.clone()), value);
        }
        Some(Val::obj(object))
    }
}
