//! Credentials that programs and services renew, and what happens while they fail.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use super::Scene;
use crate::support::bucket::{Bucket, Fault};
use crate::support::{Process, eventually_blocking, run};

const STS_KEYS: &str = "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>sts</AccessKeyId>\
    <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2020-01-01T00:00:00Z</Expiration>\
    </Credentials></AssumeRoleWithWebIdentityResult></R>";

/// A directory for `HOME` and `PATH`, whose AWS profile runs its script `keys`.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        home.write("config", "[default]\ncredential_process = keys\n");
        home
    }

    /// Returns its path.
    fn write(&self, name: &str, text: &str) -> String {
        let path = self.0.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// A child of another test may still hold a file that this process has written, so the shell writes it.
    fn script(&self, name: &str, body: &str) {
        let (text, path) = (self.write("text", &format!("#!/bin/sh\n{body}\n")), self.0.path().join(name));
        fs::set_permissions(&text, fs::Permissions::from_mode(0o755)).unwrap();
        let line = format!("cp -p {text} {text}.new && mv {text}.new {}", path.display());
        run(Command::new("sh").args(["-c", &line])).succeeded();
    }

    fn issue(&self, key: &str, year: u32) {
        let expiry = format!("{year}-01-01T00:00:00Z");
        self.script(
            "keys",
            &format!(
                r#"echo '{{"AccessKeyId": "{key}", "SecretAccessKey": "s", "Expiration": "{expiry}"}}'"#
            ),
        );
    }

    fn command(&self, scene: &Scene, line: &str) -> Command {
        let mut command = scene.without_keys(line);
        command.env("PATH", format!("{}:{}", self.0.path().display(), std::env::var("PATH").unwrap()));
        command.env("AWS_CONFIG_FILE", self.0.path().join("config"));
        command
    }
}

impl Scene {
    fn following(&self) -> String {
        format!("backup s3://b/p --follow --interval 100ms -b {}", self.source.address())
    }

    fn await_key(&self, key: &str) {
        self.bucket.take_requests();
        eventually_blocking(&format!("a request has the key {key}"), || {
            self.bucket
                .take_requests()
                .iter()
                .any(|it| it.headers["authorization"].contains(&format!("={key}/")))
        });
    }
}

#[test]
fn a_follower_outlasts_a_program_that_fails_and_keys_that_the_store_rejects() {
    let (scene, home) = (Scene::new(), Home::new());
    home.script("keys", "exit 7");
    assert!(run(&mut home.command(&scene, &scene.following())).failed(1).contains("credential_process"));
    home.issue("first", 2020);
    let mut backup = Process::start(&mut home.command(&scene, &scene.following()));
    scene.await_key("first");
    home.script("keys", "exit 7");
    backup.wait_for_log("exit status: 7");
    home.issue("second", 2100);
    scene.await_key("second");
    home.issue("third", 2100);
    scene.bucket.fail(|it| {
        it.headers["authorization"].contains("=second/").then_some(Fault::Status(400, "ExpiredToken"))
    });
    scene.await_key("third");
    backup.stop_with(Signal::SIGTERM).succeeded();
    scene.assert_equals_source();
}

#[test]
fn a_program_that_hangs_yields_to_a_timeout_and_to_a_signal_and_is_not_left_behind() {
    let (scene, home) = (Scene::backed_up(), Home::new());
    for name in ["keys", "az"] {
        home.script(name, "sleep 150 & echo waiting >&2; wait");
    }
    for url in ["s3://b/p", "az://b/p"] {
        let command = |more: &str| {
            let mut command = home.command(&scene, &format!("consume t -d {url} {more}"));
            command.envs([("AZURE_STORAGE_ACCOUNT", "a"), ("AZURE_USE_AZURE_CLI", "true")]);
            command.env("AZURE_STORAGE_ENDPOINT", scene.endpoint());
            command
        };
        // This waits for the end of stderr too, which the program has.
        assert!(run(&mut command("--timeout 2s")).failed(1).contains("has not answered within 2s"));
        let mut reader = Process::start(&mut command(""));
        reader.wait_for_log("waiting");
        assert_ne!(reader.stop_with(Signal::SIGTERM).code, Some(1));
    }
}

#[test]
fn keys_are_kept_while_their_service_fails_and_its_refusal_names_the_role() {
    let (scene, home, sts) = (Scene::new(), Home::new(), Bucket::start());
    let command = || {
        let mut command = home.command(&scene, &scene.following());
        command.env("AWS_WEB_IDENTITY_TOKEN_FILE", home.write("token", "t")).env("AWS_ROLE_ARN", "role");
        command.env("AWS_ENDPOINT_URL_STS", &sts.variables()[0].1);
        command
    };
    sts.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    let message = run(&mut command()).failed(1);
    assert!(message.contains("AWS_ROLE_ARN") && !message.contains("AWS_ACCESS_KEY_ID"), "{message}");
    let mut answers = vec![
        Fault::Body(STS_KEYS),
        Fault::Status(400, "Throttling"),
        Fault::Status(400, "IDPCommunicationError"),
    ];
    sts.fail(move |_| answers.pop().or(Some(Fault::Status(403, "AccessDenied"))));
    let mut backup = Process::start(&mut command());
    backup.wait_for_log("not renewed, but still in use");
    scene.await_key("sts");
    scene.bucket.fail(|_| Some(Fault::Status(400, "ExpiredToken")));
    assert!(backup.wait().failed(1).contains("AWS_ROLE_ARN"));
}

