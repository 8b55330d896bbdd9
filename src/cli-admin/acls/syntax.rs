//! The argument syntax of `klamm acls`: principal, operations and resources, as in `anna read topic:orders-*`.

use std::fmt;
use std::str::FromStr;

use Operation::{Create, Describe, Read, Write};
use klamm_cli_base::exit::usage;
use klamm_config::suggest;
use klamm_security::authorization::acl::{ANY, CLUSTER_NAME, PatternType};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_security::principal::USER;

/// For example `User:anna`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Principal(pub String);

/// One of Kafka's operations, or the set that a producer or a consumer needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Operation(Operation),
    Produce,
    Consume,
}

/// A literal or prefixed resource pattern.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Resource {
    pub kind: ResourceType,
    pub name: String,
    pub pattern: PatternType,
}

/// One argument after the principal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Term {
    Access(Vec<Access>),
    Resource(Resource),
    /// All resources of a type, `topic`.
    Kind(ResourceType),
    /// Unrecognized.
    Other,
}

impl FromStr for Principal {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, name) = text.split_once(':').unwrap_or((USER, text));
        if kind.is_empty() || name.is_empty() {
            return Err("a user name or TYPE:NAME is expected".to_owned());
        }
        if kind.eq_ignore_ascii_case(USER) {
            return Ok(Self(format!("{USER}:{name}")));
        }
        if ResourceType::EACH.iter().any(|known| kind == word(known.name())) {
            Err("a principal is expected, not a resource: the order is PRINCIPAL OPERATION RESOURCE"
                .to_owned())
        } else {
            Ok(Self(text.to_owned()))
        }
    }
}

/// The command-line spelling of one of Kafka's enum names.
pub(super) fn word(name: &str) -> String {
    name.to_lowercase().replace('_', "-")
}

/// Compares names ignoring case and separators: `describe-configs`, `DescribeConfigs`.
fn is_name(text: &str, name: &str) -> bool {
    let letters = |text: &str| text.replace(['-', '_'], "").to_lowercase();
    letters(text) == letters(name)
}

impl Access {
    fn read(text: &str) -> Option<Self> {
        match text {
            "produce" => Some(Self::Produce),
            "consume" => Some(Self::Consume),
            text => {
                let operation = Operation::EACH.iter().find(|known| is_name(text, known.name()));
                operation.copied().map(Self::Operation)
            }
        }
    }

    /// The operations on a resource of this type; empty if none applies.
    pub(super) fn operations(self, kind: ResourceType) -> Vec<Operation> {
        match (self, kind) {
            (Self::Operation(operation), kind) => {
                let exists = operation == Operation::All || kind.operations().contains(&operation);
                exists.then_some(operation).into_iter().collect()
            }
            (Self::Produce, ResourceType::Topic) => vec![Write, Describe, Create],
            (Self::Produce, ResourceType::TransactionalId) => vec![Write, Describe],
            (Self::Consume, ResourceType::Topic) => vec![Read, Describe],
            (Self::Consume, ResourceType::Group) => vec![Read],
            _ => Vec::new(),
        }
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operation(operation) => f.write_str(&word(operation.name())),
            Self::Produce => f.write_str("produce"),
            Self::Consume => f.write_str("consume"),
        }
    }
}

impl Term {
    /// Fails if the argument has a resource type with an invalid name.
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let (kind, name) = match text.split_once(':') {
            Some((kind, name)) => (kind, Some(name)),
            None => (text, None),
        };
        let kind = ResourceType::EACH.iter().copied().find(|known| is_name(kind, known.name()));
        match (kind, name) {
            (Some(ResourceType::Cluster), None) => {
                Resource::new(ResourceType::Cluster, CLUSTER_NAME).map(Self::Resource)
            }
            (Some(kind), Some(name)) => Resource::new(kind, name).map(Self::Resource),
            (Some(kind), None) => Ok(Self::Kind(kind)),
            (None, _) => {
                let accesses: Option<Vec<Access>> = text.split(',').map(Access::read).collect();
                Ok(accesses.map_or(Self::Other, Self::Access))
            }
        }
    }

    /// Like [`Self::read`], but accepts only operations and named resources.
    pub(super) fn parse_concrete(text: &str) -> Result<Self, String> {
        match Self::read(text)? {
            Self::Kind(kind) => {
                let kind = word(kind.name());
                Err(format!("missing {kind} name: {kind}:NAME is expected, or '{kind}:*' for all"))
            }
            Self::Other => Err(unknown(text)),
            word => Ok(word),
        }
    }
}

