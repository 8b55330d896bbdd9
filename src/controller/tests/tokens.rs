//! Creating, renewing and expiring delegation tokens.

use klamm_config::STANDARD_AUTHORIZER;
use klamm_metadata::Origin;
use klamm_metadata::authorization::authorizer_of;
use klamm_protocol::ApiKey;
use klamm_protocol::messages::create_delegation_token_request::{
    CreatableRenewers, CreateDelegationTokenRequest,
};
use klamm_protocol::messages::create_delegation_token_response::CreateDelegationTokenResponse;
use klamm_protocol::messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use klamm_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use klamm_security::Principal;

use super::*;
use crate::tokens::{self, Requester};

const NOW: i64 = 1_700_000_000_000;
const DAY: i64 = 86_400_000;

fn with(level: i16, settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::at_level(level, true);
    let flags = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let (config, _) = BrokerConfig::load(Layers { node: Some(100), flags, ..Layers::default() }).unwrap();
    cluster.config = Arc::new(config);
    cluster
}

fn signing() -> Cluster {
    with(33, &[("delegation.token.secret.key", "sesame")])
}

fn renewers(names: &[&str]) -> CreateDelegationTokenRequest {
    let renewer = |name: &&str| CreatableRenewers {
        principal_type: "User".into(),
        principal_name: (*name).into(),
        ..Default::default()
    };
    CreateDelegationTokenRequest { renewers: names.iter().map(renewer).collect(), ..Default::default() }
}

fn of(kind: &str, name: &str) -> CreateDelegationTokenRequest {
    CreateDelegationTokenRequest {
        owner_principal_type: Some(kind.into()),
        owner_principal_name: Some(name.into()),
        ..Default::default()
    }
}

impl Cluster {
    fn make(
        &mut self,
        principal: &Principal,
        request: &CreateDelegationTokenRequest,
    ) -> CreateDelegationTokenResponse {
        self.decide(|context| tokens::create(context, request, Requester { principal, now_ms: NOW }))
    }

    /// The error code, and the expiry time relative to [`NOW`].
    fn renew(&mut self, user: &str, now_ms: i64, hmac: &[u8], renew_period_ms: i64) -> (ErrorCode, i64) {
        let request =
            RenewDelegationTokenRequest { hmac: hmac.to_vec().into(), renew_period_ms, ..Default::default() };
        let principal = &Principal::user(user);
        let response =
            self.decide(|context| tokens::renew(context, &request, Requester { principal, now_ms }));
        (ErrorCode::from_wire(response.error_code), response.expiry_timestamp_ms - NOW)
    }

    fn expire(
        &mut self,
        user: &str,
        now_ms: i64,
        hmac: &[u8],
        expiry_time_period_ms: i64,
    ) -> (ErrorCode, i64) {
        let hmac = hmac.to_vec().into();
        let request = ExpireDelegationTokenRequest { hmac, expiry_time_period_ms, ..Default::default() };
        let principal = &Principal::user(user);
        let response =
            self.decide(|context| tokens::expire(context, &request, Requester { principal, now_ms }));
        (ErrorCode::from_wire(response.error_code), response.expiry_timestamp_ms)
    }
}

#[test]
fn a_token_is_good_for_a_day_at_a_time_and_a_week_in_all() {
    let mut cluster = signing();
    let made = cluster.make(&Principal::user("anna"), &renewers(&["bert"]));
    assert_eq!((made.error_code, made.issue_timestamp_ms), (0, NOW));
    assert_eq!((made.expiry_timestamp_ms, made.max_timestamp_ms), (NOW + DAY, NOW + 7 * DAY));
    assert_eq!((&*made.principal_name, &*made.token_requester_principal_name), ("anna", "anna"));
    let hmac = &made.hmac[..];
    assert_eq!(cluster.renew("bert", NOW + DAY, hmac, -1), (ErrorCode::None, 2 * DAY));
    assert_eq!(cluster.renew("anna", NOW + DAY, hmac, 3_600_000), (ErrorCode::None, DAY + 3_600_000));
    assert_eq!(cluster.renew("anna", NOW + DAY, hmac, i64::MAX), (ErrorCode::None, 2 * DAY));
    for day in 2..=6 {
        assert_eq!(cluster.renew("anna", NOW + day * DAY, hmac, 0).0, ErrorCode::None);
    }
    assert_eq!(cluster.renew("anna", NOW + 7 * DAY - 1, hmac, 0), (ErrorCode::None, 7 * DAY));
    assert_eq!(cluster.renew("anna", NOW + 7 * DAY + 1, hmac, 0).0, ErrorCode::DelegationTokenExpired);

    let short = CreateDelegationTokenRequest { max_lifetime_ms: 5_000, ..Default::default() };
    let made = cluster.make(&Principal::user("anna"), &short);
    assert_eq!((made.expiry_timestamp_ms, made.max_timestamp_ms), (NOW + 5_000, NOW + 5_000));
}

