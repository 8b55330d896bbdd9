//! Ready-to-use properties files for clients: bootstrap servers, TLS trust and SASL credentials.
//!
//! ```text
//! client.properties       for Java, Kafka's tools and klamm
//! librdkafka.properties   for librdkafka and what is built on it
//! ```
//! In an existing file only the addresses, the protocol, the credentials and renewed certificates change. The files are
//! readable only by their owner.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use klamm_config::{SecurityProtocol, properties};
use klamm_security::scram::Hash;
use klamm_security::{Mechanism, Secret, jaas};
use thiserror::Error;

/// Replaces a file with this text and mode.
pub type ReplaceFile = fn(&Path, &str, u32) -> io::Result<()>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientLogin {
    pub user: String,
    pub password: Secret,
}

/// How clients reach a broker.
#[derive(Debug, Clone)]
pub struct ClientEndpoints {
    /// `HOST:PORT,…`: every broker that is known, so that clients find the cluster while one of them is down.
    pub bootstrap: String,
    pub protocol: SecurityProtocol,
}

#[derive(Debug, Clone)]
pub struct ClientTls {
    /// The CA certificate to trust.
    pub authority: PathBuf,
    pub certificate: ClientCertificate,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientCertificate {
    Unneeded,
    /// The key and the certificate in this file.
    Own(PathBuf),
    /// The listener trusts another authority, so the certificate must be issued elsewhere.
    Foreign,
}

/// The files of one client.
#[derive(Debug, Clone)]
pub struct ClientFiles {
    /// For Java, Kafka's tools and klamm.
    pub java: PathBuf,
    pub librdkafka: PathBuf,
}

#[derive(Debug, Error)]
#[error("{}: {error}", .path.display())]
pub struct ClientFilesError {
    path: PathBuf,
    error: io::Error,
}

impl ClientFiles {
    /// The files of the first client have no `name` in theirs.
    pub fn of(dir: &Path, name: Option<&str>) -> Self {
        let name = name.map(|name| format!("-{name}")).unwrap_or_default();
        Self {
            java: dir.join(format!("client{name}.properties")),
            librdkafka: dir.join(format!("librdkafka{name}.properties")),
        }
    }

    /// The files of `user`: those without a name if they hold that user's credentials.
    pub fn of_user(dir: &Path, user: &str) -> Self {
        let first = Self::of(dir, None);
        if first.login().is_some_and(|login| login.user == user) { first } else { Self::of(dir, Some(user)) }
    }

    /// Whether all clients read this user name or password from the files unchanged.
    pub fn can_hold(text: &str) -> bool {
        text.trim() == text && !text.contains(|c: char| c.is_control() || c == '\\')
    }

    /// The credentials in the Java file.
    pub fn login(&self) -> Option<ClientLogin> {
        let pairs = properties::parse(&fs::read_to_string(&self.java).ok()?).ok()?;
        let (_, line) = pairs.into_iter().rfind(|(name, _)| name == "sasl.jaas.config")?;
        let entry = jaas::parse(&line).ok()?.into_iter().next()?;
        let option = |name: &str| entry.option(name).cloned();
        Some(ClientLogin { user: option("username")?.reveal().to_owned(), password: option("password")? })
    }

    /// Whether the files configure a client certificate.
    pub fn have_certificate(&self) -> bool {
        fs::read_to_string(&self.java).is_ok_and(|text| text.lines().any(|line| line.starts_with(KEY_STORE)))
    }

