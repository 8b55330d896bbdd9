//! What configurations and ACLs say of security: JAAS lines, principal mapping rules, principals, ranges of hosts, PEM, and the names
//! in a certificate. The first byte picks which; a zero byte separates rules from a name, or a user from a password.
#![no_main]

#[path = "../../src/net/tls/pem.rs"]
#[allow(dead_code, reason = "only its parser is fuzzed")]
mod pem;

use klamm_security::authorization::check_range;
use klamm_security::certificate::CertificateInfo;
use klamm_security::mapping::MappingRules;
use klamm_security::{Principal, Secret, jaas};
use libfuzzer_sys::fuzz_target;

const CERTIFICATES: [&str; 3] = [
    include_str!("../../testdata/tls/openssl.pem"),
    include_str!("../../testdata/tls/keytool.pem"),
    include_str!("../../testdata/tls/version1.pem"),
];
const SEEDS: [(u8, &str); 8] = [
    (
        0,
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" user_b='x\n\101' debug=true;"#,
    ),
    (
        0,
        "/* who */ org.apache.kafka.common.security.scram.ScramLoginModule required // me\n tokenauth=\"true\";",
    ),
    (1, "an\"na\0pass\\word"),
    (2, "RULE:^CN=(.*?),OU=(?<unit>.*)$/$1@${unit}/L,RULE:a\\/b/\\$/U,DEFAULT\0CN=Anna,OU=x"),
    (3, "User:anna"),
    (3, "10.0.0.0/8"),
    (3, "fe80::/10"),
    (4, "-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----"),
];

fn write_seeds() {
    let certificates =
        CERTIFICATES.into_iter().flat_map(pem::sections).filter_map(|section| Some((5, section.der?)));
    let texts = SEEDS.map(|(kind, text)| (kind, text.as_bytes().to_vec()));
    klamm_fuzz::write_texts("security_text", &certificates.chain(texts).collect::<Vec<_>>());
}

fuzz_target!(init: write_seeds(), |data: &[u8]| {
    let Some((kind, rest)) = data.split_first() else { return };
    let (first, second) = klamm_fuzz::halves(rest);
    let [text, first, second] = [rest, first, second].map(String::from_utf8_lossy);
    match kind % 6 {
        0 => {
            for entry in jaas::parse(&text).unwrap_or_default() {
                let _ = (entry.users().count(), entry.prefixed("extension_").count(), entry.is_by_token());
            }
        }
        1 => {
            let entries = jaas::parse(&jaas::scram_login(&first, &Secret::new(&*second))).expect("written but not read");
            let read = ["username", "password"].map(|name| entries[0].option(name).map(Secret::reveal));
            assert_eq!(read, [Some(&*first), Some(&*second)]);
        }
        2 => drop(MappingRules::parse(&first).map(|rules| rules.apply(&second))),
        3 => drop((text.parse::<Principal>(), check_range(&text))),
        4 => drop(pem::sections(&text)),
        _ => drop(CertificateInfo::of(rest)),
    }
});
