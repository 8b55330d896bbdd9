//! The settings of Google Cloud Storage, and workload identity federation, which `object_store` lacks.

use std::path::PathBuf;
use std::sync::Arc;

use hyper::Request;
use object_store::gcp::{GcpCredential, GoogleCloudStorage, GoogleCloudStorageBuilder, GoogleConfigKey};
use serde_json::{Value, json};

use super::connector::Connector;
use super::failure::Failure;
use super::renewal::{self, Issued, Lifetime, Source, no_credentials};
use super::settings::{Client, Setup, built, no_retries};
use crate::error::BucketError;

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

pub(super) fn connect(mut setup: Setup<'_>) -> Result<Client, BucketError> {
    use GoogleConfigKey::{ApplicationCredentials, BearerToken, ServiceAccount, ServiceAccountKey};
    setup.variables.alias("GOOGLE_BEARER_TOKEN", "GOOGLE_OAUTH_ACCESS_TOKEN");
    let variables = &setup.variables;
    variables.check_endpoints(&["GOOGLE_BASE_URL"])?;
    let settings = variables.settings::<GoogleConfigKey>("GOOGLE_");
    let setting = |key| settings.iter().find(|(it, _)| *it == key).map(|(_, value)| *value);
    let of_gcloud = variables.in_home(".config/gcloud/application_default_credentials.json");
    let file = setting(ApplicationCredentials).map(PathBuf::from).or(of_gcloud.filter(|path| path.exists()));
    let has_account = setting(ServiceAccount).or(setting(ServiceAccountKey)).is_some();
    let is_fixed = setting(BearerToken).is_some() || variables.is_true("GOOGLE_SKIP_SIGNATURE");
    setup.require(is_fixed || has_account || file.is_some())?;
    let connector = setup.connector(None, false);
    let builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&setup.address.bucket)
        // Objects are deleted one at a time, and batches need another API.
        .with_disable_bulk_delete(true)
        .with_retry(no_retries());
    let builder = settings.iter().fold(builder, |builder, (key, value)| builder.with_config(*key, *value));
    let build =
        |builder: GoogleCloudStorageBuilder, connector| built(builder.with_http_connector(connector).build());
    if is_fixed {
        return Ok(Client::new(build(builder, connector.clone())?, connector, None));
    }
    let source = match file.filter(|_| !has_account).map(|path| federation(&path)).transpose()?.flatten() {
        Some(account) => federated(account, connector.for_credentials(), &setup),
        None => renewal::of_library(&builder, &connector, build, GoogleCloudStorage::credentials)?,
    };
    let renewal = setup.renewal(source);
    let objects = build(builder.with_credentials(renewal.clone()), connector.clone())?;
    Ok(Client::new(objects, connector, Some(renewal)))
}

/// The content of a file of the type `external_account`. Other types are left to `object_store`.
fn federation(path: &std::path::Path) -> Result<Option<Value>, BucketError> {
    let account: Value = serde_json::from_slice(&std::fs::read(path).unwrap_or_default()).unwrap_or_default();
    let source = &account["credential_source"];
    let is_plain =
        (source["file"].is_string() || source["url"].is_string()) && source["environment_id"].is_null();
    match account["type"].as_str() {
        Some("external_account") if is_plain => Ok(Some(account)),
        None | Some("service_account" | "authorized_user") => Ok(None),
        Some(_) => Err(BucketError::Invalid(format!(
            "{}: klamm takes the credentials of a service account, a user, or a workload identity whose token is in a file or \
             at a URL; for others, set GOOGLE_OAUTH_ACCESS_TOKEN to what 'gcloud auth print-access-token' prints",
            path.display()
        ))),
    }
}

fn federated(account: Value, connector: Connector, setup: &Setup<'_>) -> Source<GcpCredential> {
    let (account, clock) = (Arc::new(account), Arc::clone(&setup.clock));
    Box::new(move |_| {
        let (account, connector, now_ms) = (Arc::clone(&account), connector.clone(), clock.now_ms());
        Box::pin(async move { exchange(&account, &connector, now_ms).await })
    })
}

/// Exchanges the platform's token for one of Google (RFC 8693), and that for a service account's if the file names one.
async fn exchange(
    account: &Value,
    connector: &Connector,
    now_ms: i64,
) -> Result<Issued<GcpCredential>, Failure> {
    let subject_token = subject_token(&account["credential_source"], connector).await?;
    let fields = [
        ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
        ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
        ("scope", SCOPE),
        ("audience", text(account, "audience")?),
        ("subject_token_type", text(account, "subject_token_type")?),
        ("subject_token", &subject_token),
    ];
    let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let request = Request::post(text(account, "token_url")?)
        .header("content-type", "application/x-www-form-urlencoded");
    let exchanged = connector.fetch_json(request, form).await?;
    let issued = |bearer: &str, lifetime| Issued {
        credential: Arc::new(GcpCredential { bearer: bearer.to_owned() }),
        lifetime,
    };
    let token = text(&exchanged, "access_token")?;
    let Some(url) = account["service_account_impersonation_url"].as_str() else {
        let expiry_ms =
            exchanged["expires_in"].as_i64().map(|it| now_ms.saturating_add(it.saturating_mul(1_000)));
        return Ok(issued(token, expiry_ms.map_or(Lifetime::Unlimited, Lifetime::Until)));
    };
    let request = Request::post(url).header("content-type", "application/json");
    let request = request.header("authorization", format!("Bearer {token}"));
    let generated = connector.fetch_json(request, json!({"scope": [SCOPE]}).to_string()).await?;
    Ok(issued(text(&generated, "accessToken")?, Lifetime::until(&generated["expireTime"])))
}

async fn subject_token(source: &Value, connector: &Connector) -> Result<String, Failure> {
    let bytes = match source["file"].as_str() {
        Some(path) => {
            std::fs::read(path).map_err(|error| no_credentials(format!("cannot read {path}: {error}")))?
        }
        None => {
            let headers = source["headers"].as_object().into_iter().flatten();
            let request = headers.fold(Request::get(text(source, "url")?), |request, (name, value)| {
                request.header(name, value.as_str().unwrap_or_default())
            });
            connector.fetch(request, String::new()).await?.into()
        }
    };
    match source["format"]["subject_token_field_name"].as_str() {
        Some(field) => Ok(text(&serde_json::from_slice(&bytes).unwrap_or_default(), field)?.to_owned()),
        None => Ok(String::from_utf8_lossy(&bytes).trim().to_owned()),
    }
}

fn text<'a>(json: &'a Value, field: &str) -> Result<&'a str, Failure> {
    let text = json[field].as_str().filter(|it| renewal::fits_header(it));
    text.ok_or_else(|| {
        no_credentials(format!("the file or a response of the workload identity lacks {field}"))
    })
}