    pub fn write(
        &self,
        endpoints: &ClientEndpoints,
        tls: Option<&ClientTls>,
        login: Option<(&ClientLogin, Hash)>,
        replace: ReplaceFile,
    ) -> Result<(), ClientFilesError> {
        let at = |path: &Path| {
            let path = path.to_owned();
            move |error| ClientFilesError { path, error }
        };
        let mut java = vec![
            ("bootstrap.servers", endpoints.bootstrap.clone()),
            ("security.protocol", endpoints.protocol.name().to_owned()),
        ];
        let mut librdkafka = java.clone();
        if let Some((ClientLogin { user, password }, hash)) = login {
            let mechanism = Mechanism::Scram(hash).name();
            let line = properties::escape(&jaas::scram_login(user, password));
            java.extend([("sasl.mechanism", mechanism.to_owned()), ("sasl.jaas.config", line)]);
            librdkafka.extend([
                ("sasl.mechanism", mechanism.to_owned()),
                ("sasl.username", user.clone()),
                ("sasl.password", password.reveal().to_owned()),
            ]);
        }
        let mut of_java = Tls::default();
        let mut of_librdkafka = Tls::default();
        let mut head = "For librdkafka and what is built on it (kcat -F)".to_owned();
        if let Some(ClientTls { authority, certificate }) = tls {
            // Inline, so that the file can be copied to other machines.
            let trusted = continued(&fs::read_to_string(authority).map_err(at(authority))?);
            of_java.trust =
                vec![("ssl.truststore.type", "PEM".to_owned()), ("ssl.truststore.certificates", trusted)];
            // kcat cannot read a line as long as a certificate.
            of_librdkafka.trust = vec![("ssl.ca.location", location(authority).map_err(at(authority))?)];
            head += "\n# On another machine, copy the files that the ssl. lines name too, and write there where they are";
            if let ClientCertificate::Own(path) = certificate {
                let text = fs::read_to_string(path).map_err(at(path))?;
                let [key, certificate] = inlined(&text);
                of_java.key = vec![
                    ("ssl.keystore.type", "PEM".to_owned()),
                    ("ssl.keystore.key", key),
                    ("ssl.keystore.certificate.chain", certificate),
                ];
                let location = location(path).map_err(at(path))?;
                of_librdkafka.key =
                    vec![("ssl.certificate.location", location.clone()), ("ssl.key.location", location)];
            }
        }
        write_properties(&self.librdkafka, &head, &librdkafka, &of_librdkafka, replace)
            .map_err(at(&self.librdkafka))?;
        let head = "For Java's clients, Kafka's tools (--command-config) and klamm (-F)";
        write_properties(&self.java, head, &java, &of_java, replace).map_err(at(&self.java))
    }
}

/// The prefix of the Java keys for a client certificate.
const KEY_STORE: &str = "ssl.keystore.";

/// The TLS lines. Existing ones are replaced only by [`with_renewed_pem`].
#[derive(Default)]
struct Tls {
    /// Added if the file has no TLS settings.
    trust: Vec<(&'static str, String)>,
    /// Added if the file has no client certificate.
    key: Vec<(&'static str, String)>,
}

/// The absolute path of a file. A link stays a link, because its target in a mounted Secret changes with each update.
fn location(file: &Path) -> io::Result<String> {
    let file = std::path::absolute(file)?;
    let dir = fs::canonicalize(file.parent().unwrap_or(&file))?;
    Ok(dir.join(file.file_name().unwrap_or_default()).display().to_string())
}

/// The key, which may be empty, and the first certificate of a PEM file, as property values. The issuer is trusted anyway.
fn inlined(pem: &str) -> [String; 2] {
    let (key, chain) = pem.split_at(pem.find("-----BEGIN CERTIFICATE-----").unwrap_or(pem.len()));
    [continued(key), continued(first_of(chain))]
}

/// The text of a Java file with `new_pem` in place of its copy of `old_pem`; `None` if it has no such copy.
pub fn with_renewed_pem(text: &str, old_pem: &str, new_pem: &str) -> Option<String> {
    let ([old_key, old_certificate], [key, certificate]) = (inlined(old_pem), inlined(new_pem));
    let is_complete =
        old_certificate.ends_with("-----END CERTIFICATE-----") && old_key.is_empty() == key.is_empty();
    let has_copy = is_complete && text.contains(&old_key) && text.contains(&old_certificate);
    has_copy.then(|| text.replacen(&old_key, &key, 1).replacen(&old_certificate, &certificate, 1))
}

fn first_of(chain: &str) -> &str {
    const END: &str = "-----END CERTIFICATE-----";
    chain.find(END).map_or(chain, |end| &chain[..end + END.len()])
}

/// PEM text as one property value, with line continuations.
fn continued(pem: &str) -> String {
    // Java clients parse only one certificate per line.
    pem.trim_end().replace('\n', " \\\n").replace("\\\n-----BEGIN", "\\n\\\n-----BEGIN")
}

/// Writes a properties file. In an existing one, `lines` replace those with the same keys.
fn write_properties(
    path: &Path,
    head: &str,
    lines: &[(&str, String)],
    tls: &Tls,
    replace: ReplaceFile,
) -> io::Result<()> {
    let known = match fs::read_to_string(path) {
        Ok(known) => known,
        Err(error) if error.kind() == io::ErrorKind::NotFound => format!("# {head}\n"),
        Err(error) => return Err(error),
    };
    let mut missing: Vec<&(&str, String)> = lines.iter().collect();
    let mut text = String::new();
    for line in known.lines() {
        let key = line.split_once('=').map(|(key, _)| key);
        match missing.iter().position(|(name, _)| Some(*name) == key) {
            Some(location) => {
                let (name, value) = missing.remove(location);
                text += &format!("{name}={value}\n");
            }
            None => text += &format!("{line}\n"),
        }
    }
    let has_key =
        |prefixes: &[&str]| known.lines().any(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)));
    if !has_key(&["ssl."]) {
        missing.extend(&tls.trust);
    }
    if !has_key(&[KEY_STORE, "ssl.certificate.", "ssl.key."]) {
        missing.extend(&tls.key);
    }
    for (name, value) in missing {
        text += &format!("{name}={value}\n");
    }
    if text == known { Ok(()) } else { replace(path, &text, 0o600) }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn replace(path: &Path, text: &str, mode: u32) -> io::Result<()> {
        fs::write(path, text)?;
        fs::set_permissions(path, fs::Permissions::from_mode(mode))
    }

