//! Messages for authorization failures: which principal lacks which permission, and the command that grants it.

use klamm_types::{Suggestion, suggest};

pub use crate::error::is_denial;
use crate::options::ClientOptions;

/// The principal name of clients that use neither SASL nor a client certificate.
const ANONYMOUS: &str = "ANONYMOUS";

/// Describes a missing permission. `right` and `resource` use the syntax of `klamm acls allow`: `read`, `topic:orders`.
pub fn not_authorized_message(options: &ClientOptions, right: &str, resource: &str) -> String {
    let who = match (&options.login, &options.tls) {
        (Some(login), _) => login.user(),
        (None, None) => Some(ANONYMOUS),
        // The broker derives the principal from the certificate, by its own mapping rules.
        (None, Some(_)) => None,
    };
    let subject = who.map_or_else(|| "this client".to_owned(), |who| format!("user {who}"));
    format!(
        "{subject} is not authorized for operation '{right}' on {resource}; {}",
        hint(&allow(who, right, resource).at(&options.target_flags))
    )
}

/// The hint that shows how to grant a permission. `PRINCIPAL` is a placeholder for an unknown name.
pub fn grant(who: Option<&str>, right: &str, resource: &str) -> String {
    hint(&allow(who, right, resource))
}

fn allow(who: Option<&str>, right: &str, resource: &str) -> Suggestion {
    // In other names, `klamm acls` may take a character for a separator.
    let is_plain = |who: &&str| who.chars().all(|it| it.is_alphanumeric() || "-_.@".contains(it));
    suggest!("acls allow {} {} {}", who.filter(is_plain).unwrap_or("PRINCIPAL"), right, resource)
}

fn hint(allow: &Suggestion) -> String {
    format!("a user with permission to alter ACLs can run {allow}")
}
