//! The limits in a broker with a registry, and in `produce` and `consume`.

use std::fs;

use super::{avro, json, nested, protobuf};
use crate::support::ports::free_port;
use crate::support::{CommandOutput, Server, klamm, run};

#[test]
fn the_broker_and_the_commands_outlive_deep_schemas_and_records() {
    let address = format!("127.0.0.1:{}", free_port());
    let broker = Server::start(&["--registry", &address]);
    let files = tempfile::tempdir().unwrap();
    let url = format!("--schemas=http://{address}");
    let with_file = |words: &[&str], name: &str, text: &str| -> CommandOutput {
        fs::write(files.path().join(name), text).unwrap();
        run(klamm()
            .current_dir(&files)
            .args(words)
            .args([name, &url])
            .env("KLAMM_BOOTSTRAP", broker.address()))
    };
    let register = |name: &str, text: &str| with_file(&["schemas", "register", name], name, text);
    assert!(register("a.avsc", avro::ENDLESS).failed(1).contains("contains itself"));
    let option = protobuf::with_option(&format!(" = {{ {} }}", nested(300_000, "a<", "", ">")));
    assert!(register("a.proto", &option).failed(1).contains("limit of 64 levels"));

    let recursive = json::chain(100, "NEXT", r##"{"items":{"$ref":"#"}}"##);
    with_file(&["schemas", "register", "deep", "--type=JSON"], "a.json", &recursive).succeeded();
    let record = nested(127, "[", "", "]") + "\n";
    with_file(&["produce", "t", "--schema=deep"], "records", &record).succeeded();
    assert_eq!(broker.run(&["consume", "t", "-e", &url]).succeeded(), record);
}
