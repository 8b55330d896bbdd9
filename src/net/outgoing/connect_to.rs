//! `klamm.connect.to`: the reachable addresses that stand for advertised ones, as behind `ssh -L`.
//!
//! Only the socket goes to the reachable address. TLS, SASL and the checks of a node's identity use the advertised one.

use std::sync::Arc;

use super::address::Address;
use crate::http::Url;

const EXPECTED: &str = "expected ADVERTISED_HOST:PORT=REACHABLE_HOST:PORT, as in kafka:9092=localhost:9092";

/// Pairs of an advertised and a reachable TCP address. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectTo(Arc<Vec<(Address, Address)>>);

impl ConnectTo {
    pub const PROPERTY: &str = "klamm.connect.to";

    /// Adds the pairs of `list`, which replace earlier ones for the same addresses. An empty list removes all.
    pub fn add(&mut self, list: &str) -> Result<(), String> {
        let mut added = Self::default();
        for text in list.split(',').map(str::trim).filter(|text| !text.is_empty()) {
            let (advertised, reachable) = pair(text).map_err(|why| format!("{text:?}: {why}"))?;
            if added.find(&advertised).is_some_and(|earlier| *earlier != reachable) {
                return Err(format!("{advertised} has two pairs; keep one"));
            }
            Arc::make_mut(&mut added.0).push((advertised, reachable));
        }
        if !added.0.is_empty() {
            Arc::make_mut(&mut added.0).extend_from_slice(&self.0);
        }
        *self = added;
        Ok(())
    }

    /// Where a connection to `address` goes. Hosts are compared as text, and the result is not mapped again.
    pub fn reachable<'a>(&'a self, address: &'a Address) -> &'a Address {
        self.find(address).unwrap_or(address)
    }

    /// `url`, whose requests follow the pair for its host and port.
    pub fn apply(&self, mut url: Url) -> Url {
        if let Some(Address::Tcp { host, port }) =
            self.find(&Address::Tcp { host: url.host.clone(), port: url.port })
        {
            url.reachable = Some((host.clone(), *port));
        }
        url
    }

    /// `address` for messages, with the one that stands for it.
    pub fn describe(&self, address: &Address) -> String {
        match self.find(address) {
            Some(reachable) => format!("{address} (through {reachable})"),
            None => address.to_string(),
        }
    }

    fn find(&self, address: &Address) -> Option<&Address> {
        let pair = self.0.iter().find(|(advertised, _)| advertised.is_spelled_like(address));
        pair.map(|(_, reachable)| reachable)
    }
}

fn pair(text: &str) -> Result<(Address, Address), String> {
    let (advertised, reachable) = text.split_once('=').ok_or(EXPECTED)?;
    Ok((tcp_address(advertised.trim())?, tcp_address(reachable.trim())?))
}

/// Unlike a bootstrap address, it has no default port and no protocol.
fn tcp_address(text: &str) -> Result<Address, String> {
    let address = text.parse::<Address>().map_err(|error| format!("{}; {EXPECTED}", error.why))?;
    let Address::Tcp { host, .. } = &address else { return Err(EXPECTED.to_owned()) };
    let is_host = host.chars().all(|c| c.is_alphanumeric() || "-._:%".contains(c));
    if !is_host || address.to_string() != text {
        return Err(EXPECTED.to_owned());
    }
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(lists: &[&str], address: &str) -> String {
        let mut pairs = ConnectTo::default();
        lists.iter().for_each(|list| pairs.add(list).unwrap());
        pairs.describe(&address.parse().unwrap())
    }

    #[test]
    fn an_address_is_mapped_once_by_its_host_and_port() {
        let lists = ["a:1=b:2, b:2 = [::1]:3,"];
        assert_eq!(described(&lists, "a:1"), "a:1 (through b:2)");
        assert_eq!(described(&lists, "B:2"), "B:2 (through [::1]:3)");
        assert_eq!(described(&lists, "a:2"), "a:2");
    }

    #[test]
    fn a_later_list_adds_and_replaces_pairs_and_an_empty_one_removes_them() {
        assert_eq!(described(&["a:1=b:1", "c:1=d:1"], "a:1"), "a:1 (through b:1)");
        assert_eq!(described(&["a:1=b:1", "a:1=d:1"], "a:1"), "a:1 (through d:1)");
        assert_eq!(described(&["a:1=b:1", ""], "a:1"), "a:1");
    }

    #[test]
    fn malformed_pairs_are_refused() {
        for list in [
            "a:1",
            "a=b:1",
            "a:1=b",
            "a:1=7000",
            "a:1=",
            "=b:1",
            "a:1=b:PORT",
            "a:1=b:0",
            "a:1=b:1=c:1",
            "a:1=b:1 c:1=d:1",
            "a:1:b:2",
            "*:1=b:1",
            "SSL://a:1=b:1",
            "a:1=unix:/run/k",
            "a:1=b:1,a:1=c:1",
        ] {
            assert!(ConnectTo::default().add(list).is_err(), "{list}");
        }
    }
}
