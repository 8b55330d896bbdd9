//! The access log of nginx and Apache, with or without its last two fields.
//!
//! ```text
//! [VHOST] CLIENT IDENT USER [DD/Mon/YYYY:HH:MM:SS +ZZZZ] "METHOD PATH PROTOCOL" STATUS BYTES "REFERER" "AGENT" REST
//! ```

use core::net::IpAddr;
use std::io::Write as _;

use super::{Object, is_digits, known, month, quoted, word, write_bytes};

pub(super) const FIELDS: [&str; 14] = [
    "client", "ident", "user", "time", "request", "method", "path", "protocol", "status", "bytes", "referer",
    "agent", "rest", "vhost",
];
const TIME_BYTES: usize = "01/Jan/2026:09:30:00 +0100".len();

#[inline]
pub(super) fn parse(line: &[u8], object: &mut Object<'_>) -> Option<()> {
    // A client chooses its user name, which may have spaces and brackets.
    let is_time_at =
        |at: &usize| line.get(at + 1 + TIME_BYTES..).is_some_and(|after| after.starts_with(b"] \""));
    let at = memchr::memchr_iter(b'[', line).find(is_time_at)?;
    let (names, time) = (line[..at].strip_suffix(b" ")?, &line[at + 1..][..TIME_BYTES]);
    let (request, rest) = quoted(&line[at + TIME_BYTES + 3..])?;
    let (status, rest) = word(rest.strip_prefix(b" ")?);
    let (bytes, rest) = word(rest);
    let month = month(&time[3..6])?;
    if ![status, bytes].into_iter().all(|field| known(field).is_none_or(is_digits)) {
        return None;
    }
    memchr::memchr_iter(b' ', names).nth(1)?;
    if object.wants(b"client") || object.wants(b"ident") || object.wants(b"user") {
        let [_, client, ident, user] = split_names(names);
        object.text("client", known(client));
        object.text("ident", known(ident));
        escaped(object, "user", known(user));
    }
    if let Some(out) = object.member(b"time") {
        write_time(time, month, out);
    }
    escaped(object, "request", known(request));
    if object.wants(b"method") || object.wants(b"path") || object.wants(b"protocol") {
        let parts = parts(request);
        object.text("method", parts.map(|(method, ..)| method));
        escaped(object, "path", parts.map(|(_, path, _)| path));
        object.text("protocol", parts.and_then(|(.., protocol)| protocol));
    }
    object.value("status", known(status));
    // Apache writes a dash for no bytes.
    object.value("bytes", known(bytes).or(Some(b"0")));
    if object.wants(b"referer") || object.wants(b"agent") || object.wants(b"rest") {
        let browser =
            quoted(rest).and_then(|(referer, rest)| Some((referer, quoted(rest.strip_prefix(b" ")?)?)));
        let (referer, (agent, rest)) = browser.unwrap_or((b"-", (b"-", rest)));
        escaped(object, "referer", known(referer));
        escaped(object, "agent", known(agent));
        object.value("rest", Some(rest.trim_ascii_start()).filter(|rest| !rest.is_empty()));
    }
    if object.wants(b"vhost") {
        object.text("vhost", known(split_names(names)[0]));
    }
    Some(())
}

/// The virtual host, the client, the ident and the user. The ident is almost always a dash, which shows where the client
/// ends; a proxy may give a list of them. A prefix of syslog or a container runtime counts as the virtual host.
fn split_names(names: &[u8]) -> [&[u8]; 4] {
    let mut dashes = memchr::memchr_iter(b'-', names)
        .filter_map(|at| at.checked_sub(1))
        .filter(|at| names[*at..].starts_with(b" - "));
    let Some(first) = dashes.next() else {
        let (client, rest) = word(names);
        let (ident, user) = word(rest);
        return [b"-", client, ident, user];
    };
    // The prefix and the user may have dashes too.
    let ends_in_address = |at: &usize| {
        let last = names[..*at].rsplit(|byte| *byte == b' ').next().unwrap_or_default();
        str::from_utf8(last).is_ok_and(|last| last.parse::<IpAddr>().is_ok())
    };
    let at = match dashes.find(ends_in_address) {
        Some(later) if !ends_in_address(&first) => later,
        _ => first,
    };
    let (before, user) = (&names[..at], &names[at + 3..]);
    match memchr::memrchr_iter(b' ', before).find(|space| !before[..*space].ends_with(b",")) {
        Some(space) => [&before[..space], &before[space + 1..], b"-", user],
        None => [b"-", before, b"-", user],
    }
}

