//! Turns an authorization failure into an error that names the missing permission.

use klamm_client::denial::{is_denial, not_authorized_message};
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
