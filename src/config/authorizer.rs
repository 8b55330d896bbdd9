//! The authorizer's settings.

use super::error::ConfigError;
use super::layers::BrokerLayers;

pub(super) const CLASS: &str = "authorizer.class.name";
pub(super) const SUPER_USERS: &str = "super.users";
pub(super) const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthorizerConfig {
    /// `super.users`, each in the form `User:anna`.
    pub super_users: Vec<String>,
    pub allow_everyone_if_no_acl_found: bool,
}

impl AuthorizerConfig {
    pub(super) fn resolve(layers: &BrokerLayers) -> Result<Option<Self>, ConfigError> {
        // The key's row accepts only the standard authorizer.
        if layers.text(CLASS)?.is_none_or(|class| class.is_empty()) {
            return Ok(None);
        }
        let value = layers.text(SUPER_USERS)?.unwrap_or_default();
        let super_users: Vec<String> =
            value.split(';').map(str::trim).filter(|user| !user.is_empty()).map(str::to_owned).collect();
        if let Some(odd) = super_users.iter().find(|user| !user.contains(':')) {
            let why = format!("{odd:?} is not a principal; expected TYPE:NAME, such as User:{odd}");
            return Err(ConfigError::InvalidValue { name: SUPER_USERS.to_owned(), value, why });
        }
        let allow_everyone_if_no_acl_found = layers.boolean(ALLOW_EVERYONE)?;
        Ok(Some(Self { super_users, allow_everyone_if_no_acl_found }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BrokerConfig, Layers};
    use super::*;
    use crate::STANDARD_AUTHORIZER;

    fn load(settings: &[(&str, &str)]) -> Result<Option<AuthorizerConfig>, String> {
        let file = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let loaded = BrokerConfig::load(Layers { file, ..Layers::default() });
        loaded.map(|(config, _)| config.authorizer).map_err(|error| error.to_string())
    }

    #[test]
    fn only_the_standard_authorizer_is_accepted() {
        assert_eq!(load(&[]), Ok(None));
        assert_eq!(load(&[(CLASS, "")]), Ok(None));
        let config = load(&[
            (CLASS, STANDARD_AUTHORIZER),
            (SUPER_USERS, "User:anna; User:CN=bob,O=x ;"),
            ("allow.everyone.if.no.acl.found", "true"),
        ]);
        let super_users = vec!["User:anna".to_owned(), "User:CN=bob,O=x".to_owned()];
        assert_eq!(config, Ok(Some(AuthorizerConfig { super_users, allow_everyone_if_no_acl_found: true })));
        let message = load(&[(CLASS, "org.example.Authorizer")]).unwrap_err();
        assert!(message.contains("does not support other authorizers"), "{message}");
        assert!(message.ends_with(STANDARD_AUTHORIZER), "the default would allow everything: {message}");
        let message = load(&[(CLASS, STANDARD_AUTHORIZER), (SUPER_USERS, "anna")]).unwrap_err();
        assert!(message.contains("such as User:anna"), "{message}");
    }
}
