//! Evaluates ACLs with the brokers' own authorizer code, and identifies the deciding entry.
//!
//! `super.users` and `allow.everyone.if.no.acl.found` are broker settings, which not every cluster discloses.

use std::net::{IpAddr, Ipv4Addr};

use klamm_security::authorization::acl::{ANY, PatternFilter, Permission, WILDCARD_PRINCIPAL};
use klamm_security::authorization::{AclFilter, AclIndex, Authorizer, Operation, Requester, Rule};

use super::entry::Entry;
use super::requests::Entries;
use super::syntax::{Resource, word};

/// `entries` must include every entry that could apply.
pub(super) struct Evaluator<'e> {
    entries: &'e Entries,
    index: AclIndex,
    /// The brokers' authorizer configuration, as far as it is known.
    authorizer: Authorizer,
    /// The client address. Without it, only entries for all hosts are evaluated.
    host: Option<IpAddr>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Decision {
    /// The principal is in `super.users`.
    SuperUser,
    By(Entry),
    /// The resource has no entries, and `allow.everyone.if.no.acl.found` allows access.
    Open,
    /// No entry matches. Access is denied, unless the resource has no entries and the brokers allow that case.
    NoMatch {
        has_entries: bool,
    },
}

impl<'e> Evaluator<'e> {
    pub(super) fn new(entries: &'e Entries, host: Option<IpAddr>) -> Self {
        let counts = |entry: &&Entry| host.is_some() || entry.host == ANY;
        let index = AclIndex::new(entries.iter().filter(counts).map(Entry::acl));
        Self { entries, index, authorizer: Authorizer::default(), host }
    }

    /// Also applies the brokers' authorizer configuration.
    pub(super) fn with(self, authorizer: Authorizer) -> Self {
        Self { authorizer, ..self }
    }

    pub(super) fn decide(&self, who: &str, operation: Operation, resource: &Resource) -> Decision {
        let host = self.host.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let requester = Requester { principal: who.to_owned(), host };
        let name = resource.example();
        match self.authorizer.authorize(&self.index, &requester, operation, (resource.kind, &name)) {
            Rule::Entry(acl) => Decision::By(Entry::from(&acl)),
            Rule::SuperUser => Decision::SuperUser,
            // Without a client address, host-specific entries are not in the index, but the resource still has them.
            Rule::Default { allows } => match self.about(resource).next().is_some() {
                false if allows => Decision::Open,
                has_entries => Decision::NoMatch { has_entries },
            },
        }
    }

    /// The entries that would apply if the client connected from their host.
    pub(super) fn host_specific(
        &self,
        who: &str,
        operation: Operation,
        resource: &Resource,
    ) -> impl Iterator<Item = &'e Entry> {
        let is_open = self.host.is_none();
        self.about(resource).filter(move |entry| {
            let names = entry.principal == who || entry.principal == WILDCARD_PRINCIPAL;
            is_open && names && entry.host != ANY && entry.acl().covers(operation)
        })
    }

    fn about(&self, resource: &Resource) -> impl Iterator<Item = &'e Entry> + use<'e> {
        let kind = resource.kind;
        let name = resource.example();
        self.entries.iter().filter(move |entry| {
            let filter = AclFilter {
                resource_type: Some(kind),
                resource_name: Some(&name),
                pattern: PatternFilter::Matching,
                ..AclFilter::EVERY
            };
            filter.matches(&entry.acl())
        })
    }
}

impl Decision {
    pub(super) fn allows(&self) -> bool {
        match self {
            Self::SuperUser | Self::Open => true,
            Self::By(entry) => entry.permission == Permission::Allow,
            Self::NoMatch { .. } => false,
        }
    }

