//! Tests the client against the server, and both against known vectors.

use super::credential::client_key;
use super::message::encode;
use super::*;
use crate::{AuthenticationError, Secret};

const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
/// `W22ZaJ0SNY7soEsUEjb6gQ==`
const SALT: &[u8] = &[91, 109, 153, 104, 157, 18, 53, 142, 236, 160, 75, 20, 18, 54, 250, 129];

const PROOF_512: &str =
    ",p=gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==";
const SIGNATURE_512: &str =
    "v=ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==";

/// Runs an exchange until it completes or fails.
fn authenticate(
    hash: Hash,
    user: &str,
    password: &str,
    credential: Option<&Credential>,
) -> (Vec<String>, Result<(), AuthenticationError>) {
    let mut messages = Vec::new();
    let mut record = |message: &[u8]| messages.push(String::from_utf8(message.to_vec()).unwrap());
    let (mut client, first) = Client::begin(hash, user, Secret::new(password), false, CLIENT_NONCE);
    record(&first);
    let first = ClientFirst::read(&first).unwrap();
    assert_eq!((first.user.as_str(), first.by_token), (user, false));
    let known = credential.cloned().unwrap_or_else(|| Credential::mock(hash, user, None));
    let (server, challenge) = Server::challenge(hash, first, known, credential.is_some(), SERVER_NONCE);
    record(&challenge);
    let proof = client.evaluate_challenge(&challenge).unwrap().unwrap();
    record(&proof);
    let outcome = server.check(&proof).map(|signature| {
        record(&signature);
        assert_eq!(client.evaluate_challenge(&signature), Ok(None));
        assert!(client.evaluate_challenge(b"v=AAAA").is_err(), "a server that only pretends");
    });
    (messages, outcome)
}

#[test]
fn the_exchange_matches_the_rfc_7677_example() {
    let credential = Credential::new(Hash::Sha256, "pencil", SALT, 4_096);
    let (messages, outcome) = authenticate(Hash::Sha256, "user", "pencil", Some(&credential));
    assert_eq!(outcome, Ok(()));
    assert_eq!(
        messages,
        [
            "n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
            "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
        ]
    );
}

/// The expected values come from Python's hashlib and hmac.
#[test]
fn the_sha_512_exchange_matches_another_implementation() {
    let credential = Credential::new(Hash::Sha512, "pencil", SALT, 4_096);
    let (messages, outcome) = authenticate(Hash::Sha512, "user", "pencil", Some(&credential));
    assert_eq!(outcome, Ok(()));
    assert!(messages[2].ends_with(PROOF_512), "{}", messages[2]);
    assert_eq!(messages[3], SIGNATURE_512);
}

#[test]
fn names_may_have_commas_and_equals_signs() {
    for user in ["a,b=c", "=2C", "CN=anna,O=x", "\u{e4}nne"] {
        let credential = Credential::new(Hash::Sha256, "p,=w", SALT, 4_096);
        assert_eq!(authenticate(Hash::Sha256, user, "p,=w", Some(&credential)).1, Ok(()), "{user}");
    }
    // As in RFC 5802.
    assert_eq!(message::escape("a,b=c"), "a=2Cb=3Dc");
    for bad in ["", "a=", "a=2", "a=2D", "a=3d"] {
        assert!(message::unescape(bad).is_err(), "{bad:?}");
    }
}

#[test]
fn an_unknown_user_gets_a_challenge_like_a_known_one() {
    let credential = Credential::new(Hash::Sha256, "right", SALT, 8_192);
    let (messages, outcome) = authenticate(Hash::Sha256, "anna", "wrong", Some(&credential));
    assert_eq!(outcome, Err(AuthenticationError::new("invalid password")));
    let shape = |challenge: &str| challenge.split(',').map(str::len).collect::<Vec<_>>();
    let (unknown, outcome) = authenticate(Hash::Sha256, "nobody", "wrong", None);
    assert_eq!(outcome, Err(AuthenticationError::new("unknown user")));
    assert_eq!(shape(&messages[1]), shape(&unknown[1]));

    let like = |user| Credential::mock(Hash::Sha256, user, Some(&credential));
    assert_eq!((like("x").iterations, like("x").salt.len()), (8_192, SALT.len()));
    assert_eq!(like("x"), like("x"), "the same each time");
    assert_ne!(like("x").salt, like("y").salt);
    assert!(!format!("{credential:?}").contains("salt"));
}

