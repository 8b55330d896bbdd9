//! Whether the row that would be the header is data, by how its cells compare with those below them.

use std::ops::RangeInclusive;

use super::sample::Row;
use super::types;

const YEARS: RangeInclusive<i32> = 1800..=2200;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict<'a> {
    Header,
    /// It is more likely a header, but this cell is like those below it.
    Doubtful(&'a str),
    /// This cell is like those below it, and nothing speaks for a header.
    Data(&'a str),
}

/// What a cell that is not empty looks like.
#[derive(PartialEq, Eq)]
enum Form {
    Word,
    Boolean,
    Number,
    /// An e-mail address, a URL or a UUID.
    Identifier,
    /// Digits with other marks, such as a date, a time or an address. Each run of digits is a `0`.
    Pattern(String),
}

impl Form {
    fn of(cell: &str) -> Self {
        let has_digit = cell.contains(|one: char| one.is_ascii_digit());
        let is_number =
            |has_comma| types::ungrouped(cell, has_comma).is_some_and(|it| it.parse::<f64>().is_ok());
        // A time in ISO 8601 has these letters.
        let is_letter = |one: char| one.is_alphabetic() && !(matches!(one, 'T' | 'Z') && cell.contains(':'));
        if types::boolean(cell).is_some() {
            Self::Boolean
        } else if has_digit && (is_number(false) || is_number(true)) {
            Self::Number
        } else if is_identifier(cell) {
            Self::Identifier
        } else if !has_digit || cell.contains(is_letter) {
            Self::Word
        } else {
            let mut pattern =
                Vec::from_iter(cell.chars().map(|one| if one.is_ascii_digit() { '0' } else { one }));
            pattern.dedup();
            Self::Pattern(String::from_iter(pattern))
        }
    }
}

fn is_identifier(cell: &str) -> bool {
    let is_address = cell.split_once('@').is_some_and(|(user, host)| !user.is_empty() && host.contains('.'));
    let is_uuid = cell.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && cell.chars().all(|one| one == '-' || one.is_ascii_hexdigit());
    (is_address || is_uuid || cell.contains("://")) && !cell.contains(' ')
}

fn cell(row: &Row, column: usize) -> Option<&str> {
    row.cells.get(column).map(|cell| cell.trim()).filter(|cell| !cell.is_empty() && !types::is_missing(cell))
}

fn year(cell: &str) -> Option<i32> {
    cell.parse().ok().filter(|year| cell.len() == 4 && YEARS.contains(year))
}

pub(super) fn judge<'a>(first: &'a Row, below: &[Row]) -> Verdict<'a> {
    let cells_below = |column: usize| below.iter().filter_map(move |row| cell(row, column));
    let mut has_name = false;
    let mut alike = Vec::new();
    for (column, top) in (0..first.width()).filter_map(|column| Some((column, cell(first, column)?))) {
        let (form, forms) = (Form::of(top), Vec::from_iter(cells_below(column).map(Form::of)));
        if form == Form::Word {
            has_name |= !forms.is_empty() && !forms.contains(&Form::Word);
        } else if forms.contains(&form) || (forms.is_empty() && form == Form::Number) {
            alike.push((column, top));
        }
    }
    let Some(&(_, example)) = alike.first() else { return Verdict::Header };
    let Some(years) = alike.iter().map(|(_, top)| year(top)).collect::<Option<Vec<_>>>() else {
        return if has_name { Verdict::Doubtful(example) } else { Verdict::Data(example) };
    };
    let is_ordered = years.is_sorted_by(|one, next| one < next) || years.is_sorted_by(|one, next| one > next);
    let is_series =
        years.len() > 2 && years.windows(3).all(|three| three[1] - three[0] == three[2] - three[1]);
    let mut values = alike.iter().flat_map(|(column, _)| cells_below(*column)).peekable();
    let is_above_years = values.peek().is_some() && values.all(|value| year(value).is_some());
    if has_name || (is_ordered && is_series) {
        Verdict::Header
    } else if is_above_years {
        Verdict::Data(example)
    } else if is_ordered && years.len() > 1 {
        Verdict::Header
    } else {
        Verdict::Doubtful(example)
    }
}

#[cfg(test)]
mod tests {
    use super::super::CsvOptions;
    use super::super::sample::Sample;
    use super::*;

    #[test]
    fn a_row_is_data_if_it_is_like_the_others_and_no_header_of_years() {
        for (text, expected) in [
            ("1;anna;5|2;bert;7", Verdict::Data("1")),
            ("1;anna;5", Verdict::Data("1")),
            ("anna;N/A;-12,50|bert;3;1.200", Verdict::Data("-12,50")),
            ("anna;1990|bert;1985", Verdict::Data("1990")),
            ("2024;anna;5|7;bert;7", Verdict::Data("2024")),
            ("2026-01-05T09:30:00Z;up|2026-01-06T10:00:00Z;down", Verdict::Data("2026-01-05T09:30:00Z")),
            ("anna;a@b.org|bert;b@c.org", Verdict::Data("a@b.org")),
            ("a;true|b;false", Verdict::Data("true")),
            ("country;2024;2025|DE;83;2000", Verdict::Header),
            ("2025;2024|1;2", Verdict::Header),
            (";2000;2010;2020|DE;1950;1960;2001", Verdict::Header),
            ("country;2026-01-05;0-17;Q1|DE;1;2;3", Verdict::Header),
            ("country;2024|DE;83", Verdict::Doubtful("2024")),
            ("id;50;99|1;3;4", Verdict::Doubtful("50")),
        ] {
            let table = text.replace('|', "\n");
            let rows = Sample::of(table.as_bytes(), 0, true, b';', &CsvOptions::default(), 9).rows;
            assert_eq!(judge(&rows[0], &rows[1..]), expected, "{text}");
        }
    }
}
