//! Resolves a client's quota: the most specific one that is set, in Kafka's order of precedence.
//!
//! | | user | client id | usage is tracked per |
//! |--:|---|---|---|
//! | 1 | this one | this one | user and client id |
//! | 2 | this one | default | user and client id |
//! | 3 | this one | | user |
//! | 4 | default | this one | user and client id |
//! | 5 | default | default | user and client id |
//! | 6 | default | | user |
//! | 7 | | this one | client id |
//! | 8 | | default | client id |

use std::collections::{BTreeMap, HashMap};

use super::Quota;

/// A quota entity: types and names, with `None` for the default of a type.
pub type Entity = Vec<(String, Option<String>)>;

/// Quotas by name, for each entity, as the metadata has them.
pub type Settings = BTreeMap<Entity, BTreeMap<String, f64>>;

/// A client's effective quota. Clients with the same `user` and `client_id` here share it.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ResolvedQuota<'a> {
    /// Per second.
    pub rate: f64,
    pub user: Option<&'a str>,
    pub client_id: Option<&'a str>,
}

/// The limits of users and clients.
#[derive(Debug, Default)]
pub struct Limits {
    by_quota: HashMap<Quota, Levels>,
}

#[derive(Debug, Default)]
struct Levels {
    /// Levels 1 to 3, by user.
    users: HashMap<String, Clients>,
    /// Levels 4 to 6.
    default_user: Clients,
    /// Levels 7 and 8.
    no_user: Clients,
}

/// The three levels for one user.
#[derive(Debug, Default)]
struct Clients {
    client_ids: HashMap<String, f64>,
    default_client_id: Option<f64>,
    no_client_id: Option<f64>,
}

impl Clients {
    fn set(&mut self, client_id: Option<&Option<String>>, rate: f64) {
        match client_id {
            Some(Some(name)) => {
                self.client_ids.insert(name.clone(), rate);
            }
            Some(None) => self.default_client_id = Some(rate),
            None => self.no_client_id = Some(rate),
        }
    }

    fn find<'a>(&self, user: Option<&'a str>, client_id: &'a str) -> Option<ResolvedQuota<'a>> {
        let own = self.client_ids.get(client_id).copied().or(self.default_client_id);
        let own = own.map(|rate| ResolvedQuota { rate, user, client_id: Some(client_id) });
        own.or_else(|| self.no_client_id.map(|rate| ResolvedQuota { rate, user, client_id: None }))
    }
}

impl Limits {
    /// Unknown quotas and IP quotas are ignored.
    pub fn of(settings: &Settings) -> Self {
        let mut limits = Self::default();
        for (entity, quotas) in settings {
            let named = |kind: &str| entity.iter().find(|(name, _)| name == kind).map(|(_, name)| name);
            let user = named("user");
            let client_id = named("client-id");
            if entity.len() != usize::from(user.is_some()) + usize::from(client_id.is_some()) {
                continue;
            }
            for (name, rate) in quotas {
                let Some(quota) = Quota::from_name(name).filter(|quota| !quota.is_per_ip()) else {
                    continue;
                };
                let levels = limits.by_quota.entry(quota).or_default();
                let clients = match user {
                    Some(Some(user)) => levels.users.entry(user.clone()).or_default(),
                    Some(None) => &mut levels.default_user,
                    None => &mut levels.no_user,
                };
                clients.set(client_id, *rate);
            }
        }
        limits
    }

    pub fn is_empty(&self) -> bool {
        self.by_quota.is_empty()
    }

    /// Whether any entity has a quota of this kind.
    pub fn has(&self, quota: Quota) -> bool {
        self.by_quota.contains_key(&quota)
    }

