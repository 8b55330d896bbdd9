//! What the error responses of object stores and credential services mean: their class, their cause and the remedy.
//!
//! The codes are from the error lists of S3, STS, Google's XML API, Azure Blob Storage, MinIO, Ceph and RFC 6749. An answer is
//! passing if one of their SDKs repeats the request.

use std::ops::RangeInclusive;

use Class::{Checksum, Conflict, Credentials, Missing, Passing, PassingAfterSuccess, Permanent, TooShort};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Responder {
    Store,
    CredentialService,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// The request is repeated.
    Passing,
    /// At first it points to a wrong setting, but after a success to an outage.
    PassingAfterSuccess,
    /// Like `PassingAfterSuccess` if the credentials can be renewed, and otherwise permanent.
    Credentials,
    /// An upload is repeated with a checksum. If it had one, this is permanent.
    Checksum,
    Permanent,
    /// The object does not exist.
    Missing,
    /// The object ends before the range that was asked for.
    TooShort,
    /// The condition of a write does not hold.
    Conflict,
}

/// The texts may have `{bucket}`, `{object}`, `{region}`, and `{keys}` for the variables with the credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer {
    pub class: Class,
    pub cause: &'static str,
    pub remedy: &'static str,
}

struct Row {
    /// `None` for both.
    responder: Option<Responder>,
    statuses: RangeInclusive<u16>,
    /// Separated by spaces. A final `*` stands for any text, and [`NO_CODE`] for a response without a code.
    codes: &'static str,
    answer: Answer,
}

const STORE: Option<Responder> = Some(Responder::Store);
const SERVICE: Option<Responder> = Some(Responder::CredentialService);
const ANY: RangeInclusive<u16> = 0..=u16::MAX;
const NO_CODE: &str = "-";

const fn row(
    responder: Option<Responder>,
    statuses: RangeInclusive<u16>,
    codes: &'static str,
    class: Class,
    cause: &'static str,
    remedy: &'static str,
) -> Row {
    Row { responder, statuses, codes, answer: Answer { class, cause, remedy } }
}

const BUSY: &str = "the service is busy";
const AWAY: &str = "the service is unavailable";
const NO_STORE: &str = "the response is not that of a store";
/// What passes by itself needs no remedy.
const WAIT: &str = "";

