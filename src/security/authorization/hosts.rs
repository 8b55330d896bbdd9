//! The host of an ACL, parsed once.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use thiserror::Error;

use super::acl::ANY;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hosts {
    Every,
    /// An address and a prefix length.
    Range(IpAddr, u32),
    /// Not an address. Kafka stores such ACLs, and they match no client.
    Invalid,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0:?} is not a valid CIDR range, such as 10.0.0.0/8 or 2001:db8::/32")]
pub struct InvalidRange(String);

/// Validates the host of a new ACL if it is a CIDR range.
pub fn check_range(host: &str) -> Result<(), InvalidRange> {
    if host.contains('/') && Hosts::of(host) == Hosts::Invalid {
        Err(InvalidRange(host.to_owned()))
    } else {
        Ok(())
    }
}

impl Hosts {
    pub(crate) fn of(text: &str) -> Self {
        if text == ANY {
            return Self::Every;
        }
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let Ok(address) = address.parse::<IpAddr>() else { return Self::Invalid };
        let most = if address.is_ipv4() { Ipv4Addr::BITS } else { Ipv6Addr::BITS };
        match bits.map(str::parse) {
            None => Self::Range(address, most),
            Some(Ok(bits)) if bits <= most => Self::Range(address, bits),
            Some(_) => Self::Invalid,
        }
    }

    pub(crate) fn has(self, host: IpAddr) -> bool {
        let shared = |differs: u128, unused: u32| differs.checked_shr(unused).unwrap_or(0) == 0;
        match (self, host) {
            (Self::Every, _) => true,
            (Self::Range(IpAddr::V4(net), bits), IpAddr::V4(host)) => {
                shared((net.to_bits() ^ host.to_bits()).into(), Ipv4Addr::BITS - bits)
            }
            (Self::Range(IpAddr::V6(net), bits), IpAddr::V6(host)) => {
                shared(net.to_bits() ^ host.to_bits(), Ipv6Addr::BITS - bits)
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(hosts: &str, host: &str) -> bool {
        Hosts::of(hosts).has(host.parse().unwrap())
    }

    #[test]
    fn a_host_is_an_address_a_range_or_any() {
        assert!(has("*", "10.1.2.3") && has("*", "::1"));
        assert!(has("10.1.2.3", "10.1.2.3") && !has("10.1.2.3", "10.1.2.4"));
        assert!(has("10.1.2.3/8", "10.255.0.1") && !has("10.0.0.0/8", "11.0.0.1"));
        assert!(has("10.0.0.0/32", "10.0.0.0") && !has("10.0.0.0/32", "10.0.0.1"));
        assert!(has("0.0.0.0/0", "1.2.3.4") && !has("0.0.0.0/0", "::1"));
        assert!(has("::/0", "fe80::1") && !has("::/0", "1.2.3.4"));
        assert!(has("2001:db8::/33", "2001:db8:7fff::1") && !has("2001:db8::/33", "2001:db8:8000::1"));
        assert!(has("0:0:0:0:0:0:0:1", "::1"), "as Java writes addresses");
        assert!(!has("localhost", "127.0.0.1") && !has("10.*", "10.1.1.1"));
    }

    #[test]
    fn an_invalid_cidr_range_is_rejected() {
        for good in ["*", "10.0.0.0/8", "10.0.0.0/0", "::1/128", "10.0.0.1", "a-name"] {
            assert_eq!(check_range(good), Ok(()), "{good}");
        }
        for bad in
            ["10.0.0.0/33", "10.0.0.0/", "10.0.0/8", "::/129", "/8", "a/8", "10.0.0.0/8/8", "10.0.0.0/-1"]
        {
            assert!(check_range(bad).is_err(), "{bad}");
        }
    }
}
