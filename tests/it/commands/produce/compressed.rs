//! Compressed input.

use std::process::Command;

use super::LogDir;
use crate::support::{Process, klamm, run, run_with_input};

/// `printf 'one\ntwo\n' | gzip -n`
const GZIP: &[u8] =
    b"\x1f\x8b\x08\0\0\0\0\0\0\x03\xcb\xcf\x4b\xe5\x2a\x29\xcf\xe7\x02\0\xe6\x0b\xba\x12\x08\0\0\0";

fn zstd(text: &str) -> Vec<u8> {
    zstd::encode_all(text.as_bytes(), 3).unwrap()
}

/// Writes each content to a file, and returns the paths.
fn files<const N: usize>(dir: &tempfile::TempDir, contents: [&[u8]; N]) -> [String; N] {
    std::array::from_fn(|index| {
        let path = dir.path().join(format!("log.{index}"));
        std::fs::write(&path, contents[index]).unwrap();
        path.to_str().unwrap().to_owned()
    })
}

#[test]
fn each_input_is_decompressed_according_to_its_content() {
    let dir = LogDir::new();
    let root = tempfile::tempdir().unwrap();
    let many: String = (0..200_000).map(|number| format!("{number}\n")).collect();
    let [gzip, plain, large] = files(&root, [&GZIP.repeat(2), b"plain\n", &zstd(&many)]);
    assert_eq!(dir.produce(&["t", &gzip, "-", &plain, &large], &zstd("no newline")), "");
    assert!(dir.consume("t", "%v\\n") == format!("one\ntwo\none\ntwo\nno newline\nplain\n{many}"));
    assert_eq!(dir.produce(&["first", "--decompress", "-c", "2", &large], b""), "");
    assert_eq!(dir.consume("first", "%v|"), "0|1|");
    dir.produce(&["whole", "--decompress", "-D", ""], GZIP);
    assert_eq!(dir.consume("whole", "%v|"), "one\ntwo\n|");
}

#[test]
fn a_truncated_file_is_an_error_and_its_unfinished_line_is_not_sent() {
    let dir = LogDir::new();
    let input = [zstd("a\nb\nthe start of "), zstd("c\n")].concat();
    let cut = &input[..input.len() - 4];
    let message = dir.klamm(&["produce", "t"], cut).failed(1);
    assert!(message.contains("stdin, after line 2: the zstd data is truncated"), "{message}");
    assert_eq!(dir.consume("t", "%v|"), "a|b|");
    dir.klamm(&["produce", "all", "--decompress", "--transactional-id", "all"], cut).failed(1);
    assert_eq!(dir.consume("all", "%v|"), "");
}

