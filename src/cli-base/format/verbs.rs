//! The parts of format strings that input and output share: verbs, encodings and literals.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};

use super::escape::escape;
use super::write_decimal;

/// The encoding of a byte field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TextForm {
    Raw,
    Hex,
    Base64,
    Base64Raw,
    Base64Url,
    /// A JSON string. The bytes must be UTF-8.
    Json,
}

/// The encoding of a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NumberForm {
    Ascii,
    /// Hexadecimal digits, optionally of a fixed width.
    Hex(Option<u8>),
    /// Big-endian, with this many bytes.
    Big(u8),
    /// Little-endian, with this many bytes.
    Little(u8),
    /// Input only: exactly this many decimal digits.
    Digits(u8),
    /// Output only: `true` or `false`.
    Bool,
}

impl TextForm {
    pub(super) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "" | "raw" => Self::Raw,
            "hex" => Self::Hex,
            "base64" => Self::Base64,
            "base64raw" => Self::Base64Raw,
            "base64url" => Self::Base64Url,
            "json" => Self::Json,
            _ => return None,
        })
    }

    pub(super) fn write(self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        match self {
            Self::Raw => out.extend_from_slice(bytes),
            Self::Hex => {
                let start = out.len();
                out.resize(start + 2 * bytes.len(), 0);
                hex::encode_to_slice(bytes, &mut out[start..]).map_err(|error| error.to_string())?;
            }
            Self::Base64 => out.extend_from_slice(STANDARD.encode(bytes).as_bytes()),
            Self::Base64Raw => out.extend_from_slice(STANDARD_NO_PAD.encode(bytes).as_bytes()),
            Self::Base64Url => out.extend_from_slice(URL_SAFE_NO_PAD.encode(bytes).as_bytes()),
            Self::Json => {
                let text = std::str::from_utf8(bytes)
                    .map_err(|_| "{json} cannot print bytes that are not UTF-8; use {base64}".to_owned())?;
                serde_json::to_writer(out, text).map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    /// The encoded size of `length` bytes; `None` if it depends on their content.
    pub(super) fn encoded_length(self, length: usize) -> Option<usize> {
        match self {
            Self::Raw => Some(length),
            Self::Hex => length.checked_mul(2),
            Self::Base64 => length.div_ceil(3).checked_mul(4),
            Self::Base64Raw | Self::Base64Url => length.checked_mul(4).map(|bits| bits.div_ceil(3)),
            Self::Json => None,
        }
    }

    pub(super) fn read(self, text: &[u8]) -> Result<Vec<u8>, String> {
        match self {
            Self::Raw => Ok(text.to_vec()),
            Self::Hex => hex::decode(text).map_err(|_| "not hexadecimal".to_owned()),
            Self::Base64 | Self::Base64Raw => {
                let engine = if text.ends_with(b"=") { &STANDARD } else { &STANDARD_NO_PAD };
                engine.decode(text).map_err(|error| format!("not base64: {error}"))
            }
            Self::Base64Url => {
                URL_SAFE_NO_PAD.decode(text).map_err(|error| format!("not base64url: {error}"))
            }
            Self::Json => serde_json::from_slice::<String>(text)
                .map(String::into_bytes)
                .map_err(|error| format!("not a JSON string: {error}")),
        }
    }
}

impl NumberForm {
    pub(super) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "" | "ascii" | "number" | "dec" => Self::Ascii,
            "hex" => Self::Hex(None),
            "hex64" => Self::Hex(Some(16)),
            "hex32" => Self::Hex(Some(8)),
            "hex16" => Self::Hex(Some(4)),
            "hex8" => Self::Hex(Some(2)),
            "hex4" => Self::Hex(Some(1)),
            "big64" => Self::Big(8),
            "big32" => Self::Big(4),
            "big16" => Self::Big(2),
            "big8" | "byte" | "little8" => Self::Big(1),
            "little64" => Self::Little(8),
            "little32" => Self::Little(4),
            "little16" => Self::Little(2),
            "bool" => Self::Bool,
            digits => Self::Digits(digits.parse().ok().filter(|digits| (1..=19).contains(digits))?),
        })
    }

    /// A number that does not fit is an error, because a truncated length would corrupt everything after it. -1 (null)
    /// always fits, as all ones.
    pub(super) fn write(self, number: i64, out: &mut Vec<u8>) -> Result<(), String> {
        match self {
            Self::Ascii | Self::Digits(_) => {
                write_decimal(number, out);
            }
            Self::Hex(None) => out.extend_from_slice(format!("{number:x}").as_bytes()),
            Self::Hex(Some(width)) => {
                let bits = fit(number, u32::from(width) * 4)?;
                out.extend_from_slice(format!("{bits:0width$x}", width = usize::from(width)).as_bytes());
            }
            Self::Big(width) => {
                let bits = fit(number, u32::from(width) * 8)?;
                out.extend_from_slice(&bits.to_be_bytes()[8 - usize::from(width)..]);
            }
            Self::Little(width) => {
                let bits = fit(number, u32::from(width) * 8)?;
                out.extend_from_slice(&bits.to_le_bytes()[..usize::from(width)]);
            }
            Self::Bool => out.extend_from_slice(if number == 0 { b"false" } else { b"true" }),
        }
        Ok(())
    }

    /// The encoded size; `None` if the number of digits varies.
    pub(super) fn width(self) -> Option<usize> {
        match self {
            Self::Ascii | Self::Bool | Self::Hex(None) => None,
            Self::Hex(Some(width)) | Self::Big(width) | Self::Little(width) | Self::Digits(width) => {
                Some(usize::from(width))
            }
        }
    }

    /// Parses `bytes`, which have [`NumberForm::width`] if that is fixed. All ones is -1.
    pub(super) fn read(self, bytes: &[u8]) -> Result<i64, String> {
        let number = match self {
            Self::Ascii | Self::Digits(_) => text_number(bytes, 10),
            Self::Hex(width) => text_number(bytes, 16).map(|n| match width {
                Some(width) => sign(n as u64, u32::from(width) * 4),
                None => n,
            }),
            Self::Big(width) => {
                let bits = bytes.iter().fold(0, |bits, &byte| bits << 8 | u64::from(byte));
                Some(sign(bits, u32::from(width) * 8))
            }
            Self::Little(width) => {
                let bits = bytes.iter().rev().fold(0, |bits, &byte| bits << 8 | u64::from(byte));
                Some(sign(bits, u32::from(width) * 8))
            }
            Self::Bool => None,
        };
        number.ok_or_else(|| format!("{:?} is not a number", String::from_utf8_lossy(bytes)))
    }
}

