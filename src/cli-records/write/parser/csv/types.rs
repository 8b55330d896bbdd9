//! `--types`: the type of each column, as it is given or as its cells show it.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::net::Ipv4Addr;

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
pub(crate) struct Types {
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
    /// Numbers that have not shown their decimal mark yet.
    Integer,
    Number,
    NumberWithComma,
    Boolean,
}

impl Types {
    /// `items` are `TYPE` or `NAME=TYPE`.
    pub(crate) fn parse(items: &[String]) -> Result<Self, String> {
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
    pub(crate) fn depend_on_cells(&self) -> bool {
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
            | (Some(Wanted::Number), Self::Integer | Self::Number | Self::NumberWithComma)
            | (
                Some(Wanted::Auto),
                Self::Text | Self::Integer | Self::Number | Self::NumberWithComma | Self::Boolean,
            ) => self,
            (Some(Wanted::Auto | Wanted::Number), _) => Self::Auto,
        }
    }
}

/// What the cells of one column have shown. Empty cells show nothing.
#[derive(Debug, Clone, Default)]
pub(super) struct Evidence {
    cells: u64,
    booleans: u64,
    /// The cells that are numbers if the decimal mark is a point, and if it is a comma.
    with_point: u64,
    with_comma: u64,
    /// Those that are different numbers in the two cases.
    ambiguous: u64,
    /// The first cell that does not even begin like a number, such as `N/A`.
    word: Option<String>,
    /// Of a column without a type: whether a cell is sent as text.
    pub(super) has_text: bool,
}

/// Why a column of numbers may not be what its user expects.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Doubt<'a> {
    DecimalMark,
    /// It is text because of this cell.
    Word(&'a str),
}

impl Evidence {
    pub(super) fn add(&mut self, cell: &str) {
        let cell = cell.trim();
        if cell.is_empty() {
            return;
        }
        if is_integer(cell) {
            [&mut self.cells, &mut self.with_point, &mut self.with_comma]
                .into_iter()
                .for_each(|count| *count += 1);
            return;
        }
        let [with_point, with_comma] = [false, true].map(|has_comma| number(cell, has_comma));
        self.cells += 1;
        self.booleans += u64::from(boolean(cell).is_some());
        self.with_point += u64::from(with_point.is_some());
        self.with_comma += u64::from(with_comma.is_some());
        self.ambiguous += u64::from(with_point.zip(with_comma).is_some_and(|(one, other)| one != other));
        if self.word.is_none()
            && !cell.trim_start_matches(['+', '-', '.']).starts_with(|first: char| first.is_ascii_digit())
        {
            self.word = Some(cell.to_owned());
        }
    }

    /// For a column in which each cell has its own type.
    pub(super) fn add_untyped(&mut self, cell: &str, has_decimal_commas: bool) {
        if !cell.trim().is_empty() {
            self.cells += 1;
            self.has_text |= plain_number(cell, has_decimal_commas).is_none();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.cells == 0
    }

    pub(super) fn choose(
        &self,
        wanted: Option<Wanted>,
        has_decimal_commas: bool,
    ) -> (ColumnType, Option<Doubt<'_>>) {
        let Self { cells, booleans, with_point, with_comma, ambiguous, .. } = *self;
        let (kind, numbers) = match with_point.cmp(&with_comma) {
            _ if has_decimal_commas => (ColumnType::NumberWithComma, with_comma),
            Ordering::Less => (ColumnType::NumberWithComma, with_comma),
            Ordering::Equal if ambiguous == 0 => (ColumnType::Integer, with_point),
            _ => (ColumnType::Number, with_point),
        };
        let mark =
            (!has_decimal_commas && ambiguous > 0 && with_point == with_comma).then_some(Doubt::DecimalMark);
        if cells == 0 {
            (ColumnType::Auto, None)
        } else if wanted == Some(Wanted::Number) || (numbers == cells && mark.is_none()) {
            (kind, mark)
        } else if numbers == cells {
            (ColumnType::Text, mark)
        } else if booleans == cells {
            (ColumnType::Boolean, None)
        } else {
            (ColumnType::Text, self.word.as_deref().filter(|_| numbers * 2 >= cells).map(Doubt::Word))
        }
    }
}

/// What programs write for a number that is missing.
pub(super) fn is_missing(cell: &str) -> bool {
    ["n/a", "#n/a", "na", "nan", "null", "none", "-", "\\n"]
        .iter()
        .any(|word| cell.eq_ignore_ascii_case(word))
}

pub(super) fn boolean(cell: &str) -> Option<&'static str> {
    ["true", "false"].into_iter().find(|truth| cell.eq_ignore_ascii_case(truth))
}

/// The usual number, which is JSON as it is and has no mark.
#[inline]
pub(super) fn is_integer(cell: &str) -> bool {
    cell.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-') && is_plain_number(cell.as_bytes())
}

/// The JSON for a cell, if that is a number which keeps its digits and marks.
#[inline]
pub(super) fn plain_number(cell: &str, has_decimal_commas: bool) -> Option<Cow<'_, str>> {
    let number = match has_decimal_commas.then(|| with_point(cell)).flatten() {
        Some(number) => Cow::Owned(number),
        // Beside decimal commas, a point separates thousands.
        None if has_decimal_commas && cell.contains('.') => return None,
        None => Cow::Borrowed(cell),
    };
    is_plain_number(number.as_bytes()).then_some(number)
}

/// `2.5` for `2,5`.
pub(super) fn with_point(cell: &str) -> Option<String> {
    let (whole, fraction) = cell.split_once(',')?;
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    (is_digits(whole.strip_prefix('-').unwrap_or(whole)) && is_digits(fraction))
        .then(|| format!("{whole}.{fraction}"))
}

/// The JSON for a cell such as `1,250.50`, unless it may be an identifier.
pub(super) fn number(cell: &str, has_comma: bool) -> Option<String> {
    let is_address = || has_comma && cell.contains('.') && cell.parse::<Ipv4Addr>().is_ok();
    ungrouped(cell, has_comma).filter(|number| is_plain_number(number.as_bytes()) && !is_address())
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
            ("192.168.100.200", Text),
            ("7|-12", Integer),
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
