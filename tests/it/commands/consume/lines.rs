//! `-R` and `--parse`, on lines that nginx and rsyslog have written.

use super::{Target, on_both};
use crate::support::run;

const NGINX: &str = include_str!("../../../../testdata/lines/nginx.log");
const RSYSLOG: &str = include_str!("../../../../testdata/lines/rsyslog.log");
/// The time of all lines of nginx.
const NGINX_MS: &str = "1798574363000";

#[test]
fn an_access_log_keeps_its_lines_and_gives_its_fields_to_every_flag() {
    on_both(|target| {
        let lines = format!("{NGINX}  at Main.run\n\n");
        target.produce(
            &["t", "--parse", "combined", "--timestamp-field", ".time", "--key-field", ".user"],
            &lines,
        );
        let read =
            |flags: &[&str]| target.run(&[&["consume", "t", "-e", "--parse", "combined"], flags].concat());
        assert_eq!(target.run(&["consume", "t", "-e"]).succeeded(), lines);
        assert_eq!(read(&["-f", "%T%k;"]).out.replace(NGINX_MS, ""), ";;jo e;;;;;;");
        let agent = read(&["--where", ".status == 404", "--jq", ".agent"]);
        assert_eq!((agent.code, &*agent.out), (Some(0), "a \"b\" \\ ü\n"));
        assert!(
            agent.err.contains("2 lines that did not fit '--parse', first at offset 6 of t-0"),
            "{agent:?}"
        );
        assert_eq!(
            read(&["--columns", "method,.bytes", "-c", "2"]).succeeded(),
            "method,bytes\nGET,3\nGET,153\n"
        );
        assert!(read(&["--jq", ".stauts"]).failed(2).contains("no field stauts"));
        let counted = target.run(&["count", "t", "--parse", "combined", "--by", ".status", "--top", "2"]);
        assert_eq!(counted.succeeded(), "200\t3\nnull\t2\n");
    });
}

#[test]
fn a_shipper_gives_a_line_that_does_not_fit_the_time_of_its_last_run() {
    let home = tempfile::tempdir().unwrap();
    let (target, file) = (Target::dir(&home.path().join("data")), home.path().join("access.log"));
    let ship = [
        "produce",
        "t",
        "--resume",
        file.to_str().unwrap(),
        "--parse",
        "combined",
        "--timestamp-field",
        ".time",
    ];
    std::fs::write(&file, NGINX).unwrap();
    target.run(&ship).succeeded();
    // Without a later time, the two lines would get that of the file.
    std::fs::write(&file, format!("{NGINX}one\ntwo\n{NGINX}")).unwrap();
    let output = target.run(&ship);
    assert!(
        output.code == Some(0) && output.err.contains("access.log:7") && output.err.contains("2 lines"),
        "{output:?}"
    );
    assert_eq!(target.run(&["consume", "t", "-e", "-f", "%T"]).succeeded(), NGINX_MS.repeat(14));
}

#[test]
fn the_templates_of_rsyslog_agree() {
    let home = tempfile::tempdir().unwrap();
    let target = Target::dir(home.path());
    target.produce(&["t", "--timestamp", "2026-12-29"], RSYSLOG);
    let fields = [
        "consume",
        "t",
        "-e",
        "--parse",
        "syslog",
        "--jq",
        r#""\(.time[:19]) \(.host) \(.app) \(.pid) \(.message)""#,
    ];
    let expected = ["app 6072 hello: \"x\"", "web null second"]
        .map(|end| format!("2026-12-29T19:59:26 vm {end}\n").repeat(4));
    assert_eq!(run(&mut target.command(&fields)).succeeded(), expected.concat());
}

#[test]
fn raw_input_is_a_string_and_is_suggested() {
    let home = tempfile::tempdir().unwrap();
    let target = Target::dir(home.path());
    target.produce(&["t", "-R", "--key-field", r#"split(" ")[0]"#], b"a 1\nb \"2\" \xff\n");
    assert_eq!(
        target.run(&["get", "t", "b", "-R", "--jq", "[.]"]).succeeded(),
        "[\"b \\\"2\\\" \u{fffd}\"]\n"
    );
    assert_eq!(target.run(&["tail", "t", "-e", "-R", "--where", r#"endswith("1")"#]).succeeded(), "a 1\n");
    for command in [
        &["consume", "t", "-e", "--jq", "."][..],
        &["count", "t", "--by", "."],
        &["count", "t", "--where", "."],
    ] {
        assert!(target.run(command).err.contains("'-R'"), "{command:?}");
    }
}
