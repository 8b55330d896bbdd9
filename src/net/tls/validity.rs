//! The period in which every certificate of a chain is valid, and what to do near or outside its ends.

use klamm_types::plural;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::X509Certificate;
use x509_parser::time::ASN1Time;

use super::authority::AUTHORITY_NAME;
use super::rejection::parse;

/// An expiry is announced this long before.
const NOTICE_SECONDS: u64 = 30 * 86_400;
const NEW_AUTHORITY: &str = "stop all nodes, remove authority.pem from the directory of '--tls' on each, and start one, \
    which creates a new authority. Then give its authority.pem to the other nodes, and its ca.pem and client files to all clients";

/// The periods of a chain's certificates, leaf first.
#[derive(Debug, Clone)]
pub struct ChainValidity(Vec<Period>);

#[derive(Debug, Clone)]
struct Period {
    /// The subject; `None` for the leaf.
    authority: Option<String>,
    from: ASN1Time,
    until: ASN1Time,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidityProblem {
    /// False if the chain only expires soon.
    pub is_invalid: bool,
    /// Names the certificate, the date and the remedy.
    pub message: String,
}

impl ChainValidity {
    /// As for a client, the chain ends with the first issuer that is among `trusted`, whatever else the server sends.
    pub(super) fn of(chain: &[CertificateDer<'_>], trusted: &[CertificateDer<'_>]) -> Self {
        let period = |certificate: &X509Certificate<'_>, is_authority: bool| Period {
            authority: is_authority.then(|| certificate.subject().to_string()),
            from: certificate.validity().not_before,
            until: certificate.validity().not_after,
        };
        let authorities = Vec::from_iter(trusted.iter().filter_map(|der| parse(der).ok()));
        let mut periods = Vec::new();
        for der in chain {
            let Ok(certificate) = parse(der) else { continue };
            periods.push(period(&certificate, !periods.is_empty()));
            if trusted.iter().any(|known| known[..] == der[..]) {
                break;
            }
            let issuers =
                authorities.iter().filter(|it| it.subject().as_raw() == certificate.issuer().as_raw());
            // A truststore may have the predecessor and the successor of an authority under the same name.
            let issuers = Vec::from_iter(issuers.map(|issuer| period(issuer, true)));
            if let Some(last) = issuers.iter().max_by_key(|issuer| issuer.until) {
                let from = issuers.iter().map(|issuer| issuer.from).fold(last.from, Ord::min);
                periods.push(Period { from, ..last.clone() });
                break;
            }
        }
        Self(periods)
    }

    /// The earliest expiry, in seconds since 1970.
    pub fn until(&self) -> i64 {
        self.0.iter().map(|period| period.until.timestamp()).min().unwrap_or(i64::MAX)
    }

    /// Among equal dates it names the authority's, because a new leaf would not help.
    pub fn problem(&self, now_ms: i64) -> Option<ValidityProblem> {
        let now = now_ms / 1_000;
        let date = |time: ASN1Time| time.to_datetime().date();
        if let Some(future) = self.0.iter().rfind(|period| now < period.from.timestamp()) {
            return Some(future.problem(true, &format!("is not valid yet, only from {}", date(future.from))));
        }
        let first = self.0.iter().rev().min_by_key(|period| period.until)?;
        let Ok(seconds_left) = u64::try_from(first.until.timestamp() - now) else {
            return Some(first.problem(true, &format!("has expired (on {})", date(first.until))));
        };
        if seconds_left >= NOTICE_SECONDS {
            return None;
        }
        let days = plural(seconds_left / 86_400, "day");
        Some(first.problem(false, &format!("expires in {days}, on {}", date(first.until))))
    }
}

impl Period {
    fn problem(&self, is_invalid: bool, state: &str) -> ValidityProblem {
        let (which, remedy) = match &self.authority {
            None => (String::new(), "renew it; a node with '--tls' does so when it starts"),
            Some(name) if name.strip_prefix("CN=") == Some(AUTHORITY_NAME) => {
                (" authority".to_owned(), NEW_AUTHORITY)
            }
            Some(name) => {
                (format!(" authority {name:?}"), "replace it in the keystore and in the truststores")
            }
        };
        let effect = if is_invalid { ", so clients may refuse to connect" } else { "" };
        let message = format!(
            "the listener's certificate{which} {state}{effect}. If this machine's clock is right, {remedy}"
        );
        ValidityProblem { is_invalid, message }
    }
}
