//! AlterUserScramCredentials. The stored keys can verify a password but do not contain it.

use std::collections::BTreeMap;

use klamm_metadata::{METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use klamm_protocol::messages::alter_user_scram_credentials_response::{
    AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
};
use klamm_protocol::messages::remove_user_scram_credential_record::RemoveUserScramCredentialRecord;
use klamm_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::Operation;
use klamm_security::scram::{Credential, Hash, ITERATIONS};

use super::decision::{Context, Decision, check_text, decision_response};

/// The first `metadata.version` with SCRAM records: 3.5-IV2.
const LEVEL_SCRAM: i16 = 11;

/// The salt is sent in every authentication, so its size is limited.
const SALT_BYTES_MAX: usize = 1 << 10;

enum Change<'a> {
    Delete(&'a ScramCredentialDeletion),
    Upsert(&'a ScramCredentialUpsertion),
}

/// Each user succeeds or fails independently, and may appear only once.
pub(super) fn alter(
    context: &mut Context<'_>,
    request: &AlterUserScramCredentialsRequest,
) -> Decision<AlterUserScramCredentialsResponse> {
    let deletions = request.deletions.iter().map(|change| (&change.name, Change::Delete(change)));
    let upsertions = request.upsertions.iter().map(|change| (&change.name, Change::Upsert(change)));
    let mut by_user: BTreeMap<&Str, Vec<Change<'_>>> = BTreeMap::new();
    for (user, change) in deletions.chain(upsertions) {
        by_user.entry(user).or_default().push(change);
    }
    let allowed = context.authorization.cluster(Operation::Alter);
    let mut records = Vec::new();
    let mut results = Vec::with_capacity(by_user.len());
    for (user, changes) in by_user {
        let outcome = match (&allowed, &changes[..]) {
            (Err(denied), _) => Err(denied.clone().into()),
            (Ok(()), [change]) => decide(context, user, change),
            // As in Kafka, an invalid first change takes precedence.
            (Ok(()), changes) => decide(context, user, &changes[0]).and_then(|_| {
                let why = "A user credential cannot be altered twice in the same request";
                Err(ApiError::new(ErrorCode::DuplicateResource, why))
            }),
        };
        let mut result = AlterUserScramCredentialsResult { user: user.clone(), ..Default::default() };
        match outcome {
            Ok(record) => records.push(record),
            Err(rejection) => (result.error_code, result.error_message) = rejection.fields(),
        }
        results.push(result);
    }
    Decision { records, response: AlterUserScramCredentialsResponse { results, ..Default::default() } }
}

fn decide(context: &mut Context<'_>, user: &str, change: &Change<'_>) -> Result<MetadataRecord, ApiError> {
    if context.image().feature(METADATA_VERSION) < LEVEL_SCRAM {
        let why = "The current metadata.version does not support SCRAM";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, why));
    }
    let unacceptable = |why: &str| ApiError::new(ErrorCode::UnacceptableCredential, why);
    if user.is_empty() {
        return Err(unacceptable("Username must not be empty"));
    }
    let hash = |mechanism| {
        Hash::from_id(mechanism)
            .ok_or_else(|| ApiError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism"))
    };
    let record: MetadataRecord = match change {
        Change::Delete(deletion) => {
            hash(deletion.mechanism)?;
            if context.image().scram_credential(deletion.mechanism, user).is_none() {
                let why = "Attempt to delete a user credential that does not exist";
                return Err(ApiError::new(ErrorCode::ResourceNotFound, why));
            }
            let name = deletion.name.clone();
            let mechanism = deletion.mechanism;
            RemoveUserScramCredentialRecord { name, mechanism, ..Default::default() }.into()
        }
        Change::Upsert(upsertion) => {
            let hash = hash(upsertion.mechanism)?;
            let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
            if iterations < *ITERATIONS.start() {
                return Err(unacceptable("Too few iterations"));
            }
            if iterations > *ITERATIONS.end() {
                return Err(unacceptable("Too many iterations"));
            }
            check_text("The user name", user)?;
            if upsertion.salt.len() > SALT_BYTES_MAX || upsertion.salted_password.len() > SALT_BYTES_MAX {
                return Err(unacceptable("The salt or the salted password is too long"));
            }
            let salted = &upsertion.salted_password;
            let credential = Credential::of_salted(hash, salted, &upsertion.salt, iterations);
            UserScramCredentialRecord {
                name: upsertion.name.clone(),
                mechanism: upsertion.mechanism,
                salt: credential.salt.into(),
                stored_key: credential.stored_key.into(),
                server_key: credential.server_key.into(),
                iterations: upsertion.iterations,
                ..Default::default()
            }
            .into()
        }
    };
    context.apply(std::slice::from_ref(&record))?;
    Ok(record)
}

decision_response!(AlterUserScramCredentialsResponse, each of results);
