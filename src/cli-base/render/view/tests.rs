//! What the view shows of records, and of the lines of logs.

use jiff::tz::{TimeZone, offset};
use klamm_query::times::TimeParser;
use klamm_types::ManualClock;
use proptest::prelude::*;
use regex::bytes::Regex;

use super::paint::BOLD_RED;
use super::*;

/// 2026-01-01T00:00:00.123Z.
const NOW_MS: i64 = 1_767_225_600_123;
const PREFIX: &str = "09:00:00.123 2@7 ";
static ZONE: TimeZone = TimeZone::fixed(offset(9));

fn view(color: ColorChoice) -> View {
    View {
        clock: ManualClock::new(NOW_MS),
        time: TimeColumn::new(ZONE.clone()),
        times: LineTimes::new(TimeParser { local: || &ZONE, is_local: true }),
        ..View::new([], false, color)
    }
}

fn record(value: &[u8]) -> RecordView<'_> {
    RecordView {
        topic: "t",
        partition: 2,
        offset: 7,
        timestamp_ms: NOW_MS,
        value: Some(value),
        ..RecordView::default()
    }
}

fn write(view: &mut View, record: &RecordView<'_>, parse: Option<&str>, highlighter: &Highlighter) -> String {
    let lines = parse.map(|text| LineFormat::parse(text, || &ZONE).unwrap());
    let mut out = Vec::new();
    view.write(record, lines.as_ref(), highlighter, &mut out);
    String::from_utf8(out).unwrap()
}

fn show(view: &mut View, timestamp_ms: i64, key: Option<&str>, value: Option<&[u8]>) -> String {
    let record = RecordView { timestamp_ms, key: key.map(str::as_bytes), value, ..record(b"") };
    write(view, &record, None, &Highlighter::default())
}

/// Without colors, the prefix and the last line break.
fn shown(value: &str, parse: Option<&str>) -> String {
    let text =
        write(&mut view(ColorChoice::Never), &record(value.as_bytes()), parse, &Highlighter::default());
    text.strip_prefix(PREFIX).unwrap().strip_suffix('\n').unwrap().to_owned()
}

/// Each case is a value on a line, and what is shown on the next. `⏎` is a line break.
fn assert_shown(parse: Option<&str>, cases: &str) {
    let lines = Vec::from_iter(cases.trim().lines().map(|line| line.trim().replace('⏎', "\n")));
    for case in lines.chunks(2) {
        assert_eq!(shown(&case[0], parse), case[1], "{}", case[0]);
    }
}

fn without_styles(text: &str) -> String {
    anstream::adapter::strip_str(text).to_string()
}

#[test]
fn columns_line_up_and_records_cannot_control_the_terminal() {
    let view = &mut view(ColorChoice::Never);
    assert_eq!(show(view, NOW_MS, None, Some(b"a\x1b[2J\xff\n")), "09:00:00.123 2@7 a\\x1b[2J\\xff\n");
    assert_eq!(show(view, NOW_MS, Some("漢\n"), Some(b"one\ntwo")), "09:00:00.123 2@7 漢\\n one\n  two\n");
    assert_eq!(
        show(view, -1, None, Some("[\"\u{9b}\"]".as_bytes())),
        "--:--:--.--- 2@7 -    [\"\\u009b\"]\n"
    );
    assert_eq!(
        show(view, NOW_MS - 86_400_000, Some("k"), None),
        "2025-12-31 09:00:00.123 2@7 k    (tombstone)\n"
    );
}

