//! What brokers decide, and by which entry. Their own code decides here too. Who is a super user, and whether a resource
//! without entries is open to everybody, stands in the configuration of the brokers, and not every cluster tells it.

use std::net::{IpAddr, Ipv4Addr};

use klamm_security::rights::acl::{ANY, ANYBODY, PatternFilter, Permission};
use klamm_security::rights::{AclFilter, AclIndex, Asker, Authorizer, Operation, Rule};

use super::ask::Entries;
use super::entry::Entry;
use super::words::{Resource, word};

/// Decides by entries, which must have all that could matter.
pub(super) struct Judge<'e> {
    entries: &'e Entries,
    index: AclIndex,
    /// What the brokers are configured with, as far as it is known.
    authorizer: Authorizer,
    /// Where the asker comes from. Without it only entries count that hold everywhere.
    host: Option<IpAddr>,
}

/// What was decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// `super.users` has them.
    SuperUser,
    By(Entry),
    /// The resource has no entries, and `allow.everyone.if.no.acl.found` leaves it open.
    Open,
    /// No entry says anything: it is denied, unless the resource has no entries and the brokers leave such ones open.
    Unsaid {
        has_entries: bool,
    },
}

impl<'e> Judge<'e> {
    pub(super) fn new(entries: &'e Entries, host: Option<IpAddr>) -> Self {
        let counts = |entry: &&Entry| host.is_some() || entry.host == ANY;
        let index = AclIndex::new(entries.iter().filter(counts).map(Entry::acl));
        Self { entries, index, authorizer: Authorizer::default(), host }
    }

    /// Decides by what the brokers are configured with, too.
    pub(super) fn with(self, authorizer: Authorizer) -> Self {
        Self { authorizer, ..self }
    }

    pub(super) fn decide(&self, who: &str, operation: Operation, resource: &Resource) -> Verdict {
        let host = self.host.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let asker = Asker { principal: who.to_owned(), host };
        let name = resource.example();
        match self.authorizer.decide(&self.index, &asker, operation, (resource.kind, &name)) {
            Rule::Entry(acl) => Verdict::By(Entry::from(&acl)),
            Rule::SuperUser => Verdict::SuperUser,
            // Without the asker's address some entries are not in the index, and the resource has them all the same.
            Rule::Default { allows } => match self.about(resource).next().is_some() {
                false if allows => Verdict::Open,
                has_entries => Verdict::Unsaid { has_entries },
            },
        }
    }

    /// Entries that would have a say if the asker came from the right address.
    pub(super) fn elsewhere(
        &self,
        who: &str,
        operation: Operation,
        resource: &Resource,
    ) -> impl Iterator<Item = &'e Entry> {
        let is_open = self.host.is_none();
        self.about(resource).filter(move |entry| {
            let names = entry.principal == who || entry.principal == ANYBODY;
            is_open && names && entry.host != ANY && entry.acl().covers(operation)
        })
    }

    fn about(&self, resource: &Resource) -> impl Iterator<Item = &'e Entry> + use<'e> {
        let (kind, name) = (resource.kind, resource.example());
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

impl Verdict {
    pub(super) fn allows(&self) -> bool {
        match self {
            Self::SuperUser | Self::Open => true,
            Self::By(entry) => entry.permission == Permission::Allow,
            Self::Unsaid { .. } => false,
        }
    }

    /// Why it is so.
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
                let [said, asked] = [entry.operation, operation].map(|operation| word(operation.name()));
                format!("{entry}; {said} implies {asked}")
            }
            Self::Unsaid { has_entries: true } => "no ACL allows it".to_owned(),
            Self::Unsaid { has_entries: false } => {
                "the resource has no ACL; allow.everyone.if.no.acl.found=true would allow it".to_owned()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::words::{Word, combine};
    use super::*;

    /// Reads `allow User:anna read topic:orders`, with a host where there is a fifth word.
    fn entry(line: &str) -> Entry {
        let words: Vec<&str> = line.split(' ').collect();
        let about: Vec<Word> = words[2..4].iter().map(|word| Word::definite(word).unwrap()).collect();
        let (resource, operation) = combine(&about).unwrap().remove(0);
        let permission = if words[0] == "deny" { Permission::Deny } else { Permission::Allow };
        let host = words.get(4).unwrap_or(&ANY).to_string();
        Entry { resource, principal: words[1].to_owned(), permission, operation, host }
    }

    /// What is decided for anna, and why.
    fn decide(entries: &[&str], host: Option<&str>, question: &str) -> (bool, String) {
        let entries: Entries = entries.iter().map(|line| entry(line)).collect();
        let judge = Judge::new(&entries, host.map(|host| host.parse().unwrap()));
        let asked = entry(&format!("allow User:anna {question}"));
        let verdict = judge.decide(&asked.principal, asked.operation, &asked.resource);
        (verdict.allows(), verdict.reason(asked.operation))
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
        assert!(!allowed && reason.contains("allow.everyone.if.no.acl.found"), "{reason}");
    }

    #[test]
    fn the_configuration_of_brokers_decides_where_it_is_known() {
        let entries: Entries =
            ["deny User:anna read topic:t", "allow User:bert read topic:u 10.0.0.1"].map(entry).into();
        let authorizer =
            Authorizer { super_users: ["User:anna".to_owned()].into(), allows_without_acl: true };
        let judge = Judge::new(&entries, None).with(authorizer);
        for (question, verdict) in [
            ("allow User:anna read topic:t", Verdict::SuperUser),
            ("allow User:bert read topic:new", Verdict::Open),
            ("allow User:bert read topic:t", Verdict::Unsaid { has_entries: true }),
            ("allow User:carl read topic:u", Verdict::Unsaid { has_entries: true }),
        ] {
            let asked = entry(question);
            assert_eq!(
                judge.decide(&asked.principal, asked.operation, &asked.resource),
                verdict,
                "{question}"
            );
        }
    }

    #[test]
    fn entries_for_some_addresses_count_for_whoever_comes_from_there() {
        let entries = ["allow User:anna read topic:t", "deny User:anna read topic:t 10.0.0.0/8"];
        assert!(decide(&entries, None, "read topic:t").0);
        assert!(decide(&entries, Some("11.0.0.1"), "read topic:t").0);
        assert!(!decide(&entries, Some("10.0.0.1"), "read topic:t").0);
        let entries: Entries = entries.map(entry).into();
        let asked = entry("allow User:anna read topic:t");
        let elsewhere = |host| {
            let judge = Judge::new(&entries, host);
            judge.elsewhere("User:anna", Operation::Read, &asked.resource).count()
        };
        assert_eq!((elsewhere(None), elsewhere(Some(IpAddr::V4(Ipv4Addr::LOCALHOST)))), (1, 0));
    }
}
