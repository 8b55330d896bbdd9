//! The bootstrap target of a client: a list of brokers, or a log directory.

use std::fmt;
use std::sync::Arc;

use klamm_net::outgoing::{Address, Dial, InvalidAddress};

#[derive(Clone)]
pub enum Bootstrap {
    /// Any of these brokers.
    Addresses(Vec<Address>),
    /// Every connection is opened by this dialer, which reaches the embedded broker of a log directory.
    Dial(Arc<dyn Dial>),
}

impl Bootstrap {
    /// Parses `HOST:PORT,HOST:PORT,unix:PATH`. An empty list is an error.
    pub fn parse(list: &str) -> Result<Self, InvalidAddress> {
        let parts: Vec<&str> = list.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
        if parts.is_empty() {
            return Err(InvalidAddress { given: list.to_owned(), why: "it is empty" });
        }
        parts.into_iter().map(str::parse).collect::<Result<_, _>>().map(Self::Addresses)
    }
}

impl fmt::Debug for Bootstrap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Bootstrap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Addresses(addresses) => {
                for (index, address) in addresses.iter().enumerate() {
                    let comma = if index == 0 { "" } else { "," };
                    write!(f, "{comma}{address}")?;
                }
                Ok(())
            }
            Self::Dial(_) => f.write_str("the directory's broker"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_lists_parse_and_print() {
        let list = Bootstrap::parse("a:1, [::1]:2,,unix:/x").unwrap();
        assert_eq!(list.to_string(), "a:1,[::1]:2,unix:/x");
        assert!(Bootstrap::parse(" , ").is_err());
    }
}