#[test]
fn indenting_shows_the_stored_json_also_of_a_log() {
    let view = &mut View { long_values: LongValues::Indented, ..view(ColorChoice::Never) };
    assert_eq!(
        show(view, NOW_MS, None, Some(br#"{"a" :[1, { }],"b":"{"}"#)),
        "09:00:00.123 2@7 {\n    \"a\": [\n      1,\n      {}\n    ],\n    \"b\": \"{\"\n  }\n"
    );
    assert_eq!(
        show(view, NOW_MS, None, Some(br#"{"level":30,"msg":"a\n"}"#)),
        "09:00:00.123 2@7 {\n    \"level\": 30,\n    \"msg\": \"a\\n\"\n  }\n"
    );
    let line = write(view, &record(b"level=info msg=a"), Some("logfmt"), &Highlighter::default());
    assert_eq!(line, "09:00:00.123 2@7 level=info msg=a\n");
}

#[test]
fn highlighting_adds_nothing_but_colors() {
    let json = r#"{"a\"" : ["x:\\", -1.5e+3, null], "b":{}}"#;
    let colored = show(&mut view(ColorChoice::Always), NOW_MS, None, Some(json.as_bytes()));
    for (style, token) in [(BLUE, r#""a\"""#), (GREEN, r#""x:\\""#), (ORANGE, "-1.5e+3"), (PURPLE, "null")] {
        assert!(colored.contains(&format!("{}{token}\x1b[0m", style.0)), "{token} in {colored:?}");
    }
    assert_eq!(without_styles(&colored), format!("{PREFIX}{json}\n"));
}

#[test]
fn each_logger_has_its_level_and_message_first() {
    assert_shown(
        None,
        r#"
        {"level":"error","ts":1767225600.1234,"caller":"db.go:7","msg":"no route"}
        ERROR no route caller=db.go:7
        {"time":"2026-01-01T00:00:00.123456Z","level":"INFO+2","msg":"a","group":{"n":1,"empty":{}}}
        INFO+2 a group.n=1 group.empty={}
        {"level":"warning","msg":"a","time":"2026-01-01T09:00:00+09:00"}
        WARN  a
        {"level":60,"time":1767225600123,"pid":7,"hostname":"h","message":"m","msg":"a"}
        FATAL a message=m pid=7 hostname=h
        {"@version":"1","message":"a","logger_name":"app","level":"DEBUG","level_value":10000}
        DEBUG a logger_name=app @version=1 level_value=10000
        {"log.level":"info","message":"a","ecs.version":"1.6.0","tags":["x", 1]}
        INFO  a tags=["x", 1] ecs.version=1.6.0
        {"log":{"level":"ERROR","logger":"app"},"ecs":{"version":"8"},"message":"a"}
        ERROR a log.logger=app ecs.version=8
        {"@t":"2026-01-01T00:00:00.1230000Z","@mt":"Hello {User}","User":"anna"}
        INFO  Hello {User} User=anna
        {"@m":"a","@l":"Verbose"}
        TRACE a
        {"asctime":"2026-01-01 09:00:00,123","levelno":30,"message":"a"}
        WARN  a
        {"event":"a","level":"critical","ok":false}
        CRIT  a ok=false
        {"record":{"level":{"name":"INFO","no":20},"message":"a"}}
        INFO  a record.level.no=20
        {"_PID":"7","__REALTIME_TIMESTAMP":"1767225600123456","PRIORITY":"3","MESSAGE":[97,27,255],"UNIT":"u"}
        ERROR a\x1b\xff UNIT=u _PID=7
        {"level":"INFO","fields":{"message":"a","n":1}}
        INFO  a fields.n=1
        "#,
    );
}

#[test]
fn other_values_stay_as_they_are() {
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    for value in [
        r#"{"level":"gold","message":"welcome"}"#,
        r#"{"level":10,"message":"you have won"}"#,
        r#"{"severity":3,"message":"disk","time":1}"#,
        r#"{"level":35,"msg":"a"}"#,
        r#"{"level":"info","message":{"a":1}}"#,
        r#"{"level":"info","message":[1,2]}"#,
        r#"{"@m":"a","@l":"Custom"}"#,
        r#"{"level":"info"}"#,
        r#"{"a":{"level":"info","msg":"a"}}"#,
        r#"[{"level":"info","msg":"a"}]"#,
        r#"{"level":"info","msg":"a"} and more"#,
        r#"{"level":"info","msg":"a","cut":"#,
        "level=info msg=a",
        "panic: nil map",
        &deep,
    ] {
        assert_eq!(shown(value, None), value);
    }
}

#[test]
fn no_field_is_hidden_but_the_time_of_the_record() {
    assert_shown(
        None,
        r#"
        {"time":"2026-01-01T00:00:00.122Z","level":"info","msg":"a","n":null}
        INFO  a n=null time=2026-01-01T00:00:00.122Z
        {"time":"2026-01-01T00:00:00.000Z","ts":1767225600000,"timestamp":1767225600,"level":"info","msg":"a"}
        INFO  a time=2026-01-01T00:00:00.000Z ts=1767225600000
        {"level":"info","msg":"a","time":"soon","paid":"2026-01-01T00:00:00.123Z"}
        INFO  a paid=2026-01-01T00:00:00.123Z time=soon
        {"level":"info","msg":"a","level":"info","msg":"a"}
        INFO  a level=info msg=a
        {"level":"info","msg":"","":"","a b":"say \"c:\\\"","p":"c:\\","line":"x\n"}
        INFO  ""="" "a b"="say \"c:\\\"" p=c:\ line="x\n"
        {"level":"info","msg":"a","b":{"c":{"d":{"e":{"f":{"g":1}}}}}}
        INFO  a b.c.d.e.f={"g":1}
        "#,
    );
}

#[test]
fn stack_traces_are_indented_and_decoded_text_is_escaped() {
    assert_shown(
        None,
        r#"
        {"level":50,"err":{"stack":"Error: x\r\n  at f\n","code":7},"msg":"a\nb\n"}
        ERROR a err.code=7⏎  b⏎  err.stack:⏎    Error: x⏎      at f
        {"level":"error","stack":[{"func":"f"},"g\nh"],"exception":[],"message":"a"}
        ERROR a exception=[]⏎  stack:⏎    {"func":"f"}⏎    g⏎    h
        {"level":"info","msg":"\u001b[2J\u009b\u202e\r\u00e4\ud83d","\u001b\nk":"\u0007","s":"\u001b\n\u001b"}
        INFO  \x1b[2J\xc2\x9b\xe2\x80\xae\rä� "\x1b\nk"="\x07"⏎  s:⏎    \x1b⏎    \x1b
        "#,
    );
}

#[test]
fn parsed_lines_are_shown_whole() {
    assert_shown(
        Some("logfmt"),
        r#"
        time=2026-01-01T00:00:00.123Z level=WARN msg="slow query" ms=12 n=null⏎ at a=b
        WARN  slow query ms=12 n=null⏎   at a=b
        level=error msg=404
        ERROR 404
        panic: a=b
        panic: a=b
        {"level":"info","msg":"a"}
        INFO  a
        "#,
    );
    assert_shown(
        Some("syslog"),
        "
        <11>Jan  1 09:00:00 web cron[7]: failed
        ERROR failed host=web app=cron pid=7 facility=1
        Jan  1 09:00:00 web cron[7]: no priority
        Jan  1 09:00:00 web cron[7]: no priority
        ",
    );
    assert_shown(
        Some(r"\[(?<level>\w+)\] (?<id>#\d+ )?\S+ - (?<msg>\w+)"),
        "
        main [warn] pool - full since noon
        WARN  full main [ ] pool - since noon
        ",
    );
    assert_shown(Some("json"), "{\"level\":30,\"msg\":\"a\"}⏎panic: x\nINFO  a⏎  panic: x");
}

#[test]
fn headers_precede_a_stack_trace_and_a_cut_keeps_the_message() {
    let value =
        br#"{"time":"2026-01-01T00:00:00.1Z","pid":7,"level":"error","msg":"no route","stack":"a\nb","n":1}"#;
    let record = RecordView { headers: vec![HeaderRef { key: b"h", value: None }], ..record(value) };
    for (long_values, expected) in [
        (
            LongValues::Whole,
            "ERROR no route n=1 time=2026-01-01T00:00:00.1Z pid=7 [h]\n  stack:\n    a\n    b\n",
        ),
        (LongValues::Cut(44), "ERROR no route n=1 tim… [h]\n"),
        (LongValues::Cut(120), "ERROR no route n=1 time=2026-01-01T00:00:00.1Z pid=7… [h]\n"),
    ] {
        let view = &mut View { long_values, ..view(ColorChoice::Always) };
        for _ in 0..2 {
            let colored = write(view, &record, None, &Highlighter::default());
            assert_eq!(without_styles(&colored), format!("{PREFIX}{expected}"));
        }
    }
}

#[test]
fn a_cut_shortens_headers_keys_and_topics_before_the_message() {
    const UUID: &str = "3f2b8c1e-1111-2222-3333-444455556666";
    const LONG: &str = "production-eu-central-1-checkout-service-logs";
    let value = br#"{"level":"info","msg":"request handled ok"}"#;
    let headers = vec![HeaderRef { key: b"traceparent", value: Some(UUID.as_bytes()) }];
    for (topic, key, columns, expected) in [
        ("t", UUID, 80, "t:2@7 3f2b8c1e-1111-2… INFO  request handled ok [traceparent=3f2b8…"),
        ("t", UUID, 54, "t:2@7 3f2b8c1… INFO  request handled ok …"),
        ("t", UUID, 45, "t:2@7 3f2b8c1… INFO  request ha…"),
        ("t", "漢字漢字漢字", 52, "t:2@7 漢字漢…  INFO  request handled ok"),
        ("t", "k", 52, "t:2@7 k        INFO  request handled ok"),
        (LONG, UUID, 80, "production-e…-service-logs:2@7 3f2b8c1… INFO  request handled ok […"),
    ] {
        let view = &mut View {
            long_values: LongValues::Cut(columns),
            shows_topic: true,
            widths: Widths { key: KEY_COLUMNS_MAX, ..Widths::default() },
            ..view(ColorChoice::Always)
        };
        let record =
            RecordView { topic, key: Some(key.as_bytes()), headers: headers.clone(), ..record(value) };
        let shown = without_styles(&write(view, &record, None, &Highlighter::default()));
        assert_eq!(shown, format!("09:00:00.123 {expected}\n"));
    }
}

#[test]
fn a_level_has_its_color_and_matches_are_highlighted() {
    let value_patterns = vec![Regex::new("error|rou").unwrap()];
    let highlighter = Highlighter { value_patterns, keeps_colors: true, ..Highlighter::default() };
    let record = record(br#"{"level":"error","msg":"no route \u001b[1mx","by":"router"}"#);
    let colored = write(&mut view(ColorChoice::Always), &record, None, &highlighter);
    let expected = format!(
        "{}\x1b[7mERROR\x1b[27m\x1b[0m no \x1b[7mrou\x1b[27mte \x1b[1mx\x1b[0m {}by=\x1b[0m\x1b[7mrou\x1b[27mter\n",
        BOLD_RED.0, BLUE.0
    );
    assert!(colored.ends_with(&expected), "{colored:?}");
}

#[test]
fn a_long_name_is_not_repeated_for_each_of_its_members() {
    let members = vec![r#""a":1"#; 1000].join(",");
    let value = format!(r#"{{"level":"info","msg":"a","{}":{{{members}}}}}"#, "n".repeat(1000));
    assert!(shown(&value, None).len() < value.len());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_text_in_a_log_controls_the_terminal_or_passes_for_a_record(
        texts in proptest::array::uniform4("[a漢 \"\\\\\n\r\t\x1b\u{9b}\u{202e}m]{0,6}"),
        columns in 0..60_usize,
    ) {
        let [message, name, text, frame] = texts;
        let value = serde_json::json!({"level": "info", "msg": message, &name: {&name: text}, "stack": [frame]}).to_string();
        let plain = shown(&value, None);
        prop_assert!(!plain.contains(|it| klamm_observe::acts(it) && !matches!(it, '\n' | '\t')), "{plain:?}");
        prop_assert!(plain.split('\n').skip(1).all(|line| line.starts_with("  ")), "{plain:?}");
        let view = &mut View { long_values: LongValues::Cut(columns + 1), ..view(ColorChoice::Always) };
        let cut = without_styles(&show(view, NOW_MS, None, Some(value.as_bytes())));
        prop_assert_eq!(cut.lines().count(), 1);
        prop_assert!(unicode_width::UnicodeWidthStr::width(cut.trim_end()) <= columns + 1, "{cut:?}");
    }
}

proptest! {
    #[test]
    fn a_pattern_without_a_match_changes_nothing(
        members in prop::collection::vec((r"time|pid|stack|[a ä]{0,2}", r#""[a äb\x7f\u{202e}]{0,3}"|-?[1-9]|null|\{"a":1\}"#), 0..5),
    ) {
        let members = String::from_iter(members.iter().map(|(name, value)| format!(r#","{name}":{value}"#)));
        let value = format!(r#"{{"level":"info","msg":"m"{members}}}"#);
        let searching = Highlighter { value_patterns: vec![Regex::new("absent").unwrap()], ..Highlighter::default() };
        let [plain, searched] = [Highlighter::default(), searching]
            .map(|highlighter| write(&mut view(ColorChoice::Always), &record(value.as_bytes()), None, &highlighter));
        prop_assert_eq!(plain, searched);
    }
}
