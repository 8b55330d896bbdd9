//! Finds the endpoint and the credentials of a bucket in the variables of its cloud.
//!
//! `object_store` asks the instance metadata service when it has no credentials, so their absence is an error here.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use klamm_types::Clock;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ObjectStore, RetryConfig};

use super::aws::Profile;
use super::connector::Connector;
use super::status::key_variables;
use crate::address::{Address, Cloud};
use crate::error::BucketError;

const INSTANCE_ROLE: &str = "KLAMM_INSTANCE_ROLE";

/// The environment. An empty variable counts as unset.
#[derive(Clone)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn of_process() -> Self {
        let all = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        // A file of variables or a mounted secret often leaves a line break at the end.
        let trimmed = all.map(|(name, value)| (name, value.trim().to_owned()));
        Self(trimmed.filter(|(_, value)| !value.is_empty()).collect())
    }

    /// `object_store` panics at a value that a header cannot have. A key in JSON is no header.
    fn check_characters(&self, prefix: &str) -> Result<(), BucketError> {
        let is_invalid = |value: &str| value.contains(char::is_control) && !value.starts_with('{');
        match self.0.iter().find(|(name, value)| name.starts_with(prefix) && is_invalid(value)) {
            Some((name, _)) => {
                Err(BucketError::Invalid(format!("{name} has a line break or another control character")))
            }
            None => Ok(()),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn in_home(&self, path: &str) -> Option<PathBuf> {
        Some(PathBuf::from(self.get("HOME")?).join(path))
    }

    fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| ["true", "1", "yes", "on"].contains(&value.to_lowercase().as_str()))
    }

    /// Sets `name`, unless it is set.
    fn or(&mut self, name: &str, value: Option<String>) {
        if let Some(value) = value {
            self.0.entry(name.to_owned()).or_insert(value);
        }
    }

    /// Sets `name` from another variable, unless it is set.
    fn alias(&mut self, name: &str, other: &str) {
        self.or(name, self.get(other).map(str::to_owned));
    }

    /// Those that are settings of `object_store`.
    fn settings<K: FromStr>(&self, prefix: &str) -> Vec<(K, &str)> {
        let own = self.0.iter().filter(|(name, _)| name.starts_with(prefix));
        own.filter_map(|(name, value)| Some((name.to_lowercase().parse().ok()?, value.as_str()))).collect()
    }

    fn check_endpoints(&self, names: &[&str]) -> Result<(), BucketError> {
        let is_url = |url: &str| {
            url.parse::<hyper::Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
        };
        match names.iter().find(|name| self.get(name).is_some_and(|url| !is_url(url))) {
            Some(name) => Err(BucketError::Invalid(format!("{name} must be a URL, as in https://HOST:PORT"))),
            None => Ok(()),
        }
    }
}

type Connected = Result<(Arc<dyn ObjectStore>, Connector), BucketError>;

pub(super) fn connect(address: &Address, variables: &Variables, clock: &Arc<dyn Clock>) -> Connected {
    variables.check_characters(["AWS_", "GOOGLE_", "AZURE_"][address.cloud as usize])?;
    match address.cloud {
        Cloud::S3 => s3(address, variables.clone(), clock),
        Cloud::Google => google(address, variables.clone(), clock),
        Cloud::Azure => azure(address, variables.clone(), clock),
    }
}

/// The store's own loop repeats requests.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

fn require(has_credentials: bool, address: &Address, variables: &Variables) -> Result<(), BucketError> {
    if has_credentials || variables.is_true(INSTANCE_ROLE) {
        return Ok(());
    }
    Err(BucketError::Invalid(format!(
        "there are no credentials: set {}; or set {INSTANCE_ROLE}=true to use the role of this instance",
        key_variables(address.cloud)
    )))
}

