//! Compares the authorizer with a linear scan and with the decisions of Kafka's StandardAuthorizer.

use proptest::prelude::*;

use super::acl::{ANY, Acl, Operation, PatternType, Permission, ResourceType, WILDCARD_PRINCIPAL};
use super::hosts::Hosts;
use super::{AclIndex, Authorizer, Requester, Rule};

const NAMES: &[&str] = &["a", "ab", "abc", "abd", "b", "ba", "ab-", "é"];
const PRINCIPALS: &[&str] = &["User:anna", "User:bob", "Role:anna"];
const HOSTS: &[&str] = &[ANY, "10.0.0.1", "10.0.0.0/8", "::1", "a-host"];

fn authorizer(allows_without_acl: bool) -> Authorizer {
    Authorizer { super_users: ["User:root".to_owned()].into(), allows_without_acl }
}

fn one_of<T: Copy + std::fmt::Debug>(from: &'static [T]) -> impl Strategy<Value = T> {
    (0..from.len()).prop_map(|at| from[at])
}

fn acl() -> impl Strategy<Value = Acl<'static>> {
    let name = prop_oneof![6 => one_of(NAMES), 1 => Just(ANY)];
    let principal = prop_oneof![4 => one_of(PRINCIPALS), 1 => Just(WILDCARD_PRINCIPAL)];
    let operation = one_of(&[Operation::All, Operation::Read, Operation::Write, Operation::Describe]);
    let pattern = one_of(PatternType::EACH);
    (name, pattern, principal, one_of(HOSTS), operation, one_of(Permission::EACH)).prop_map(
        |(resource_name, pattern_type, principal, host, operation, permission)| Acl {
            resource_type: ResourceType::Topic,
            resource_name,
            pattern_type,
            principal,
            host,
            operation,
            permission,
        },
    )
}

/// A direct implementation of the rules that scans every ACL.
fn naive(
    acls: &[Acl<'_>],
    requester: &Requester,
    operation: Operation,
    name: &str,
    by_default: bool,
) -> bool {
    let holds = |acl: &&Acl<'_>| match acl.pattern_type {
        PatternType::Literal => acl.resource_name == name || acl.resource_name == ANY,
        PatternType::Prefixed => name.starts_with(acl.resource_name),
    };
    let of_name: Vec<&Acl<'_>> = acls.iter().filter(holds).collect();
    if of_name.is_empty() {
        return by_default;
    }
    let applies_to = |acl: &&&Acl<'_>| {
        (acl.principal == requester.principal || acl.principal == WILDCARD_PRINCIPAL)
            && Hosts::of(acl.host).has(requester.host)
    };
    let about: Vec<&&Acl<'_>> = of_name.iter().filter(applies_to).collect();
    let applies = |acl: &Acl<'_>, operations: &[Operation]| {
        acl.operation == Operation::All || operations.contains(&acl.operation)
    };
    if about.iter().any(|acl| acl.permission == Permission::Deny && applies(acl, &[operation])) {
        return false;
    }
    let enough = match operation {
        Operation::Describe => vec![Operation::Describe, Operation::Read, Operation::Write],
        other => vec![other],
    };
    about.iter().any(|acl| acl.permission == Permission::Allow && applies(acl, &enough))
}

proptest! {
    #[test]
    fn the_index_agrees_with_a_linear_scan(
        acls in prop::collection::vec(acl(), 0..12),
        by_default: bool,
        principal in one_of(PRINCIPALS),
        host in one_of(&["10.0.0.1", "10.9.9.9", "11.0.0.1", "::1"]),
    ) {
        let index = AclIndex::new(acls.iter().copied());
        let requester = Requester { principal: principal.to_owned(), host: host.parse().unwrap() };
        for operation in [Operation::Read, Operation::Write, Operation::Describe] {
            let mut may_some = naive(&acls, &requester, operation, "zz", by_default);
            for name in NAMES.iter().copied().chain(["abcd", "zz", "aa", "*x"]) {
                let rule = authorizer(by_default).authorize(&index, &requester, operation, (ResourceType::Topic, name));
                let expected = naive(&acls, &requester, operation, name, by_default);
                prop_assert_eq!(rule.allows(), expected, "{} {}: {}", operation, name, rule);
                may_some |= expected;
            }
            let may = authorizer(by_default).allows_any(&index, &requester, operation, ResourceType::Topic);
            // Implied operations do not count for `allows_any`.
            prop_assert!(may || !may_some || operation == Operation::Describe, "{}", operation);
        }
        for acl in &acls {
            prop_assert!(index.contains(acl));
            let other = Acl { operation: Operation::Alter, ..*acl };
            prop_assert!(!index.contains(&other));
        }
    }
}

