//! SCRAM users: DescribeUserScramCredentials and AlterUserScramCredentials.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use klamm_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use klamm_security::Secret;
use klamm_security::scram::{Hash, salted_password};
use klamm_types::random;

use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};

/// What brokers disclose of a credential.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub user: String,
    /// Kafka's number.
    pub mechanism: i8,
    pub iterations: i32,
}

impl Cluster {
    pub async fn describe_credentials(&self) -> Result<Vec<ScramCredential>, ClientError> {
        // An empty list means all users, as null does. Kafka 4.4 never responds if it has to deny a request with null.
        let request = DescribeUserScramCredentialsRequest { users: Some(Vec::new()), ..Default::default() };
        let response = self.any(&request).await?;
        // A cluster without users responds with RESOURCE_NOT_FOUND.
        if ErrorCode::from_wire(response.error_code) != ErrorCode::ResourceNotFound {
            BrokerError::check(
                response.error_code,
                || "users".to_owned(),
                response.error_message.as_deref(),
            )?;
        }
        let credentials = response.results.iter().flat_map(|result| {
            result.credential_infos.iter().map(|info| ScramCredential {
                user: result.user.to_string(),
                mechanism: info.mechanism,
                iterations: info.iterations,
            })
        });
        Ok(credentials.collect())
    }

    /// Sets one credential, because a request may name each user only once. The password is sent salted and hashed.
    pub async fn set_credential(
        &self,
        user: &str,
        hash: Hash,
        password: &Secret,
        iterations: u32,
    ) -> Result<(), ClientError> {
        let salt = random::bytes::<16>();
        let upsertions = vec![ScramCredentialUpsertion {
            name: user.into(),
            mechanism: hash.id(),
            iterations: iterations.cast_signed(),
            salt: salt.to_vec().into(),
            salted_password: salted_password(hash, password.reveal(), &salt, iterations).into(),
            ..Default::default()
        }];
        self.alter_credentials(AlterUserScramCredentialsRequest { upsertions, ..Default::default() }).await
    }

    pub async fn delete_credential(&self, user: &str, hash: Hash) -> Result<(), ClientError> {
        let deletions =
            vec![ScramCredentialDeletion { name: user.into(), mechanism: hash.id(), ..Default::default() }];
        self.alter_credentials(AlterUserScramCredentialsRequest { deletions, ..Default::default() }).await
    }

    async fn alter_credentials(&self, request: AlterUserScramCredentialsRequest) -> Result<(), ClientError> {
        let changed = self.change(&request).await?;
        for result in &changed.response.results {
            let about = || format!("user {}", result.user);
            let code = changed.code(result.error_code, ErrorCode::ResourceNotFound);
            BrokerError::check(code, about, result.error_message.as_deref())?;
        }
        Ok(())
    }
}
