//! Pairs such as `level=info msg="two words" ms=12`.

use klamm_json::scan;

use super::{Object, quoted, word, write_text, write_value};

/// A line fits if it has a pair. A word by itself is true.
pub(super) fn parse(line: &[u8], object: &mut Object<'_>) -> Option<()> {
    let mut has_pair = false;
    let mut rest = line.trim_ascii();
    while !rest.is_empty() {
        let (key, after) =
            rest.split_at(rest.iter().position(|byte| b"= \t".contains(byte)).unwrap_or(rest.len()));
        let (value, is_quoted, after) = match after {
            [b'=', b'"', ..] => quoted(&after[1..]).map(|(value, after)| (value, true, after))?,
            [b'=', after @ ..] => (word(after).0, false, word(after).1),
            _ => (&b"true"[..], false, after),
        };
        has_pair |= !key.is_empty() && rest.get(key.len()) == Some(&b'=');
        match Some(key).filter(|key| !key.is_empty()).and_then(|key| object.member(key)) {
            Some(out) if is_quoted => write_escaped(value, out),
            Some(out) if matches!(value, b"true" | b"false" | b"null") => out.extend_from_slice(value),
            Some(out) => write_value(Some(value), out),
            None => {}
        }
        rest = after.trim_ascii_start();
    }
    has_pair.then_some(())
}

/// The escapes are those of JSON. Text with others stays as it is.
fn write_escaped(text: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    [b"\"", text, b"\""].iter().for_each(|part| out.extend_from_slice(part));
    if str::from_utf8(text).is_err() || !scan::is_valid(&out[start..], 0) {
        out.truncate(start);
        write_text(text, out);
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::json;

    #[test]
    fn pairs_have_the_types_of_their_text() {
        assert_eq!(
            json(
                "logfmt",
                r#"at=info  msg="a \"b\"\n" n=-1.5 id=007 q="7" ok=false flag none= url=/?a=b dir="c:\q""#
            )
            .unwrap(),
            r#"{"at":"info","msg":"a \"b\"\n","n":-1.5,"id":"007","q":"7","ok":false,"flag":true,"none":"","url":"/?a=b","dir":"c:\\q"}"#
        );
        for line in ["", "plain words", "== title ==", r#"msg="open"#] {
            assert_eq!(json("logfmt", line), None, "{line}");
        }
    }
}