/// `number` as the low `bits` bits.
fn fit(number: i64, bits: u32) -> Result<u64, String> {
    if bits >= 64 {
        return Ok(number as u64);
    }
    let all_ones = (1u64 << bits) - 1;
    match u64::try_from(number) {
        Err(_) if number == -1 => Ok(all_ones),
        // The largest value is reserved for -1.
        Ok(number) if number < all_ones => Ok(number),
        _ => Err(format!("{number} does not fit in {bits} bits")),
    }
}

fn sign(number: u64, bits: u32) -> i64 {
    if bits < 64 && number == (1u64 << bits) - 1 { -1 } else { number as i64 }
}

fn text_number(bytes: &[u8], radix: u32) -> Option<i64> {
    let text = std::str::from_utf8(bytes).ok()?;
    if radix == 16 && !text.starts_with('-') {
        return u64::from_str_radix(text, 16).ok().map(|bits| bits as i64);
    }
    i64::from_str_radix(text, radix).ok()
}

/// A token of a format string.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Piece<'a> {
    Literal(Vec<u8>),
    /// `%c` or `%c{argument}`.
    Verb(char, Option<&'a str>),
}

/// Splits a format string into literals and verbs. `%%`, `%{` and `%}` are literal characters.
pub(super) fn pieces(format: &str) -> Result<Vec<Piece<'_>>, String> {
    let mut pieces = Vec::new();
    let mut literal = Vec::new();
    let mut at = 0;
    while let Some(character) = format[at..].chars().next() {
        match character {
            '\\' => {
                let (byte, length) = escape(&format.as_bytes()[at..])?;
                literal.push(byte);
                at += length;
            }
            '%' => {
                let verb = format[at + 1..].chars().next();
                let verb = verb.ok_or_else(|| "trailing %; write %% for a literal one".to_owned())?;
                at += 1 + verb.len_utf8();
                if matches!(verb, '%' | '{' | '}') {
                    literal.push(verb as u8);
                    continue;
                }
                let argument = if format[at..].starts_with('{') {
                    let length = braces(&format[at..]).ok_or_else(|| format!("%{verb}{{ is not closed"))?;
                    let inside = &format[at + 1..at + length - 1];
                    at += length;
                    Some(inside)
                } else {
                    None
                };
                if !literal.is_empty() {
                    pieces.push(Piece::Literal(std::mem::take(&mut literal)));
                }
                pieces.push(Piece::Verb(verb, argument));
            }
            other => {
                let length = other.len_utf8();
                literal.extend_from_slice(&format.as_bytes()[at..at + length]);
                at += length;
            }
        }
    }
    if !literal.is_empty() {
        pieces.push(Piece::Literal(literal));
    }
    Ok(pieces)
}

