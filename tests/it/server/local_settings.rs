//! Settings from variables, JAAS files and providers, for a broker and for commands.

use std::process::Command;

use tempfile::TempDir;

use crate::support::{CommandOutput, Server, klamm, run};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const PROVIDERS: &str = "org.apache.kafka.common.config.provider";

/// `serve --environment` with a SASL listener `OUT_SIDE`. In variables and files, `@` stands for its directory.
struct Container {
    server: Server,
    root: TempDir,
}

impl Container {
    fn start(files: &[(&str, &str)], variables: &[(&str, &str)]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let expanded = |text: &str| text.replace('@', root.path().to_str().unwrap());
        for (name, text) in files {
            std::fs::write(root.path().join(name), expanded(text)).unwrap();
        }
        let usual = [
            ("KAFKA_LOG_DIRS", "@/data"),
            ("KAFKA_LISTENERS", "OUT_SIDE://127.0.0.1:0"),
            ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "OUT_SIDE:SASL_PLAINTEXT"),
            ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
        ];
        let variables = usual.iter().chain(variables).map(|(name, value)| (name, expanded(value)));
        let server = Server::launch(klamm().args(["serve", "--environment"]).envs(variables));
        server.becomes_ready();
        Self { server, root }
    }

    fn log(&self) -> String {
        self.server.log()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = klamm();
        command.current_dir(self.root.path()).args(arguments).args(["-b", self.server.address()]);
        command.args(["-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=PLAIN"]);
        command
    }

    fn as_ida(&self, password: &str, arguments: &[&str]) -> CommandOutput {
        run(self.command(arguments).args(["-Xsasl.username=ida", &format!("-Xsasl.password={password}")]))
    }

    fn admits(&self, password: &str) -> bool {
        self.as_ida(password, &["topics", "list"]).code == Some(0)
    }
}

const LOGIN: &str = "KAFKA_LISTENER_NAME_OUT__SIDE_PLAIN_SASL_JAAS_CONFIG";
const JAAS_FILE: (&str, &str) = ("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config=@/jaas.conf");

#[test]
fn a_variable_is_properties_text_and_outdated_ones_name_their_successor() {
    let login = format!("{PLAIN} \\\n    user_ida=\"k\\u00f6ln\";\n");
    let broker = Container::start(&[], &[(LOGIN, &login), ("KAFKA_ADVERTISED_HOST_NAME", "kafka")]);
    assert!(broker.admits("köln"));
    assert!(broker.log().contains("KAFKA_ADVERTISED_LISTENERS"), "{}", broker.log());
}

#[test]
fn a_jaas_file_serves_brokers_and_commands_unless_a_setting_overrides_it() {
    let global = format!("KafkaServer {{ {PLAIN} user_ida=global; }};\n");
    let all = format!(
        "{global} out_side.KafkaServer {{ {PLAIN} user_ida=own; }}; KafkaClient {{ {PLAIN} username=ida password=own; }};"
    );
    assert!(Container::start(&[("jaas.conf", &global)], &[JAAS_FILE]).admits("global"));
    let broker = Container::start(&[("jaas.conf", &all)], &[JAAS_FILE]);
    assert!(broker.admits("own") && !broker.admits("global"));
    let mut command = broker.command(&["topics", "list"]);
    run(command.env("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas.conf")).succeeded();
    run(command.args(["-Xsasl.username=ida", "-Xsasl.password=wrong"])).failed(1);
    let login = format!("{PLAIN} user_ida=set;");
    let broker = Container::start(&[("jaas.conf", &all)], &[JAAS_FILE, (LOGIN, &login)]);
    assert!(broker.admits("set") && !broker.admits("own"));
    let broken =
        Container::start(&[("jaas.conf", "KafkaServer { x required user_ida=hunter2 };")], &[JAAS_FILE]);
    let log = broken.log();
    assert!(!broken.server.becomes_ready() && log.contains("semicolon") && !log.contains("hunter2"), "{log}");
}

#[test]
fn cve_2024_31141_providers_resolve_local_settings_but_no_value_of_a_request() {
    let client = format!(
        "config.providers=file\nconfig.providers.file.class={PROVIDERS}.FileConfigProvider\nsasl.username=ida\n\
        sasl.password=${{file:@/words:ida}}"
    );
    let login = format!("{PLAIN} user_ida=\"${{dir:@:word}}\";");
    let class = format!("{PROVIDERS}.DirectoryConfigProvider");
    let variables =
        [("KAFKA_CONFIG_PROVIDERS", "dir"), ("KAFKA_CONFIG_PROVIDERS_DIR_CLASS", &class), (LOGIN, &login)];
    let broker =
        Container::start(&[("word", "sesame"), ("words", "ida=sesame"), ("client", &client)], &variables);
    run(&mut broker.command(&["topics", "list", "-F", "client"])).succeeded();

    let reference = format!("${{dir:{}:word}}", broker.root.path().display());
    let set = |setting: &str| broker.as_ida("sesame", &["configs", "set", "broker:1", setting]);
    set(&format!("sasl.kerberos.service.name={reference}")).succeeded();
    let shown = broker.as_ida("sesame", &["configs", "get", "broker:1"]).succeeded();
    assert!(shown.contains(&reference) && !shown.contains("sesame"), "{shown}");
    assert!(!set(&format!("log.retention.ms={reference}")).err.contains("sesame"));
    set("config.providers=file").failed(1);

    let unresolved = Container::start(&[], &variables);
    assert!(
        !unresolved.server.becomes_ready() && unresolved.log().contains("cannot resolve"),
        "{}",
        unresolved.log()
    );
}

#[test]
fn a_reference_without_its_provider_does_not_become_a_password() {
    let login = format!("{PLAIN} user_ida=\"${{env:PW}}\";");
    let class = format!("{PROVIDERS}.EnvVarConfigProvider");
    for providers in [
        &[][..],
        &[("KAFKA_CONFIG_PROVIDERS", "env")],
        &[("KAFKA_CONFIG_PROVIDERS", "evn"), ("KAFKA_CONFIG_PROVIDERS_EVN_CLASS", &class)],
    ] {
        let broker = Container::start(&[], &[providers, &[(LOGIN, &login)]].concat());
        assert!(
            !broker.server.becomes_ready() && broker.log().contains("config.providers.env.class"),
            "{}",
            broker.log()
        );
    }
    let login = format!("{PLAIN} user_ida=sesame;");
    let broker = Container::start(&[], &[(LOGIN, &login), ("KAFKA_SSL_KEY_PASSWORD", "${env:PW}")]);
    assert!(
        broker.admits("sesame") && broker.log().contains("ssl.key.password: no provider"),
        "{}",
        broker.log()
    );
    let message = broker.as_ida("${env:PW}", &["topics", "list"]).failed(1);
    assert!(message.contains("sasl.password: no provider resolves"), "{message}");
}

#[test]
fn keys_of_unused_mechanisms_can_be_set_at_run_time_but_none_that_would_be_ignored() {
    let broker = Container::start(&[], &[(LOGIN, &format!("{PLAIN} user_ida=sesame;"))]);
    let set = |setting: &str| broker.as_ida("sesame", &["configs", "set", "broker:1", setting]);
    set("sasl.kerberos.min.time.before.relogin=1000").succeeded();
    set("listener.name.out_side.gssapi.sasl.login.refresh.buffer.seconds=10").succeeded();
    for setting in [
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        "listener.name.out_side.plain.sasl.jaas.config=x required;",
        "listener.name.out_side.ssl.client.auth=required",
    ] {
        set(setting).failed(1);
    }
}
