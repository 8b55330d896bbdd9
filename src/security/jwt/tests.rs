//! Tests with the keys of the RFCs and with generated keys.

use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::json;

use super::*;

const NOW_MS: i64 = 1_700_000_000_000;
const NOW: i64 = NOW_MS / 1_000;

/// RFC 7515, A.2 and A.3.
const SIGNED: &str =
    "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ";
const RSA_MODULUS: &str = "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ";
const RSA_SIGNATURE: &str = "cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw";
const EC_SIGNATURE: &str =
    "DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q";

#[test]
fn rfc_7515_signatures_verify_and_altered_ones_do_not() {
    let keys = Jwks::read(
        &json!({ "keys": [
            { "kty": "oct", "k": "AAAA", "kid": "secret" },
            { "kty": "RSA", "n": RSA_MODULUS, "e": "AQAB", "kid": "rsa" },
            { "kty": "EC", "crv": "P-256", "kid": "ec", "alg": "ES256",
              "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
              "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0" },
        ] })
        .to_string(),
    );
    let keys = keys.unwrap();
    assert!(keys.has("rsa") && !keys.has("secret"), "who can check by a secret key can sign by it");
    for (algorithm, header, id, signature) in [
        ("RS256", "eyJhbGciOiJSUzI1NiJ9", "rsa", RSA_SIGNATURE),
        ("ES256", "eyJhbGciOiJFUzI1NiJ9", "ec", EC_SIGNATURE),
    ] {
        let signing_input = format!("{header}.{SIGNED}");
        let signature = URL_SAFE_NO_PAD.decode(signature).unwrap();
        let check = |algorithm: &str, id, signing_input: &str, signature: &[u8]| {
            keys.check(algorithm, id, signing_input.as_bytes(), signature)
        };
        assert_eq!(check(algorithm, Some(id), &signing_input, &signature), Ok(()), "{algorithm}");
        assert_eq!(check(algorithm, None, &signing_input, &signature), Ok(()), "{algorithm}");
        assert!(check(algorithm, Some("other"), &signing_input, &signature).is_err());
        assert!(check(algorithm, None, &format!("{signing_input}A"), &signature).is_err());
        assert!(check(algorithm, None, &signing_input, &signature[1..]).is_err());
        for other in ["HS256", "none", "PS256", "ES384", ""] {
            assert!(check(other, None, &signing_input, &signature).is_err(), "{other}");
        }
    }
    for bad in ["", "[]", r#"{"keys":[]}"#, r#"{"keys":[{"kty":"oct","k":"AAAA"}]}"#] {
        assert!(Jwks::read(bad).is_err(), "{bad}");
    }
}

/// An issuer with a key of its own.
struct Issuer {
    key: EcdsaKeyPair,
    keys: Jwks,
}

