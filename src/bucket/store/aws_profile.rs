//! The profiles in `~/.aws/config` and `~/.aws/credentials`, which `object_store` does not read.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use klamm_types::Collect as _;
use object_store::aws::AwsCredential;
use serde_json::Value;

use super::renewal::{Issued, Lifetime, fits_header, json_of_program};
use super::settings::Variables;
use crate::error::BucketError;

pub(super) struct Profile {
    name: String,
    /// Those that are nested under a service have keys such as `s3.endpoint_url`.
    settings: BTreeMap<String, String>,
}

impl Profile {
    /// Only a profile that a variable names has to exist.
    pub(super) fn read(variables: &Variables) -> Result<Self, BucketError> {
        let named = variables.get("AWS_PROFILE").or_else(|| variables.get("AWS_DEFAULT_PROFILE"));
        let name = named.unwrap_or("default");
        let config = read_file(variables, "AWS_CONFIG_FILE", ".aws/config")?;
        let credentials = read_file(variables, "AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials")?;
        let sections = [
            section(&config, name),
            section(&config, &format!("profile {name}")),
            section(&credentials, name),
        ];
        if named.is_some() && sections.iter().all(Option::is_none) {
            return Err(BucketError::Invalid(format!(
                "AWS_PROFILE: there is no profile {name} in ~/.aws/config or ~/.aws/credentials"
            )));
        }
        let mut settings: BTreeMap<String, String> = sections.into_iter().flatten().flatten().collect_map();
        let services =
            settings.get("services").and_then(|name| section(&config, &format!("services {name}")));
        settings.extend(services.into_iter().flatten());
        Ok(Self { name: name.to_owned(), settings })
    }

    /// The setting that corresponds to a variable, as `region` does to `AWS_REGION`.
    pub(super) fn setting(&self, variable: &str) -> Option<String> {
        let key = variable.trim_start_matches("AWS_").to_lowercase();
        self.get(&format!("s3.{key}")).or_else(|| self.get(&key))
    }

    fn get(&self, key: &str) -> Option<String> {
        self.settings.get(key).filter(|value| !value.is_empty()).cloned()
    }

    /// Only the AWS command line can assume a role from a profile, and has the session of a login.
    fn needs_aws_command(&self) -> bool {
        ["role_arn", "sso_session", "sso_start_url", "login_session"]
            .iter()
            .any(|key| self.get(key).is_some())
    }

    pub(super) fn has_credentials(&self) -> Result<bool, BucketError> {
        match (self.get("aws_access_key_id"), self.get("aws_secret_access_key")) {
            _ if self.needs_aws_command() => Ok(true),
            (Some(_), Some(_)) => Ok(true),
            (None, None) => Ok(self.get("credential_process").is_some()),
            _ => Err(BucketError::Invalid(format!(
                "the AWS profile {} needs both aws_access_key_id and aws_secret_access_key",
                self.name
            ))),
        }
    }

    /// Blocks while its program runs.
    pub(super) fn credentials(&self) -> Result<Issued<AwsCredential>, String> {
        let name = &self.name;
        let of_program = |shown: &str, words: &[&str]| {
            let without_keys = || "has printed no usable AccessKeyId and SecretAccessKey".to_owned();
            let keys = json_of_program(words).and_then(|json| keys_in(&json).ok_or_else(without_keys));
            keys.map_err(|why| format!("{shown} for the AWS profile {name} {why}"))
        };
        if self.needs_aws_command() {
            return of_program(
                "the program aws",
                &["aws", "configure", "export-credentials", "--profile", name],
            );
        }
        match (
            self.get("aws_access_key_id").zip(self.get("aws_secret_access_key")),
            self.get("credential_process"),
        ) {
            (Some((key_id, secret_key)), _) => {
                let credential = AwsCredential { key_id, secret_key, token: self.get("aws_session_token") };
                issued(credential, Lifetime::Unknown).ok_or_else(|| {
                    format!("a key of the AWS profile {name} has a character that is not printable ASCII")
                })
            }
            (None, Some(line)) => of_program("the credential_process", &["sh", "-c", &line]),
            (None, None) => Err(format!("the AWS profile {name} has no keys")),
        }
    }
}

/// From a program's output, or the response for a container.
pub(super) fn keys_in(json: &Value) -> Option<Issued<AwsCredential>> {
    let field = |name: &str| json[name].as_str().map(|it| it.trim().to_owned());
    let token = field("SessionToken").or_else(|| field("Token"));
    let credential =
        AwsCredential { key_id: field("AccessKeyId")?, secret_key: field("SecretAccessKey")?, token };
    issued(credential, Lifetime::until(&json["Expiration"]))
}

fn issued(credential: AwsCredential, lifetime: Lifetime) -> Option<Issued<AwsCredential>> {
    let is_usable = credential.token.iter().chain([&credential.key_id]).all(|it| fits_header(it));
    is_usable.then(|| Issued { credential: Arc::new(credential), lifetime })
}

/// Empty if the file is missing.
fn read_file(variables: &Variables, variable: &str, default: &str) -> Result<String, BucketError> {
    let Some(path) = variables.get(variable).map(PathBuf::from).or_else(|| variables.in_home(default)) else {
        return Ok(String::new());
    };
    match fs::read(&path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned()),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(String::new())
        }
        // A service may have another user's HOME, and needs no profile if it has keys.
        Err(_) if variables.get("AWS_ACCESS_KEY_ID").is_some() => Ok(String::new()),
        Err(error) => Err(BucketError::Invalid(format!("cannot read {}: {error}", path.display()))),
    }
}

/// The settings under `[name]`; `None` if there is no such section.
fn section(text: &str, name: &str) -> Option<Vec<(String, String)>> {
    let mut settings = None::<Vec<_>>;
    let mut is_inside = false;
    let mut service = None;
    for line in text.lines().filter(|line| !line.trim_start().starts_with(['#', ';'])) {
        if let Some((header, _)) = line.trim_start().strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = header.split_whitespace().eq(name.split_whitespace());
            settings = settings.or_else(|| is_inside.then(Vec::new));
            service = None;
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_inside) {
            let (key, value) = (key.trim().to_lowercase(), value.trim().to_owned());
            match service.as_ref().filter(|_| line.starts_with(char::is_whitespace)) {
                Some(service) => settings.get_or_insert_default().push((format!("{service}.{key}"), value)),
                None => {
                    service = value.is_empty().then(|| key.clone());
                    settings.get_or_insert_default().push((key, value));
                }
            }
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_has_its_own_and_its_nested_settings() {
        let text = "[a]\r\nx=1\r\n[ profile  b ] # note\r\n; y = 0\r\n  Region = r=1 \r\ns3 =\r\n  url = u\r\nz=2\r\n[c]\r\n";
        let found = section(text, "profile b").unwrap();
        let found: Vec<(&str, &str)> = found.iter().map(|(key, value)| (&key[..], &value[..])).collect();
        assert_eq!(found, [("region", "r=1"), ("s3", ""), ("s3.url", "u"), ("z", "2")]);
        assert_eq!((section(text, "c"), section(text, "b")), (Some(Vec::new()), None));
    }
}
