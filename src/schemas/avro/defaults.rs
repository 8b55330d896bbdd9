//! Validates the defaults of fields against their types. A union's default may match any branch.

use std::collections::HashMap;

use super::encode::is_non_finite;
use super::{Body, Document, Field, Schema, Shape, VALUE_DEPTH_MAX};
use crate::Invalid;
use crate::budget::Budget;
use crate::exact::{Json, Members};

/// The maximum number of values to check for all defaults of a schema.
const STEPS_MAX: usize = 5_000_000;

/// Checks the defaults in the schema's own text, not those of its references.
pub(super) fn check(document: &Document) -> Result<(), Invalid> {
    let mut check = Check { document, records: HashMap::new(), budget: Budget::new(STEPS_MAX) };
    for named in &document.types[document.own_from..] {
        let Body::Record { fields, .. } = &named.body else { continue };
        for field in fields {
            let Some(default) = &field.default else { continue };
            let why = match check.allows(&field.schema, default, 1) {
                Ok(true) => continue,
                Ok(false) => format!("is no {}", document.type_name(&field.schema)),
                Err(why) => why,
            };
            let what = format!("the default {} of field {:?} {why}", default.shortened(), field.name);
            return Err(Invalid::new(&format!("/{}", named.name), what));
        }
    }
    Ok(())
}

struct Check<'a> {
    document: &'a Document,
    /// Whether a value (by address) matches a record type; `None` while that is being checked.
    records: HashMap<(usize, *const Json), Option<bool>>,
    budget: Budget,
}

impl Check<'_> {
    /// An error aborts the whole check.
    fn allows(&mut self, schema: &Schema, value: &Json, depth: usize) -> Result<bool, String> {
        if depth > VALUE_DEPTH_MAX {
            return Err(format!("is nested deeper than the limit of {VALUE_DEPTH_MAX} levels"));
        }
        if !self.budget.spend(1) {
            return Err(format!("passes the limit of {STEPS_MAX} values in the defaults of a schema"));
        }
        Ok(match (&schema.shape, value) {
            (Shape::Null, Json::Null)
            | (Shape::Boolean, Json::Bool(_))
            | (Shape::Float | Shape::Double, Json::Number(_))
            | (Shape::Bytes | Shape::String, Json::String(_)) => true,
            (Shape::Int, value) => value.as_integer::<i32>().is_some(),
            (Shape::Long, value) => value.as_integer::<i64>().is_some(),
            (Shape::Float | Shape::Double, Json::String(text)) => is_non_finite(text),
            (Shape::Array(items), Json::Array(values)) => self.allows_all(items, values.iter(), depth)?,
            (Shape::Map(items), Json::Object(values)) => self.allows_all(items, values.values(), depth)?,
            (Shape::Union(branches), value) => {
                let mut verdicts = branches.iter().map(|branch| self.allows(branch, value, depth));
                verdicts.find(|verdict| *verdict != Ok(false)).unwrap_or(Ok(false))?
            }
            (Shape::Named(at), value) => self.allows_named(*at, value, depth)?,
            _ => false,
        })
    }

    fn allows_all<'v>(
        &mut self,
        schema: &Schema,
        values: impl Iterator<Item = &'v Json>,
        depth: usize,
    ) -> Result<bool, String> {
        values
            .map(|value| self.allows(schema, value, depth + 1))
            .find(|verdict| *verdict != Ok(true))
            .unwrap_or(Ok(true))
    }

    fn allows_named(&mut self, at: usize, value: &Json, depth: usize) -> Result<bool, String> {
        let named = &self.document.types[at];
        match (&named.body, value) {
            // Avro's parser checks neither the symbol nor the size.
            (Body::Enum { .. } | Body::Fixed { .. }, Json::String(_)) => Ok(true),
            (Body::Record { fields, .. }, Json::Object(values)) => {
                let key = (at, std::ptr::from_ref(value));
                if let Some(known) = self.records.get(&key) {
                    return known.ok_or_else(|| {
                        format!("contains itself without end, since a {} gets the defaults of the fields that it leaves out", named.name)
                    });
                }
                self.records.insert(key, None);
                let verdict = self.allows_record(fields, values, depth)?;
                self.records.insert(key, Some(verdict));
                Ok(verdict)
            }
            _ => Ok(false),
        }
    }

    fn allows_record(&mut self, fields: &[Field], values: &Members, depth: usize) -> Result<bool, String> {
        for field in fields {
            let Some(value) = values.get(&field.name).or(field.default.as_ref()) else { return Ok(false) };
            self.budget.spend(field.name.len() / 256);
            if !self.allows(&field.schema, value, depth + 1)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
