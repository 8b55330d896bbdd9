//! The SASL client properties: mechanism, user name, and password or token.

use std::sync::Arc;
use std::time::Duration;

use Property::{Ignored, Sets};
use klamm_net::outgoing::Login;
use klamm_security::client::ClientCredentials;
use klamm_security::jaas::{self, Entry, Module};
use klamm_security::{Mechanism, Secret, plain};

use super::bearer::BearerOptions;
use super::properties::{Property, boolean};
use super::{ClientConfig, ConfigError};

const KERBEROS: &str = "klamm does not support Kerberos (GSSAPI)";
const OWN_RENEWAL: &str = "klamm fetches and renews tokens itself";
const MECHANISMS: &str = "expected SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or OAUTHBEARER";

/// Kafka's default lifetime of an unsecured token.
const UNSECURED_LIFETIME: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone, Default)]
pub(crate) struct SaslOptions {
    mechanism: Option<Mechanism>,
    jaas: Vec<Entry>,
    username: Option<String>,
    password: Option<Secret>,
    pub(super) bearer: BearerOptions,
    is_unsecured: bool,
    /// `sasl.oauthbearer.config`, librdkafka's description of an unsecured token.
    unsecured: String,
    extensions: Vec<(String, String)>,
}

/// See [`super::properties`].
pub(crate) const SASL_PROPERTIES: &[(&[&str], Property)] = &[
    (&["sasl.mechanism", "sasl.mechanisms"], Sets(|c, v| mechanism(v).map(|m| c.login.mechanism = Some(m)))),
    (
        &["sasl.jaas.config"],
        Sets(|c, v| jaas::parse(v).map(|j| c.login.jaas = j).map_err(|error| error.to_string())),
    ),
    (&["sasl.username"], Sets(|c, v| text(v).map(|name| c.login.username = name))),
    (&["sasl.password"], Sets(|c, v| text(v).map(|word| c.login.password = word.map(Secret::new)))),
    (&["sasl.oauthbearer.extensions"], Sets(|c, v| pairs(v, ',').map(|all| c.login.extensions = all))),
    (&["enable.sasl.oauthbearer.unsecure.jwt"], Sets(|c, v| boolean(v).map(|b| c.login.is_unsecured = b))),
    (
        &["sasl.oauthbearer.config"],
        Sets(|c, v| {
            v.clone_into(&mut c.login.unsecured);
            Ok(())
        }),
    ),
    // Java needs it to use a token endpoint, so every such file has it.
    (&["sasl.login.callback.handler.class"], Sets(|_, _| Ok(()))),
    (
        &[
            "sasl.kerberos.service.name",
            "sasl.kerberos.principal",
            "sasl.kerberos.keytab",
            "sasl.kerberos.kinit.cmd",
            "sasl.kerberos.min.time.before.relogin",
            "sasl.kerberos.ticket.renew.jitter",
            "sasl.kerberos.ticket.renew.window.factor",
        ],
        Ignored(KERBEROS),
    ),
    (
        &[
            "sasl.client.callback.handler.class",
            "sasl.login.class",
            "sasl.login.connect.timeout.ms",
            "sasl.login.read.timeout.ms",
            "sasl.login.refresh.buffer.seconds",
            "sasl.login.refresh.min.period.seconds",
            "sasl.login.refresh.window.factor",
            "sasl.login.refresh.window.jitter",
            "sasl.login.retry.backoff.max.ms",
            "sasl.login.retry.backoff.ms",
            "sasl.oauthbearer.jwt.retriever.class",
            "sasl.oauthbearer.jwt.validator.class",
            "sasl.oauthbearer.scope.claim.name",
            "sasl.oauthbearer.sub.claim.name",
        ],
        Ignored(OWN_RENEWAL),
    ),
    (
        &[
            "sasl.oauthbearer.allow.unverified.audience",
            "sasl.oauthbearer.allow.unverified.issuer",
            "sasl.oauthbearer.clock.skew.seconds",
            "sasl.oauthbearer.expected.audience",
            "sasl.oauthbearer.expected.issuer",
            "sasl.oauthbearer.jwks.endpoint.refresh.ms",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
            "sasl.oauthbearer.jwks.endpoint.url",
        ],
        Ignored("only brokers verify tokens"),
    ),
    (
        &[
            "sasl.oauthbearer.assertion.file",
            "sasl.oauthbearer.assertion.private.key.file",
            "sasl.oauthbearer.assertion.algorithm",
        ],
        Property::Unsupported(
            "klamm sends no assertions; sasl.oauthbearer.token.command can get a token with one",
        ),
    ),
];

