//! The flags of `--csv`: types, irregular files, and the way back.

use super::LogDir;

/// The exit code, the messages and the records.
fn import(text: &str, flags: &str) -> (i32, String, String) {
    let dir = LogDir::new();
    let output = dir
        .klamm(&format!("produce t --csv {flags}").split_whitespace().collect::<Vec<_>>(), text.as_bytes());
    (
        output.code.unwrap(),
        output.err,
        dir.klamm(&["consume", "t", "-e", "-D", ""], b"").out.replace('"', "'"),
    )
}

#[test]
fn a_table_is_read_as_its_flags_say_or_its_problem_is_named() {
    let comments = format!("{}a,b\n1,2\n", "# one, two\n".repeat(50));
    let title = format!("{}a,b\n1,2\n3,4\n", "title\n".repeat(50));
    for (text, flags, code, message, records) in [
        (
            "a\n1\n\"\"\n2\nx\n",
            "",
            0,
            "stdin:5: column a has both numbers and text",
            "{'a':1}{'a':''}{'a':2}{'a':'x'}",
        ),
        ("a,b\n,07\n\"1,250.5\",8\n", "--types auto", 0, "", "{'a':null,'b':'07'}{'a':1250.5,'b':'8'}"),
        ("a;b\n2.000;1\n", "--types auto,b=text", 0, "may separate thousands", "{'a':'2.000','b':'1'}"),
        ("a\n2.000\n", "--types auto --decimal-comma", 0, "", "{'a':2000}"),
        (
            "a\n007\nN/A\nsoon\n",
            "--types number",
            1,
            "stdin:4: \"soon\" in column a is not a number",
            "{'a':7}{'a':null}",
        ),
        ("a\n1\nN/A\n", "--types auto", 0, "text because of the cell \"N/A\"", "{'a':'1'}{'a':'N/A'}"),
        ("x;1,5\ny;2,5\n", "--names a,b", 1, "both ',' and ';'", ""),
        ("x;1,5\n", "--names a,b --decimal-comma", 0, "", "{'a':'x','b':1.5}"),
        ("a\n1\n", "--types b=text", 1, "its columns are a", ""),
        ("a\n1\n", "--types a=int", 2, "not a type", ""),
        ("a\tb\n1\t\"x\n2\ty\"\n", "", 0, "'--no-quotes'", r"{'a':1,'b':'x\n2\ty'}"),
        ("a\tb\n1\t\"x\" y\n", "--no-quotes", 0, "", r"{'a':1,'b':'\'x\' y'}"),
        ("a|b\n1|2\n", "", 1, "--separator '|'", ""),
        ("a|b\n1|2\n", "--separator ,", 0, "--separator '|'", "{'a|b':'1|2'}"),
        ("a,b,c\n,,1\n2,x,\n", "", 0, "", "{'a':null,'b':'','c':1}{'a':2,'b':'x','c':null}"),
        ("a;b\n ;x\n2,5;y\n", "--decimal-comma", 0, "", "{'a':null,'b':'x'}{'a':2.5,'b':'y'}"),
        ("1,anna,5\n2,bert,7\n", "", 1, "'--names a,b'", ""),
        ("1,anna\n", "--names a,b", 0, "", "{'a':1,'b':'anna'}"),
        ("land,2025,2026\nDE,1,2\n", "", 0, "", "{'land':'DE','2025':1,'2026':2}"),
        ("a,b\n1,2\na,b\n3,4\n\u{feff}\"a\",b\n", "", 0, "", "{'a':1,'b':2}{'a':3,'b':4}"),
        ("a,b\n1,2\n\u{feff}b,a\n", "", 1, "stdin:3: another file begins", "{'a':1,'b':2}"),
        ("a\nx\na\n", "", 0, "stdin:3: the row may repeat the header", "{'a':'x'}{'a':'a'}"),
        ("Sales\na,b\n1,2\nTotal: 1 row\n", "", 1, "'--skip-lines 1'", ""),
        (&comments, "", 0, "the header is in line 51", "{'a':1,'b':2}"),
        (&title, "", 1, "'--skip-lines 50'", ""),
        (&title, "--skip-lines 50", 0, "", "{'a':1,'b':2}{'a':3,'b':4}"),
        ("a,a\n1,2\n", "", 1, "'--skip-lines 1 --names a,a_2'", ""),
        ("a;a\n1;2\n", "--skip-lines 1 --names a,b", 0, "", "{'a':1,'b':2}"),
        ("t\n46085.39\n", "--timestamp-field .t", 0, "a time in 1970", "{'t':46085.39}"),
    ] {
        let (found_code, said, found) = import(text, flags);
        assert_eq!((found_code, &*found), (code, records), "{text:?} {flags}: {said}");
        assert!(
            said.contains(message) && (said.is_empty() || !message.is_empty()),
            "{text:?} {flags}: {said}"
        );
    }
}

#[test]
fn the_last_row_of_a_file_has_a_say_in_the_types_and_a_shipper_keeps_them() {
    let (dir, home) = (LogDir::new(), tempfile::tempdir().unwrap());
    let file = home.path().join("a.csv");
    let path = file.to_str().unwrap();
    std::fs::write(&file, format!("a,b\n{}1,x\n", format!("{},5\n", "y".repeat(1_000)).repeat(1_500)))
        .unwrap();
    dir.produce(&["whole", path, "--csv", "--types", "auto"], b"");
    assert_eq!(dir.klamm(&["count", "whole", "--by", ".b | type"], b"").succeeded(), "string\t1501\n");
    let mut text = "a,b\n".to_owned();
    for row in ["01,\n", "0,7\n", "1,2.000\n", "2,\"1,5\"\n", "3,2.000\n"] {
        text += row;
        std::fs::write(&file, &text).unwrap();
        dir.produce(&["shipped", "--resume", path, "--csv", "--types", "auto"], b"");
    }
    assert_eq!(
        dir.consume("shipped", "%s"),
        r#"{"a":"01","b":null}{"a":"0","b":7}{"a":"1","b":"2.000"}{"a":"2","b":1.5}{"a":"3","b":2000}"#
    );
}

#[test]
fn an_empty_cell_has_the_type_of_a_cell_that_comes_much_later() {
    let dir = LogDir::new();
    let rows = format!("{},,\n", "y".repeat(1_000)).repeat(1_500);
    dir.produce(&["t", "--csv"], format!("a,number,text\n{rows}y,5,x\n").as_bytes());
    let count = |condition| dir.klamm(&["count", "t", "--where", condition], b"").succeeded();
    assert_eq!([count(".number == null"), count(".text == \"\"")], ["1500\n"; 2]);
}

#[test]
fn a_table_goes_back_as_it_came_or_in_columns() {
    let dir = LogDir::new();
    let table = "\u{feff}name;sum\n漢, jr;-5,00\n\"a;\tb\";\nx;1250,5\n";
    dir.produce(&["t", "--csv", "--types", "auto"], table.as_bytes());
    let print = |flags: &[&str]| dir.klamm(&[&["consume", "t", "-e"], flags].concat(), b"").succeeded();
    assert_eq!(print(&["--csv", "--separator", ";", "--decimal-comma", "--bom"]), table);
    assert_eq!(print(&["--columns", "sum", "--decimal-comma"]), "sum\n\"-5,00\"\n\"\"\n\"1250,5\"\n");
    assert_eq!(print(&["--align"]), "name       sum\n漢, jr   -5.00\na;\\tb\nx       1250.5\n");
}