/// A parser may quote what it could not parse, which may be a key.
fn built(store: object_store::Result<impl ObjectStore>, connector: Connector) -> Connected {
    let store = store.map_err(|error| {
        let text = error.to_string();
        let text = text.split_once(" error: ").map_or(text.as_str(), |(_, cause)| cause);
        BucketError::Invalid(format!(
            "invalid settings: {}",
            text.split('"').next().unwrap_or_default().trim_end()
        ))
    })?;
    Ok((Arc::new(store), connector))
}

fn s3(address: &Address, mut variables: Variables, clock: &Arc<dyn Clock>) -> Connected {
    let profile = Profile::read(&variables)?;
    variables.alias("AWS_REGION", "AWS_DEFAULT_REGION");
    variables.alias("AWS_ENDPOINT_URL", "AWS_ENDPOINT");
    for name in ["AWS_REGION", "AWS_ENDPOINT_URL", "AWS_CA_BUNDLE"] {
        variables.or(name, profile.setting(name));
    }
    variables.check_endpoints(&["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"])?;
    check_pairs(&variables)?;
    let has_keys = variables.has("AWS_ACCESS_KEY_ID");
    let is_anonymous = variables.is_true("AWS_SKIP_SIGNATURE");
    if !has_keys && !variables.has("AWS_WEB_IDENTITY_TOKEN_FILE") {
        for name in ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME"] {
            variables.or(name, profile.setting(name));
        }
    }
    let has_token = variables.has("AWS_WEB_IDENTITY_TOKEN_FILE") && variables.has("AWS_ROLE_ARN");
    let provider = if has_keys || has_token || is_anonymous { None } else { profile.credentials(clock)? };
    // The platform sets these to give a container its role.
    let has_container_role = variables.has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
        || (variables.has("AWS_CONTAINER_CREDENTIALS_FULL_URI")
            && variables.has("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"));
    require(
        has_keys || has_token || is_anonymous || provider.is_some() || has_container_role,
        address,
        &variables,
    )?;
    let authorities = variables.get("AWS_CA_BUNDLE").map(str::to_owned);
    let connector =
        Connector::new(address, authorities, has_container_role || variables.is_true(INSTANCE_ROLE), clock);
    let settings = variables.settings::<AmazonS3ConfigKey>("AWS_").into_iter();
    let mut builder =
        settings.fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value));
    if let Some(provider) = provider {
        builder = builder.with_credentials(provider);
    }
    // Not every store can delete many objects in one request.
    let builder =
        builder.with_bucket_name(&address.bucket).with_config(AmazonS3ConfigKey::DisableBulkDelete, "true");
    built(builder.with_retry(no_retries()).with_http_connector(connector.clone()).build(), connector)
}

/// The library's messages for these name no variable, and it ignores a key without its kind of encryption.
fn check_pairs(variables: &Variables) -> Result<(), BucketError> {
    const ENCRYPTIONS: [&str; 4] = ["AES256", "aws:kms", "aws:kms:dsse", "sse-c"];
    if variables.get("AWS_SERVER_SIDE_ENCRYPTION").is_some_and(|kind| !ENCRYPTIONS.contains(&kind)) {
        return Err(BucketError::Invalid(format!(
            "AWS_SERVER_SIDE_ENCRYPTION must be one of {}",
            ENCRYPTIONS.join(", ")
        )));
    }
    let pairs = [
        ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"),
        ("AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID"),
        ("AWS_SSE_KMS_KEY_ID", "AWS_SERVER_SIDE_ENCRYPTION"),
    ];
    match pairs.into_iter().find(|(set, needed)| variables.has(set) && !variables.has(needed)) {
        Some((set, needed)) => Err(BucketError::Invalid(format!("{set} is set, but {needed} is not"))),
        None => Ok(()),
    }
}

