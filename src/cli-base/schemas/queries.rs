//! What the queries, the filters and the output of a command need from the decoding of records.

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
    /// For each side, whether a query, a pattern or a comparison looks into it.
    is_read: [bool; 2],
    /// For each side, whether it is printed as a whole.
    is_printed: [bool; 2],
    has_query: bool,
}

impl Queries {
    pub fn add_read(&mut self, side: Side) {
        self.is_read[side as usize] = true;
        self.has_query = true;
    }

    pub fn add_printed(&mut self, side: Side) {
        self.is_printed[side as usize] = true;
    }

    pub fn add_printed_record(&mut self) {
        self.is_printed = [true; 2];
    }

    pub fn reads(&self, side: Side) -> bool {
        self.is_read[side as usize]
    }

    /// Whether the output has a query, as opposed to the selection.
    pub fn has_any_output(&self) -> bool {
        self.has_output.contains(&true)
    }

    pub(super) fn prints(&self, side: Side) -> bool {
        self.is_printed[side as usize]
    }

    /// Whether a record must fit the file that a flag names for `side`. Without any query, the flag asks for that check.
    pub(super) fn needs_flag(&self, side: Side) -> bool {
        self.reads(side) || self.prints(side) || !self.has_query
    }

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
        self.add_read(Side::Value);
        self.has_output[Side::Value as usize] = true;
        self.paths[Side::Value as usize].extend(names.map(|name| vec![Some(name.to_owned())]));
    }

    fn add_paths(&mut self, query: &Query, input: Side) {
        self.has_query = true;
        self.is_read[input as usize] |= query.reads_value();
        self.is_read[Side::Key as usize] |= query.reads_key();
        self.is_read[Side::Value as usize] |= query.reads_type();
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
