//! The commands fetch OAUTHBEARER tokens from an identity provider or from a command, and renew them.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::sync::{Arc, Mutex};

use serde_json::json;
use tempfile::TempDir;

use super::bearers::Issuer;
use crate::support::in_process::now_ms;
use crate::support::{Process, Server, eventually_blocking, klamm, run, run_with_input};

const SECRET: &str = "sesame";
/// `anna:sesame`
const BASIC: &str = "Basic YW5uYTpzZXNhbWU=";

/// A broker that accepts the tokens of one issuer.
struct Cluster {
    broker: Server,
    issuer: Arc<Issuer>,
    files: TempDir,
}

#[derive(Default)]
struct Provider {
    /// The bodies of the requests.
    requests: Vec<String>,
    tokens: Vec<String>,
    /// The status of its responses during an outage.
    outage: Option<u16>,
}

fn token(issuer: &Issuer, seconds: i64) -> String {
    let now = now_ms() / 1_000;
    issuer.sign(
        "one",
        &json!({ "sub": "anna", "aud": "kafka", "iss": "https://id", "iat": now, "exp": now + seconds }),
    )
}

impl Cluster {
    fn start() -> Self {
        let files = tempfile::tempdir().unwrap();
        let keys = files.path().join("keys.json");
        let issuer = Arc::new(Issuer::new(&keys, "one"));
        let settings = [
            "listeners=SASL_PLAINTEXT://127.0.0.1:0",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            &format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", keys.display()),
            "sasl.oauthbearer.expected.audience=kafka",
            "sasl.oauthbearer.expected.issuer=https://id",
            "connections.max.reauth.ms=3600000",
        ];
        let arguments: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
        Self { broker: Server::configured(tempfile::tempdir().unwrap(), &arguments), issuer, files }
    }

    fn command(&self, line: &str, properties: &str) -> Command {
        let file = tempfile::NamedTempFile::new_in(&self.files).unwrap().keep().unwrap().1;
        fs::write(
            &file,
            format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n{properties}\n"),
        )
        .unwrap();
        let mut command = klamm();
        command.args(line.split(' ')).args(["-b", self.broker.address(), "-F"]).arg(file);
        command
    }

    /// Starts a token endpoint, and returns the property that names it.
    fn provider(&self, seconds: i64) -> (String, Arc<Mutex<Provider>>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let property =
            format!("sasl.oauthbearer.token.endpoint.url=http://{}/token", listener.local_addr().unwrap());
        let provider = Arc::<Mutex<Provider>>::default();
        let (shared, issuer) = (Arc::clone(&provider), Arc::clone(&self.issuer));
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = BufReader::new(stream.unwrap());
                let head: Vec<String> = stream
                    .by_ref()
                    .lines()
                    .map_while(Result::ok)
                    .take_while(|line| !line.is_empty())
                    .collect();
                let length = head
                    .iter()
                    .find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
                let mut body = String::new();
                stream.by_ref().take(length.unwrap_or(0)).read_to_string(&mut body).unwrap();
                let mut provider = shared.lock().unwrap();
                provider.requests.push(body);
                let (status, answer) = if let Some(status) = provider.outage {
                    (status, json!({}))
                } else if head.iter().any(|line| line.ends_with(BASIC)) {
                    provider.tokens.push(token(&issuer, seconds));
                    (200, json!({ "access_token": provider.tokens.last(), "expires_in": seconds }))
                } else {
                    (401, json!({ "error": "invalid_client" }))
                };
                let answer = answer.to_string();
                let _ = write!(
                    stream.get_mut(),
                    "HTTP/1.1 {status} -\r\nContent-Length: {}\r\n\r\n{answer}",
                    answer.len()
                );
            }
        });
        (property, provider)
    }
}

fn credentials(secret: &str) -> String {
    format!("sasl.oauthbearer.client.id=anna\nsasl.oauthbearer.client.secret={secret}")
}

