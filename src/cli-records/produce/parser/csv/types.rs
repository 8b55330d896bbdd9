//! `--types`: the type of each column, as it is given or as its cells show it.

use klamm_json::is_plain_number;
use serde::{Deserialize, Serialize};

/// These separate thousands whatever the decimal mark is.
const GROUP_MARKS: [char; 4] = ['\'', '’', '\u{a0}', '\u{202f}'];

/// What `--types` asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Auto,
    Text,
    Number,
    Boolean,
}

/// The value of `--types`.
#[derive(Debug, Clone, Default)]
pub(in crate::produce) struct Types {
    pub(super) named: Vec<(String, Wanted)>,
    others: Option<Wanted>,
}

/// How the cells of a column are written. A shipper stores it with its position.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ColumnType {
    /// Each cell has the type that keeps its text. The next three say what the cells have been so far.
    #[default]
    Any,
    AnyNumbers,
    AnyTexts,
    AnyMixed,
    /// To be chosen by its first cells that are not empty.
    Auto,
    Text,
    Number,
    NumberWithComma,
    Boolean,
}

impl Types {
    /// `items` are `TYPE` or `NAME=TYPE`.
    pub(in crate::produce) fn parse(items: &[String]) -> Result<Self, String> {
        let mut types = Self::default();
        for item in items {
            let (name, kind) =
                item.rsplit_once('=').map_or((None, item.as_str()), |(name, kind)| (Some(name), kind));
            let wanted = match kind.trim() {
                "auto" => Wanted::Auto,
                "text" | "string" => Wanted::Text,
                "number" => Wanted::Number,
                "boolean" | "bool" => Wanted::Boolean,
                _ => {
                    return Err(format!(
                        "{kind:?} is not a type; expected auto, text, number or boolean, for all columns or after a name, \
                         as in auto,zip=text"
                    ));
                }
            };
            match name {
                Some(name) => types.named.push((name.trim().to_owned(), wanted)),
                None => types.others = Some(wanted),
            }
        }
        Ok(types)
    }

    pub(super) fn of(&self, name: &str) -> Option<Wanted> {
        self.named.iter().rev().find(|(known, _)| known == name).map(|(_, wanted)| *wanted).or(self.others)
    }

    /// Whether the cells have a say.
    pub(in crate::produce) fn depend_on_cells(&self) -> bool {
        self.named
            .iter()
            .map(|(_, wanted)| *wanted)
            .chain(self.others)
            .any(|it| matches!(it, Wanted::Auto | Wanted::Number))
    }
}

impl ColumnType {
    /// The type of a column that has had this one, in a run with these flags.
    pub(super) fn with(self, wanted: Option<Wanted>) -> Self {
        match (wanted, self) {
            (Some(Wanted::Text), _) => Self::Text,
            (Some(Wanted::Boolean), _) => Self::Boolean,
            (None, _)
            | (Some(Wanted::Number), Self::Number | Self::NumberWithComma)
            | (Some(Wanted::Auto), Self::Text | Self::Number | Self::NumberWithComma | Self::Boolean) => self,
            (Some(Wanted::Auto | Wanted::Number), _) => Self::Auto,
        }
    }
}

/// What the cells of one column have shown. Empty cells show nothing.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Evidence {
    cells: u64,
    booleans: u64,
    /// The cells that are numbers if the decimal mark is a point, and if it is a comma.
    with_point: u64,
    with_comma: u64,
    /// Those that are different numbers in the two cases.
    ambiguous: u64,
}

impl Evidence {
    pub(super) fn add(&mut self, cell: &str) {
        let cell = cell.trim();
        if cell.is_empty() {
            return;
        }
        let [with_point, with_comma] = [false, true].map(|has_comma| number(cell, has_comma));
        self.cells += 1;
        self.booleans += u64::from(boolean(cell).is_some());
        self.with_point += u64::from(with_point.is_some());
        self.with_comma += u64::from(with_comma.is_some());
        self.ambiguous += u64::from(with_point.zip(with_comma).is_some_and(|(one, other)| one != other));
    }