fn google(address: &Address, mut variables: Variables, clock: &Arc<dyn Clock>) -> Connected {
    variables.alias("GOOGLE_BEARER_TOKEN", "GOOGLE_OAUTH_ACCESS_TOKEN");
    variables.check_endpoints(&["GOOGLE_BASE_URL"])?;
    let of_gcloud = variables.in_home(".config/gcloud/application_default_credentials.json");
    let settings = variables.settings::<GoogleConfigKey>("GOOGLE_");
    let has_setting = settings.iter().any(|(key, _)| {
        use GoogleConfigKey::*;
        matches!(key, ServiceAccount | ServiceAccountKey | ApplicationCredentials | BearerToken)
    });
    let is_anonymous = variables.is_true("GOOGLE_SKIP_SIGNATURE");
    require(has_setting || is_anonymous || of_gcloud.is_some_and(|path| path.exists()), address, &variables)?;
    let connector = Connector::new(address, None, variables.is_true(INSTANCE_ROLE), clock);
    let builder = settings
        .into_iter()
        .fold(GoogleCloudStorageBuilder::new(), |builder, (key, value)| builder.with_config(key, value));
    let builder = builder.with_bucket_name(&address.bucket).with_retry(no_retries());
    built(builder.with_http_connector(connector.clone()).build(), connector)
}

fn azure(address: &Address, mut variables: Variables, clock: &Arc<dyn Clock>) -> Connected {
    variables.alias("AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT");
    variables.alias("AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_KEY");
    variables.alias("AZURE_STORAGE_ENDPOINT", "AZURE_STORAGE_SERVICE_ENDPOINT");
    add_connection_string(&mut variables);
    variables.check_endpoints(&["AZURE_STORAGE_ENDPOINT"])?;
    let settings = variables.settings::<AzureConfigKey>("AZURE_");
    let has_setting = settings.iter().any(|(key, _)| {
        use AzureConfigKey::*;
        matches!(key, AccessKey | ClientSecret | SasKey | Token | FederatedTokenFile)
    });
    let switches = ["AZURE_USE_AZURE_CLI", "AZURE_STORAGE_USE_EMULATOR", "AZURE_SKIP_SIGNATURE"];
    require(has_setting || switches.iter().any(|name| variables.is_true(name)), address, &variables)?;
    let connector = Connector::new(address, None, variables.is_true(INSTANCE_ROLE), clock);
    let mut builder = settings
        .into_iter()
        .fold(MicrosoftAzureBuilder::new(), |builder, (key, value)| builder.with_config(key, value));
    if let Some(endpoint) = variables.get("IDENTITY_ENDPOINT") {
        builder = builder.with_msi_endpoint(endpoint);
    }
    let builder = builder.with_container_name(&address.bucket).with_retry(no_retries());
    built(builder.with_http_connector(connector.clone()).build(), connector)
}

fn add_connection_string(variables: &mut Variables) {
    let text = variables.get("AZURE_STORAGE_CONNECTION_STRING").unwrap_or_default().to_owned();
    let fields: BTreeMap<&str, &str> =
        text.split(';').filter_map(|field| field.trim().split_once('=')).collect();
    let field = |name| fields.get(name).map(|value| (*value).to_owned());
    for (variable, name) in [
        ("AZURE_STORAGE_ACCOUNT_NAME", "AccountName"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "AccountKey"),
        ("AZURE_STORAGE_SAS_TOKEN", "SharedAccessSignature"),
        ("AZURE_STORAGE_ENDPOINT", "BlobEndpoint"),
        ("AZURE_STORAGE_USE_EMULATOR", "UseDevelopmentStorage"),
    ] {
        variables.or(variable, field(name));
    }
    let named = field("AccountName").zip(field("EndpointSuffix"));
    variables.or(
        "AZURE_STORAGE_ENDPOINT",
        named.map(|(account, suffix)| format!("https://{account}.blob.{suffix}")),
    );
    // A string with a signature has the account only in its endpoint.
    let account =
        field("BlobEndpoint").and_then(|url| Some(url.split_once("://")?.1.split('.').next()?.to_owned()));
    variables.or("AZURE_STORAGE_ACCOUNT_NAME", account);
}
