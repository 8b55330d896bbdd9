//! Syslog messages, as they are sent and as rsyslog writes them to files.
//!
//! ```text
//! <PRIORITY>1 TIME HOST APP PID MSGID [ID NAME="VALUE"] MESSAGE     RFC 5424
//! <PRIORITY>Mon DD HH:MM:SS HOST APP[PID]: MESSAGE                  RFC 3164; a file has no priority
//! YYYY-MM-DDTHH:MM:SS.FFFFFF+ZZ:ZZ HOST APP[PID]: MESSAGE           rsyslog's file format
//! Mon DD HH:MM:SS HOST FACILITY.SEVERITY APP[PID]: MESSAGE          BusyBox
//! ```

use std::collections::BTreeMap;

use jiff::civil::Time;

use super::{Object, is_digits, known, month, quoted, word, write_bytes};
use crate::times::{LocalZone, TimeContext, TimeParser, Written, WrittenZone};

pub(super) const FIELDS: [&str; 9] =
    ["time", "host", "app", "pid", "msgid", "data", "message", "facility", "severity"];
const PRIORITY_MAX: u8 = 191;
/// The names by their numbers. Alternatives are separated by `|`.
const FACILITIES: &str = "kern user mail daemon auth syslog lpr news uucp cron authpriv ftp ntp security console clock \
    local0 local1 local2 local3 local4 local5 local6 local7";
const SEVERITIES: &str = "emerg|panic alert crit err|error warn|warning notice info debug";
/// The most words in the name of a program, as in `Google Chrome Helper[12]:`.
const APP_WORDS_MAX: usize = 4;

pub(super) fn parse(
    line: &[u8],
    zone: LocalZone,
    context: TimeContext,
    object: &mut Object<'_>,
) -> Option<()> {
    let (mut priority, rest) = match line.strip_prefix(b"<") {
        Some(rest) => {
            let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'>')?);
            (Some(number::<u8>(digits).filter(|it| *it <= PRIORITY_MAX)?), &rest[1..])
        }
        None => (None, line),
    };
    match rest.strip_prefix(b"1 ") {
        Some(rest) => parse_structured(rest, object)?,
        None => {
            let rest = parse_time(rest, zone, context, object)?;
            priority = priority.or(parse_tagged(rest, object));
        }
    }
    for (name, part) in [("facility", priority.map(|it| it / 8)), ("severity", priority.map(|it| it % 8))] {
        object.value(name, part.map(|it| it.to_string()).as_deref().map(str::as_bytes));
    }
    Some(())
}

fn number<T: std::str::FromStr>(digits: &[u8]) -> Option<T> {
    str::from_utf8(digits).ok().filter(|_| is_digits(digits))?.parse().ok()
}

fn is_iso_time(text: &[u8]) -> bool {
    matches!(text, [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, b'T', _, _, b':', ..])
}

/// Returns what follows the time.
fn parse_time<'a>(
    text: &'a [u8],
    zone: LocalZone,
    context: TimeContext,
    object: &mut Object<'_>,
) -> Option<&'a [u8]> {
    let (first, rest) = word(text);
    if is_iso_time(first) {
        object.text("time", Some(first));
        return Some(rest);
    }
    let (day, rest) = word(rest.trim_ascii_start());
    let (time, rest) = word(rest);
    let (month, day) = (month(first)?, number(day).filter(|day| (1..=31).contains(day))?);
    let time: Time = str::from_utf8(time).ok().filter(|time| time.contains(':'))?.parse().ok()?;
    if let Some(out) = object.member(b"time") {
        let written = Written { year: None, month, day, time: Some(time), zone: WrittenZone::None };
        let time = TimeParser { local: zone, is_local: true }
            .resolve(&written, context)?
            .to_zoned_datetime(zone().clone());
        write_bytes(time.strftime("%FT%T%.f%:z").to_string().as_bytes(), out);
    }
    Some(rest)
}

