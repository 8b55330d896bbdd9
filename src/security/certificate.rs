//! The subject and validity of an X.509 certificate. Names are formatted as Java formats them, because principals and
//! mapping rules are written for that text.

use core::net::IpAddr;
use std::collections::BTreeSet;

use thiserror::Error;
use x509_parser::asn1_rs::{Any, Tag, ToDer as _};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer as _;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Name;

/// The attributes that RFC 2253 has keywords for; others are printed as OIDs.
const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The string types that Java prints as text. It decodes the bytes of the last, BMPString, as UTF-8.
const TEXTS: &[Tag] = &[
    Tag::Utf8String,
    Tag::PrintableString,
    Tag::Ia5String,
    Tag::TeletexString,
    Tag::GeneralString,
    Tag::BmpString,
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The distinguished name, as `X500Principal.getName()` gives it: `CN=anna,OU=Sales,O=Org`.
    pub name: String,
    pub common_name: Option<String>,
    /// The subject alternative names, each with its kind: `DNS:localhost`.
    pub alternative_names: BTreeSet<String>,
    /// Whether it has DNS alternative names, in which case the common name is not a host name.
    pub names_hosts: bool,
    /// Not before and not after, in seconds since the Unix epoch.
    pub valid: (i64, i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("not a valid X.509 certificate")]
pub struct InvalidCertificate;

impl CertificateInfo {
    /// Parses a DER certificate.
    pub fn of(certificate: &[u8]) -> Result<Self, InvalidCertificate> {
        let (_, certificate) = X509Certificate::from_der(certificate).map_err(|_| InvalidCertificate)?;
        let subject = certificate.subject();
        let alternatives = certificate.subject_alternative_name().map_err(|_| InvalidCertificate)?;
        let alternatives = alternatives.map(|extension| &extension.value.general_names);
        let seconds = |time: &ASN1Time| time.timestamp();
        let validity = certificate.validity();
        Ok(Self {
            name: print_name(subject),
            common_name: subject
                .iter_common_name()
                .last()
                .map(|name| String::from_utf8_lossy(name.attr_value().data).into_owned()),
            alternative_names: alternatives.into_iter().flatten().map(print_alternative).collect(),
            names_hosts: alternatives
                .into_iter()
                .flatten()
                .any(|name| matches!(name, GeneralName::DNSName(_))),
            valid: (seconds(&validity.not_before), seconds(&validity.not_after)),
        })
    }
}

fn print_alternative(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(host) => format!("DNS:{}", host.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => match (<[u8; 4]>::try_from(*bytes), <[u8; 16]>::try_from(*bytes)) {
            (Ok(v4), _) => format!("IP:{}", IpAddr::from(v4)),
            (_, Ok(v6)) => format!("IP:{}", IpAddr::from(v6)),
            _ => format!("IP:{bytes:?}"),
        },
        other => format!("{other:?}"),
    }
}

/// In reverse order of the RDNs, as in RFC 2253.
fn print_name(name: &X509Name<'_>) -> String {
    let parts: Vec<String> = name
        .iter_rdn()
        .map(|part| {
            let attributes: Vec<String> = part
                .iter()
                .map(|attribute| {
                    print_attribute(&attribute.attr_type().to_id_string(), attribute.attr_value())
                })
                .collect();
            attributes.join("+")
        })
        .collect();
    parts.into_iter().rev().collect::<Vec<_>>().join(",")
}

fn print_attribute(id: &str, value: &Any<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == id).map(|(_, keyword)| *keyword);
    match keyword {
        Some(keyword) if TEXTS.contains(&value.tag()) => {
            format!("{keyword}={}", escape(&String::from_utf8_lossy(value.data)))
        }
        keyword => {
            format!("{}=#{}", keyword.unwrap_or(id), hex::encode(value.to_der_vec().unwrap_or_default()))
        }
    }
}

fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\0' => escaped.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => escaped.extend(['\\', character]),
            character => escaped.push(character),
        }
    }
    let is_blank = |character: char| character == ' ' || character == '\r';
    let inner = escaped.trim_matches(is_blank);
    if inner.len() == escaped.len() {
        return escaped;
    }
    let start = escaped.len() - escaped.trim_start_matches(is_blank).len();
    let before = &escaped[..start];
    let after = &escaped[start + inner.len()..];
    let blanks = |blanks: &str| blanks.chars().flat_map(|blank| ['\\', blank]).collect::<String>();
    [blanks(before), inner.to_owned(), blanks(after)].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names in DER, with what `X500Principal.getName()` of Java 17 makes of each.
    const NAMES: &[(&str, &str)] = &[
        (
            "304f310b3009060355040613025553310b3009060355040813024d44310c300a060355040a0c034f726731163014060355040b0c0d53657276696365205573657273310d300b06035504030c0444756b65",
            "CN=Duke,OU=Service Users,O=Org,ST=MD,C=US",
        ),
        (
            "305331133011060a0992268993f22c6401191603636f6d31173015060a0992268993f22c64011916076578616d706c6531143012060a0992268993f22c6401010c04616e6e61310d300b06035504030c04416e6e61",
            "CN=Anna,UID=anna,DC=example,DC=com",
        ),
        (
            "3048310b3009060355040613024445310e300c06035504070c054bc3b66c6e3114301206035504090c0b48617570747374722e20313113301106035504030c0a546b61632c204164616d",
            "CN=Tkac\\, Adam,STREET=Hauptstr. 1,L=Köln,C=DE",
        ),
        (
            "301f311d301b06035504030c14206c6561642023783d792b7a22715c623c3e3b20",
            "CN=\\ lead \\#x\\=y\\+z\\\"q\\\\b\\<\\>\\;\\ ",
        ),
        ("3010310e300c06035504030c052368617368", "CN=\\#hash"),
        ("300d310b300906035504030c022020", "CN=\\ \\ "),
        ("300b3109300706035504030c00", "CN="),
        (
            "30253114301206092a864886f70d01090116056140622e63310d300b06035504030c046d61696c",
            "CN=mail,1.2.840.113549.1.9.1=#16056140622e63",
        ),
        (
            "305a310b3009060355040513023132310b3009060355040c0c024472310a300806035504040c0153310a3008060355042a0c0147310a3008060355042e130171310c300a06052a030483740c0178310c300a06035504030c03616c6c",
            "CN=all,1.2.3.4.500=#0c0178,2.5.4.46=#130171,2.5.4.42=#0c0147,2.5.4.4=#0c0153,2.5.4.12=#0c024472,2.5.4.5=#13023132",
        ),
        ("3022310a3008060355040a0c016f3114300806035504030c01623008060355040b0c0161", "CN=b+OU=a,O=o"),
        ("30173115301306035504031e0c0057006900640065002000e4", "CN=\\00W\\00i\\00d\\00e\\00 \\00�"),
        ("3014311230100603550403140954656c6574657820e4", "CN=Teletex �"),
        ("30123110300e06035504031b0767656e6572616c", "CN=general"),
        ("30173115301306035504031c0c000000750000006e00000069", "CN=#1c0c000000750000006e00000069"),
        ("30133111300f06035504030c086e756c0062797465", "CN=nul\\00byte"),
        ("30193117301506035504030c0e6c696e650a627265616b09746162", "CN=line\nbreak\ttab"),
        ("300e310c300a06035504030c0363720d", "CN=cr\\\r"),
        ("3000", ""),
        ("3020311e301c06035504030c1569742773206120746573743a2028612920622f633f", "CN=it's a test: (a) b/c?"),
        ("30163114301206035504030c0be697a5e69cac20f09fa680", "CN=日本 🦀"),
        ("30133111300f06035504030c08626164fffe757466", "CN=bad��utf"),
        ("30183116301406035504030c0d2a2e6578616d706c652e636f6d", "CN=*.example.com"),
        ("30183116301406035504030c0d615f624063256426657c667e67", "CN=a_b@c%d&e|f~g"),
    ];

    fn bytes(digits: &str) -> Vec<u8> {
        hex::decode(digits).unwrap()
    }

    #[test]
    fn names_are_printed_as_java_prints_them() {
        for (der, printed) in NAMES {
            let der = bytes(der);
            let (_, name) = X509Name::from_der(&der).unwrap();
            assert_eq!(print_name(&name), *printed);
        }
    }

    #[test]
    fn invalid_certificates_are_rejected() {
        for bytes in [&b""[..], b"\x30\x82", b"-----BEGIN CERTIFICATE-----"] {
            assert_eq!(CertificateInfo::of(bytes), Err(InvalidCertificate));
        }
    }
}