/// Pairs each operation with the resources that it applies to.
///
/// It is a usage error if there is no operation or no resource, or if one of them cannot be paired.
pub(super) fn combine(terms: &[Term]) -> anyhow::Result<Vec<(Resource, Operation)>> {
    let accesses: Vec<Access> = terms
        .iter()
        .flat_map(|word| if let Term::Access(accesses) = word { accesses.as_slice() } else { &[] })
        .copied()
        .collect();
    let resources: Vec<&Resource> = terms
        .iter()
        .filter_map(|word| if let Term::Resource(resource) = word { Some(resource) } else { None })
        .collect();
    if accesses.is_empty() {
        return Err(usage("specify an operation: 'read', 'write', 'describe' …"));
    }
    if resources.is_empty() {
        return Err(usage("specify a resource: 'topic:NAME', 'group:NAME', 'cluster' …"));
    }
    let not_applicable = |access: &Access, resource: &Resource| {
        let all: Vec<String> = resource.kind.operations().iter().map(|known| word(known.name())).collect();
        usage(format!("'{access}' does not apply to {resource}: its operations are {}", all.join(", ")))
    };
    for access in &accesses {
        if resources.iter().all(|resource| access.operations(resource.kind).is_empty()) {
            return Err(not_applicable(access, resources[0]));
        }
    }
    let mut found = Vec::new();
    for resource in resources {
        let operations: Vec<Operation> =
            accesses.iter().flat_map(|access| access.operations(resource.kind)).collect();
        if operations.is_empty() {
            return Err(not_applicable(&accesses[0], resource));
        }
        for pair in operations.into_iter().map(|operation| (resource.clone(), operation)) {
            if !found.contains(&pair) {
                found.push(pair);
            }
        }
    }
    Ok(found)
}

/// The error for an unrecognized argument, with the valid choices.
pub(super) fn unknown(text: &str) -> String {
    let operations = Operation::EACH.iter().map(|known| word(known.name()));
    let accesses: Vec<String> = operations.chain(["produce", "consume"].map(str::to_owned)).collect();
    let kinds: Vec<String> = ResourceType::EACH.iter().map(|known| word(known.name())).collect();
    let (typed, known) = match text.split_once(':') {
        Some((kind, _)) => (kind, &kinds),
        None => (text, &accesses),
    };
    let near = suggest(typed, known.iter().map(String::as_str));
    let near = near.map(|near| format!("did you mean {near}? ")).unwrap_or_default();
    format!(
        "{near}An operation is one of {}; a resource is TYPE:NAME, where TYPE is one of {}",
        accesses.join(", "),
        kinds.join(", ")
    )
}

impl Resource {
    /// `*` is the wildcard and `orders-*` a prefix. A trailing `\*` is a literal asterisk.
    fn new(kind: ResourceType, text: &str) -> Result<Self, String> {
        let of = |name: String, pattern| Self { kind, name, pattern };
        let resource = match text.strip_suffix('*') {
            None | Some("") => of(text.to_owned(), PatternType::Literal),
            Some(start) => {
                let name = start.trim_end_matches('\\');
                let slashes = start.len() - name.len();
                let name = format!("{name}{}", "\\".repeat(slashes / 2));
                match slashes % 2 {
                    0 => of(name, PatternType::Prefixed),
                    _ => of(format!("{name}*"), PatternType::Literal),
                }
            }
        };
        match kind {
            _ if text.is_empty() => Err(format!("missing name after '{}:'", word(kind.name()))),
            ResourceType::Cluster if text != CLUSTER_NAME => Err("'cluster' takes no name".to_owned()),
            // A user resource is named by its principal.
            ResourceType::User if text != ANY && !text.contains(':') => {
                Ok(Self { name: format!("{USER}:{}", resource.name), ..resource })
            }
            _ => Ok(resource),
        }
    }

    /// A resource name that this pattern matches and no more specific pattern does.
    pub(super) fn example(&self) -> String {
        match self.pattern {
            PatternType::Literal if self.name != ANY => self.name.clone(),
            PatternType::Literal => "\0".to_owned(),
            PatternType::Prefixed => format!("{}\0", self.name),
        }
    }
}