#[test]
fn cve_2024_56128_a_proof_cannot_be_replayed_with_another_nonce() {
    let credential = Credential::new(Hash::Sha256, "pencil", SALT, 4_096);
    let begin = |nonce| {
        let (client, first) = Client::begin(Hash::Sha256, "user", Secret::new("pencil"), false, CLIENT_NONCE);
        let first = ClientFirst::read(&first).unwrap();
        (client, Server::challenge(Hash::Sha256, first, credential.clone(), true, nonce))
    };
    let (mut client, (_, challenge)) = begin("first");
    let overheard = client.evaluate_challenge(&challenge).unwrap().unwrap();
    let (_, (server, _)) = begin("second");
    assert_eq!(
        server.check(&overheard),
        Err(AuthenticationError::new("the nonce in the client's final SCRAM message does not match"))
    );
}

#[test]
fn older_librdkafka_that_repeats_its_nonce_is_accepted() {
    let credential = Credential::new(Hash::Sha256, "pencil", SALT, 4_096);
    let prove = |password: &str, repeated: &str| {
        let (_, first) = Client::begin(Hash::Sha256, "user", Secret::new(password), false, CLIENT_NONCE);
        let bare = String::from_utf8(first.clone()).unwrap().split_off(3);
        let first = ClientFirst::read(&first).unwrap();
        let (server, challenge) =
            Server::challenge(Hash::Sha256, first, credential.clone(), true, SERVER_NONCE);
        let salted = salted_password(Hash::Sha256, password, SALT, 4_096);
        let without_proof = format!("c=biws,r={repeated}{CLIENT_NONCE}{SERVER_NONCE}");
        let messages = format!("{bare},{},{without_proof}", String::from_utf8(challenge).unwrap());
        let key = client_key(Hash::Sha256, &salted);
        let signature = Hash::Sha256.hmac(&Hash::Sha256.of(&key), messages.as_bytes());
        server.check(format!("{without_proof},p={}", encode(&xor(&key, &signature))).as_bytes())
    };
    assert!(prove("pencil", "").is_ok() && prove("pencil", CLIENT_NONCE).is_ok());
    assert!(prove("pencils", CLIENT_NONCE).is_err());
    assert!(prove("pencil", "another").is_err());
}

#[test]
fn malformed_messages_are_rejected() {
    for bad in [
        &b""[..],
        b"n,,",
        b"n,,n=user",
        b"n,,r=x,n=user",
        b"n,,n=,r=x",
        b"n,,n=user,r=",
        b"n,,m=x,n=user,r=x",
        b"n,x,n=user,r=x",
        b"p=tls-unique,,n=user,r=x",
        b"n,,n=us\xffer,r=x",
    ] {
        assert!(ClientFirst::read(bad).is_err(), "{bad:?}");
    }
    assert!(ClientFirst::read(b"n,a=user,n=user,r=x").is_ok());
    let error = ClientFirst::read(b"n,a=admin,n=user,r=x").unwrap_err();
    assert!(error.0.contains("admin"), "{error}");
    assert!(ClientFirst::read(b"n,,n=id,r=x,tokenauth=true").unwrap().by_token);

    let credential = Credential::new(Hash::Sha256, "pencil", SALT, 4_096);
    for bad in ["", "c=biws", "c=biws,r=xy", "c=biws,r=xy,p=!", "c=eSws,r=xy,p=AAAA", "c=biws,r=xy,p=AAAA"] {
        let first = ClientFirst::read(b"n,,n=user,r=x").unwrap();
        let (server, _) = Server::challenge(Hash::Sha256, first, credential.clone(), true, "y");
        assert!(server.check(bad.as_bytes()).is_err(), "{bad}");
    }
}

#[test]
fn the_client_rejects_a_wrong_nonce_or_iteration_count() {
    for bad in ["", "r=y,s=AAAA,i=4096", "r=x,s=AAAA,i=4096", "r=xy,s=AAAA,i=1", "r=xy,s=AAAA,i=4000000000"] {
        let (mut client, _) = Client::begin(Hash::Sha256, "user", Secret::new("pencil"), false, "x");
        assert!(client.evaluate_challenge(bad.as_bytes()).is_err(), "{bad}");
    }
}
