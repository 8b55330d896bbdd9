//! A lenient PEM parser: a properties file may have joined the lines of a value.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// One block between BEGIN and END.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Section {
    /// `CERTIFICATE`, `PRIVATE KEY`, …
    pub label: String,
    /// `None` if the body is not base64: a key in OpenSSL's legacy encryption, or corruption.
    pub der: Option<Vec<u8>>,
}

/// Text between the blocks is ignored.
pub(super) fn sections(text: &str) -> Vec<Section> {
    let mut sections = Vec::new();
    let mut rest = text;
    while let Some((_, begun)) = rest.split_once("-----BEGIN ") {
        let Some((label, body)) = begun.split_once("-----") else { break };
        let Some((body, after)) = body.split_once("-----END ") else { break };
        let packed: String = body.split_whitespace().collect();
        sections.push(Section { label: label.to_owned(), der: STANDARD.decode(packed).ok() });
        rest = after;
    }
    sections
}

pub(super) fn encode(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_found_however_their_lines_are_broken() {
        let section = |label: &str, der: &[u8]| Section { label: label.to_owned(), der: Some(der.to_vec()) };
        let expected = [section("CERTIFICATE", b"hello world"), section("PRIVATE KEY", b"key")];
        for text in [
            "subject=CN=a\n-----BEGIN CERTIFICATE-----\naGVsbG8g\nd29ybGQ=\n-----END CERTIFICATE-----\n\
             -----BEGIN PRIVATE KEY-----\r\na2V5\r\n-----END PRIVATE KEY-----",
            "-----BEGIN CERTIFICATE----- aGVsbG8g d29ybGQ= -----END CERTIFICATE----------BEGIN PRIVATE KEY-----a2V5\
             -----END PRIVATE KEY-----",
        ] {
            assert_eq!(sections(text), expected);
        }
        let old =
            "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nAAAA\n-----END RSA PRIVATE KEY-----";
        assert_eq!(sections(old), [Section { label: "RSA PRIVATE KEY".to_owned(), der: None }]);
        assert_eq!(sections("-----BEGIN CERTIFICATE-----\naGVs"), []);
    }
}