#[test]
fn another_format_is_rejected_before_anything_is_sent() {
    let dir = LogDir::new();
    let root = tempfile::tempdir().unwrap();
    let [gzip, xz] = files(&root, [GZIP, b"\xfd7zXZ\0..."]);
    let message = dir.klamm(&["produce", "t", &gzip, &xz], b"").failed(1);
    assert!(message.contains(&format!("xzcat {xz} | klamm produce")), "{message}");
    assert_eq!(dir.0.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_pipe_of_lines_csv_or_json_is_decompressed() {
    let dir = LogDir::new();
    for (flags, text) in [
        (&["-D", "\\r\\n"][..], "a\r\n"),
        (&["--csv", "--types", "auto"], "b\ntrue\n"),
        (&["--json"], r#"{"value":"c"}"#),
        (&["--json-array"], "[4]"),
    ] {
        run_with_input(dir.command(&["produce", "t"]).args(flags), zstd(text)).succeeded();
    }
    run_with_input(&mut dir.command(&["produce", "t", "--decompress", "-D", ""]), "").succeeded();
    assert_eq!(dir.consume("t", "%v|"), r#"a|{"b":true}|c|4||"#);
}

#[test]
fn nothing_is_sent_of_a_pipe_in_another_format_or_of_one_that_is_compressed_twice() {
    let dir = LogDir::new();
    for (input, words) in
        [(&b"BZh91AY&SY\n\n"[..], "| bzcat |"), (&zstd::encode_all(GZIP, 3).unwrap(), "twice")]
    {
        let message = run_with_input(&mut dir.command(&["produce", "t"]), input).failed(1);
        assert!(message.contains(words), "{message}");
    }
    assert_eq!(dir.consume("t", "%o"), "");
}

#[test]
fn a_line_that_begins_like_a_signature_leaves_an_open_pipe() {
    let dir = LogDir::new();
    let producer = Process::with_input(&mut dir.command(&["produce", "t", "--report"]), "BZh\n");
    assert_eq!(producer.line(), "t\t0\t0");
}

#[test]
fn the_bytes_are_kept_in_one_record_or_with_a_flag() {
    let dir = LogDir::new();
    assert!(dir.klamm(&["produce", "t", "-D", "\\n--\\n"], GZIP).failed(1).contains("use --decompress"));
    assert_eq!(dir.produce(&["t", "-D", "\\n--\\n", "--no-decompress"], GZIP), "");
    for arguments in [&["t", "--no-decompress"][..], &["t", "-D", ""], &["t", "-f", "%v"]] {
        assert_eq!(dir.produce(arguments, GZIP), "", "{arguments:?}");
    }
    assert_eq!(dir.consume("t", "%V|"), format!("{}|", GZIP.len()).repeat(4));
}

#[test]
fn a_header_is_sent_before_the_damage_behind_it_is_reported() {
    let dir = LogDir::new();
    let root = tempfile::tempdir().unwrap();
    let [cut, later] = files(&root, [&GZIP[..GZIP.len() - 4], b"later\n"]);
    let message =
        dir.klamm(&["produce", "t", "--parse=json", "--timestamp-field=.t", &cut, &later], b"").failed(1);
    assert!(
        message.contains("after line 2: the gzip data is truncated") && message.contains("1 later file"),
        "{message}"
    );
    assert_eq!(dir.consume("t", "%v|"), "one|two|");
}

#[test]
fn a_file_without_any_time_takes_that_of_its_neighbour() {
    let dir = LogDir::new();
    let root = tempfile::tempdir().unwrap();
    let [undated, dated] = files(&root, [b"trace\n", &zstd("{\"t\":1}\n{\"t\":2}\n")]);
    dir.produce(&["t", "--parse=json", "--timestamp-field=.t", &undated, &undated, &dated, &undated], b"");
    assert_eq!(dir.consume("t", "%T|"), "1000|1000|1000|2000|2000|");
}

#[test]
fn a_shipper_names_the_files_that_it_cannot_decompress_and_sends_the_others() {
    let dir = LogDir::new();
    let root = tempfile::tempdir().unwrap();
    let [xz, twice, plain] =
        files(&root, [b"\xfd7zXZ\0...", &zstd::encode_all(GZIP, 3).unwrap(), b"plain\n"]);
    let output = dir.klamm(&["produce", "t", "--resume", &xz, &twice, &plain], b"");
    assert!(
        output.code != Some(0) && output.err.contains("with xz") && output.err.contains("twice"),
        "{output:?}"
    );
    assert_eq!(dir.consume("t", "%v|"), "plain|");
}

#[test]
fn compressed_data_after_plain_lines_is_reported_once_and_every_line_is_sent() {
    let dir = LogDir::new();
    let skippable = [&b"\x5d*M\x18\0\0\0\0"[..], &zstd("z")].concat();
    for (topic, data, flags) in [("a", GZIP, &[][..]), ("b", &skippable, &["--record-start", "^p"])] {
        let input = [b"p1\np2\n", data, b"\n", data, b"\np3\n"].concat();
        let output = dir.klamm(&[&["produce", topic], flags].concat(), &input);
        assert_eq!(
            (output.code, output.err.matches("the plain lines were sent").count()),
            (Some(1), 1),
            "{output:?}"
        );
        assert!(!output.err.contains("looks binary"), "{output:?}");
        assert_eq!(dir.klamm(&["count", topic, "--grep", "p[23]"], b"").succeeded(), "2\n");
    }
    let input = [b"p1\n", GZIP].concat();
    assert!(
        dir.klamm(&["produce", "table", "--csv"], &input).failed(1).contains("gzip data follows plain lines")
    );
    dir.produce(&["kept", "--no-decompress"], &input);
    dir.produce(&["kept", "-D", "1\\n"], &input);
    assert!(
        dir.klamm(&["produce", "all", "--transactional-id", "all"], &input)
            .failed(1)
            .contains("stdin:2: gzip")
    );
    assert_eq!(dir.consume("all", "%o"), "");
}

#[test]
fn a_tar_archive_is_refused_with_a_pipeline_that_sends_its_lines() {
    let home = tempfile::tempdir().unwrap();
    let shell = |script: &str| {
        let script = format!("klamm() {{ \"$0\" \"$@\" -d data; }}; {script}");
        run(Command::new("sh").args(["-c", &script]).arg(klamm().get_program()).current_dir(home.path()))
    };
    shell("echo line > a.log; tar cf a.tar a.log; tar czf a.tgz a.log").succeeded();
    for command in
        ["klamm produce t a.log a.tgz", "cat a.tgz | klamm produce t", "klamm produce t --resume a.tar a.log"]
    {
        let message = shell(command).failed(1);
        let pipeline = message.trim_end().split("use: ").nth(1).unwrap();
        shell(&pipeline.replace("… |", "cat a.tgz |").replace('…', "t")).succeeded();
    }
    // Of the refused commands, only the shipper has sent its other file.
    assert_eq!(shell("klamm consume t -e").succeeded(), "line\n".repeat(4));
    assert_eq!(
        shell("klamm produce kept a.tar -D '' && klamm produce kept a.tar --no-decompress").code,
        Some(0)
    );
}

#[test]
fn rotated_files_that_come_newest_first_get_one_warning_and_keep_their_order() {
    let dir = LogDir::new();
    let root = tempfile::tempdir().unwrap();
    let [older, _] = files(&root, [GZIP, b""]);
    let current = older.strip_suffix(".0").unwrap();
    std::fs::write(current, "three\n").unwrap();
    assert_eq!(
        dir.produce(&["t", current, &older, current, &older], b"").matches("before the older").count(),
        1
    );
    assert_eq!(dir.produce(&["t", &older, current], b""), "");
    assert_eq!(dir.consume("t", "%v|"), "three|one|two|three|one|two|one|two|three|");
}
