//! The verdict of each kind of change, as `testdata/schemas/compatibility.tsv` has it.

use crate::difference::Sides;
use crate::{Kind, Parsed};

const TABLE: &str = include_str!("../../testdata/schemas/compatibility.tsv");

#[test]
fn every_kind_of_change_has_its_verdict() {
    let sides = Sides { reader: "new", writer: "old" };
    let mut wrong = Vec::new();
    for line in TABLE.lines().filter(|line| !line.starts_with('#')) {
        let [kind, change, backward, forward, old, new] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let read = |text| Parsed::read(Kind::of_name(kind).unwrap(), text, &[], true).unwrap();
        let old = read(old);
        let new = read(new);
        for (expected, reader, writer) in [(backward, &new, &old), (forward, &old, &new)] {
            let found = reader.differences(writer, sides);
            if (expected == "yes") != found.is_empty() {
                let level = if std::ptr::eq(reader, &new) { "backward" } else { "forward" };
                wrong.push(format!("{kind}, {change}: {level} is not {expected}: {found:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
