//! Only lines of text are guessed at; everything else is bytes.

use super::LogDir;

#[test]
fn bytes_between_other_delimiters_than_line_ends_are_never_taken_for_an_encoding() {
    let dir = LogDir::new();
    let cases: [(&[&str], &[u8], &str); 10] = [
        (&["-D", "\\0"], b"x\0y\0", "=78|=79|"),
        (&["-D", "\\0"], b"\xff\xfe\0\xef\xbb\xbf\0", "=fffe|=efbbbf|"),
        (&["-D", "\\0"], b"\xef\xbb\xbfa\0", "=efbbbf61|"),
        (&["-D", ";"], b"\xfe\xff;a;", "=feff|=61|"),
        (&["-D", "\\n\\0"], b"a\0b\0\n\0", "=61006200|"),
        (&["-K", "\\0"], b"k\0v\0\n\0\n", "6b=7600|=|"),
        (&["-D", ""], b"a\0b\0", "=61006200|"),
        (&["-f", "%k\\0%v\\0"], b"k\0v\0", "6b=76|"),
        (&["-f", "%k:%V{big8}%v\\n"], b"\xff\xfe:\x01v\n", "fffe=76|"),
        (&["-f", "%v"], b"\xef\xbb\xbfa", "=efbbbf61|"),
    ];
    for (index, (flags, input, expected)) in cases.into_iter().enumerate() {
        let topic = format!("t{index}");
        assert_eq!(dir.produce(&[&[topic.as_str()], flags].concat(), input), "", "{flags:?}");
        assert_eq!(dir.consume(&topic, "%k{hex}=%v{hex}|"), expected, "{flags:?}");
    }
}

#[test]
fn a_mark_is_skipped_before_lines_and_before_a_format_that_begins_with_digits() {
    let dir = LogDir::new();
    dir.produce(&["t", "-D", "\\r\\n"], b"\xef\xbb\xbfa\r\n");
    dir.produce(&["t", "-f", "%V:%v"], b"\xef\xbb\xbf1:b");
    assert_eq!(dir.consume("t", "%v|"), "a|b|");
}

#[test]
fn binary_lines_are_sent_with_one_warning() {
    let dir = LogDir::new();
    let input = b"\x1f\x8b\0\0a\r\nb";
    let message = dir.produce(&["t"], input);
    assert!(message.contains("binary") && message.lines().count() == 1, "{message}");
    assert_eq!(dir.produce(&["whole", "-D", ""], input), "");
    assert_eq!(dir.consume("t", "%o"), "01");
    let unmarked = Vec::from_iter("Köln\n".encode_utf16().flat_map(u16::to_le_bytes));
    assert!(dir.produce(&["wide"], &unmarked).contains("iconv -f UTF-16LE -t UTF-8"));
}

#[test]
fn a_file_that_evidently_has_no_lines_is_refused() {
    let dir = LogDir::new();
    for (input, words, delimiter) in [(&b"\x89PNG\r\n\x1a\0"[..], "PNG", ""), (b"a\rb\r", "\\r alone", "\\r")]
    {
        let message = dir.klamm(&["produce", "t"], input).failed(1);
        assert!(message.contains(words) && message.lines().count() == 1, "{message}");
        assert_eq!(dir.produce(&["other", "-D", delimiter], input), "");
    }
    assert_eq!([dir.consume("t", "%o"), dir.consume("other", "%o")], ["", "012"]);
}

#[test]
fn blank_lines_without_a_key_are_errors_only_before_further_lines() {
    let dir = LogDir::new();
    assert_eq!(dir.produce(&["t", "-K", ":"], b"a:1\n\n \n\r\n"), "");
    assert_eq!(dir.produce(&["t", "-K", ":", "-D", ";"], b"b:2;\n"), "");
    assert_eq!(dir.produce(&["t", "-f", "%k:%v\\n"], b"c:3\n\n\n"), "");
    let message = dir.klamm(&["produce", "t", "-K", ":"], b"d:4\n\ne:5\n\n").failed(1);
    assert!(message.contains("stdin:2: ") && message.contains("1 of 3 records"), "{message}");
    assert_eq!(dir.consume("t", "%k%v"), "a1b2c3d4e5");
}

#[test]
fn a_timestamp_in_seconds_is_kept_and_warned_of_once() {
    let dir = LogDir::new();
    let json = b"{\"value\":\"a\",\"timestamp\":1700000000000}\n{\"value\":\"b\",\"timestamp\":1700000000}\n\
        {\"value\":\"c\",\"timestamp\":1700000001}\n";
    let text = b"1700000000000 a\n1700000000 b\n1700000001 c\n";
    for (arguments, input) in [(&["json", "--json"][..], &json[..]), (&["text", "-f", "%T %v\\n"], text)] {
        let message = dir.produce(arguments, input);
        assert!(
            message.contains("stdin:2: ") && message.contains("seconds") && message.lines().count() == 1,
            "{message}"
        );
        assert_eq!(dir.consume(arguments[0], "%T %v\\n").as_bytes(), text);
    }
    assert_eq!(dir.produce(&["flag", "--timestamp", "1700000000"], b"a\n"), "");
}

#[test]
fn a_password_with_a_blank_at_its_end_is_taken_with_a_warning() {
    let dir = LogDir::new();
    let added = dir.klamm(&["users", "add", "anna"], b"sesame \n");
    assert!(
        added.code == Some(0) && added.err.contains("whitespace") && !added.err.contains("sesame"),
        "{added:?}"
    );
    let changed = dir.klamm(&["users", "passwd", "anna"], b"open sesame\r\n");
    assert!(changed.code == Some(0) && !changed.err.contains("warning"), "{changed:?}");
}

#[test]
fn every_structured_input_in_a_code_page_gets_the_advice_to_convert_it() {
    let (dir, folder) = (LogDir::new(), tempfile::tempdir().unwrap());
    let schema = folder.path().join("city.avsc");
    std::fs::write(&schema, r#""string""#).unwrap();
    for (flags, input) in [
        (&["--csv"][..], &b"city\nK\xf6ln\n"[..]),
        (&["--json"], b"{\"value\":\"K\xf6ln\"}\n"),
        (&["--json-array"], b"[\"K\xf6ln\"]"),
        (&["--schema", schema.to_str().unwrap()], b"\"K\xf6ln\"\n"),
    ] {
        let output = dir.klamm(&[&["produce", "t"], flags].concat(), input);
        assert!(output.failed(1).contains("iconv -f WINDOWS-1252 -t UTF-8"), "{flags:?}");
    }
}