#[test]
fn keys_of_a_web_identity_are_replaced_when_the_store_rejects_them_before_their_time() {
    let (scene, home, sts) = (Scene::new(), Home::new(), Bucket::start());
    let issue = |key: &str| {
        let body = STS_KEYS.replace("2020", "2100").replace(">sts<", &format!(">{key}<"));
        let body: &str = body.leak();
        sts.fail(move |_| Some(Fault::Body(body)));
    };
    issue("first");
    let mut command = home.command(&scene, &scene.following());
    command.env("AWS_WEB_IDENTITY_TOKEN_FILE", home.write("token", "t")).env("AWS_ROLE_ARN", "role");
    let _backup = Process::start(command.env("AWS_ENDPOINT_URL_STS", &sts.variables()[0].1));
    eventually_blocking("it has stored something", || !scene.bucket.keys().is_empty());
    issue("second");
    scene.bucket.fail(|it| {
        it.headers["authorization"].contains("=first/").then_some(Fault::Status(400, "ExpiredToken"))
    });
    scene.await_key("second");
}

#[test]
fn a_token_that_no_header_can_have_is_refused() {
    let (scene, home) = (Scene::new(), Home::new());
    let command = || home.command(&scene, "count t -d s3://b/p");
    home.script("keys", r#"echo '{"AccessKeyId": "k", "SecretAccessKey": "s", "SessionToken": "ä"}'"#);
    assert!(run(&mut command()).failed(1).contains("no usable"));
    home.write(
        "config",
        "[default]\naws_access_key_id=k\naws_secret_access_key=s\naws_session_token=a\u{1b}b\n",
    );
    assert!(run(&mut command()).failed(1).contains("printable"));
    assert!(run(command().env("AWS_SESSION_TOKEN", "ä")).err.contains("AWS_SESSION_TOKEN has"));
}

#[test]
fn a_container_gets_its_role_with_a_token_from_a_variable_or_a_file_or_without_one() {
    let (scene, home, agent) = (Scene::backed_up(), Home::new(), Bucket::start());
    agent.fail(|_| {
        Some(Fault::Body(r#"{"AccessKeyId": "role", "SecretAccessKey": "s", "Token": "session"}"#))
    });
    let file = home.write("token", "of-file\n");
    for (name, value, sent) in
        [("TOKEN", "given", Some("given")), ("TOKEN_FILE", &file, Some("of-file")), ("TOKEN", "", None)]
    {
        let mut command = scene.without_keys("count t -d s3://b/p");
        command.env("AWS_CONTAINER_CREDENTIALS_FULL_URI", &agent.variables()[0].1);
        assert_eq!(
            run(command.env(format!("AWS_CONTAINER_AUTHORIZATION_{name}"), value)).succeeded(),
            "20\n"
        );
        assert_eq!(agent.take_requests()[0].headers.get("authorization").map(String::as_str), sent);
        assert_eq!(scene.bucket.take_requests().last().unwrap().headers["x-amz-security-token"], "session");
    }
}

#[test]
fn a_workload_identity_of_google_is_exchanged_for_a_service_accounts_token() {
    let (scene, home, service) = (Scene::backed_up(), Home::new(), Bucket::start());
    service.fail(|request| {
        Some(Fault::Body(match (&*request.key, request.headers.get("authorization").map(String::as_str)) {
            ("subject", Some("of-platform")) => r#"{"value": "a+b"}"#,
            ("token", None) if request.body.ends_with(b"&subject_token=a%2Bb") => {
                r#"{"access_token": "federated"}"#
            }
            ("account", Some("Bearer federated")) => {
                r#"{"accessToken": "final", "expireTime": "2100-01-01T00:00:00Z"}"#
            }
            _ => "",
        }))
    });
    let url = |name: &str| format!("{}/b/{name}", service.variables()[0].1);
    let mut account = serde_json::json!({
        "type": "external_account", "audience": "pool", "subject_token_type": "jwt", "token_url": url("token"),
        "service_account_impersonation_url": url("account"),
        "credential_source": {
            "url": url("subject"), "headers": {"Authorization": "of-platform"},
            "format": {"type": "json", "subject_token_field_name": "value"},
        },
    });
    let count = |account: &serde_json::Value| {
        let file = home.write("account.json", &account.to_string());
        run(scene.without_keys("count t -d gs://b/p").env("GOOGLE_APPLICATION_CREDENTIALS", file))
    };
    let last_token = || scene.bucket.take_requests().last().unwrap().headers["authorization"].clone();
    assert_eq!((count(&account).succeeded(), last_token()), ("20\n".to_owned(), "Bearer final".to_owned()));
    account["credential_source"] = serde_json::json!({"file": home.write("subject", "a+b\n")});
    account["service_account_impersonation_url"].take();
    assert_eq!(
        (count(&account).succeeded(), last_token()),
        ("20\n".to_owned(), "Bearer federated".to_owned())
    );
    account["type"] = "impersonated_service_account".into();
    assert!(count(&account).failed(1).contains("GOOGLE_OAUTH_ACCESS_TOKEN"));
}
