//! DescribeUserScramCredentials (50), version 0: the users' SCRAM mechanisms and iteration counts. Credentials are
//! never returned.

use std::collections::{BTreeMap, BTreeSet};

use klamm_metadata::Image;
use klamm_net::Reply;
use klamm_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use klamm_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult,
};
use klamm_protocol::{DecodeError, ErrorCode};

use crate::request::call::{Call, code, text};

/// Describes the requested users, or all.
pub fn describe(image: &Image, call: &Call) -> Result<Reply, DecodeError> {
    let request: DescribeUserScramCredentialsRequest = call.decode()?;
    let mut known: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
    for record in image.scram_credentials() {
        let mechanism = record.mechanism;
        let iterations = record.iterations;
        let info = CredentialInfo { mechanism, iterations, ..CredentialInfo::default() };
        known.entry(&record.name).or_default().push(info);
    }
    let mut repeated = BTreeSet::new();
    let mut named = BTreeSet::new();
    for user in request.users.iter().flatten() {
        if !named.insert(user.name.as_str()) {
            repeated.insert(user.name.as_str());
        }
    }
    let requested = if named.is_empty() { known.keys().copied().collect() } else { named };
    let result = |user: &str| {
        let (error, message) = match known.get(user) {
            _ if repeated.contains(user) => (
                ErrorCode::DuplicateResource,
                "Cannot describe SCRAM credentials for the same user twice in a single request",
            ),
            None => {
                (ErrorCode::ResourceNotFound, "Attempt to describe a user credential that does not exist")
            }
            Some(infos) => {
                return DescribeUserScramCredentialsResult {
                    user: user.into(),
                    credential_infos: infos.clone(),
                    ..DescribeUserScramCredentialsResult::default()
                };
            }
        };
        DescribeUserScramCredentialsResult {
            user: user.into(),
            error_code: code(error),
            error_message: text(format!("{message}: {user}")),
            ..DescribeUserScramCredentialsResult::default()
        }
    };
    let results = requested.into_iter().map(result).collect();
    Ok(call.reply(&DescribeUserScramCredentialsResponse { results, ..Default::default() }))
}