/// The command-line syntax.
impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind == ResourceType::Cluster && self.name == CLUSTER_NAME {
            return f.write_str("cluster");
        }
        let kind = word(self.kind.name());
        let (start, star) = match self.pattern {
            PatternType::Prefixed => (&*self.name, "*"),
            PatternType::Literal => match self.name.strip_suffix('*').filter(|start| !start.is_empty()) {
                Some(start) => (start, "\\*"),
                None => return write!(f, "{kind}:{}", self.name),
            },
        };
        let slashes = start.len() - start.trim_end_matches('\\').len();
        write!(f, "{kind}:{start}{}{star}", "\\".repeat(slashes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_a_user_unless_it_has_another_type() {
        for (typed, principal) in [
            ("anna", "User:anna"),
            ("user:anna", "User:anna"),
            ("User:CN=anna,O=x:y", "User:CN=anna,O=x:y"),
            ("*", "User:*"),
            ("Role:ops", "Role:ops"),
        ] {
            assert_eq!(typed.parse(), Ok(Principal(principal.to_owned())), "{typed}");
        }
        for bad in ["", "User:", ":anna", "topic:orders"] {
            assert!(bad.parse::<Principal>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn operations_accept_kafkas_spelling_and_ours() {
        for text in ["describe-configs", "DescribeConfigs", "DESCRIBE_CONFIGS"] {
            let expected = vec![Access::Operation(Operation::DescribeConfigs)];
            assert_eq!(Term::read(text), Ok(Term::Access(expected)), "{text}");
        }
        let both = Term::read("read,produce").unwrap();
        assert_eq!(both, Term::Access(vec![Access::Operation(Read), Access::Produce]));
        assert_eq!(Term::read("anna"), Ok(Term::Other));
        assert!(Term::parse_concrete("raed").unwrap_err().contains("did you mean read?"));
        assert!(Term::parse_concrete("topics:x").unwrap_err().contains("did you mean topic?"));
        assert!(Term::parse_concrete("topic").unwrap_err().contains("topic:NAME"));
    }

    #[test]
    fn an_operation_applies_only_to_some_resource_types() {
        use ResourceType::{Cluster, Group, Topic, TransactionalId};
        let operations = |access: Access, kind| access.operations(kind);
        assert_eq!(operations(Access::Consume, Topic), [Read, Describe]);
        assert_eq!(operations(Access::Consume, Group), [Read]);
        assert_eq!(operations(Access::Produce, TransactionalId), [Write, Describe]);
        assert_eq!(operations(Access::Produce, Group), []);
        assert_eq!(operations(Access::Operation(Write), Group), []);
        assert_eq!(operations(Access::Operation(Operation::All), Cluster), [Operation::All]);
    }

    #[test]
    fn each_operation_is_paired_with_the_resources_it_applies_to() {
        let all = |line: &str| {
            let terms: Vec<Term> = line.split(' ').map(|word| Term::parse_concrete(word).unwrap()).collect();
            let found = combine(&terms).map_err(|error| error.to_string())?;
            Ok::<_, String>(
                found.iter().map(|(to, what)| format!("{what} {to}")).collect::<Vec<_>>().join(", "),
            )
        };
        assert_eq!(all("read,write topic:t group:g").unwrap(), "READ topic:t, WRITE topic:t, READ group:g");
        assert_eq!(all("consume read topic:t").unwrap(), "READ topic:t, DESCRIBE topic:t");
        assert!(all("read,write group:g").unwrap_err().contains("'write' does not apply to group:g"));
        assert!(all("read topic:t cluster").unwrap_err().contains("'read' does not apply to cluster"));
        assert!(all("read").unwrap_err().contains("topic:NAME"));
        assert!(all("topic:t").unwrap_err().contains("'read'"));
    }

    #[test]
    fn a_resource_is_read_as_it_is_written() {
        use PatternType::{Literal, Prefixed};
        for (typed, name, pattern) in [
            ("topic:orders", "orders", Literal),
            ("topic:orders-*", "orders-", Prefixed),
            ("topic:*", "*", Literal),
            ("cluster", CLUSTER_NAME, Literal),
            ("group:a:b", "a:b", Literal),
            ("transactional-id:**", "*", Prefixed),
            (r"group:a\*", "a*", Literal),
            (r"group:a\\*", r"a\", Prefixed),
            (r"group:a\\\*", r"a\*", Literal),
            (r"group:a\", r"a\", Literal),
            ("user:User:anna", "User:anna", Literal),
        ] {
            let Ok(Term::Resource(resource)) = Term::read(typed) else { panic!("{typed}") };
            assert_eq!((&*resource.name, resource.pattern), (name, pattern), "{typed}");
            assert_eq!(resource.to_string(), typed);
        }
        assert_eq!(Term::read("user:an*"), Term::read("user:User:an*"));
        assert_eq!(Term::read("Transactional_Id:x"), Term::read("transactional-id:x"));
        for bad in ["topic:", "cluster:x"] {
            assert!(Term::read(bad).is_err(), "{bad}");
        }
    }
}
