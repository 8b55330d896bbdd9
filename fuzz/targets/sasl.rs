//! The messages of SASL, as a broker and as a client read them. The first byte picks the message. Nobody gets in without the
//! password, and what is read is written so that it reads as the same.
#![no_main]

use std::sync::LazyLock;

use klamm_security::oauthbearer::Bearer;
use klamm_security::scram::{Client, ClientFirst, Credential, Hash, Server};
use klamm_security::{Secret, plain};
use libfuzzer_sys::fuzz_target;

const SEEDS: [(u8, &str); 9] = [
    (0, "\0anna\0secret"),
    (0, "anna\0anna\0secret"),
    (1, "n,a=anna,\x01auth=Bearer e30.e30.\x01trace=7\x01\x01"),
    (2, "n,,n=an=2Cna=3D,r=ours,tokenauth=true"),
    (2, "n,a=anna,n=anna,r=ours"),
    (3, "c=biws,r=ourstheirs,p=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="),
    (4, "r=ourstheirs,s=c2FsdA==,i=4096\0v=AAAA"),
    (4, "r=ourstheirs,s=c2FsdA==,i=4096\0e=invalid-proof"),
    (4, "m=more,r=other,s=,i=1"),
];

static CREDENTIAL: LazyLock<Credential> =
    LazyLock::new(|| Credential::new(Hash::Sha256, "secret", b"salt", 4096));

fuzz_target!(init: klamm_fuzz::write_texts("sasl", &SEEDS), |data: &[u8]| {
    let Some((kind, message)) = data.split_first() else { return };
    match kind % 5 {
        0 => {
            if let Ok(login) = plain::Credentials::read(message) {
                assert_eq!(plain::Credentials::read(&login.message()), Ok(login));
            }
        }
        1 => {
            if let Ok(bearer) = Bearer::read(message) {
                let again = Bearer::read(&Bearer::message(&bearer.token, &[])).expect("written but not read");
                assert_eq!(again.token, bearer.token);
            }
        }
        2 => serve(message, b"c=biws,r=ourstheirs,p=AAAA"),
        3 => serve(b"n,,n=anna,r=ours", message),
        _ => log_in(message),
    }
});

fn serve(first: &[u8], last: &[u8]) {
    let Ok(first) = ClientFirst::read(first) else { return };
    let (server, _) = Server::challenge(Hash::Sha256, first, CREDENTIAL.clone(), true, "theirs");
    assert!(server.check(last).is_err(), "logged in without the password");
}

/// The server's two messages, with a zero byte between them.
fn log_in(messages: &[u8]) {
    let (first, last) = klamm_fuzz::halves(messages);
    // A million iterations are allowed, and would be all that the fuzzer does.
    if first.windows(5).any(|five| five.iter().all(u8::is_ascii_digit)) {
        return;
    }
    let (mut client, _) = Client::begin(Hash::Sha256, "anna", Secret::new("secret"), false, "ours");
    if client.evaluate_challenge(first).is_ok() {
        assert!(client.evaluate_challenge(last).is_err(), "a server without the credential is believed");
    }
}
