//! Finds unions whose branches have the same JSON for different values, so that a copy through JSON would change them.

use std::collections::{BTreeSet, HashSet};

use super::{Body, Document, Schema, Shape, logical};

impl Document {
    /// The first field with such a union; empty if it is the whole schema.
    pub fn ambiguous_union(&self) -> Option<&str> {
        let mut fields = self.types.iter().flat_map(|named| match &named.body {
            Body::Record { fields, .. } => fields.as_slice(),
            _ => &[],
        });
        let field = fields.find(|field| self.is_ambiguous(&field.schema)).map(|field| field.name.as_str());
        self.is_ambiguous(&self.root).then_some("").or(field)
    }

    fn is_ambiguous(&self, schema: &Schema) -> bool {
        let branches = match &schema.shape {
            Shape::Array(inner) | Shape::Map(inner) => return self.is_ambiguous(inner),
            Shape::Union(branches) => branches,
            _ => return false,
        };
        let mut records = HashSet::new();
        let mut strings = 0;
        let mut units = HashSet::new();
        for branch in branches {
            match &branch.shape {
                Shape::String | Shape::Bytes => strings += 1,
                Shape::Int | Shape::Long => drop(units.insert(logical::name(&branch.properties))),
                Shape::Named(at) => match &self.types[*at].body {
                    Body::Record { fields, .. } => {
                        let names: BTreeSet<&String> = fields.iter().map(|field| &field.name).collect();
                        if !records.insert(names) {
                            return true;
                        }
                    }
                    Body::Fixed { .. } => strings += 1,
                    Body::Enum { .. } => {}
                },
                _ if self.is_ambiguous(branch) => return true,
                _ => {}
            }
        }
        let has_map = branches.iter().any(|branch| matches!(branch.shape, Shape::Map(_)));
        strings > 1 || units.len() > 1 || (has_map && !records.is_empty())
    }
}
