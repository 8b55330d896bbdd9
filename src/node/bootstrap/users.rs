//! Bootstrap users (`klamm serve --user`): super users that authenticate with SCRAM. Missing ones are created, and
//! their credentials are written to client properties files.
//!
//! A password is the given one, else the one in the user's file, else a generated one. Nodes that share a certificate
//! authority derive the same passwords from it, so they need no coordination.

use std::path::Path;

use klamm_config::NODES;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use klamm_security::Secret;
use klamm_security::scram::{Credential, Hash, ITERATIONS, salted_password};
use klamm_server::RunningBroker;
use klamm_types::random;
use thiserror::Error;
use tracing::{info, warn};

use super::client_files::{ClientFiles, ClientFilesError, ClientLogin, ClientTls, Reached};
use crate::running::RunningNode;

#[derive(Debug, Clone)]
pub struct AskedUser {
    pub name: String,
    pub password: Option<Secret>,
}

#[derive(Debug)]
pub struct OwnUsers {
    users: Vec<OwnUser>,
    /// The inter-broker password. It is not stored in the metadata: each node derives it.
    password_of_nodes: Secret,
}

#[derive(Debug)]
struct OwnUser {
    login: ClientLogin,
    /// The password was given explicitly, so it replaces the stored credential.
    is_given: bool,
    /// The stored credential is for a different password.
    is_outdated: bool,
    files: ClientFiles,
}

#[derive(Debug, Error)]
#[error("cannot create user {user}: {why}")]
pub struct OwnUsersError {
    user: String,
    why: String,
}

impl OwnUsers {
    /// The users' files are in `folder`. `secret` is shared by the nodes of a cluster; a standalone node needs none.
    #[must_use]
    pub fn new(asked: Vec<AskedUser>, folder: &Path, secret: Option<Secret>) -> Self {
        let secret = secret
            .unwrap_or_else(|| Secret::new(random::bytes::<32>().map(|byte| format!("{byte:02x}")).concat()));
        let known: Vec<ClientLogin> = (asked.iter())
            .flat_map(|user| [ClientFiles::of(folder, None), ClientFiles::of(folder, Some(&user.name))])
            .filter_map(|files| files.login())
            .collect();
        let users = asked.into_iter().enumerate().map(|(place, AskedUser { name, password })| {
            let is_given = password.is_some();
            let in_file = || Some(known.iter().find(|login| login.user == name)?.password.clone());
            let password = password.or_else(in_file).unwrap_or_else(|| drawn(&secret, &name));
            let files = ClientFiles::of(folder, (place > 0).then_some(name.as_str()));
            OwnUser { login: ClientLogin { user: name, password }, is_given, is_outdated: false, files }
        });
        Self { users: users.collect(), password_of_nodes: drawn(&secret, NODES) }
    }

    #[must_use]
    pub fn password_of_nodes(&self) -> &Secret {
        &self.password_of_nodes
    }

    /// Creates or updates the users' SCRAM credentials.
    pub async fn add_to(&mut self, node: &RunningNode) -> Result<(), OwnUsersError> {
        let Some(core) = node.broker().map(RunningBroker::core) else { return Ok(()) };
        let mut has_changed = false;
        for user in &mut self.users {
            let image = core.image();
            let credential = |hash: Hash| image.scram_credential(hash.id(), &user.login.user);
            let ClientLogin { user: name, password } = &user.login;
            let fits = |hash: Hash| {
                credential(hash).is_some_and(|known| {
                    let iterations = u32::try_from(known.iterations).unwrap_or(0);
                    Credential::new(hash, password.reveal(), &known.salt, iterations).stored_key
                        == *known.stored_key
                })
            };
            let is_known = Hash::ALL.into_iter().any(|hash| credential(hash).is_some());
            // The mechanism that the files name.
            if fits(Hash::Sha512) {
                continue;
            }
            if is_known && !user.is_given && !fits(Hash::Sha256) {
                warn!(
                    "user {name} has a different password than the one in {}: write it there, or give the user a new \
                    one with \
                    'klamm users passwd {name}'",
                    user.files.java.display()
                );
                user.is_outdated = true;
                continue;
            }
            for hash in Hash::ALL {
                let request = upsertion(&user.login, hash);
                let answer = core.controller.alter_user_scram_credentials(request).await;
                let refused = answer.results.into_iter().find(|result| result.error_code != 0);
                if let Some(refused) = refused {
                    let code = ErrorCode::from_wire(refused.error_code);
                    let why =
                        refused.error_message.map_or_else(|| code.message().to_owned(), |it| it.to_string());
                    return Err(OwnUsersError { user: name.clone(), why });
                }
            }
            has_changed = true;
            info!("SCRAM credentials stored for user {name}");
        }
        if has_changed {
            core.partitions_made().await;
        }
        Ok(())
    }

    /// Writes the files of all users, and returns those of the first user whose password is valid.
    pub fn tell_clients(
        &self,
        reached: &Reached,
        tls: Option<&ClientTls>,
    ) -> Result<Option<ClientFiles>, ClientFilesError> {
        for OwnUser { login, files, .. } in &self.users {
            files.write(reached, tls, Some(login))?;
        }
        Ok(self.users.iter().find(|user| !user.is_outdated).map(|user| user.files.clone()))
    }
}

fn drawn(secret: &Secret, user: &str) -> Secret {
    secret.password_for(&format!("user {user}"))
}

/// One request per mechanism, because a request may name a user only once.
fn upsertion(login: &ClientLogin, hash: Hash) -> AlterUserScramCredentialsRequest {
    let (salt, rounds) = (random::bytes::<16>(), *ITERATIONS.start());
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