#[test]
fn owner_and_renewers_end_a_token_now_or_later_and_others_do_not() {
    let mut cluster = signing();
    let made = cluster.make(&Principal::user("anna"), &renewers(&["bert"]));
    let hmac = &made.hmac[..];
    assert_eq!(cluster.renew("carl", NOW, hmac, -1).0, ErrorCode::DelegationTokenOwnerMismatch);
    assert_eq!(cluster.expire("carl", NOW, hmac, -1).0, ErrorCode::DelegationTokenOwnerMismatch);
    assert_eq!(cluster.renew("anna", NOW, b"another", -1).0, ErrorCode::DelegationTokenNotFound);
    assert_eq!(cluster.expire("bert", NOW, hmac, 1_000), (ErrorCode::None, NOW + 1_000));
    assert_eq!(cluster.expire("anna", NOW + 1_001, hmac, 1_000).0, ErrorCode::DelegationTokenExpired);
    assert_eq!(
        cluster.expire("anna", NOW + 1_001, hmac, -1),
        (ErrorCode::None, -1),
        "one that has expired, too"
    );
    assert_eq!(cluster.expire("anna", NOW, hmac, -1).0, ErrorCode::DelegationTokenNotFound);
    assert!(cluster.image.delegation_tokens().is_empty());
}

#[test]
fn expired_tokens_are_removed_and_others_stay() {
    let mut cluster = signing();
    let anna = &Principal::user("anna");
    let short = CreateDelegationTokenRequest { max_lifetime_ms: 5_000, ..Default::default() };
    cluster.make(anna, &short);
    let long = cluster.make(anna, &renewers(&[]));
    cluster.decide(|context| tokens::remove_expired(context, NOW + 5_000));
    assert_eq!(cluster.image.delegation_tokens().len(), 2);
    cluster.decide(|context| tokens::remove_expired(context, NOW + 5_001));
    let left: Vec<_> = cluster.image.delegation_tokens().keys().collect();
    assert_eq!(left, [&*long.token_id]);
}

#[test]
fn tokens_are_rejected_with_kafkas_codes() {
    let anna = Principal::user("anna");
    let by_token = Principal { by_token: true, ..anna.clone() };
    let group = |name: &str| CreatableRenewers {
        principal_type: "Group".into(),
        principal_name: name.into(),
        ..Default::default()
    };
    let of_group = CreateDelegationTokenRequest { renewers: vec![group("g")], ..Default::default() };
    let itself = renewers(&[]);
    for (mut cluster, who, request, code) in [
        (signing(), Principal::anonymous(), &itself, ErrorCode::DelegationTokenRequestNotAllowed),
        (signing(), by_token, &itself, ErrorCode::DelegationTokenRequestNotAllowed),
        (signing(), anna.clone(), &of_group, ErrorCode::InvalidPrincipalType),
        (signing(), anna.clone(), &of("Group", "g"), ErrorCode::InvalidPrincipalType),
        (with(33, &[]), anna.clone(), &itself, ErrorCode::DelegationTokenAuthDisabled),
        (
            with(33, &[("delegation.token.secret.key", "")]),
            anna.clone(),
            &itself,
            ErrorCode::DelegationTokenAuthDisabled,
        ),
        (
            with(13, &[("delegation.token.secret.key", "sesame")]),
            anna,
            &itself,
            ErrorCode::UnsupportedVersion,
        ),
    ] {
        let response = cluster.make(&who, request);
        assert_eq!(ErrorCode::from_wire(response.error_code), code);
        assert!(response.hmac.is_empty() && cluster.image.delegation_tokens().is_empty());
    }
}

#[test]
fn creating_a_token_for_another_user_requires_permission() {
    let mut cluster = with(
        33,
        &[
            ("delegation.token.secret.key", "sesame"),
            ("authorizer.class.name", STANDARD_AUTHORIZER),
            ("super.users", "User:root"),
        ],
    );
    let authorizer = authorizer_of(cluster.config.authorizer.as_ref().unwrap());
    for (user, code) in [("root", ErrorCode::None), ("anna", ErrorCode::DelegationTokenAuthorizationFailed)] {
        let origin = Origin {
            principal: Arc::new(Principal::user(user)),
            host: Origin::LOCALHOST,
            api: ApiKey::CreateDelegationToken,
        };
        cluster.authorization = Authorization::new(&authorizer, cluster.image.acls().index(), &origin);
        let response = cluster.make(&Principal::user(user), &of("User", "bert"));
        assert_eq!(ErrorCode::from_wire(response.error_code), code);
        assert_eq!((&*response.principal_name, &*response.token_requester_principal_name), ("bert", user));
        assert_eq!(cluster.make(&Principal::user(user), &of("User", user)).error_code, 0, "for itself");
    }
}

#[test]
fn a_token_that_could_not_be_written_is_not_returned() {
    let mut made = signing().make(&Principal::user("anna"), &renewers(&[]));
    assert!(!made.hmac.is_empty() && !made.token_id.is_empty());
    made.reject(&ErrorCode::NotController.into());
    assert_eq!(made.codes(), [ErrorCode::NotController.code()]);
    assert!(made.hmac.is_empty() && made.token_id.is_empty());
}