/// `HOST APP[PID]: MESSAGE`. A local message has no host, and some have no tag. Returns the priority, if the line
/// names it.
fn parse_tagged(text: &[u8], object: &mut Object<'_>) -> Option<u8> {
    let (first, rest) = word(text);
    let is_tag = (first.ends_with(b":") && !first.ends_with(b"::")) || end_of_pid(first).is_some();
    let (host, rest) = if is_tag { (None, text) } else { (Some(first), rest) };
    let priority = named_priority(word(rest).0);
    let rest = if priority.is_some() { word(rest).1 } else { rest };
    let (tag, message) = match tag_with_spaces(rest).unwrap_or_else(|| tag_word(rest)) {
        ([tag @ .., b':'], message) => (Some(tag), message),
        // rsyslog writes no colon for a message that has arrived as RFC 5424.
        (tag @ [b'a'..=b'z' | b'A'..=b'Z' | b'/', ..], message) => (Some(tag), message),
        _ => (None, rest),
    };
    let with_pid = tag.and_then(|tag| {
        let tag = tag.strip_suffix(b"]")?;
        tag.iter().rposition(|byte| *byte == b'[').map(|at| (&tag[..at], &tag[at + 1..]))
    });
    object.text("host", host);
    object.text("app", with_pid.map(|(app, _)| app).or(tag));
    object.value("pid", with_pid.map(|(_, pid)| pid));
    object.text("msgid", None);
    object.text("data", None);
    object.text("message", Some(message));
    priority
}

/// The length of `APP[PID]:` at the start of a word.
fn end_of_pid(word: &[u8]) -> Option<usize> {
    let open = memchr::memchr(b'[', word)?;
    let close = open + memchr::memchr(b']', &word[open..])?;
    (is_digits(&word[open + 1..close]) && word.get(close + 1) == Some(&b':')).then_some(close + 2)
}

/// Like [`word`], but a tag ends with its colon also if no space follows.
fn tag_word(text: &[u8]) -> (&[u8], &[u8]) {
    let (first, rest) = word(text);
    let end = match first {
        _ if let Some(end) = end_of_pid(first) => Some(end),
        // A name may have a colon of its own, and a time or a URL is no tag.
        [b'a'..=b'z' | b'A'..=b'Z' | b'/', .., last] if !matches!(last, b':' | b']') => {
            memchr::memchr(b':', first).map(|at| at + 1).filter(|end| !first[*end..].starts_with(b"//"))
        }
        _ => None,
    };
    match end {
        Some(end) if end < first.len() => text.split_at(end),
        _ => (first, rest),
    }
}

/// `daemon.info`.
fn named_priority(text: &[u8]) -> Option<u8> {
    let number = |names: &str, name: &[u8]| {
        let at = names.split(' ').position(|names| names.split('|').any(|it| it.as_bytes() == name))?;
        u8::try_from(at).ok()
    };
    let dot = text.iter().position(|byte| *byte == b'.')?;
    Some(number(SEVERITIES, &text[dot + 1..])? + 8 * number(FACILITIES, &text[..dot])?)
}

/// Splits `Microsoft Word[12]: MESSAGE` after its colon. Without a process ID, such a tag looks like the start of a message.
fn tag_with_spaces(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let (app, rest) = text.split_at(memchr::memchr2(b'[', b':', text)?);
    let (end, message) = tag_word(rest);
    let pid = end.strip_prefix(b"[")?.strip_suffix(b"]:")?;
    let mut words = app.rsplit(|byte| *byte == b' ');
    // Not `app error in items[3]:`.
    let is_name = !words.next()?.first()?.is_ascii_lowercase() && words.count() < APP_WORDS_MAX;
    (is_name && is_digits(pid)).then(|| (&text[..app.len() + end.len()], message))
}

fn parse_structured(text: &[u8], object: &mut Object<'_>) -> Option<()> {
    let (time, mut rest) = word(text);
    object.text("time", Some(known(time)).filter(|time| time.is_none_or(is_iso_time))?);
    for name in ["host", "app", "pid", "msgid"] {
        let field;
        (field, rest) = word(rest);
        if name == "pid" { object.value(name, known(field)) } else { object.text(name, known(field)) }
    }
    let mut data = Vec::new();
    let rest = match rest.strip_prefix(b"-") {
        Some(rest) => rest,
        None => write_elements(rest, &mut data)?,
    };
    if let Some(out) = object.member(b"data") {
        out.extend_from_slice(if data.is_empty() { b"null" } else { &data });
    }
    // rsyslog keeps the space after a tag's colon.
    let message = rest.strip_prefix(b"  ").or_else(|| rest.strip_prefix(b" ")).unwrap_or(rest);
    object.text("message", Some(message.strip_prefix("\u{feff}".as_bytes()).unwrap_or(message)));
    Some(())
}

