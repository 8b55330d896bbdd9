//! What the targets of the three schema languages share.

use klamm_schemas::difference::Sides;
use klamm_schemas::{Kind, Parsed};

const SIDES: Sides = Sides { reader: "new", writer: "old" };

/// Fills `corpus/TARGET/` with `own` and with the pairs of schemas in the table of compatibility, unless something is there.
pub fn write_seeds(target: &str, kind: Kind, own: &[(u8, impl AsRef<[u8]>)]) {
    let rows = include_str!("../../testdata/schemas/compatibility.tsv")
        .lines()
        .map(|line| line.split('\t').collect::<Vec<_>>());
    let pairs = rows
        .filter(|row| Kind::of_name(row[0]) == Some(kind))
        .map(|row| (0, format!("{}\0{}", row[4], row[5]).into_bytes()));
    let own = own.iter().map(|(mode, text)| (*mode, text.as_ref().to_vec()));
    crate::write_texts(target, &pairs.chain(own).collect::<Vec<_>>());
}

/// Reads a byte, a schema, a zero byte and a rest. Where the byte divides by 3, the rest is another schema, and the two are compared.
/// Otherwise `record` gets the schema and the rest, which is meant as JSON where the flag is set, else as the bytes of a record.
pub fn run(kind: Kind, data: &[u8], record: impl FnOnce(&Parsed, &[u8], bool)) {
    let Some((mode, rest)) = data.split_first() else { return };
    let (text, rest) = crate::halves(rest);
    let read = |text, is_new| Parsed::read(kind, str::from_utf8(text).ok()?, &[], is_new).ok();
    // What is stored already is held to less than what is new.
    let Some(schema) = read(text, mode & 0x80 == 0) else { return };
    if mode % 3 != 0 {
        return record(&schema, rest, mode % 3 == 1);
    }
    let _ = (
        schema.canonical(),
        schema.normalized(),
        schema.formatted("resolved"),
        schema.formatted("serialized"),
    );
    if let Some(other) = read(rest, false) {
        let _ = (schema.differences(&other, SIDES), other.differences(&schema, SIDES));
    }
}
