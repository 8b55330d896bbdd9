//! A key or a record that nobody has asked for spoils nothing, and `erase` still knows what it cannot read.

use super::files::Project;

const ORDER: &str = "--schema order.proto";

#[test]
fn a_record_that_a_header_or_its_key_rejects_is_not_decoded() {
    let project = Project::new();
    project.pipe("{\"id\":7}", "produce t --schema ./order.proto -k paid -H type=Paid").succeeded();
    project.pipe("{}", "produce t -k ping -H type=Ping").succeeded();
    project.pipe("{\"id\":8}", "produce t --schema ./order.proto -k paid -H type=Paid").succeeded();
    for filter in
        ["--grep h:type=Paid", "--grep !hv:Ping", "--grep k:paid", r#"--where '$headers.type == "Paid"'"#]
    {
        for (command, expected) in [
            ("consume t -e --jq .id", "7\n8\n"),
            ("consume t -e -c 2 --jq .id", "7\n8\n"),
            ("consume t --tail 2 -e --jq .id", "7\n8\n"),
            ("tail t -e --jq .id", "7\n8\n"),
            ("count t --sum .id", "2\t15\n"),
            ("erase t --where '.id == 8'", "t-0 offset 2\n"),
        ] {
            let output = project.run(&format!("{command} {ORDER} {filter}"));
            assert_eq!(output.succeeded(), expected, "{command} {filter}");
        }
    }
    for command in ["consume t -e", "erase t --where '.id == 8'"] {
        project.run(&format!("{command} {ORDER} --grep hk:type")).failed(1);
    }
}

/// Two windowed keys, and one without a window.
fn with_windows() -> Project {
    let project = Project::new();
    project.register_schema("t-key", 1, "AVRO", "\"string\"");
    project.register_schema(
        "t-value",
        2,
        "AVRO",
        r#"{"type":"record","name":"C","fields":[{"name":"n","type":"int"}]}"#,
    );
    let lines = "000000000102610000019b76daa800 000000000202\n\
                 000000000102620000019b76daa800 000000000204\n\
                 00000000010261 000000000208\n";
    project.pipe(lines, r"produce t -f '%k{hex} %v{hex}\n'").succeeded();
    project
}

#[test]
fn a_key_that_does_not_fit_its_id_stays_bytes_with_one_warning() {
    let project = with_windows();
    let counted = project.run("count t --sum .n");
    assert_eq!((counted.succeeded().as_str(), counted.err.lines().count()), ("3\t7\n", 1), "{counted:?}");
    assert!(counted.err.contains("windowed keys"), "{counted:?}");
    let records = project.run("consume t -e --schemas auto --json").json();
    assert!(records[0]["key_base64"].is_string() && records[0]["key_schema_id"].is_null(), "{records:?}");
    assert!(records[0]["value"]["n"] == 1 && records[2]["key"] == "a", "{records:?}");
}

#[test]
fn erase_reports_no_success_if_such_a_key_might_match() {
    let project = with_windows();
    for selection in ["--key a", "--grep 'k:^\"a\"$'", "--grep '!k:\"b\"'", r#"--where '$key != "\"b\""'"#] {
        for registry in ["", "--schemas auto"] {
            let erased = project.run(&format!("erase t {selection} {registry}"));
            assert!(erased.failed(1).contains("cannot read 2 records"), "{selection}: {erased:?}");
        }
    }
    project.run("erase t --where '.n == 2' --execute").succeeded();
    assert_eq!(project.run("consume t -e -f %o").succeeded(), "02");
}