/// Writes the structured data as an object of objects, and returns what follows it.
fn write_elements<'a>(mut text: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
    let name =
        |text: &'a [u8], ends: &[u8]| Some(text.split_at(text.iter().position(|byte| ends.contains(byte))?));
    while let Some(element) = text.strip_prefix(b"[") {
        let (id, mut rest) = name(element, b" ]")?;
        out.push(if out.is_empty() { b'{' } else { b',' });
        write_bytes(id, out);
        out.extend_from_slice(b":{");
        let mut parameters: Vec<(&[u8], Vec<&[u8]>)> = Vec::new();
        let mut indexes = BTreeMap::new();
        while let Some(parameter) = rest.strip_prefix(b" ") {
            let (key, after) = name(parameter, b"=")?;
            let value;
            (value, rest) = quoted(&after[1..])?;
            let index = *indexes.entry(key).or_insert(parameters.len());
            match parameters.get_mut(index) {
                Some((_, values)) => values.push(value),
                None => parameters.push((key, vec![value])),
            }
        }
        for (index, (key, values)) in parameters.iter().enumerate() {
            out.extend((index > 0).then_some(b','));
            write_bytes(key, out);
            out.push(b':');
            write_values(values, out);
        }
        out.push(b'}');
        text = rest.strip_prefix(b"]")?;
    }
    out.first()?;
    out.push(b'}');
    Some(text)
}

/// A parameter that is repeated is an array.
fn write_values(values: &[&[u8]], out: &mut Vec<u8>) {
    if let [only] = values {
        return write_bytes(&unescape(only), out);
    }
    for (index, value) in values.iter().enumerate() {
        out.push(if index == 0 { b'[' } else { b',' });
        write_bytes(&unescape(value), out);
    }
    out.push(b']');
}

fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    while let [b'\\', byte @ (b'"' | b'\\' | b']'), rest @ ..] | [byte, rest @ ..] = text {
        plain.push(*byte);
        text = rest;
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::super::tests::json;

    #[test]
    fn every_form_has_the_same_fields() {
        assert_eq!(
            json(
                "syslog",
                "<165>1 2026-01-01T09:30:00.3Z h app - ID7 [a@1 k=\"v\\]\" l=\"2\"][b] \u{feff}text"
            )
            .unwrap(),
            r#"{"time":"2026-01-01T09:30:00.3Z","host":"h","app":"app","pid":null,"msgid":"ID7","#.to_owned()
                + r#""data":{"a@1":{"k":"v]","l":"2"},"b":{}},"message":"text","facility":20,"severity":5}"#
        );
        for (line, part) in [
            (
                "<13>Jan  1 09:30:00 h sshd[7]: a: b",
                r#"2026-01-01T09:30:00+01:00","host":"h","app":"sshd","pid":7,"#,
            ),
            ("Dec 31 23:59:59 cron: a", r#"2025-12-31T23:59:59+01:00","host":null,"app":"cron","pid":null,"#),
            ("Jan  1 09:30:00 h Microsoft Word[12]: a", r#""app":"Microsoft Word","pid":12,"#),
            ("Jan  1 09:30:00 h app error in items[3]: a", r#""app":"app","pid":null,"#),
            ("Jan  1 09:30:00 h daemon.info ntpd[7]: a", r#""app":"ntpd","pid":7,"#),
            ("Jan  1 09:30:00 h local7.warn ntpd: a", r#""message":"a","facility":23,"severity":4"#),
            (
                "Jan  1 09:30:00 h sshd[12]:error: a",
                r#""app":"sshd","pid":12,"msgid":null,"data":null,"message":"error: a""#,
            ),
            ("Jan  1 09:30:00 sshd[12]:Accepted a", r#""host":null,"app":"sshd","pid":12,"#),
            (
                "Jan  1 09:30:00 h su:opened a",
                r#""app":"su","pid":null,"msgid":null,"data":null,"message":"opened a""#,
            ),
            ("Jan  1 09:30:00 h Microsoft Word[12]:a", r#""app":"Microsoft Word","pid":12,"#),
            (r#"<1>1 - h a - - [o ip="a" v="1" ip="b"]"#, r#""data":{"o":{"ip":["a","b"],"v":"1"}}"#),
            ("Feb 29 00:00:00 h -- MARK --", r#"2024-02-29T00:00:00+01:00","host":"h","app":null,"#),
            (
                "2026-01-01T09:30:00.000001+00:00 h kernel: [1.5] up",
                r#""message":"[1.5] up","facility":null"#,
            ),
        ] {
            assert!(json("syslog", line).unwrap().contains(part), "{:?}", json("syslog", line));
        }
        for line in ["", "  at Main.run", "<999>Jan  1 09:30:00 h a: b", "1 apple", "May 5 apples"] {
            assert_eq!(json("syslog", line), None, "{line}");
        }
    }
}