/// The first row that fits counts.
#[rustfmt::skip]
const ANSWERS: &[Row] = &[
    row(STORE, 404..=404, "NoSuchKey BlobNotFound PathNotFound", Missing, "{object} is missing", "put it back"),
    row(STORE, 416..=416, "InvalidRange", TooShort, "{object} is too short", "put it back"),
    row(STORE, ANY, "Lease*", Permanent, "another program has a lease on {object}", "break the lease"),
    row(STORE, 304..=304, "*", Conflict, "{object} exists", "run one writer"),
    row(STORE, 409..=409, "BlobAlreadyExists", Conflict, "{object} exists", "run one writer"),
    row(STORE, 412..=412, "*", Conflict, "{object} has changed", "run one writer"),

    row(STORE, 501..=501, "*", Permanent,
        "the store lacks a feature, probably conditional writes", "use another store"),
    row(STORE, 507..=507, "*", Passing, "the store is full", "free space there"),
    row(None, ANY,
        "SlowDown* Throttl* RequestThrottled* TooManyRequests* RequestLimitExceeded LimitExceededException \
         BandwidthLimitExceeded ProvisionedThroughputExceededException EC2ThrottledException KMS.Throttling* ServerBusy \
         slow_down",
        Passing, BUSY, WAIT),
    row(None, 429..=429, "*", Passing, BUSY, WAIT),
    row(None, 500..=599, "*", Passing, AWAY, WAIT),
    row(None, ANY,
        "InternalError ServiceUnavailable PriorRequestNotComplete TransactionInProgressException OperationTimedOut \
         AccountBeingCreated IDPCommunicationError* KMS.KMSInternalException KMS.DependencyTimeoutException \
         KMS.KeyUnavailableException temporarily_unavailable server_error internal_failure",
        Passing, AWAY, WAIT),
    row(None, ANY,
        "RequestTimeout* RequestError IncompleteBody ClientDisconnect* BadDigest XAmzContentSHA256Mismatch \
         XAmzContentChecksumMismatch Md5Mismatch Crc64Mismatch",
        Passing, "the request has not arrived whole", "check the network"),
    row(None, 408..=408, "*", Passing, "the request has not arrived in time", "check the network"),
    row(None, 499..=499, "*", Passing, "the request has not arrived in time", "check the network"),
    row(STORE, 404..=404, NO_CODE, Passing, NO_STORE, "check the endpoint and any proxy"),
    row(STORE, 416..=416, NO_CODE, Passing, NO_STORE, "check the endpoint and any proxy"),
    row(STORE, 302..=303, "*", PassingAfterSuccess, NO_STORE, "check the endpoint and any proxy"),
    row(SERVICE, 410..=410, "*", Passing, AWAY, WAIT),
    row(None, 407..=407, "*", Permanent,
        "the proxy needs a login", "give it in http_proxy, as in http://USER:PASSWORD@HOST:PORT"),

    row(SERVICE, ANY, "ExpiredToken* InvalidIdentityToken", PassingAfterSuccess,
        "the identity token is invalid or has expired", "check the program that renews its file"),
    row(SERVICE, ANY, "AccessDenied* IDPRejectedClaim", Permanent,
        "this identity may not assume the role", "check AWS_ROLE_ARN, the role's trust policy and AWS_WEB_IDENTITY_TOKEN_FILE"),
    row(SERVICE, ANY, "RegionDisabledException", Permanent, "STS is disabled in this region", "activate it"),
    row(SERVICE, 400..=403, "*", Permanent,
        "the credential service refuses the login", "check the client's ID, its secret or token, and its role"),
    row(SERVICE, ANY, "*", PassingAfterSuccess, "the response is not that of a credential service", "check its address"),

    row(STORE, ANY, "NoSuchBucket ContainerNotFound ContainerBeingDeleted", Permanent,
        "the store has no bucket {bucket}", "create it first"),
    row(STORE, ANY, "InvalidBucketName InvalidResourceName", Permanent, "{bucket} is no name of a bucket", "check the address"),
    row(STORE, ANY, "RequestTimeTooSkewed RequestExpired", Permanent,
        "the clock of this machine differs from that of the store", "set the clock"),
    // S3 also gives it while its DNS is being updated.
    row(STORE, 307..=307, "*", PassingAfterSuccess, "the bucket {bucket} is in another region", "set AWS_REGION={region}"),
    row(STORE, 301..=308, "*", Permanent, "the bucket {bucket} is in another region", "set AWS_REGION={region}"),
    row(STORE, ANY, "AuthorizationHeaderMalformed IllegalLocationConstraintException IncorrectEndpoint", Permanent,
        "the bucket {bucket} is in another region", "set AWS_REGION={region}"),
    row(STORE, ANY, "ExpiredToken* TokenRefreshRequired", Credentials,
        "the session token has expired", "renew it; a running process takes a new one from an AWS profile, but not from variables"),
    row(STORE, ANY,
        "InvalidAccessKeyId SignatureDoesNotMatch InvalidToken InvalidTokenId InvalidSecurity AuthenticationFailed \
         InvalidAuthenticationInfo",
        Credentials, "the credentials are wrong", "check {keys}"),
    row(STORE, 401..=401, "*", Credentials, "the credentials are wrong", "check {keys}"),
    row(STORE, ANY, "InvalidObjectState BlobArchived BlobBeingRehydrated RestoreAlreadyInProgress", Permanent,
        "{object} is archived", "restore it to a class that can be read, and let no lifecycle rule archive this prefix"),
    row(STORE, ANY, "BlobImmutable* RetentionPolicyNotMet ObjectUnderActiveHold ObjectLocked*", Permanent,
        "a retention policy or a hold forbids replacing or deleting {object}",
        "use a bucket that keeps earlier versions, and lock those"),
    row(STORE, ANY, "QuotaExceeded XMinioAdminBucketQuotaExceeded InsufficientCapacity", Permanent,
        "the bucket {bucket} is full", "raise its quota, or keep fewer records"),
    row(STORE, ANY, "KMS.*", Permanent,
        "the encryption key cannot be used", "check that it is enabled, and allow kms:GenerateDataKey and kms:Decrypt"),
    row(STORE, ANY, "KeyVault* BlobUsesCustomerSpecifiedEncryption ResourceIsEncryptedWithCustomerEncryptionKey", Permanent,
        "the encryption key of {object} cannot be used", "check that it exists, and that the storage account may use it"),
    row(STORE, ANY, "AuthorizationFailure AuthorizationSourceIPMismatch", Permanent,
        "access is denied", "check {keys}; also the account's firewall, and the addresses in a signature"),
    row(STORE, ANY, "KeyBasedAuthenticationNotPermitted", Permanent,
        "the account takes no keys", "log in with AZURE_TENANT_ID, AZURE_CLIENT_ID and a secret or a federated token"),
    row(STORE, ANY, "AccountRequiresHttps AuthorizationProtocolMismatch", Permanent,
        "the store takes only HTTPS", "use an endpoint with https://"),
    row(STORE, ANY, "UserProjectMissing", Permanent, "the bucket {bucket} bills the requester", "turn off Requester Pays"),
    row(STORE, ANY, "InvalidBucketState InvalidBlobType BlobOperationNotSupported FeatureVersionMismatch", Permanent,
        "the state or the type of the bucket does not allow the request for {object}", "use an ordinary bucket and a new prefix"),
    row(STORE, 413..=413, "*", Permanent, "{object} is too large for the store or a proxy", "raise the limit on a request's body"),
    row(STORE, ANY,
        "AccountProblem AllAccessDisabled NotSignedUp InvalidPayer AccountIsDisabled ContainerDisabled UserSuspended \
         UserProjectAccountProblem",
        Permanent, "the account or the bucket {bucket} is disabled", "check its state and its billing with the provider"),
    row(STORE, 400..=400, "InvalidRequest MissingContentMD5", Checksum,
        "the store does not take the request for {object}", "check the bucket's rules for encryption and checksums"),
    row(STORE, 403..=404, "ResourceNotFound", Permanent,
        "the bucket {bucket} does not exist or is not public", "check {keys}"),
    row(STORE, 403..=403, "*", Permanent, "access is denied", "check {keys}, and their permissions on the bucket {bucket}"),
    row(STORE, 409..=409, "*", Passing, "another request for {object} is in progress", WAIT),
];

