//! Messages for authorization failures: which principal lacks which permission, and the command that grants it.

pub use klamm_client::denial::{grant, is_denial, not_authorized_message};
use klamm_client::{ClientError, ClientOptions};

/// Replaces an authorization failure with a message that names the missing permission; passes other errors through.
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
