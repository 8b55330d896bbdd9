//! `dump-segment --batches`, `--format`, `--next-intact` and `--hex`.

use serde_json::Value;

use super::{WorkingDir, batch, marker, of_kafka};

/// A corrupt batch at position 69, and 100 zeros at position 207.
fn damaged() -> WorkingDir {
    let mut log =
        [batch(0, None, &["a"]), batch(1, None, &["b"]), batch(2, None, &["c"]), vec![0; 100]].concat();
    log[69 + 67] = b'X';
    log.extend([batch(5, Some(7), &["d"]), marker(6, 7, false), batch(7, None, &["e"])].concat());
    let cwd = WorkingDir::new();
    cwd.save("log", log);
    cwd
}

fn fields(cwd: &WorkingDir, line: &[&str]) -> Vec<Value> {
    let output = cwd.klamm(&[&["dump-segment", "--hex", "--json"], line].concat());
    output.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn the_table_has_a_row_for_each_batch_and_each_damaged_range() {
    let output = damaged().klamm(&["dump-segment", "log", "--batches"]);
    let rows = output.out.lines().skip(2).map(|line| line.split_whitespace().collect::<Vec<_>>());
    let rows: Vec<String> = rows.map(|cells| format!("{} {} {}", cells[0], cells[1], cells[8])).collect();
    assert_eq!(
        rows,
        ["0 0 data", "69 1 CORRUPT", "138 2 data", "207 - INVALID", "307 5 txn", "376 6 abort", "454 7 data"]
    );
    assert_eq!(output.code, Some(3));
}

#[test]
fn tables_and_hex_views_fit_80_columns() {
    let cwd = damaged();
    cwd.save("large", batch(98_765_432_109, Some(1_234_567), &["a"]));
    for path in ["log", "large", &of_kafka("clean/transactions-0"), &of_kafka("old-magic/magic-1-0")] {
        for flag in ["--batches", "--hex"] {
            let out = cwd.klamm(&["dump-segment", path, flag]).out;
            assert!(out.lines().count() > 2, "{path} {flag}: {out}");
            assert!(out.lines().all(|line| line.len() <= 80 || line.contains(path)), "{out}");
        }
    }
}

#[test]
fn a_format_prints_what_consume_prints() {
    let cwd = WorkingDir::new();
    let dir = of_kafka("clean");
    for topic in ["codec-lz4", "transactions", "append-time"] {
        for format in ["%t %p %o %T %e %x %k{hex} %s{hex} %H %i\\n", "json"] {
            let consumed =
                cwd.klamm(&["consume", topic, "-p", "0", "-e", "-d", &dir, "-f", format]).succeeded();
            assert_eq!(
                cwd.klamm(&["dump-segment", &format!("{dir}/{topic}-0"), "-f", format]).succeeded(),
                consumed
            );
        }
    }
    let output = damaged().klamm(&["dump-segment", "log", "-f", "%s"]);
    assert_eq!((output.code, output.out.as_str()), (Some(3), "ace"));
}

#[test]
fn each_damaged_range_is_followed_by_the_next_intact_batch() {
    let cwd = damaged();
    let second =
        "log: position 207: 100 damaged bytes, offsets 3 to 4\n  next intact batch: position 307, offset 5\n";
    let first = "log: position 69: 69 damaged bytes, offset 1\n  next intact batch: position 138, offset 2\n";
    assert_eq!(cwd.klamm(&["dump-segment", "log", "--next-intact"]).out, [first, second].concat());
    assert_eq!(cwd.klamm(&["dump-segment", "log", "--next-intact", "--position", "140"]).out, second);
}

#[test]
fn the_hex_view_names_every_byte_of_a_batch_once() {
    let cwd = WorkingDir::new();
    for name in ["clean/codec-none-0", "clean/codec-gzip-0", "clean/binary-0", "old-magic/magic-0-0"] {
        let file = of_kafka(&format!("{name}/00000000000000000000.log"));
        let fields = fields(&cwd, &[&file]);
        let stored = fields.iter().filter(|field| field["decompressed"] == false);
        let shown: String = stored.map(|field| field["hex"].as_str().unwrap()).collect();
        let bytes = std::fs::read(&file).unwrap();
        let size = 12 + u32::from_be_bytes(bytes[8..12].try_into().unwrap()) as usize;
        assert_eq!(
            shown,
            bytes[..size].iter().map(|byte| format!("{byte:02x}")).collect::<String>(),
            "{name}"
        );
        assert!(fields.iter().any(|field| field["field"] == "value"), "{name}");
        assert!(fields.iter().all(|field| field["damage"][0].is_null()), "{name}");
    }
}

#[test]
fn the_hex_view_marks_the_field_with_the_wrong_byte() {
    let cwd = WorkingDir::new();
    let log = [0, 2, 4].map(|offset| batch(offset, None, &["one", "two"]));
    // No checksum covers the leader epoch.
    for at in (0..log[1].len()).filter(|at| !(12..16).contains(at)) {
        let mut log = log.clone();
        log[1][at] ^= 0x21;
        cwd.save("log", log.concat());
        let position = (log[0].len() + at) as u64;
        let fields = fields(&cwd, &["log"]);
        let mut stored = fields.iter().filter(|field| field["decompressed"] == false);
        let field = stored.rfind(|field| field["position"].as_u64().unwrap() <= position);
        assert!(field.is_some_and(|field| field["damage"][0].is_string()), "byte {at}: {fields:?}");
    }
}

#[test]
fn every_json_object_names_a_kind_that_the_manual_lists() {
    let manual =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/json.md")).unwrap();
    let cwd = WorkingDir::new();
    let mut kinds = std::collections::BTreeSet::new();
    for dir in ["clean", "damaged", "old-magic"] {
        for view in ["--raw", "--deep-iteration", "--summary", "--batches", "--hex", "--next-intact"] {
            for line in cwd.klamm(&["dump-segment", &of_kafka(dir), "--json", view]).out.lines() {
                let object: Value = serde_json::from_str(line).unwrap();
                kinds.insert(object["kind"].as_str().unwrap_or_else(|| panic!("{line}")).to_owned());
            }
        }
    }
    assert!(kinds.len() > 15 && kinds.iter().all(|kind| manual.contains(&format!("`{kind}`"))), "{kinds:?}");
}
