//! Entities that have a configuration: `topic:NAME`, `broker:ID`, `broker`, `group:NAME`, `client:NAME`, `user:NAME`
//! and so on.

use std::fmt;
use std::str::FromStr;

use klamm_client::admin::QuotaEntity;
use klamm_config::Scope;
use klamm_types::BrokerId;

/// Entity types, in the order in which a usage error lists them. Those without a [`Kind`] are a [`QuotaEntity`].
const KINDS: &[(&str, Option<Kind>)] = &[
    ("topic", Some(Kind::Topic)),
    ("broker", Some(Kind::Broker)),
    ("group", Some(Kind::Group)),
    ("client", None),
    ("user", None),
    ("ip", None),
    ("client-metrics", Some(Kind::ClientMetrics)),
    ("broker-logger", Some(Kind::BrokerLogger)),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Topic,
    Broker,
    Group,
    ClientMetrics,
    BrokerLogger,
}

/// The API that manages an entity's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigApi<'a> {
    /// DescribeConfigs and IncrementalAlterConfigs, with this resource type.
    Configs(i8),
    /// DescribeClientQuotas and AlterClientQuotas.
    Quotas(&'a QuotaEntity),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Entity {
    /// A resource of the configuration APIs.
    Resource(Resource),
    /// A user, a client id or an IP address.
    Quota(QuotaEntity),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resource {
    kind: Kind,
    /// `None` selects the cluster-wide default.
    name: Option<String>,
}

impl Entity {
    pub fn api(&self) -> ConfigApi<'_> {
        match self {
            Self::Quota(quota_entity) => ConfigApi::Quotas(quota_entity),
            Self::Resource(resource) => ConfigApi::Configs(match resource.kind {
                Kind::Topic => 2,
                Kind::Broker => 4,
                Kind::BrokerLogger => 8,
                Kind::ClientMetrics => 16,
                Kind::Group => 32,
            }),
        }
    }

    pub fn name(&self) -> Option<&str> {
        if let Self::Resource(resource) = self { resource.name.as_deref() } else { None }
    }

    /// `None` if its keys are not in the table of configuration keys.
    pub fn scope(&self) -> Option<Scope> {
        let Self::Resource(resource) = self else { return None };
        match resource.kind {
            Kind::Topic => Some(Scope::Topic),
            Kind::Broker => Some(Scope::Broker),
            Kind::Group => Some(Scope::Group),
            Kind::ClientMetrics => Some(Scope::ClientMetrics),
            Kind::BrokerLogger => None,
        }
    }

    /// Whether it is one broker, or the default of all.
    pub fn is_of_brokers(&self) -> bool {
        matches!(self, Self::Resource(Resource { kind: Kind::Broker, .. }))
    }

    /// The broker that requests for this entity must be sent to.
    pub fn broker(&self) -> Option<BrokerId> {
        match self {
            Self::Resource(Resource { kind: Kind::Broker | Kind::BrokerLogger, name }) => {
                name.as_ref()?.parse().ok().map(BrokerId)
            }
            _ => None,
        }
    }

    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::Resource(Resource { kind: Kind::Topic, name }) => name.as_deref(),
            _ => None,
        }
    }
}

impl FromStr for Entity {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (word, name) = match text.split_once(':') {
            Some((word, name)) => (word, Some(name)),
            None => (text, None),
        };
        // A client id may follow a user after a slash.
        let known =
            |requested: &str| KINDS.iter().find(|(word, _)| *word == requested).map(|(_, kind)| *kind);
        if word.split('/').next().and_then(known) == Some(None) {
            return text.parse().map(Self::Quota);
        }
        let Some(Some(kind)) = known(word) else {
            let known: Vec<String> = KINDS.iter().map(|(known, _)| format!("{known}:NAME")).collect();
            let hint =
                if name.is_none() { format!("; for a topic, write topic:{word}") } else { String::new() };
            return Err(format!("one of {} is expected{hint}", known.join(", ")));
        };
        match (kind, name) {
            (_, Some("")) => Err("missing name after ':'".to_owned()),
            (Kind::Topic, Some(name)) => {
                crate::selector::whole_topic(name, "settings belong to a whole topic").map(drop)
            }
            (Kind::Broker | Kind::BrokerLogger, Some(id)) => match id.parse::<i32>() {
                Ok(id) if id >= 0 => Ok(()),
                _ => Err(format!("{id:?} is not a broker id: a number is expected")),
            },
            // `broker` without an id is the cluster-wide default.
            (Kind::Broker, None) | (_, Some(_)) => Ok(()),
            (_, None) => Err(format!("missing name: {text}:NAME is expected")),
        }?;
        Ok(Self::Resource(Resource { kind, name: name.map(str::to_owned) }))
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Resource { kind, name } = match self {
            Self::Quota(quota_entity) => return quota_entity.fmt(f),
            Self::Resource(resource) => resource,
        };
        let kind = KINDS.iter().find(|(_, known)| known.as_ref() == Some(kind)).map_or("", |(name, _)| name);
        match name {
            Some(name) => write!(f, "{kind}:{name}"),
            None => f.write_str(kind),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_is_refused_with_the_way_to_name_a_topic() {
        assert!("logs".parse::<Entity>().unwrap_err().ends_with("write topic:logs"));
    }

    #[test]
    fn entities_round_trip() {
        for text in [
            "topic:a",
            "broker:1",
            "broker",
            "group:g:h",
            "client:c",
            "client",
            "user",
            "user:u",
            "user:u/client",
            "user/client:c:d",
            "ip:10.0.0.1",
        ] {
            assert_eq!(text.parse::<Entity>().unwrap().to_string(), text);
        }
        for bad in [
            "",
            "topic",
            "topic:",
            "topic:a b",
            "broker:x",
            "broker:-1",
            "group",
            "shelf:1",
            "topics:a",
            "ip:",
        ] {
            assert!(bad.parse::<Entity>().is_err(), "{bad:?}");
        }
        assert_eq!("broker:7".parse::<Entity>().unwrap().broker(), Some(BrokerId(7)));
        assert!(matches!("user:u".parse::<Entity>().unwrap().api(), ConfigApi::Quotas(_)));
    }
}
