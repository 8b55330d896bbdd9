//! Where the endpoint and the credentials of a bucket come from.

use std::fs;
use std::process::Command;

use super::Scene;
use crate::support::bucket::SECRET;
use crate::support::run;

impl Scene {
    pub(super) fn without_keys(&self, line: &str) -> Command {
        let mut command = self.bucket.command(line);
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "GOOGLE_BEARER_TOKEN"] {
            command.env_remove(name);
        }
        command
    }

    pub(super) fn endpoint(&self) -> String {
        self.bucket.variables()[0].1.clone()
    }
}

#[test]
fn without_credentials_the_error_names_keys_and_the_role_and_nothing_is_asked() {
    let scene = Scene::new();
    for (scheme, key) in
        [("s3", "AWS_ACCESS_KEY_ID"), ("gs", "GOOGLE_APPLICATION_CREDENTIALS"), ("az", "AZURE_STORAGE_KEY")]
    {
        let mut command = scene.without_keys(&format!("count t -d {scheme}://b/p"));
        // Whatever it asked would come here.
        for name in ["AWS_METADATA_ENDPOINT", "IDENTITY_ENDPOINT", "http_proxy"] {
            command.env(name, scene.endpoint());
        }
        let host = scene.endpoint().replace("http://", "");
        let message = run(command.env("GCE_METADATA_HOST", &host).env("GCE_METADATA_IP", &host)).failed(1);
        assert!(message.contains(key) && message.contains("KLAMM_INSTANCE_ROLE=true"), "{message}");
    }
    assert!(scene.bucket.take_requests().is_empty());
}

#[test]
fn a_profile_gives_the_endpoint_the_region_and_keys_or_their_program() {
    let scene = Scene::backed_up();
    let home = tempfile::tempdir().unwrap();
    let aws = home.path().join(".aws");
    fs::create_dir(&aws).unwrap();
    let place = format!("region = eu-west-3\r\nendpoint_url = {}\r\n", scene.endpoint());
    let program =
        format!(r#"echo '{{"Version": 1, "AccessKeyId": "program", "SecretAccessKey": "{SECRET}"}}'"#);
    let config =
        format!("\u{feff}[default]\r\n{place}[profile program]\r\n{place}credential_process = {program}\r\n");
    fs::write(aws.join("config"), config).unwrap();
    fs::write(
        aws.join("credentials"),
        format!("[default]\naws_access_key_id=default\naws_secret_access_key={SECRET}\n"),
    )
    .unwrap();
    let count = |profile: &str| {
        let mut command = scene.without_keys("count t -d s3://b/p");
        run(command.env_remove("AWS_ENDPOINT_URL").env("HOME", home.path()).env("AWS_PROFILE", profile))
    };
    for (profile, key) in [("", "default"), ("program", "program")] {
        scene.bucket.take_requests();
        assert_eq!(count(profile).succeeded(), "20\n");
        let signature = &scene.bucket.take_requests()[0].headers["authorization"];
        assert!(
            signature.contains(&format!("Credential={key}/")) && signature.contains("/eu-west-3/"),
            "{signature}"
        );
    }
    assert!(count("misspelled").failed(1).contains("no profile misspelled"));
}

#[test]
fn every_upload_asks_for_the_encryption_that_is_set() {
    let scene = Scene::new();
    let mut backup = scene.bucket.command(&format!("backup s3://b/p -b {}", scene.source.address()));
    run(backup.env("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms").env("AWS_SSE_KMS_KEY_ID", "key")).succeeded();
    let uploads: Vec<_> = scene.bucket.take_requests().into_iter().filter(|it| it.method == "PUT").collect();
    assert!(!uploads.is_empty());
    for upload in uploads {
        assert_eq!(upload.headers["x-amz-server-side-encryption"], "aws:kms");
        assert_eq!(upload.headers["x-amz-server-side-encryption-aws-kms-key-id"], "key");
    }
}

#[test]
fn requests_go_through_the_proxy_with_its_login() {
    let scene = Scene::backed_up();
    scene.bucket.take_requests();
    let mut command = scene.bucket.command("get t k1 -d s3://b/p");
    command.env("http_proxy", scene.endpoint().replace("://", "://user:password@"));
    assert_eq!(run(command.env("AWS_ENDPOINT_URL", "http://store.invalid")).succeeded(), "16\n");
    let headers = &scene.bucket.take_requests()[0].headers;
    assert_eq!(headers["host"], "store.invalid");
    assert_eq!(headers["proxy-authorization"], "Basic dXNlcjpwYXNzd29yZA==");
}

#[test]
fn a_line_break_after_a_value_is_ignored_and_other_mistakes_name_their_variable() {
    let scene = Scene::backed_up();
    let count = |name: &str, value: &str| run(scene.bucket.command("count t -d s3://b/p").env(name, value));
    assert_eq!(count("AWS_ACCESS_KEY_ID", "test\r\n").succeeded(), "20\n");
    for (name, value) in [
        ("AWS_SESSION_TOKEN", "one\ntwo"),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_ENDPOINT_URL", "store:9000"),
        ("AWS_SERVER_SIDE_ENCRYPTION", "aes256"),
        ("AWS_SSE_KMS_KEY_ID", "key"),
    ] {
        assert!(count(name, value).failed(1).contains(name), "{name}");
    }
}