    /// A client without a client id has the empty one, to which the defaults also apply.
    pub fn find<'a>(&self, quota: Quota, user: &'a str, client_id: &'a str) -> Option<ResolvedQuota<'a>> {
        let levels = self.by_quota.get(&quota)?;
        let own = levels.users.get(user).and_then(|clients| clients.find(Some(user), client_id));
        own.or_else(|| levels.default_user.find(Some(user), client_id))
            .or_else(|| levels.no_user.find(None, client_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table at the head of this file: entity, and whose use counts together.
    type Level = (Option<Option<&'static str>>, Option<Option<&'static str>>, (bool, bool));

    const LEVELS: [Level; 8] = [
        (Some(Some("anna")), Some(Some("app")), (true, true)),
        (Some(Some("anna")), Some(None), (true, true)),
        (Some(Some("anna")), None, (true, false)),
        (Some(None), Some(Some("app")), (true, true)),
        (Some(None), Some(None), (true, true)),
        (Some(None), None, (true, false)),
        (None, Some(Some("app")), (false, true)),
        (None, Some(None), (false, true)),
    ];

    fn entity(user: Option<Option<&str>>, client_id: Option<Option<&str>>) -> Entity {
        let part = |kind: &str, name: Option<Option<&str>>| {
            name.map(|name| (kind.to_owned(), name.map(ToOwned::to_owned)))
        };
        part("client-id", client_id).into_iter().chain(part("user", user)).collect()
    }

    fn rates(quota: Quota, entities: impl Iterator<Item = (Entity, f64)>) -> Limits {
        let one = |rate| BTreeMap::from([(quota.name().to_owned(), rate)]);
        Limits::of(&entities.map(|(entity, rate)| (entity, one(rate))).collect())
    }

    #[test]
    fn of_all_levels_that_are_set_the_first_decides() {
        for set in 0_u32..1 << LEVELS.len() {
            let chosen = (0_u32..).zip(LEVELS).filter(|(level, _)| set & (1 << level) != 0);
            let limits = rates(
                Quota::ProducerByteRate,
                chosen
                    .clone()
                    .map(|(level, (user, client_id, _))| (entity(user, client_id), f64::from(level))),
            );
            let expected = chosen.map(|(level, (.., (by_user, by_client)))| ResolvedQuota {
                rate: f64::from(level),
                user: by_user.then_some("anna"),
                client_id: by_client.then_some("app"),
            });
            assert_eq!(
                limits.find(Quota::ProducerByteRate, "anna", "app"),
                expected.clone().next(),
                "{set:b}"
            );
            assert_eq!(limits.find(Quota::ConsumerByteRate, "anna", "app"), None);
        }
    }

    #[test]
    fn limits_of_other_clients_do_not_apply() {
        let others = [entity(Some(Some("bert")), None), entity(None, Some(Some("tool")))];
        let limits = rates(Quota::RequestPercentage, others.into_iter().map(|entity| (entity, 1.0)));
        assert_eq!(limits.find(Quota::RequestPercentage, "anna", "app"), None);
        assert!(limits.find(Quota::RequestPercentage, "bert", "app").is_some());
        assert!(limits.find(Quota::RequestPercentage, "anna", "tool").is_some());
    }

    #[test]
    fn a_client_without_an_id_does_not_escape_the_defaults() {
        let limits = rates(Quota::ProducerByteRate, [(entity(None, Some(None)), 5.0)].into_iter());
        assert_eq!(limits.find(Quota::ProducerByteRate, "anna", "").map(|share| share.rate), Some(5.0));
    }

    #[test]
    fn ip_quotas_and_unknown_quotas_limit_no_client() {
        let address = vec![("ip".to_owned(), None)];
        let settings: Settings = [
            (address, BTreeMap::from([("connection_creation_rate".to_owned(), 1.0)])),
            (entity(Some(None), None), BTreeMap::from([("some_later_rate".to_owned(), 1.0)])),
            (
                vec![("shelf".to_owned(), None), ("user".to_owned(), None)],
                BTreeMap::from([("producer_byte_rate".to_owned(), 1.0)]),
            ),
        ]
        .into_iter()
        .collect();
        assert!(Limits::of(&settings).is_empty());
    }
}
