//! What a command says when a broker denies it something: who lacks which right, and the line that grants it.

use klamm_client::{ClientError, ClientOptions};
use klamm_protocol::ErrorCode;

/// The name that a broker gives to clients that neither log in nor show a certificate.
const ANONYMOUS: &str = "ANONYMOUS";

/// Whether a broker's code says that a right to a topic, a group or a transactional id is missing.
pub fn is_denial(code: Option<ErrorCode>) -> bool {
    use ErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed, TransactionalIdAuthorizationFailed};
    matches!(
        code,
        Some(TopicAuthorizationFailed | GroupAuthorizationFailed | TransactionalIdAuthorizationFailed)
    )
}

/// Says that the client with these options lacks `right` to `resource`, both in the words of `klamm acls allow`: `read`,
/// `topic:orders`.
pub fn not_authorized_message(options: &ClientOptions, right: &str, resource: &str) -> String {
    let who = match (&options.login, &options.tls) {
        (Some(login), _) => login.user(),
        (None, None) => Some(ANONYMOUS),
        // The broker derives the name from a certificate, by rules of its own.
        (None, Some(_)) => None,
    };
    let subject = who.map_or_else(|| "this client".to_owned(), |who| format!("user {who}"));
    format!(
        "{subject} is not authorized for operation '{right}' on {resource}; {}",
        grant(who, right, resource)
    )
}

/// `error`, or [`not_authorized_message`] with the broker's code where it is a denial.
pub fn explain(
    error: impl Into<ClientError>,
    options: &ClientOptions,
    right: &str,
    resource: &str,
) -> anyhow::Error {
    let error = error.into();
    match error.code() {
        code @ Some(denial) if is_denial(code) => {
            anyhow::anyhow!("{} ({})", not_authorized_message(options, right, resource), denial.name())
        }
        _ => error.into(),
    }
}

/// What gives the right. `WHO` stands for somebody who is not known by name here.
pub fn grant(who: Option<&str>, right: &str, resource: &str) -> String {
    // Others would need a shell's quotes.
    let is_plain = |who: &&str| who.chars().all(|it| it.is_alphanumeric() || "-_.@".contains(it));
    let who = who.filter(is_plain).unwrap_or("PRINCIPAL");
    format!("a user with permission to alter ACLs can run 'klamm acls allow {who} {right} {resource}'")
}
