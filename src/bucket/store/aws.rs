//! The settings of S3 and compatible stores.

use std::sync::Arc;

use hyper::Request;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, Checksum};

use super::aws_profile::{Profile, keys_in};
use super::connector::Connector;
use super::renewal::{self, Source, no_credentials};
use super::settings::{Client, Setup, Variables, built, no_retries};
use crate::error::BucketError;

/// The regions outside `amazonaws.com`, by the starts of their names.
const DOMAINS: [(&str, &str); 2] = [("cn-", "amazonaws.com.cn"), ("eusc-", "amazonaws.eu")];

pub(super) fn connect(mut setup: Setup<'_>) -> Result<Client, BucketError> {
    let profile = Profile::read(&setup.variables)?;
    complete(&mut setup.variables, &profile, &setup.address.bucket);
    let variables = &setup.variables;
    variables.check_endpoints(&["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"])?;
    check_pairs(variables)?;
    let is_fixed = variables.has("AWS_ACCESS_KEY_ID") || variables.is_true("AWS_SKIP_SIGNATURE");
    let has_token = variables.has("AWS_WEB_IDENTITY_TOKEN_FILE") && variables.has("AWS_ROLE_ARN");
    let has_profile = !is_fixed && !has_token && profile.has_credentials()?;
    // The platform sets one of these to give a container its role.
    let has_task_role = variables.has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let container_url = variables.get("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    let has_container_role = has_task_role || container_url.is_some();
    setup.require(is_fixed || has_token || has_profile || has_container_role)?;
    let connector = setup.connector(variables.get("AWS_CA_BUNDLE"), has_container_role);
    let settings = variables.settings::<AmazonS3ConfigKey>("AWS_").into_iter();
    let mut builder = settings
        .fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value))
        .with_bucket_name(&setup.address.bucket)
        // Not every store can delete many objects in one request.
        .with_disable_bulk_delete(true)
        .with_retry(no_retries());
    let build = |builder: AmazonS3Builder, connector| built(builder.with_http_connector(connector).build());
    let source = if is_fixed {
        None
    } else if has_profile {
        let variables = variables.clone();
        Some(renewal::blocking(move || Profile::read(&variables).map_err(|it| it.to_string())?.credentials()))
    } else if let Some(url) = container_url.filter(|_| !has_token && !has_task_role) {
        Some(of_container(url, variables, connector.for_credentials()))
    } else {
        Some(renewal::of_library(&builder, &connector, build, AmazonS3::credentials)?)
    };
    let renewal = source.map(|source| setup.renewal(source));
    if let Some(renewal) = &renewal {
        builder = builder.with_credentials(renewal.clone());
    }
    let with_checksums = build(builder.clone().with_checksum_algorithm(Checksum::SHA256), connector.clone())?;
    let client = Client::new(build(builder, connector.clone())?, connector, renewal.map(|it| it as _));
    Ok(Client { with_checksums: Some(Arc::new(with_checksums)), ..client })
}

/// Sets the variables that follow from others, from the profile, and from the name of the bucket.
fn complete(variables: &mut Variables, profile: &Profile, bucket: &str) {
    variables.alias("AWS_REGION", "AWS_DEFAULT_REGION");
    variables.alias("AWS_ENDPOINT_URL", "AWS_ENDPOINT");
    for name in ["AWS_REGION", "AWS_ENDPOINT_URL", "AWS_CA_BUNDLE"] {
        variables.or(name, profile.setting(name));
    }
    if !variables.has("AWS_ACCESS_KEY_ID") && !variables.has("AWS_WEB_IDENTITY_TOKEN_FILE") {
        for name in ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME"] {
            variables.or(name, profile.setting(name));
        }
    }
    let has_endpoint = variables.has("AWS_ENDPOINT_URL") || variables.has("AWS_ENDPOINT_URL_S3");
    let region = variables.get("AWS_REGION").unwrap_or_default().to_owned();
    if let Some((_, domain)) = DOMAINS.iter().find(|(start, _)| region.starts_with(start)) {
        let is_in_host = variables.is_true("AWS_VIRTUAL_HOSTED_STYLE_REQUEST");
        let service = if is_in_host { format!("{bucket}.s3") } else { "s3".to_owned() };
        variables.or("AWS_ENDPOINT_URL", Some(format!("https://{service}.{region}.{domain}")));
        variables.or("AWS_ENDPOINT_URL_STS", Some(format!("https://sts.{region}.{domain}")));
    } else if !has_endpoint && bucket.ends_with("--x-s3") {
        variables.or("AWS_S3_EXPRESS", Some("true".to_owned()));
    }
}

/// `object_store` takes the token only from a file, and panics if that ends with a line break.
fn of_container(url: &str, variables: &Variables, connector: Connector) -> Source<AwsCredential> {
    let (url, variables) = (url.to_owned(), variables.clone());
    Box::new(move |_| {
        let token = match variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(path) => {
                std::fs::read_to_string(path).map_err(|error| format!("cannot read {path}: {error}"))
            }
            None => Ok(variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").unwrap_or_default().to_owned()),
        };
        let (request, connector) = (Request::get(&url), connector.clone());
        Box::pin(async move {
            let request = match token.map_err(no_credentials)?.trim() {
                "" => request,
                token => request.header("authorization", token),
            };
            let json = connector.fetch_json(request, String::new()).await?;
            keys_in(&json).ok_or_else(|| {
                no_credentials("AWS_CONTAINER_CREDENTIALS_FULL_URI has responded without keys")
            })
        })
    })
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