    pub(super) fn reason(&self, operation: Operation) -> String {
        match self {
            Self::SuperUser => "super user (super.users)".to_owned(),
            Self::Open => {
                "the resource has no ACL, and allow.everyone.if.no.acl.found=true allows it".to_owned()
            }
            Self::By(entry) if entry.operation == operation || entry.operation == Operation::All => {
                entry.to_string()
            }
            Self::By(entry) => {
                let [granted, requested] =
                    [entry.operation, operation].map(|operation| word(operation.name()));
                format!("{entry}; {granted} implies {requested}")
            }
            Self::NoMatch { has_entries: true } => "no ACL allows it".to_owned(),
            Self::NoMatch { has_entries: false } => "the resource has no ACL".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::syntax::{Term, combine};
    use super::*;

    /// Parses `allow User:anna read topic:orders`; an optional fifth word is the host.
    fn entry(line: &str) -> Entry {
        let terms: Vec<&str> = line.split(' ').collect();
        let about: Vec<Term> = terms[2..4].iter().map(|word| Term::parse_concrete(word).unwrap()).collect();
        let (resource, operation) = combine(&about).unwrap().remove(0);
        let permission = if terms[0] == "deny" { Permission::Deny } else { Permission::Allow };
        let host = terms.get(4).unwrap_or(&ANY).to_string();
        Entry { resource, principal: terms[1].to_owned(), permission, operation, host }
    }

    /// What is decided for anna, and why.
    fn decide(entries: &[&str], host: Option<&str>, question: &str) -> (bool, String) {
        let entries: Entries = entries.iter().map(|line| entry(line)).collect();
        let evaluator = Evaluator::new(&entries, host.map(|host| host.parse().unwrap()));
        let requested = entry(&format!("allow User:anna {question}"));
        let decision = evaluator.decide(&requested.principal, requested.operation, &requested.resource);
        (decision.allows(), decision.reason(requested.operation))
    }

    #[test]
    fn the_deciding_entry_is_the_reason() {
        let entries = [
            "allow User:anna read topic:orders-*",
            "allow User:* describe topic:*",
            "deny User:* all topic:orders-secret",
            "allow User:bert write topic:bills",
        ];
        for (question, allowed, reason) in [
            ("read topic:orders-1", true, "allow User:anna read topic:orders-*"),
            ("describe topic:orders-1", true, "allow User:anna read topic:orders-*; read implies describe"),
            ("describe topic:bills", true, "allow User:* describe topic:*"),
            ("read topic:orders-secret", false, "deny User:* all topic:orders-secret"),
            ("write topic:bills", false, "no ACL allows it"),
            ("read topic:orders-*", true, "allow User:anna read topic:orders-*"),
            ("read topic:*", false, "no ACL allows it"),
        ] {
            assert_eq!(decide(&entries, None, question), (allowed, reason.to_owned()), "{question}");
        }
        let (allowed, reason) = decide(&entries, None, "read group:g");
        assert!(!allowed && reason.contains("the resource has no ACL"), "{reason}");
    }

    #[test]
    fn the_authorizer_configuration_applies_if_known() {
        let entries: Entries =
            ["deny User:anna read topic:t", "allow User:bert read topic:u 10.0.0.1"].map(entry).into();
        let authorizer =
            Authorizer { super_users: ["User:anna".to_owned()].into(), allows_without_acl: true };
        let evaluator = Evaluator::new(&entries, None).with(authorizer);
        for (question, decision) in [
            ("allow User:anna read topic:t", Decision::SuperUser),
            ("allow User:bert read topic:new", Decision::Open),
            ("allow User:bert read topic:t", Decision::NoMatch { has_entries: true }),
            ("allow User:carl read topic:u", Decision::NoMatch { has_entries: true }),
        ] {
            let requested = entry(question);
            assert_eq!(
                evaluator.decide(&requested.principal, requested.operation, &requested.resource),
                decision,
                "{question}"
            );
        }
    }

    #[test]
    fn host_specific_entries_apply_only_to_that_host() {
        let entries = ["allow User:anna read topic:t", "deny User:anna read topic:t 10.0.0.0/8"];
        assert!(decide(&entries, None, "read topic:t").0);
        assert!(decide(&entries, Some("11.0.0.1"), "read topic:t").0);
        assert!(!decide(&entries, Some("10.0.0.1"), "read topic:t").0);
        let entries: Entries = entries.map(entry).into();
        let requested = entry("allow User:anna read topic:t");
        let host_specific = |host| {
            let evaluator = Evaluator::new(&entries, host);
            evaluator.host_specific("User:anna", Operation::Read, &requested.resource).count()
        };
        assert_eq!((host_specific(None), host_specific(Some(IpAddr::V4(Ipv4Addr::LOCALHOST)))), (1, 0));
    }
}
