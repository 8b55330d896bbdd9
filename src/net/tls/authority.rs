//! The certificate authority of `serve --tls`. Keys and certificates are PEM.

use std::net::IpAddr;

use klamm_security::certificate::CertificateInfo;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SignatureAlgorithm, date_time_ymd,
};

use super::{TlsError, pem, rejection};

/// A broker signs once per connection. That takes a millisecond with P-384, and a fortieth of that with P-256.
static KEYS: &SignatureAlgorithm = &PKCS_ECDSA_P256_SHA256;
pub(super) const AUTHORITY_NAME: &str = "klamm authority";
/// The validity of certificates.
const YEARS: i32 = 10;
/// A certificate that expires sooner is reissued.
const SECONDS_LEFT_MIN: i64 = 60 * 86_400;
const SECONDS_IN_YEAR: i64 = 31_556_952;

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

impl Authority {
    /// A new authority, and its PEM including the key.
    pub fn generate(now_ms: i64) -> Result<(Self, String), TlsError> {
        let key = KeyPair::generate_for(KEYS)?;
        let mut params = params(AUTHORITY_NAME, &[], now_ms)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key)?.pem();
        let text = format!("{}{certificate}", key.serialize_pem());
        Ok((Self { issuer: Issuer::new(params, key), certificate }, text))
    }

    pub fn read(text: &str) -> Result<Self, TlsError> {
        let start = text.find("-----BEGIN CERTIFICATE-----").unwrap_or(text.len());
        let (key, certificate) = text.split_at(start);
        let key = KeyPair::from_pem(key)?;
        let issuer = Issuer::from_ca_cert_pem(certificate, key)?;
        Ok(Self { issuer, certificate: certificate.to_owned() })
    }

    /// Its certificate, which clients trust.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// A key and a certificate for these hosts, valid for both server and client authentication.
    pub fn issue(&self, name: &str, hosts: &[String], now_ms: i64) -> Result<String, TlsError> {
        let uses = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(params(name, hosts, now_ms)?, uses)
    }

    /// A key and a certificate that is valid for client authentication only.
    pub fn issue_to_client(&self, name: &str, now_ms: i64) -> Result<String, TlsError> {
        self.sign(params(name, &[], now_ms)?, vec![ExtendedKeyUsagePurpose::ClientAuth])
    }

    fn sign(
        &self,
        mut params: CertificateParams,
        uses: Vec<ExtendedKeyUsagePurpose>,
    ) -> Result<String, TlsError> {
        let key = KeyPair::generate_for(KEYS)?;
        // The clock may be wrong, so the certificate is also valid whenever its authority is.
        let own = certificates(&self.certificate);
        if let Some(Ok(own)) = own.first().map(|der| rejection::parse(der)) {
            params.not_before = params.not_before.min(own.validity().not_before.to_datetime());
            params.not_after = params.not_after.max(own.validity().not_after.to_datetime());
        }
        // webpki rejects earlier dates.
        params.not_before = params.not_before.max(date_time_ymd(1970, 1, 1));
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = uses;
        let certificate = params.signed_by(&key, &self.issuer)?.pem();
        Ok(format!("{}{certificate}{}", key.serialize_pem(), self.certificate))
    }

    /// Whether `issued` is signed by this authority, covers all `hosts`, is valid already, and does not expire soon.
    pub fn still_holds(&self, issued: &str, hosts: &[String], now_ms: i64) -> bool {
        let chain = certificates(issued);
        let own = certificates(&self.certificate);
        let Some(Ok(holder)) = chain.first().map(|certificate| CertificateInfo::of(certificate)) else {
            return false;
        };
        let named = |host: &String| {
            let kind = if host.parse::<IpAddr>().is_ok() { "IP" } else { "DNS" };
            holder.alternative_names.contains(&format!("{kind}:{host}"))
        };
        chain.get(1) == own.first()
            && hosts.iter().all(named)
            && holder.valid.0 <= now_ms / 1000
            && holder.valid.1 > now_ms / 1000 + SECONDS_LEFT_MIN
    }
}

fn certificates(text: &str) -> Vec<Vec<u8>> {
    let sections = pem::sections(text).into_iter().filter(|section| section.label == "CERTIFICATE");
    sections.filter_map(|section| section.der).collect()
}

fn params(name: &str, hosts: &[String], now_ms: i64) -> Result<CertificateParams, TlsError> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let year = i32::try_from(1970 + now_ms / 1000 / SECONDS_IN_YEAR).unwrap_or(1970);
    // Clocks of clients may be behind.
    params.not_before = date_time_ymd(year - 1, 1, 1);
    params.not_after = date_time_ymd(year + YEARS, 1, 1);
    Ok(params)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_798_000_000_000;

    #[test]
    fn a_certificate_is_valid_for_its_hosts_until_it_must_be_renewed() {
        let hosts = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let (authority, text) = Authority::generate(NOW_MS).unwrap();
        let issued =
            authority.issue("node", &hosts(&["localhost", "::1", "kafka.example.org"]), NOW_MS).unwrap();
        let again = Authority::read(&text).unwrap();
        assert_eq!(again.certificate(), authority.certificate());
        assert!(again.still_holds(&issued, &hosts(&["localhost", "::1"]), NOW_MS));
        assert!(!again.still_holds(&issued, &hosts(&["localhost", "10.0.0.1"]), NOW_MS), "another address");
        let late_ms = NOW_MS + 10 * SECONDS_IN_YEAR * 1000;
        assert!(!again.still_holds(&issued, &hosts(&["localhost"]), late_ms), "it is nearly over");
        let (other, _) = Authority::generate(NOW_MS).unwrap();
        assert!(!other.still_holds(&issued, &hosts(&["localhost"]), NOW_MS), "another authority");
        assert!(!again.still_holds("", &[], NOW_MS));
    }
}
