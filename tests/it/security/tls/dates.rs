//! Certificates and authorities that expire, or that a wrong clock has made.

use std::fs;
use std::time::Duration;

use klamm_net::tls::Authority as OwnAuthority;
use klamm_server::Certificates;
use klamm_types::{Clock as _, SystemClock};

use super::authority::{Authority, config};
use crate::support::{Server, klamm, run};

const DAY_MS: i64 = 86_400_000;
const YEAR_MS: i64 = 365 * DAY_MS;
const TEN_DAYS: Duration = Duration::from_secs(10 * 86_400);

#[test]
fn a_certificate_that_is_not_valid_yet_is_replaced_by_one_for_both_clocks() {
    let now_ms = SystemClock::new().now_ms();
    let (authority, _) = OwnAuthority::generate(now_ms).unwrap();
    let issued = authority.issue("node", &[], now_ms).unwrap();
    for wrong_ms in [0, now_ms + 14 * YEAR_MS] {
        assert!(!authority.still_holds(&issued, &[], wrong_ms));
        let again = authority.issue("node", &[], wrong_ms).unwrap();
        assert!(authority.still_holds(&again, &[], wrong_ms) && authority.still_holds(&again, &[], now_ms));
    }
}

#[test]
fn an_invalid_authority_is_kept_and_reported_with_a_remedy_that_works() {
    let future_ms = SystemClock::new().now_ms() + 14 * YEAR_MS;
    for (created_ms, words) in
        [(0, "authority has expired (on 1980-01-01)"), (future_ms, "authority is not valid yet")]
    {
        let dir = tempfile::tempdir().unwrap();
        let authority = dir.path().join("authority.pem");
        let (_, text) = OwnAuthority::generate(created_ms).unwrap();
        fs::write(&authority, &text).unwrap();
        let serve_and_check = || {
            let server = Server::at(
                dir.path(),
                &["--tls", "--set=ssl.client.auth=required", "--listen", "127.0.0.1:0"],
            );
            (run(klamm().args(["check", "-F"]).arg(dir.path().join("client.properties"))), server.stop())
        };
        let (check, log) = serve_and_check();
        assert!(check.code == Some(4) && check.out.contains(words), "{check:?}");
        assert!(log.contains(words) && log.contains("remove authority.pem"), "{log}");
        assert_eq!(fs::read_to_string(&authority).unwrap(), text);
        fs::remove_file(&authority).unwrap();
        let (check, log) = serve_and_check();
        assert!(check.code == Some(0) && !log.contains("authority"), "{check:?} {log}");
    }
}

#[test]
fn a_running_node_warns_daily_of_the_earliest_expiry_in_its_chain() {
    let authority = Authority::expiring_in(TEN_DAYS);
    let mut issued = authority.issue("node", &["127.0.0.1"]);
    issued.certificate += &authority.pem();
    let certificates = Certificates::load(&config(&issued, &[])).unwrap();
    let until_ms = certificates.valid_until()[0].1 * 1_000;
    assert!(until_ms < SystemClock::new().now_ms() + 11 * DAY_MS);
    let midnight_ms = until_ms - until_ms % DAY_MS - 5 * DAY_MS;
    let due_at = |time_ms: i64| certificates.warnings_due(time_ms - 3_000, time_ms);
    assert!(due_at(midnight_ms - 30 * DAY_MS).is_empty() && due_at(midnight_ms + 3_000).is_empty());
    assert!(due_at(midnight_ms)[0].1.contains("expires in 5 days"));
    assert!(due_at(until_ms + 1_000)[0].1.contains("has expired"));
}

#[test]
fn check_warns_of_a_trusted_authority_that_the_broker_does_not_send() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::expiring_in(TEN_DAYS);
    let issued = authority.issue("node", &["127.0.0.1"]);
    let [key, trusted] = ["node.pem", "ca.pem"].map(|name| dir.path().join(name));
    fs::write(&key, issued.key + &issued.certificate).unwrap();
    fs::write(&trusted, authority.pem()).unwrap();
    let key_store = format!("--set=ssl.keystore.location={}", key.display());
    let mut serve = klamm();
    serve.args(["serve", "--set=listeners=SSL://127.0.0.1:0", &key_store, "-d"]).arg(dir.path().join("data"));
    let server = Server::of(&mut serve);
    let check = server.run(&[
        "check",
        "-Xsecurity.protocol=SSL",
        &format!("-Xssl.ca.location={}", trusted.display()),
    ]);
    assert_eq!((check.code, check.err.matches("expires in").count()), (Some(0), 1), "{check:?}");
}
