//! The profiles in `~/.aws/config` and `~/.aws/credentials`, which `object_store` does not read.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::{fmt, fs, io};

use async_trait::async_trait;
use klamm_types::Clock;
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use object_store::{CredentialProvider, StaticCredentialProvider};
use parking_lot::Mutex;
use serde_json::Value;

use super::settings::Variables;
use crate::error::BucketError;

/// Credentials are renewed this long before they expire.
const RENEWAL_MS: i64 = 300_000;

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
        let mut settings: BTreeMap<String, String> = sections.into_iter().flatten().flatten().collect();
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

    pub(super) fn credentials(
        &self,
        clock: &Arc<dyn Clock>,
    ) -> Result<Option<AwsCredentialProvider>, BucketError> {
        let name = &self.name;
        let command = |arguments: Vec<String>| {
            let process = Process { arguments, current: Mutex::default(), clock: Arc::clone(clock) };
            Ok(Some(Arc::new(process) as AwsCredentialProvider))
        };
        // Only the AWS command line can assume a role from a profile, and has the session of a login.
        if ["role_arn", "sso_session", "sso_start_url", "login_session"]
            .iter()
            .any(|key| self.get(key).is_some())
        {
            return command(
                ["aws", "configure", "export-credentials", "--profile", name].map(str::to_owned).to_vec(),
            );
        }
        match (
            self.get("aws_access_key_id"),
            self.get("aws_secret_access_key"),
            self.get("credential_process"),
        ) {
            (Some(key_id), Some(secret_key), _) => {
                let credential = AwsCredential { key_id, secret_key, token: self.get("aws_session_token") };
                Ok(Some(Arc::new(StaticCredentialProvider::new(credential))))
            }
            (None, None, Some(line)) => command(vec!["sh".to_owned(), "-c".to_owned(), line]),
            (None, None, None) => Ok(None),
            _ => Err(BucketError::Invalid(format!(
                "the AWS profile {name} needs both aws_access_key_id and aws_secret_access_key"
            ))),
        }
    }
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

/// A program that prints credentials as JSON.
struct Process {
    arguments: Vec<String>,
    /// With the time to renew them.
    current: Mutex<Option<(Arc<AwsCredential>, i64)>>,
    clock: Arc<dyn Clock>,
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Process")
    }
}

impl Process {
    fn run(&self) -> Result<(Arc<AwsCredential>, i64), String> {
        let program = &self.arguments[0];
        let mut command = Command::new(program);
        // Its messages may ask for a login. The input may be the command's records.
        let output =
            command.args(&self.arguments[1..]).stdin(Stdio::null()).stderr(Stdio::inherit()).output();
        let output = output.map_err(|error| format!("cannot run {program}: {error}"))?;
        if !output.status.success() {
            return Err(format!("its program has ended with {}", output.status));
        }
        let json: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let field = |name: &str| json[name].as_str().map(str::to_owned);
        let keys = field("AccessKeyId").zip(field("SecretAccessKey"));
        let (key_id, secret_key) =
            keys.ok_or("its program has printed no AccessKeyId and SecretAccessKey")?;
        let expiry = field("Expiration").and_then(|time| time.parse::<jiff::Timestamp>().ok());
        let now_ms = self.clock.now_ms();
        let left_ms = expiry.map(|time| time.as_millisecond() - now_ms);
        let renewal_ms = left_ms.map_or(i64::MAX, |left_ms| now_ms + (left_ms - RENEWAL_MS).max(left_ms / 2));
        Ok((Arc::new(AwsCredential { key_id, secret_key, token: field("SessionToken") }), renewal_ms))
    }
}

#[async_trait]
impl CredentialProvider for Process {
    type Credential = AwsCredential;

    /// Blocks its thread while the program runs: no request can be signed meanwhile anyway.
    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut current = self.current.lock();
        let valid = current.take().filter(|(_, renewal_ms)| self.clock.now_ms() < *renewal_ms);
        let found = valid.map_or_else(|| self.run(), Ok).map_err(|why| {
            let error = BucketError::Invalid(format!("the AWS profile gives no credentials: {why}"));
            object_store::Error::Generic { store: "S3", source: Box::new(error) }
        })?;
        Ok(Arc::clone(&current.insert(found).0))
    }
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