    /// Also returns whether the column is text only because its numbers are ambiguous.
    pub(super) fn choose(self, wanted: Option<Wanted>, has_decimal_commas: bool) -> (ColumnType, bool) {
        let Self { cells, booleans, with_point, with_comma, ambiguous } = self;
        let has_commas = has_decimal_commas || with_comma > with_point;
        let number = if has_commas { ColumnType::NumberWithComma } else { ColumnType::Number };
        let is_ambiguous = !has_decimal_commas && ambiguous > 0 && with_point == with_comma;
        match if has_commas { with_comma } else { with_point } {
            _ if cells == 0 => (ColumnType::Auto, false),
            _ if wanted == Some(Wanted::Number) => (number, is_ambiguous),
            numbers if numbers == cells => {
                (if is_ambiguous { ColumnType::Text } else { number }, is_ambiguous)
            }
            _ if booleans == cells => (ColumnType::Boolean, false),
            _ => (ColumnType::Text, false),
        }
    }
}

pub(super) fn boolean(cell: &str) -> Option<&'static str> {
    ["true", "false"].into_iter().find(|truth| cell.eq_ignore_ascii_case(truth))
}

/// The JSON for a cell such as `1,250.50`, unless it may be an identifier.
pub(super) fn number(cell: &str, has_comma: bool) -> Option<String> {
    ungrouped(cell, has_comma).filter(|number| is_plain_number(number.as_bytes()))
}

/// The cell with a decimal point, a digit before that, and no marks between its thousands.
pub(super) fn ungrouped(cell: &str, has_comma: bool) -> Option<String> {
    let (decimal_mark, group_mark) = if has_comma { (',', '.') } else { ('.', ',') };
    let (sign, unsigned) = cell.split_at(usize::from(cell.starts_with(['-', '+'])));
    unsigned.starts_with(|first: char| first.is_ascii_digit() || first == decimal_mark).then_some(())?;
    let (whole, fraction) =
        unsigned.split_once(decimal_mark).map_or((unsigned, None), |(whole, rest)| (whole, Some(rest)));
    let mut groups = whole.split(|character| character == group_mark || GROUP_MARKS.contains(&character));
    let first = groups.next()?;
    let mut number = format!("{sign}{}", if whole.is_empty() { "0" } else { first });
    for group in groups {
        let may_be_grouped = (1..=3).contains(&first.len()) && !first.starts_with('0');
        (may_be_grouped && group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit()))
            .then_some(())?;
        number.push_str(group);
    }
    number.extend(fraction.into_iter().flat_map(|fraction| [".", fraction]));
    Some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_is_of_numbers_only_if_all_its_cells_are_and_in_one_way() {
        use ColumnType::*;
        for (cells, expected) in [
            ("250||12|-0.5|.5|1e-3", Number),
            ("1,250.50|3|1'000", Number),
            ("1,250|1,000,000", Number),
            ("2.000|0.018", Number),
            ("1.250,50|2.000", NumberWithComma),
            ("19,90|7", NumberWithComma),
            ("1,250|7", Text),
            ("2.000", Text),
            ("1.5|1,5", Text),
            ("01067|10115", Text),
            ("1.1|1.10|1.2.3", Text),
            ("250|N/A", Text),
            ("+49301234", Text),
            ("4111111111111111", Text),
            ("12E3", Text),
            ("TRUE|false|", Boolean),
            ("| ", Auto),
        ] {
            let mut evidence = Evidence::default();
            cells.split('|').for_each(|cell| evidence.add(cell));
            assert_eq!(evidence.choose(Some(Wanted::Auto), false).0, expected, "{cells}");
        }
        assert_eq!(number("-1.234.567,80", true).unwrap(), "-1234567.80");
    }
}
