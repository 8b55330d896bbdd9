//! The fingerprint by which Avro's single-object encoding names a schema: CRC-64-AVRO of its Parsing Canonical Form.

use std::collections::HashSet;

use crate::avro::{Body, Document, Schema, Shape};

/// The fingerprint of no bytes, and the polynomial.
const EMPTY: u64 = 0xc15d_213a_a4d7_a795;

enum Piece<'a> {
    Text(String),
    Type(&'a Schema),
}

pub fn fingerprint(document: &Document) -> u64 {
    let mut sum = EMPTY;
    let mut defined = HashSet::new();
    // Types can be nested more deeply than the caller's stack allows.
    let mut open = vec![Piece::Type(&document.root)];
    while let Some(piece) = open.pop() {
        match piece {
            Piece::Text(text) => sum = text.bytes().fold(sum, with_byte),
            Piece::Type(schema) => open.extend(pieces(document, schema, &mut defined).into_iter().rev()),
        }
    }
    sum
}

fn with_byte(sum: u64, byte: u8) -> u64 {
    (0..8).fold(sum ^ u64::from(byte), |sum, _| (sum >> 1) ^ (EMPTY * (sum & 1)))
}

/// The canonical form of one type. A named type is written out only once.
fn pieces<'a>(document: &'a Document, schema: &'a Schema, defined: &mut HashSet<usize>) -> Vec<Piece<'a>> {
    let text = |text: &str| Piece::Text(text.to_owned());
    let comma = |index: usize| if index > 0 { "," } else { "" };
    let name = document.type_name(schema);
    let start = |kind: &str, member: &str| format!(r#"{{"name":"{name}","type":"{kind}","{member}":"#);
    match &schema.shape {
        Shape::Array(items) => vec![text(r#"{"type":"array","items":"#), Piece::Type(items), text("}")],
        Shape::Map(values) => vec![text(r#"{"type":"map","values":"#), Piece::Type(values), text("}")],
        Shape::Union(branches) => {
            let branches =
                branches.iter().enumerate().flat_map(|(index, it)| [text(comma(index)), Piece::Type(it)]);
            [text("[")].into_iter().chain(branches).chain([text("]")]).collect()
        }
        Shape::Named(at) if defined.insert(*at) => match &document.types[*at].body {
            Body::Record { fields, .. } => {
                let fields = fields.iter().enumerate().flat_map(|(index, field)| {
                    let before = format!(r#"{}{{"name":"{}","type":"#, comma(index), field.name);
                    [Piece::Text(before), Piece::Type(&field.schema), text("}")]
                });
                [Piece::Text(start("record", "fields") + "[")]
                    .into_iter()
                    .chain(fields)
                    .chain([text("]}")])
                    .collect()
            }
            Body::Enum { symbols, .. } => {
                let symbols = Vec::from_iter(symbols.iter().map(|symbol| format!("\"{symbol}\"")));
                vec![Piece::Text(format!("{}[{}]}}", start("enum", "symbols"), symbols.join(",")))]
            }
            Body::Fixed { size } => vec![Piece::Text(format!("{}{size}}}", start("fixed", "size")))],
        },
        _ => vec![Piece::Text(format!("\"{name}\""))],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::avro::parse::parse;

    #[test]
    fn it_is_that_of_the_canonical_form() {
        let of = |text| fingerprint(&parse(text, &[], true).unwrap());
        assert_eq!(of(r#"{"type":"int"}"#), 0x7275_d51a_3f39_5c8f);
        let written = r#"{"type":"record","name":"R","namespace":"a","doc":"d","fields":[
            {"name":"x","type":["null","R",{"type":"fixed","name":"F","size":2}],"default":null},
            {"name":"y","type":{"type":"map","values":{"type":"array","items":{"type":"int","logicalType":"date"}}}},
            {"name":"z","type":{"type":"enum","name":"b.E","symbols":["A","B"]}}]}"#;
        let canonical = concat!(
            r#"{"name":"a.R","type":"record","fields":["#,
            r#"{"name":"x","type":["null","a.R",{"name":"a.F","type":"fixed","size":2}]},"#,
            r#"{"name":"y","type":{"type":"map","values":{"type":"array","items":"int"}}},"#,
            r#"{"name":"z","type":{"name":"b.E","type":"enum","symbols":["A","B"]}}]}"#
        );
        assert_eq!(of(written), canonical.bytes().fold(EMPTY, with_byte));
    }
}