impl Issuer {
    fn new() -> Self {
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        let key =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8.as_ref(), &random).unwrap();
        let point = key.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|half| URL_SAFE_NO_PAD.encode(half));
        let set =
            json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": "k", "use": "sig", "x": x, "y": y }] });
        Self { key, keys: Jwks::read(&set.to_string()).unwrap() }
    }

    fn token(&self, header: &Value, claims: &Value) -> Secret {
        let signing_input = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = self.key.sign(&SystemRandom::new(), signing_input.as_bytes()).unwrap();
        Secret::new(format!("{signing_input}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

fn with(mut claims: Value, changes: &Value) -> Value {
    for (name, value) in changes.as_object().unwrap() {
        if value.is_null() {
            claims.as_object_mut().unwrap().remove(name);
        } else {
            claims[name] = value.clone();
        }
    }
    claims
}

#[test]
fn a_token_is_valid_only_if_every_claim_is() {
    let issuer = Issuer::new();
    let rules = Rules {
        audiences: vec!["kafka".to_owned(), "other".to_owned()],
        issuer: Some("https://id".to_owned()),
        clock_skew_ms: 30_000,
        ..Rules::default()
    };
    let claims = json!({
        "sub": " anna ", "iss": "https://id", "aud": ["x", "kafka"], "iat": NOW, "exp": NOW + 60, "scope": "a b",
    });
    let validate = |header: Value, changes: Value| {
        let token = issuer.token(&header, &with(claims.clone(), &changes));
        check_signed(&token, &issuer.keys, &rules, NOW_MS)
    };
    let header = json!({ "alg": "ES256", "kid": "k" });
    let accepted = Accepted { subject: "anna".to_owned(), expires_ms: (NOW + 60) * 1_000 };
    for changes in [
        json!({}),
        json!({ "aud": "kafka" }),
        json!({ "nbf": NOW + 29 }),
        json!({ "exp": NOW + 60, "scope": ["a", "b"] }),
    ] {
        assert_eq!(validate(header.clone(), changes.clone()), Ok(accepted.clone()), "{changes}");
    }
    assert!(validate(header.clone(), json!({ "exp": NOW - 29 })).is_ok(), "clocks differ");
    for (changes, why) in [
        (json!({ "exp": NOW - 30 }), "expired"),
        (json!({ "exp": null }), "exp"),
        (json!({ "exp": "soon" }), "exp"),
        (json!({ "exp": -1 }), "exp"),
        (json!({ "iat": null }), "iat"),
        (json!({ "nbf": NOW + 31 }), "not yet valid (nbf)"),
        (json!({ "iss": "https://evil" }), "unexpected issuer \"https://evil\", expected"),
        (json!({ "iss": null }), "issuer"),
        (json!({ "aud": "kafk" }), "audience"),
        (json!({ "aud": null }), "audience"),
        (json!({ "sub": null }), "sub"),
        (json!({ "sub": "  " }), "sub"),
        (json!({ "sub": 7 }), "sub"),
        (json!({ "scope": 7 }), "scope"),
    ] {
        let error = validate(header.clone(), changes.clone()).unwrap_err();
        assert!(error.0.contains(why), "{changes}: {error}");
    }
    for header in [
        json!({ "alg": "none" }),
        json!({ "alg": "HS256" }),
        json!({ "alg": "RS256" }),
        json!({ "kid": "k" }),
        json!({ "alg": "ES256", "kid": "other" }),
        json!({ "alg": "ES256", "crit": ["b64"], "b64": false }),
    ] {
        assert!(validate(header.clone(), json!({})).is_err(), "{header}");
    }
    let foreign = Issuer::new().token(&header, &claims);
    assert!(check_signed(&foreign, &issuer.keys, &rules, NOW_MS).unwrap_err().0.contains("signature"));
}

#[test]
fn an_unsigned_token_is_accepted_only_by_the_unsecured_validator() {
    let claims = [("sub", "anna"), ("scope", "write read")];
    let claims = claims.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let token = unsecured(&claims, NOW_MS, 60_000);
    let rules = Rules { required_scopes: vec!["read".to_owned()], ..Rules::default() };
    let accepted = Accepted { subject: "anna".to_owned(), expires_ms: (NOW + 60) * 1_000 };
    assert_eq!(check_unsecured(&token, &rules, NOW_MS), Ok(accepted));
    let rules = Rules { required_scopes: vec!["admin".to_owned()], ..rules };
    assert!(check_unsecured(&token, &rules, NOW_MS).unwrap_err().0.contains("admin"));
    let issuer = Issuer::new();
    assert!(check_signed(&token, &issuer.keys, &Rules::default(), NOW_MS).is_err());
    let signed = issuer.token(&json!({ "alg": "ES256" }), &json!({ "sub": "anna", "exp": NOW + 60 }));
    assert!(check_unsecured(&signed, &Rules::default(), NOW_MS).is_err());
}

#[test]
fn malformed_tokens_are_rejected() {
    let long = "A".repeat(TOKEN_BYTES_MAX + 1);
    for bad in ["", "a", "a.b", "a.b.c", "e30.e30", "e30.e30.e30.e30", "W10.e30.", long.as_str()] {
        assert!(check_unsecured(&Secret::new(bad), &Rules::default(), NOW_MS).is_err(), "{:.20}", bad);
        assert_eq!(key_id(&Secret::new(bad)), None);
    }
}