fn mechanism(text: &str) -> Result<Mechanism, String> {
    Mechanism::from_name(text).ok_or_else(|| {
        if text.eq_ignore_ascii_case("GSSAPI") {
            format!("{KERBEROS}; {MECHANISMS}")
        } else if text.eq_ignore_ascii_case("AWS_MSK_IAM") {
            "for Amazon MSK, use OAUTHBEARER with sasl.oauthbearer.token.command".to_owned()
        } else {
            MECHANISMS.to_owned()
        }
    })
}

/// An empty value means unset.
#[allow(clippy::unnecessary_wraps, reason = "all parsers in the table have the same signature")]
fn text(text: &str) -> Result<Option<String>, String> {
    Ok((!text.is_empty()).then(|| text.to_owned()))
}

/// Parses a list of `KEY=VALUE`. As in librdkafka, a backslash makes a separator part of a value.
fn pairs(text: &str, separator: char) -> Result<Vec<(String, String)>, String> {
    let mut previous = separator;
    let is_separator =
        |character| std::mem::replace(&mut previous, character) != '\\' && character == separator;
    let entries = text.split(is_separator).map(str::trim).filter(|entry| !entry.is_empty());
    let pair = |entry: &str| {
        let (key, value) = entry.split_once('=').ok_or_else(|| "expected KEY=VALUE".to_owned())?;
        Ok((key.to_owned(), value.replace(&format!("\\{separator}"), &separator.to_string())))
    };
    entries.map(pair).collect()
}

impl ClientConfig {
    /// Authenticates new connections with a user name and password, using the configured password mechanism or else
    /// SCRAM-SHA-512.
    pub fn set_credentials(&mut self, name: &str, password: &str) -> Result<(), ConfigError> {
        if self.login.mechanism.is_none_or(|mechanism| mechanism == Mechanism::OAuthBearer) {
            self.login.mechanism = Mechanism::from_name("SCRAM-SHA-512");
        }
        self.login.jaas.clear();
        self.login.username = text(name).unwrap_or_default();
        self.login.password = text(password).unwrap_or_default().map(Secret::new);
        self.client.login = Some(Arc::new(self.login()?));
        Ok(())
    }

    /// Builds the credentials. Fails if a required property is missing.
    pub(super) fn login(&self) -> Result<Login, ConfigError> {
        let options = &self.login;
        if options.mechanism == Some(Mechanism::OAuthBearer) {
            let login =
                options.bearer.login(options.bearer_line(), &options.extensions, self.security.trust_store());
            if let Some(login) = login.map_err(ConfigError::Conflict)? {
                return Ok(login);
            }
        }
        options.resolve().map_err(|why| ConfigError::Conflict(why.to_owned()))
    }
}

impl SaslOptions {
    pub(crate) fn has_credentials(&self) -> bool {
        self.has_password_or_jaas() || self.bearer.is_set()
    }

    pub(super) fn has_password_or_jaas(&self) -> bool {
        self.username.is_some() || !self.jaas.is_empty()
    }

    pub(super) fn bearer_line(&self) -> Option<&Entry> {
        self.jaas.iter().find(|entry| entry.module == Module::OAuthBearer)
    }

