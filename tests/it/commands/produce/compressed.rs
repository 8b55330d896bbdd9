//! `--decompress`.

use super::LogDir;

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
    assert_eq!(dir.produce(&["t", "--decompress", &gzip, "-", &plain, &large], &zstd("no newline")), "");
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
    let message = dir.klamm(&["produce", "t", "--decompress"], cut).failed(1);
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
    let message = dir.klamm(&["produce", "t", "--decompress", &gzip, &xz], b"").failed(1);
    assert!(message.contains("log.1") && message.contains("xzcat"), "{message}");
    assert_eq!(dir.0.path().read_dir().unwrap().count(), 0);
}

#[test]
fn without_the_flag_there_is_a_warning_that_names_it() {
    let dir = LogDir::new();
    for arguments in [&["t"][..], &["t", "-D", "\\0"]] {
        assert!(dir.produce(arguments, GZIP).contains("use --decompress"), "{arguments:?}");
    }
}