/// `testdata/golden/rights.tsv`, which `tests/interop/drivers/Rights.java` has Kafka's StandardAuthorizer write.
#[test]
fn decisions_match_kafkas_standard_authorizer() {
    let mut acls: Vec<Acl<'static>> = Vec::new();
    let mut index = AclIndex::default();
    let mut by_default = false;
    let mut requested = 0;
    let operation = |name: &str| *Operation::EACH.iter().find(|known| known.name() == name).unwrap();
    let resource = |name: &str| *ResourceType::EACH.iter().find(|known| known.name() == name).unwrap();
    let table = include_str!("../../../testdata/golden/rights.tsv");
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        let requester = |principal: &str, host: &str| Requester {
            principal: principal.to_owned(),
            host: host.parse().unwrap(),
        };
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["cluster", default] => {
                acls.clear();
                by_default = default == "true";
            }
            ["acl", kind, resource_name, pattern, principal, host, done, permission] => {
                acls.push(Acl {
                    resource_type: resource(kind),
                    resource_name,
                    pattern_type: if pattern == "LITERAL" {
                        PatternType::Literal
                    } else {
                        PatternType::Prefixed
                    },
                    principal,
                    host,
                    operation: operation(done),
                    permission: if permission == "DENY" { Permission::Deny } else { Permission::Allow },
                });
                index = AclIndex::new(acls.iter().copied());
            }
            ["ask", principal, host, done, kind, name, response] => {
                let requester = requester(principal, host);
                let rule = authorizer(by_default).authorize(
                    &index,
                    &requester,
                    operation(done),
                    (resource(kind), name),
                );
                assert_eq!(rule.allows(), response == "ALLOWED", "{line}: {rule}\n{acls:#?}");
                requested += 1;
            }
            ["some", principal, host, done, kind, response] => {
                let requester = requester(principal, host);
                let may =
                    authorizer(by_default).allows_any(&index, &requester, operation(done), resource(kind));
                assert_eq!(may, response == "ALLOWED", "{line}\n{acls:#?}");
                requested += 1;
            }
            _ => panic!("{line}"),
        }
    }
    assert!(requested > 1_000, "{requested}");
}

#[test]
fn the_rule_that_decided_is_named_as_in_kafkas_audit_log() {
    let acl = Acl {
        resource_type: ResourceType::Topic,
        resource_name: "ord",
        pattern_type: PatternType::Prefixed,
        principal: "User:anna",
        host: ANY,
        operation: Operation::Write,
        permission: Permission::Allow,
    };
    let index = AclIndex::new([acl]);
    let authorize = |principal: &str, name| {
        let requester = Requester { principal: principal.to_owned(), host: "10.0.0.1".parse().unwrap() };
        let rule =
            authorizer(true).authorize(&index, &requester, Operation::Describe, (ResourceType::Topic, name));
        rule.to_string()
    };
    assert_eq!(
        authorize("User:anna", "orders"),
        "MatchingAcl(acl=StandardAcl[resourceType=TOPIC, resourceName=ord, patternType=PREFIXED, \
         principal=User:anna, host=*, operation=WRITE, permissionType=ALLOW])"
    );
    assert_eq!(authorize("User:bob", "orders"), "DefaultDeny");
    assert_eq!(authorize("User:bob", "bills"), "DefaultAllow");
    assert_eq!(authorize("User:root", "orders"), Rule::SuperUser.to_string());
}
