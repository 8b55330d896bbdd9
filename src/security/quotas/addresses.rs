//! Connection creation rate quotas per IP address (KIP-612).

use core::net::IpAddr;
use std::collections::HashMap;

use super::{Quota, Settings};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct AddressRates {
    rates: HashMap<IpAddr, f64>,
    default: Option<f64>,
}

impl AddressRates {
    /// Extracts the IP quotas; `settings` also has user and client quotas.
    pub fn of(settings: &Settings) -> Self {
        let mut found = Self::default();
        for (entity, quotas) in settings {
            let ([(kind, name)], Some(rate)) =
                (entity.as_slice(), quotas.get(Quota::ConnectionCreationRate.name()))
            else {
                continue;
            };
            match name.as_ref().map(|name| name.parse::<IpAddr>()) {
                _ if kind != "ip" => {}
                None => found.default = Some(*rate),
                Some(Ok(ip)) => {
                    found.rates.insert(ip.to_canonical(), *rate);
                }
                // Kafka also accepts host names; klamm identifies clients only by address.
                Some(Err(_)) => {}
            }
        }
        found
    }

    /// The address's own rate, or else the default.
    pub fn find(&self, ip: IpAddr) -> Option<f64> {
        self.rates.get(&ip).copied().or(self.default)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn an_address_has_its_own_rate_or_the_default() {
        let rate = |kind: &str, name: Option<&str>, rate: f64| {
            let entity = vec![(kind.to_owned(), name.map(ToOwned::to_owned))];
            (entity, BTreeMap::from([("connection_creation_rate".to_owned(), rate)]))
        };
        let settings = [
            rate("ip", Some("10.0.0.1"), 5.0),
            rate("ip", Some("::ffff:10.0.0.2"), 6.0),
            rate("ip", Some("a.host"), 7.0),
            rate("user", None, 8.0),
        ];
        let found = |settings: Settings, ip: &str| AddressRates::of(&settings).find(ip.parse().unwrap());
        let all: Settings = settings.into_iter().collect();
        assert_eq!(found(all.clone(), "10.0.0.1"), Some(5.0));
        assert_eq!(found(all.clone(), "10.0.0.2"), Some(6.0));
        assert_eq!(found(all.clone(), "10.0.0.3"), None);
        let with_default = all.into_iter().chain([rate("ip", None, 9.0)]).collect();
        assert_eq!(found(with_default, "10.0.0.3"), Some(9.0));
    }
}