    #[test]
    fn an_existing_file_keeps_added_settings() {
        let dir = tempfile::tempdir().unwrap();
        let ca = dir.path().join("ca.pem");
        fs::write(&ca, "-----BEGIN CERTIFICATE-----\nbootstrap.servers\n-----END CERTIFICATE-----\n")
            .unwrap();
        let files = ClientFiles::of(dir.path(), None);
        let mut endpoints = ClientEndpoints { bootstrap: "a:1".to_owned(), protocol: SecurityProtocol::Ssl };
        let mut tls = ClientTls { authority: ca, certificate: ClientCertificate::Unneeded };
        files.write(&endpoints, Some(&tls), None, replace).unwrap();
        assert_eq!(files.login(), None);
        let text = fs::read_to_string(&files.java).unwrap();
        fs::write(&files.java, format!("{text}linger.ms=5\n")).unwrap();

        endpoints.bootstrap = "b:2".to_owned();
        endpoints.protocol = SecurityProtocol::SaslSsl;
        let password = Secret::new("o\"p\\en s\u{e9}same");
        let login = ClientLogin { user: "anna".to_owned(), password };
        files.write(&endpoints, Some(&tls), Some((&login, Hash::Sha512)), replace).unwrap();
        assert_eq!(files.login(), Some(login.clone()));
        let text = fs::read_to_string(&files.java).unwrap();
        let pairs = properties::parse(&text).unwrap();
        let names: Vec<&str> = pairs.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(
            names,
            [
                "bootstrap.servers",
                "security.protocol",
                "ssl.truststore.type",
                "ssl.truststore.certificates",
                "linger.ms",
                "sasl.mechanism",
                "sasl.jaas.config"
            ]
        );
        assert_eq!((&*pairs[0].1, &*pairs[1].1, &*pairs[4].1), ("b:2", "SASL_SSL", "5"));
        files.write(&endpoints, Some(&tls), Some((&login, Hash::Sha512)), replace).unwrap();
        assert_eq!(fs::read_to_string(&files.java).unwrap(), text);
        // A listener that asks for a certificate from now on.
        let client = dir.path().join("client.pem");
        fs::write(
            &client,
            "-----BEGIN PRIVATE KEY-----\nk\n-----BEGIN CERTIFICATE-----\nc\n-----END CERTIFICATE-----\nca",
        )
        .unwrap();
        assert!(!files.have_certificate());
        tls.certificate = ClientCertificate::Own(client);
        for _ in 0..2 {
            files.write(&endpoints, Some(&tls), Some((&login, Hash::Sha512)), replace).unwrap();
            let text = fs::read_to_string(&files.java).unwrap();
            let pairs = properties::parse(&text).unwrap();
            assert_eq!((pairs.len(), &*pairs[8].1), (10, "-----BEGIN PRIVATE KEY----- k"));
            assert_eq!(pairs[9].1, "-----BEGIN CERTIFICATE----- c -----END CERTIFICATE-----");
            assert!(files.have_certificate());
        }
        for file in [&files.java, &files.librdkafka] {
            assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
        }
    }
}