    fn resolve(&self) -> Result<Login, &'static str> {
        let jaas_entry = |module: Module| self.jaas.iter().find(|entry| entry.module == module);
        let mechanism = match self.mechanism {
            Some(mechanism) => mechanism,
            None if jaas_entry(Module::Plain).is_some() => Mechanism::Plain,
            None => {
                return Err("sasl.mechanism is missing: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or OAUTHBEARER");
            }
        };
        let line = match mechanism {
            Mechanism::Plain => jaas_entry(Module::Plain),
            Mechanism::Scram(_) => jaas_entry(Module::Scram),
            Mechanism::OAuthBearer => return self.unsecured(self.bearer_line()),
        };
        let from_jaas = |name: &str| line.and_then(|line| line.option(name));
        let user =
            self.username.clone().or_else(|| from_jaas("username").map(|name| name.reveal().to_owned()));
        let password = self.password.clone().or_else(|| from_jaas("password").cloned());
        let (Some(user), Some(password)) = (user, password) else {
            return Err(
                "the user name or password is missing: set sasl.username and sasl.password, or sasl.jaas.config",
            );
        };
        let by_token = line.is_some_and(Entry::is_by_token);
        Ok(Login::By(match mechanism {
            Mechanism::Scram(hash) => ClientCredentials::Scram { hash, user, password, by_token },
            _ => ClientCredentials::Plain(plain::Credentials { user, password }),
        }))
    }

    fn unsecured(&self, line: Option<&Entry>) -> Result<Login, &'static str> {
        // An unsecured token is described by Java's JAAS options or by librdkafka's property.
        let from_jaas = line.map(|line| {
            let claims = line.prefixed("unsecuredLoginStringClaim_").collect();
            let seconds = line.option("unsecuredLoginLifetimeSeconds").map(|value| value.reveal().to_owned());
            (claims, seconds, line.prefixed("unsecuredLoginExtension_").collect())
        });
        let (claims, seconds, extensions): (Vec<(String, String)>, _, Vec<_>) = match from_jaas {
            Some(from_jaas) if !self.is_unsecured => from_jaas,
            _ => self.librdkafka_unsecured_token()?,
        };
        if claims.is_empty() {
            return Err(
                "the token is missing: set sasl.oauthbearer.token.endpoint.url or sasl.oauthbearer.token.command",
            );
        }
        let lifetime = match seconds {
            None => UNSECURED_LIFETIME,
            Some(text) => {
                Duration::from_secs(text.parse().map_err(|_| "the token lifetime is not a number")?)
            }
        };
        Ok(Login::Unsecured { claims, lifetime, extensions })
    }

    /// `sasl.oauthbearer.config`: `principal=anna scope=read lifeSeconds=60 extension_a=b`
    #[allow(clippy::type_complexity, reason = "the only caller destructures the tuple")]
    fn librdkafka_unsecured_token(
        &self,
    ) -> Result<(Vec<(String, String)>, Option<String>, Vec<(String, String)>), &'static str> {
        let words = pairs(&self.unsecured, ' ').map_err(|_| "sasl.oauthbearer.config: expected KEY=VALUE")?;
        let of =
            |requested: &str| words.iter().find(|(key, _)| key == requested).map(|(_, value)| value.clone());
        let claim = |name: &str, default: &str, value: &str| {
            of(value).map(|value| (of(name).unwrap_or_else(|| default.to_owned()), value))
        };
        let principal = claim("principalClaimName", "sub", "principal");
        let claims = principal.into_iter().chain(claim("scopeClaimName", "scope", "scope")).collect();
        let extensions = words
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix("extension_")?.to_owned(), value.clone())));
        Ok((claims, of("lifeSeconds"), extensions.collect()))
    }
}

#[cfg(test)]
mod tests {
    use klamm_security::scram::Hash;

    use super::*;
    use crate::config::ClientConfig;

    fn with(properties: &[(&str, &str)]) -> Result<Option<Login>, String> {
        let mut config = ClientConfig::default();
        config.set_all(properties.iter().copied()).map_err(|error| error.to_string())?;
        config.secure().map_err(|error| error.to_string())?;
        Ok(config.client.login.as_deref().cloned())
    }

    const SASL: (&str, &str) = ("security.protocol", "SASL_PLAINTEXT");

