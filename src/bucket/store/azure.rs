//! The settings of Azure Blob Storage.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_types::Collect as _;
use object_store::azure::{AzureConfigKey, AzureCredential, MicrosoftAzure, MicrosoftAzureBuilder};

use super::renewal::{self, Issued, Lifetime};
use super::settings::{Client, Setup, Variables, built, no_retries};
use crate::error::BucketError;

pub(super) fn connect(mut setup: Setup<'_>) -> Result<Client, BucketError> {
    use AzureConfigKey::{AccessKey, ClientSecret, FederatedTokenFile, SasKey, Token};
    let variables = &mut setup.variables;
    variables.alias("AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT");
    variables.alias("AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_KEY");
    variables.alias("AZURE_STORAGE_ENDPOINT", "AZURE_STORAGE_SERVICE_ENDPOINT");
    add_connection_string(variables);
    let variables = &setup.variables;
    variables.check_endpoints(&["AZURE_STORAGE_ENDPOINT"])?;
    let settings = variables.settings::<AzureConfigKey>("AZURE_");
    let has_any = |keys: &[AzureConfigKey]| settings.iter().any(|(key, _)| keys.contains(key));
    let has_application = has_any(&[ClientSecret, FederatedTokenFile]);
    // An application's credentials take precedence over a signature.
    let is_fixed = has_any(&[AccessKey, Token])
        || (has_any(&[SasKey]) && !has_application)
        || ["AZURE_STORAGE_USE_EMULATOR", "AZURE_SKIP_SIGNATURE"].iter().any(|name| variables.is_true(name));
    let may_run_az = variables.is_true("AZURE_USE_AZURE_CLI");
    setup.require(is_fixed || has_application || may_run_az)?;
    let runs_az = match variables.get("AZURE_CREDENTIAL_TYPE").unwrap_or("auto") {
        "auto" => may_run_az && !is_fixed && !has_application,
        kind => kind == "azure_cli",
    };
    let connector = setup.connector(None, false);
    let builder = MicrosoftAzureBuilder::new();
    let mut builder =
        settings.iter().fold(builder, |builder, (key, value)| builder.with_config(*key, *value));
    if let Some(endpoint) = variables.get("IDENTITY_ENDPOINT") {
        builder = builder.with_msi_endpoint(endpoint);
    }
    let builder = builder.with_container_name(&setup.address.bucket).with_retry(no_retries());
    let build =
        |builder: MicrosoftAzureBuilder, connector| built(builder.with_http_connector(connector).build());
    let source = match runs_az {
        true => renewal::blocking(token_of_az),
        false if is_fixed => return Ok(Client::new(build(builder, connector.clone())?, connector, None)),
        false => renewal::of_library(&builder, &connector, build, MicrosoftAzure::credentials)?,
    };
    let renewal = setup.renewal(source);
    let objects = build(builder.with_credentials(renewal.clone()), connector.clone())?;
    Ok(Client::new(objects, connector, Some(renewal)))
}

/// `object_store` would run it without a time limit.
fn token_of_az() -> Result<Issued<AzureCredential>, String> {
    let words = [
        "az",
        "account",
        "get-access-token",
        "--output",
        "json",
        "--scope",
        "https://storage.azure.com/.default",
    ];
    let json = renewal::json_of_program(&words).map_err(|why| format!("az {why}"))?;
    let token = json["accessToken"].as_str().filter(|it| renewal::fits_header(it));
    let credential = AzureCredential::BearerToken(token.ok_or("az has printed no accessToken")?.to_owned());
    // Versions before 2.54 give only a local time.
    let local = || {
        json["expiresOn"]
            .as_str()?
            .parse::<jiff::civil::DateTime>()
            .ok()?
            .to_zoned_datetime(jiff::tz::TimeZone::system())
            .ok()
    };
    let expiry_s = json["expires_on"].as_i64().or_else(|| Some(local()?.timestamp().as_second()));
    let lifetime = expiry_s.map_or(Lifetime::Unlimited, |it| Lifetime::Until(it.saturating_mul(1_000)));
    Ok(Issued { credential: Arc::new(credential), lifetime })
}

fn add_connection_string(variables: &mut Variables) {
    let text = variables.get("AZURE_STORAGE_CONNECTION_STRING").unwrap_or_default().to_owned();
    let fields: BTreeMap<&str, &str> =
        text.split(';').filter_map(|field| field.trim().split_once('=')).collect_map();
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
