//! JSON Web Tokens and key sets. The first byte picks which: a token as it is, a token's header and claims before base64, or a
//! key set. No token passes as signed.
#![no_main]

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use klamm_security::Secret;
use klamm_security::jwks::Jwks;
use klamm_security::jwt::{self, Rules};
use libfuzzer_sys::fuzz_target;

const NOW_MS: i64 = 1_700_000_000_000;
const KEYS: &str = r#"{"keys":[{"kty":"RSA","kid":"r","alg":"RS256","use":"sig","n":"AMDBwsM","e":"AQAB"},
{"kty":"EC","kid":"e","crv":"P-256","x":"AQID","y":"BAUG"},
{"kty":"OKP","crv":"Ed25519","x":"AQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyA"}]}"#;
const SEEDS: [(u8, &str); 5] = [
    (0, "eyJhbGciOiJub25lIn0.eyJzdWIiOiJhIiwiZXhwIjoyZTl9."),
    (
        1,
        "{\"alg\":\"none\"}\0{\"sub\":\"anna\",\"exp\":2e9,\"nbf\":1,\"iat\":1,\"iss\":\"us\",\"aud\":[\"kafka\"],\"scope\":\"read write\"}",
    ),
    (1, "{\"alg\":\"ES256\",\"kid\":\"e\"}\0{\"sub\":\"anna\",\"exp\":2e9,\"iat\":1}"),
    (1, "{\"alg\":\"RS256\",\"crit\":[\"b64\"]}\0{}"),
    (2, KEYS),
];

static SET: LazyLock<Jwks> = LazyLock::new(|| Jwks::read(KEYS).expect("the keys above"));

fuzz_target!(init: klamm_fuzz::write_texts("token", &SEEDS), |data: &[u8]| {
    let Some((kind, rest)) = data.split_first() else { return };
    match kind % 3 {
        0 => check(&String::from_utf8_lossy(rest)),
        1 => {
            let (header, claims) = klamm_fuzz::halves(rest);
            check(&format!("{}.{}.", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims)));
        }
        _ => {
            let Ok(keys) = Jwks::read(&String::from_utf8_lossy(rest)) else { return };
            for algorithm in ["RS256", "PS512", "ES256", "ES384", "EdDSA"] {
                assert!(keys.check(algorithm, None, b"said", &[1; 64]).is_err());
            }
        }
    }
});

fn check(token: &str) {
    let token = Secret::new(token);
    let strict = Rules {
        audiences: vec!["kafka".to_owned()],
        issuer: Some("us".to_owned()),
        required_scopes: vec!["read".to_owned()],
        ..Rules::default()
    };
    let _ = jwt::key_id(&token);
    for rules in [Rules::default(), strict] {
        assert!(jwt::check_signed(&token, &SET, &rules, NOW_MS).is_err(), "nobody has signed it");
        if let Ok(accepted) = jwt::check_unsecured(&token, &rules, NOW_MS) {
            assert!(accepted.expires_ms > NOW_MS && !accepted.subject.is_empty());
        }
    }
}