/// The length of the braced text at the start of `text`, including the braces. Nested pairs are included; `%{`, `%}`
/// and braces inside brackets are ignored.
fn braces(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let mut depth = 0;
    let mut brackets = 0;
    let mut at = 0;
    while at < bytes.len() {
        match bytes[at] {
            b'%' if matches!(bytes.get(at + 1), Some(b'%' | b'{' | b'}')) => at += 1,
            b'\\' => at += 1,
            b'[' if depth == 1 && bytes[at.saturating_sub(1)].is_ascii_alphanumeric() => brackets += 1,
            b']' if brackets > 0 => brackets -= 1,
            b'{' if brackets == 0 => depth += 1,
            b'}' if brackets == 0 => {
                depth -= 1;
                if depth == 0 {
                    return Some(at + 1);
                }
            }
            _ => {}
        }
        at += 1;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip_in_every_form() {
        let forms = "ascii hex hex64 hex32 hex16 big64 big32 big16 little64 little32 little16";
        for form in forms.split(' ').map(|name| NumberForm::parse(name).unwrap()) {
            for number in [-1, 0, 1, 255, 256, 65_534] {
                let mut out = Vec::new();
                form.write(number, &mut out).unwrap();
                if !(form == NumberForm::Hex(None) && number == -1) {
                    assert_eq!(form.read(&out), Ok(number), "{form:?} {number}");
                }
                assert!(form.width().is_none_or(|width| width == out.len()));
            }
        }
    }

    #[test]
    fn a_number_that_does_not_fit_is_an_error() {
        for (form, number) in [("big8", 255), ("big16", 65_535), ("hex4", 16), ("little32", -2)] {
            assert!(NumberForm::parse(form).unwrap().write(number, &mut Vec::new()).is_err(), "{form}");
        }
    }

    #[test]
    fn pieces_keep_nested_braces_together() {
        assert_eq!(
            pieces("%k{hex}\\t%h{%k=%v{hex} }%%%{x").unwrap(),
            [
                Piece::Verb('k', Some("hex")),
                Piece::Literal(b"\t".to_vec()),
                Piece::Verb('h', Some("%k=%v{hex} ")),
                Piece::Literal(b"%{x".to_vec()),
            ]
        );
        assert_eq!(pieces("%v{re[a{2}]}").unwrap(), [Piece::Verb('v', Some("re[a{2}]"))]);
        assert!(pieces("%k{hex").is_err());
        assert!(pieces("100%").is_err());
    }
}