#[test]
fn client_credentials_are_read_by_the_names_of_java_and_of_librdkafka() {
    let cluster = Cluster::start();
    let (endpoint, provider) = cluster.provider(3_600);
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    let files = [
        format!(
            "sasl.oauthbearer.method=oidc\n{}\nsasl.oauthbearer.scope=a b\nsasl.oauthbearer.extensions=pool=p",
            credentials(SECRET)
        ),
        format!(
            "sasl.oauthbearer.client.credentials.client.id=anna\nsasl.oauthbearer.client.credentials.client.secret={SECRET}\n\
             sasl.oauthbearer.scope=a b\nsasl.jaas.config={module};"
        ),
        format!(
            "sasl.jaas.config={module} clientId='anna' clientSecret='{SECRET}' scope='a b' extension_pool='p';"
        ),
    ];
    for file in &files {
        let output = run_with_input(&mut cluster.command("produce t", &format!("{endpoint}\n{file}")), "a\n");
        assert_eq!(output.failed(0).matches("warning").count(), 0, "{output:?}");
    }
    let requests = provider.lock().unwrap().requests.join("\n").replace("%20", "+");
    assert_eq!(
        requests,
        ["grant_type=client_credentials&scope=a+b"; 3].join("\n"),
        "one token for all connections"
    );

    let refused =
        run(&mut cluster.command("topics list", &format!("{endpoint}\n{}", credentials("mistyped"))))
            .failed(1);
    assert!(refused.contains("invalid_client") && !refused.contains("mistyped"), "{refused}");
}

#[test]
fn a_consumer_outlives_its_tokens_and_an_outage_of_the_provider() {
    outlive(503, "503");
}

#[test]
fn a_maintenance_page_is_an_outage() {
    outlive(200, "no access_token");
}

fn outlive(status: u16, message: &str) {
    let cluster = Cluster::start();
    let (endpoint, provider) = cluster.provider(3);
    let (lasting, _) = cluster.provider(3_600);
    let produce = |value: &str| {
        run_with_input(
            &mut cluster.command("produce t", &format!("{lasting}\n{}", credentials(SECRET))),
            value,
        )
        .succeeded();
    };
    produce("first\n");
    let mut consumer =
        Process::start(&mut cluster.command("consume t -u", &format!("{endpoint}\n{}", credentials(SECRET))));
    assert_eq!(consumer.line(), "first");
    eventually_blocking("the token is renewed", || provider.lock().unwrap().tokens.len() >= 3);
    provider.lock().unwrap().outage = Some(status);
    consumer.wait_for_log(message);
    provider.lock().unwrap().outage = None;
    produce("second\n");
    assert_eq!(consumer.line(), "second");
    let shown = consumer.stop_with(nix::sys::signal::Signal::SIGTERM).err + &cluster.broker.log();
    assert!(
        !shown.contains(SECRET) && !provider.lock().unwrap().tokens.iter().any(|token| shown.contains(token))
    );
}

#[test]
fn a_token_command_prints_a_token_or_json_and_does_not_take_stdin() {
    let cluster = Cluster::start();
    let token = token(&cluster.issuer, 3_600);
    let with = |line: &str, command: &str| {
        cluster.command(line, &format!("sasl.oauthbearer.token.command={command}"))
    };
    run_with_input(&mut with("produce t", &format!("cat; echo {token}")), "a\n").succeeded();
    let json = json!({ "accessToken": token });
    assert_eq!(run(&mut with("consume t -e", &format!("echo '{json}'"))).succeeded(), "a\n");
    for (command, words) in [
        ("echo not logged in >&2; exit 7", "not logged in"),
        ("true", "printed no token"),
        (&format!("$(echo {token})"), "[hidden]"),
        ("exec sleep 30", "no token has come"),
        (&format!("echo {token}x"), "invalid_token"),
    ] {
        let message = run(&mut with("topics list --timeout 5s", command)).failed(1);
        assert!(message.contains(words) && !message.contains(&token), "{message}");
    }
    for line in ["produce t", "consume t", "count t"] {
        let message = run(&mut with(&format!("{line} --timeout 100ms"), "exec sleep 30")).failed(1);
        assert!(message.contains("no token has come"), "{message}");
    }
}
