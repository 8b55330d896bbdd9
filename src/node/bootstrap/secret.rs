//! The secret from which the nodes of a cluster derive the same passwords: `cluster.secret`, beside `authority.pem`.
//!
//! Earlier versions derived the passwords from `authority.pem` itself. A cluster with such an authority goes on doing so until
//! it is given a secret, so that its nodes agree during a rolling upgrade. An authority that was created together with a
//! secret says so in its first line, and is never used for passwords.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use klamm_security::Secret;
use klamm_storage::disk::create_secret_file;
use klamm_types::random;
use thiserror::Error;
use tracing::warn;

pub(super) const FILE: &str = "cluster.secret";
/// The first line of an authority that has a secret.
pub(super) const AUTHORITY_HEAD: &str = "# Copy cluster.secret together with this file.\n";
const LENGTH_MIN: usize = 32;

#[derive(Debug, Error)]
pub enum SecretError {
    #[error("{}: {error}", .path.display())]
    File { path: PathBuf, error: io::Error },
    #[error(
        "{0} has fewer than {LENGTH_MIN} characters: write random ones with 'head -c 32 /dev/urandom | base64'"
    )]
    TooShort(String),
    #[error(
        "{0} is missing, so this node cannot authenticate to the others: copy it from the node that created authority.pem"
    )]
    Missing(String),
}

/// What generated passwords are derived from.
#[derive(Debug)]
pub struct PasswordSecrets(Secret);

impl PasswordSecrets {
    /// For a node that shares its passwords with no other.
    pub fn random() -> Self {
        Self(Secret::generate(random::bytes()))
    }

    /// Reads the secret in `dir`. `is_shared`: this node authenticates to others with a derived password.
    pub(super) fn read(dir: &Path, authority: &str, is_shared: bool) -> Result<Self, SecretError> {
        let path = dir.join(FILE);
        let secret = match fs::read_to_string(&path) {
            Ok(text) => without_white_space(&text),
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(SecretError::File { path, error });
            }
            _ if !is_shared => Secret::generate(random::bytes()),
            _ if authority.starts_with(AUTHORITY_HEAD.trim_end()) => {
                return Err(SecretError::Missing(path.display().to_string()));
            }
            _ => {
                warn!(
                    "the password between nodes is derived from authority.pem: to replace it, stop all nodes and give each \
                    the same {}, made with 'head -c 32 /dev/urandom | base64'",
                    path.display()
                );
                without_white_space(authority)
            }
        };
        if secret.reveal().len() < LENGTH_MIN {
            return Err(SecretError::TooShort(path.display().to_string()));
        }
        Ok(Self(secret))
    }

    pub(super) fn password(&self, user: &str) -> Secret {
        self.0.password_for(&format!("user {user}"))
    }
}

/// Creates the secret at `path`, unless there is one.
pub(super) fn create(path: &Path) -> io::Result<()> {
    create_secret_file(path, &format!("{}\n", Secret::generate(random::bytes()).reveal()))
}

/// A copy of a file may have different line endings.
fn without_white_space(text: &str) -> Secret {
    Secret::new(text.split_whitespace().collect::<String>())
}
