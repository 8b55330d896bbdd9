//! A lenient PEM parser: a properties file may have joined the lines of a value.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// One block between BEGIN and END.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Section {
    /// `CERTIFICATE`, `PRIVATE KEY`, …
    pub label: String,
    /// `None` if the body is not base64.
    pub der: Option<Vec<u8>>,
    pub encryption: Option<DekInfo>,
}

/// The header of a key in OpenSSL's traditional encryption (RFC 1421).
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DekInfo {
    /// `DES-EDE3-CBC`, `AES-256-CBC`, …
    pub cipher: String,
    pub iv: Vec<u8>,
}

/// Text between the blocks is ignored.
pub(super) fn sections(text: &str) -> Vec<Section> {
    let mut sections = Vec::new();
    let mut rest = text;
    while let Some((_, begun)) = rest.split_once("-----BEGIN ") {
        let Some((label, body)) = begun.split_once("-----") else { break };
        let Some((body, after)) = body.split_once("-----END ") else { break };
        let packed: String = body.split_whitespace().collect();
        let (encryption, body) = split_header(&packed).unzip();
        let der = STANDARD.decode(body.unwrap_or(&packed)).ok();
        sections.push(Section { label: label.to_owned(), der, encryption });
        rest = after;
    }
    sections
}

/// Without line breaks, only the cipher's block size tells where the header ends.
fn split_header(packed: &str) -> Option<(DekInfo, &str)> {
    let (cipher, rest) = packed.split_once("DEK-Info:")?.1.split_once(',')?;
    let iv_bytes = if cipher.starts_with("DES") { 8 } else { 16 };
    let (hex, body) = rest.split_at_checked(2 * iv_bytes)?;
    let byte = |at: usize| u8::from_str_radix(hex.get(2 * at..2 * at + 2)?, 16).ok();
    let iv = (0..iv_bytes).map(byte).collect::<Option<_>>()?;
    Some((DekInfo { cipher: cipher.to_owned(), iv }, body))
}

pub(super) fn encode(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_found_however_their_lines_are_broken() {
        let section = |label: &str, der: &[u8]| Section {
            label: label.to_owned(),
            der: Some(der.to_vec()),
            encryption: None,
        };
        let expected = [section("CERTIFICATE", b"hello world"), section("PRIVATE KEY", b"key")];
        for text in [
            "subject=CN=a\n-----BEGIN CERTIFICATE-----\naGVsbG8g\nd29ybGQ=\n-----END CERTIFICATE-----\n\
             -----BEGIN PRIVATE KEY-----\r\na2V5\r\n-----END PRIVATE KEY-----",
            "-----BEGIN CERTIFICATE----- aGVsbG8g d29ybGQ= -----END CERTIFICATE----------BEGIN PRIVATE KEY-----a2V5\
             -----END PRIVATE KEY-----",
        ] {
            assert_eq!(sections(text), expected);
        }
        let encrypted = "-----BEGIN PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: DES-EDE3-CBC,0101010101010101\n\n\
            a2V5\n-----END PRIVATE KEY-----";
        for text in [encrypted, &encrypted.replace('\n', "")] {
            let encryption = Some(DekInfo { cipher: "DES-EDE3-CBC".to_owned(), iv: vec![1; 8] });
            assert_eq!(sections(text), [Section { encryption, ..section("PRIVATE KEY", b"key") }]);
        }
        assert_eq!(sections("-----BEGIN CERTIFICATE-----\naGVs"), []);
    }
}
