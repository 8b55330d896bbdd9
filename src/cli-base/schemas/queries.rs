//! What the queries of a command need from the decoding of records.

use klamm_query::{LineFormat, Query};
use klamm_schemas::protobuf::record::Message;

use super::side::Side;

#[derive(Debug, Clone, Default)]
pub struct Queries {
    /// For each side, the paths of the fields that are named.
    paths: [Vec<Vec<Option<String>>>; 2],
    /// For each side, whether it is printed or counted by way of a query.
    has_output: [bool; 2],
    of_values: Vec<Query>,
}

impl Queries {
    pub(crate) fn add_condition(&mut self, query: &Query) {
        self.add_paths(query, Side::Value);
    }

    /// A query whose input is that side of a record, and whose results are printed or counted.
    pub(crate) fn add_output(&mut self, query: &Query, side: Side) {
        self.has_output[side as usize] = true;
        self.add_paths(query, side);
    }

    /// A table of the value's fields, which has a column for each of `names`.
    pub(crate) fn add_table<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        self.has_output[Side::Value as usize] = true;
        self.paths[Side::Value as usize].extend(names.map(|name| vec![Some(name.to_owned())]));
    }

    fn add_paths(&mut self, query: &Query, input: Side) {
        if input == Side::Value {
            self.of_values.push(query.clone());
        }
        for path in query.field_paths() {
            let side = if path.is_in_key { Side::Key } else { input };
            self.paths[side as usize].push(path.steps.clone());
        }
    }

    pub(super) fn has_output(&self, side: Side) -> bool {
        self.has_output[side as usize]
    }

    /// See [`Query::lack_in`].
    pub(super) fn lack_in(&self, format: &LineFormat) -> Option<String> {
        self.of_values.iter().find_map(|query| query.lack_in(format))
    }

    /// Says so if a query calls a field of `message` by a name that no decoded record has.
    pub(super) fn mistake(&self, message: Message<'_>, side: Side) -> Option<String> {
        let (declared, printed) =
            self.paths[side as usize].iter().find_map(|path| message.misnamed_field(path))?;
        Some(format!(
            "queries and formats see the field {declared} by its JSON name, as it is printed; write {printed}"
        ))
    }
}