    #[test]
    fn java_and_librdkafka_log_in_alike() {
        let scram = Login::By(ClientCredentials::Scram {
            hash: Hash::Sha512,
            user: "anna".to_owned(),
            password: Secret::new("open sesame"),
            by_token: false,
        });
        let plain = plain::Credentials { user: "anna".to_owned(), password: Secret::new("open sesame") };
        let plain = Login::By(ClientCredentials::Plain(plain));
        for (mechanism, module, expected) in
            [("SCRAM-SHA-512", "scram.ScramLoginModule", scram), ("plain", "plain.PlainLoginModule", plain)]
        {
            let line = format!("{module} required username=\"anna\" password=\"open sesame\";");
            let java = [SASL, ("sasl.mechanism", mechanism), ("sasl.jaas.config", line.as_str())];
            let librdkafka = [
                SASL,
                ("sasl.mechanisms", mechanism),
                ("sasl.username", "anna"),
                ("sasl.password", "open sesame"),
            ];
            assert_eq!(with(&java), Ok(Some(expected.clone())));
            assert_eq!(with(&librdkafka), Ok(Some(expected)));
        }
    }

    #[test]
    fn a_bearer_token_comes_from_a_file_or_is_unsigned() {
        let bearer = |key, value| with(&[SASL, ("sasl.mechanism", "OAUTHBEARER"), (key, value)]);
        let of_file = bearer("sasl.oauthbearer.token.endpoint.url", "file:///run/token").unwrap().unwrap();
        assert_eq!(of_file.described(), "by OAUTHBEARER with /run/token");
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let unsecured = Login::Unsecured {
            claims: vec![pair("sub", "anna")],
            lifetime: Duration::from_secs(60),
            extensions: vec![pair("a", "b")],
        };
        let line = "x.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=anna \
            unsecuredLoginLifetimeSeconds=60 unsecuredLoginExtension_a=b;";
        assert_eq!(bearer("sasl.jaas.config", line), Ok(Some(unsecured.clone())));
        let words = bearer("sasl.oauthbearer.config", "principal=anna lifeSeconds=60 extension_a=b");
        assert_eq!(words, Ok(Some(unsecured)));
    }

    #[test]
    fn an_extension_may_have_an_escaped_comma() {
        assert_eq!(
            pairs(r"pools=a\,b, c=d", ',').unwrap(),
            [("pools".into(), "a,b".into()), ("c".into(), "d".into())]
        );
    }

    #[test]
    fn a_token_endpoint_needs_a_url_and_client_credentials() {
        let with_url = |url| {
            with(&[SASL, ("sasl.mechanism", "OAUTHBEARER"), ("sasl.oauthbearer.token.endpoint.url", url)])
        };
        for url in ["file://host/etc/passwd", "/etc/passwd"] {
            assert!(with_url(url).unwrap_err().contains("file:///PATH"));
        }
        assert!(with_url("http://127.0.0.1/token").unwrap_err().contains("client.id is missing"));
    }

    #[test]
    fn cve_2024_31141_the_client_itself_resolves_no_file_or_variable_in_a_value() {
        for password in ["${file:/etc/passwd:root}", "${env:HOME}", "${dir:/etc:passwd}"] {
            let provided = [
                SASL,
                ("config.providers", "file,env,dir"),
                ("sasl.mechanism", "PLAIN"),
                ("sasl.username", "anna"),
                ("sasl.password", password),
            ];
            let plain = plain::Credentials { user: "anna".to_owned(), password: Secret::new(password) };
            assert_eq!(with(&provided), Ok(Some(Login::By(ClientCredentials::Plain(plain)))));
        }
    }

    #[test]
    fn errors_name_missing_settings_and_omit_secrets() {
        let line = "M required password=\"hunter2\"";
        for (properties, word) in [
            (&[SASL][..], "sasl.mechanism"),
            (&[SASL, ("sasl.mechanism", "GSSAPI")], "Kerberos"),
            (&[SASL, ("sasl.mechanism", "PLAIN"), ("sasl.username", "a")], "sasl.password"),
            (&[SASL, ("sasl.mechanism", "OAUTHBEARER")], "token"),
            (&[SASL, ("sasl.jaas.config", line)], "semicolon"),
            (&[("security.protocol", "TLS")], "SASL_SSL"),
        ] {
            let message = with(properties).unwrap_err();
            assert!(message.contains(word) && !message.contains("hunter2"), "{properties:?}: {message}");
        }
        let mut config = ClientConfig::default();
        config.set_all([("sasl.username", "anna")]).unwrap();
        assert!(config.secure().unwrap()[0].contains("security.protocol"));
        assert_eq!(with(&[("sasl.username", "anna")]), Ok(None));
    }
}
