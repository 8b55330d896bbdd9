//! Bootstrap users (`klamm serve --user`): super users that authenticate with SCRAM. Missing ones are created, and
//! their credentials are written to client properties files.
//!
//! A password is the given one, else the one in the user's file, else a generated one. Nodes that share a secret
//! derive the same passwords from it, so they need no coordination.

use std::path::Path;

use klamm_client::files::{ClientEndpoints, ClientFiles, ClientFilesError, ClientLogin, ClientTls};
use klamm_config::NODE_USER;
use klamm_metadata::Image;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use klamm_security::Secret;
use klamm_security::scram::{Credential, Hash, ITERATIONS, salted_password};
use klamm_server::RunningBroker;
use klamm_storage::disk::replace_with_mode;
use klamm_types::{random, suggest};
use thiserror::Error;
use tracing::{info, warn};

use super::secret::PasswordSecrets;
use crate::running::RunningNode;

#[derive(Debug, Clone)]
pub struct BootstrapUser {
    pub name: String,
    pub password: Option<Secret>,
}

#[derive(Debug)]
pub struct BootstrapUsers {
    users: Vec<ResolvedUser>,
    /// The inter-broker password. It is not stored in the metadata: each node derives it.
    inter_broker_password: Secret,
}

#[derive(Debug)]
struct ResolvedUser {
    login: ClientLogin,
    /// The password was given explicitly, so it replaces the stored credential.
    is_given: bool,
    /// The stored credential is for a different password.
    is_outdated: bool,
    files: ClientFiles,
}

#[derive(Debug, Error)]
#[error("cannot create user {user}: {why}")]
pub struct BootstrapUserError {
    user: String,
    why: String,
}

impl BootstrapUsers {
    /// The users' files are written to `dir`. The passwords of those in `given_dir`, which may be read-only, come first.
    pub fn new(
        requested: Vec<BootstrapUser>,
        given_dir: &Path,
        dir: &Path,
        secrets: &PasswordSecrets,
    ) -> Self {
        let known: Vec<ClientLogin> = (requested.iter())
            .flat_map(|user| [(given_dir, user), (dir, user)])
            .flat_map(|(dir, user)| [ClientFiles::of(dir, None), ClientFiles::of(dir, Some(&user.name))])
            .filter_map(|files| files.login())
            .collect();
        let users = requested.into_iter().enumerate().map(|(position, BootstrapUser { name, password })| {
            let is_given = password.is_some();
            let in_file = || Some(known.iter().find(|login| login.user == name)?.password.clone());
            let password = password.or_else(in_file).unwrap_or_else(|| secrets.password(&name));
            let files = ClientFiles::of(dir, (position > 0).then_some(name.as_str()));
            ResolvedUser { login: ClientLogin { user: name, password }, is_given, is_outdated: false, files }
        });
        Self { users: users.collect(), inter_broker_password: secrets.password(NODE_USER) }
    }

    pub fn inter_broker_password(&self) -> &Secret {
        &self.inter_broker_password
    }

    /// Creates or updates the users' SCRAM credentials.
    pub async fn add_to(&mut self, node: &RunningNode) -> Result<(), BootstrapUserError> {
        let Some(core) = node.broker().map(RunningBroker::core) else { return Ok(()) };
        let mut has_changed = false;
        for user in &mut self.users {
            let image = core.image();
            let ClientLogin { user: name, password } = &user.login;
            let fits = |hash| fits(&image, hash, name, password);
            let is_known =
                Hash::ALL.into_iter().any(|hash| image.scram_credential(hash.id(), name).is_some());
            // The mechanism that the files name.
            if fits(Hash::Sha512) {
                continue;
            }
            if is_known && !user.is_given && !fits(Hash::Sha256) {
                warn!(
                    "user {name} has a different password than the one in {}: write it there, or give the \
                     user a new one with {}",
                    user.files.java.display(),
                    suggest!("users passwd {}", name)
                );
                user.is_outdated = true;
                continue;
            }
            for hash in Hash::ALL {
                let request = upsertion(&user.login, hash);
                let response = core.controller.alter_user_scram_credentials(request).await;
                let rejected = response.results.into_iter().find(|result| result.error_code != 0);
                if let Some(rejected) = rejected {
                    let code = ErrorCode::from_wire(rejected.error_code);
                    let why =
                        rejected.error_message.map_or_else(|| code.message().to_owned(), |it| it.to_string());
                    return Err(BootstrapUserError { user: name.clone(), why });
                }
            }
            has_changed = true;
            info!("SCRAM credentials stored for user {name}");
        }
        if has_changed {
            core.metadata_applied().await;
        }
        Ok(())
    }

    /// Writes the files of all users, and returns those of the first user whose password is valid.
    pub fn write_client_files(
        &self,
        endpoints: &ClientEndpoints,
        tls: Option<&ClientTls>,
    ) -> Result<Option<ClientFiles>, ClientFilesError> {
        for ResolvedUser { login, files, .. } in &self.users {
            files.write(endpoints, tls, Some((login, Hash::Sha512)), replace_with_mode)?;
        }
        Ok(self.users.iter().find(|user| !user.is_outdated).map(|user| user.files.clone()))
    }
}

/// Whether the stored credential is for this password.
fn fits(image: &Image, hash: Hash, user: &str, password: &Secret) -> bool {
    image.scram_credential(hash.id(), user).is_some_and(|known| {
        let iterations = u32::try_from(known.iterations).unwrap_or(0);
        Credential::new(hash, password.reveal(), &known.salt, iterations).stored_key == *known.stored_key
    })
}

/// One request per mechanism, because a request may name a user only once.
fn upsertion(login: &ClientLogin, hash: Hash) -> AlterUserScramCredentialsRequest {
    let salt = random::bytes::<16>();
    let rounds = *ITERATIONS.start();
    let upsertion = ScramCredentialUpsertion {
        name: login.user.as_str().into(),
        mechanism: hash.id(),
        iterations: i32::try_from(rounds).unwrap_or(i32::MAX),
        salt: salt.to_vec().into(),
        salted_password: salted_password(hash, login.password.reveal(), &salt, rounds).into(),
        ..Default::default()
    };
    AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() }
}