type Request<'a> = (&'a [u8], &'a [u8], Option<&'a [u8]>);

/// `None` for what is no HTTP, such as a TLS handshake.
#[inline]
fn parts(request: &[u8]) -> Option<Request<'_>> {
    let (method, rest) = word(request);
    if rest.is_empty() || !method.iter().all(|byte| byte.is_ascii_uppercase() || b"-_".contains(byte)) {
        return None;
    }
    Some(
        match rest.iter().rposition(|byte| *byte == b' ').filter(|at| rest[at + 1..].starts_with(b"HTTP/")) {
            Some(at) => (method, &rest[..at], Some(&rest[at + 1..])),
            None => (method, rest, None),
        },
    )
}

/// As ISO 8601.
fn write_time(time: &[u8], month: i8, out: &mut Vec<u8>) {
    let mut iso = Vec::with_capacity(TIME_BYTES);
    iso.extend_from_slice(&time[7..11]);
    // Writing to memory cannot fail.
    let _ = write!(iso, "-{month:02}-");
    [&time[..2], b"T", &time[12..20], &time[21..24], b":", &time[24..]]
        .iter()
        .for_each(|part| iso.extend_from_slice(part));
    write_bytes(&iso, out);
}

#[inline(always)]
fn escaped(object: &mut Object<'_>, name: &str, text: Option<&[u8]>) {
    if let Some(out) = object.member(name.as_bytes()) {
        write_unescaped(text, out);
    }
}

/// The escapes stay if the bytes that they stand for are not text.
fn write_unescaped(text: Option<&[u8]>, out: &mut Vec<u8>) {
    let Some(text) = text else { return out.extend_from_slice(b"null") };
    let plain = text.contains(&b'\\').then(|| unescape(text)).filter(|plain| str::from_utf8(plain).is_ok());
    write_bytes(plain.as_deref().unwrap_or(text), out);
}

fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    let digit = |byte: &u8| char::from(*byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    while let [first, ..] = text {
        let (byte, length) = match text {
            [b'\\', b'x', high, low, ..] => {
                digit(high).zip(digit(low)).map_or((b'\\', 1), |(h, l)| (h << 4 | l, 4))
            }
            [b'\\', literal @ (b'"' | b'\\'), ..] => (*literal, 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            _ => (*first, 1),
        };
        plain.push(byte);
        text = &text[length..];
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::super::tests::json;

    #[test]
    fn the_fields_of_both_servers_are_read() {
        let start = "::1 - a [b] [01/Feb/2026:09:30:00 -0130]";
        assert_eq!(
            json(
                "combined",
                &format!(r#"{start} "GET /a b?\xC3\xA4 HTTP/1.1" 200 5 "-" "say \"hi\" \x22" 0.018"#)
            )
            .unwrap(),
            r#"{"client":"::1","ident":null,"user":"a [b]","time":"2026-02-01T09:30:00-01:30","#.to_owned()
                + r#""request":"GET /a b?ä HTTP/1.1","method":"GET","path":"/a b?ä","protocol":"HTTP/1.1","#
                + r#""status":200,"bytes":5,"referer":null,"agent":"say \"hi\" \"","rest":0.018,"vhost":null}"#
        );
        let common = json("combined", &format!(r#"{start} "\x16\x03\xF0" 400 -"#)).unwrap();
        assert!(
            common.contains(r#""request":"\\x16\\x03\\xF0","method":null,"#)
                && common.contains(r#""bytes":0,"#)
        );
        for (names, client) in [
            ("a.org:443 ::1", "::1"),
            ("Jan  1 09:30:00 web nginx: ::1", "::1"),
            ("<190>1 2026-01-01T09:30:00Z web nginx - - - ::1", "::1"),
            ("2026-01-01T09:30:00Z stdout F ::1, ::2", "::1, ::2"),
            ("web-1  | a.org", "a.org"),
            ("10.0.0.1, 10.0.0.2", "10.0.0.1, 10.0.0.2"),
        ] {
            let fields =
                json("combined", &format!(r#"{names} - - [01/Feb/2026:09:30:00 +0000] "-" 400 0"#)).unwrap();
            assert!(
                fields.starts_with(&format!(r#"{{"client":"{client}","ident":null,"user":null,"#)),
                "{fields}"
            );
        }
        for line in ["", "2026/02/01 09:30:00 [error] 7#7: failed", &format!(r#"{start} "GET /" ok 5"#)] {
            assert_eq!(json("combined", line), None, "{line}");
        }
    }
}
