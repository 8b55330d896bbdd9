//! A certificate authority of a test's own.

use std::time::{Duration, UNIX_EPOCH};

use klamm_config::{BrokerConfig, Layers};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};

/// Signs certificates.
pub struct Authority(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its key, as PEM.
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

impl Authority {
    pub fn new(name: &str) -> Self {
        let mut params = params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// One that expires after this time, long before its certificates do.
    pub fn expiring_in(left: Duration) -> Self {
        let mut params = params("short-lived", &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap() + left;
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// A certificate of `CN=name,O=klamm` for these hosts.
    pub fn issue(&self, name: &str, hosts: &[&str]) -> Issued {
        self.sign(&params(name, hosts))
    }

    /// One that was good once.
    pub fn issue_expired(&self, name: &str, hosts: &[&str]) -> Issued {
        let mut params = params(name, hosts);
        params.not_before = date_time_ymd(2001, 1, 1);
        params.not_after = date_time_ymd(2002, 1, 1);
        self.sign(&params)
    }

    fn sign(&self, params: &CertificateParams) -> Issued {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Issued { certificate: certificate.pem(), key: key.serialize_pem() }
    }
}

fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "klamm");
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// The settings of a listener that shows `issued`, with more besides.
pub fn settings(issued: &Issued, more: &[(&str, &str)]) -> Vec<(String, String)> {
    let own = [
        ("listeners", "SSL://127.0.0.1:0"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.certificate.chain", issued.certificate.as_str()),
        ("ssl.keystore.key", issued.key.as_str()),
    ];
    own.iter().chain(more).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// The same, read.
pub fn config(issued: &Issued, more: &[(&str, &str)]) -> BrokerConfig {
    BrokerConfig::load(Layers { flags: settings(issued, more), ..Layers::default() }).unwrap().0
}