impl Row {
    fn has_code(&self, code: &str) -> bool {
        let code = if code.is_empty() { NO_CODE } else { code };
        self.codes
            .split_whitespace()
            .any(|it| it.strip_suffix('*').map_or(it == code, |start| code.starts_with(start)))
    }
}

impl Answer {
    const OTHER: Self = Self {
        class: Permanent,
        cause: "the store refuses the request for {object}",
        remedy: "look this code up in its documentation",
    };

    /// For a `status` that is no success. `code` is empty if the response has none.
    pub fn of(responder: Responder, status: u16, code: &str) -> Self {
        let fits = |row: &&Row| {
            row.responder.is_none_or(|it| it == responder)
                && row.statuses.contains(&status)
                && row.has_code(code)
        };
        ANSWERS.iter().find(fits).map_or(Self::OTHER, |row| row.answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_row_is_hidden_by_an_earlier_one() {
        for row in ANSWERS {
            let status = if row.statuses == ANY { 418 } else { *row.statuses.start() };
            for code in row.codes.split_whitespace().map(|it| it.replace(NO_CODE, "").replace('*', "X")) {
                let responder = row.responder.unwrap_or(Responder::Store);
                assert_eq!(Answer::of(responder, status, &code), row.answer, "{status} {code}");
            }
        }
    }

    #[test]
    fn only_a_stores_own_code_says_that_an_object_is_missing() {
        let class = |responder, code| Answer::of(responder, 404, code).class;
        assert_eq!(class(Responder::Store, "NoSuchKey"), Missing);
        assert_eq!(class(Responder::Store, ""), Passing);
        assert_eq!(class(Responder::Store, "NoSuchThing"), Permanent);
        assert_eq!(class(Responder::CredentialService, "NoSuchKey"), PassingAfterSuccess);
    }
}
