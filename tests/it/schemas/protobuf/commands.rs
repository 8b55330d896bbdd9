//! `produce` and `consume` with Protobuf schemas.

use std::fs;

use crate::support::ports::free_port;
use crate::support::{Server, klamm, run};

const ORDER: &str = r#"syntax = "proto3"; message Order { map<string, string> tags = 1;
    message Paid { string by = 1; } message Refunded { string why = 1; confluent.type.Decimal sum = 2; } }"#;

#[test]
fn message_indexes_do_not_count_maps_unless_the_records_are_legacy() {
    let address = format!("127.0.0.1:{}", free_port());
    let broker = Server::start(&["--registry", &address]);
    let files = tempfile::tempdir().unwrap();
    let url = format!("--schemas=http://{address}");
    let with_file = |words: &[&str], text: &str| {
        fs::write(files.path().join("file"), text).unwrap();
        run(klamm().current_dir(&files).args(words).arg("file").env("KLAMM_BOOTSTRAP", broker.address()))
            .succeeded()
    };
    with_file(&["schemas", "register", &url, "--type=PROTOBUF", "order"], ORDER);
    with_file(&["produce", "new", &url, "--schema=order", "--message=Order.Paid"], "{\"by\":\"anna\"}\n");
    assert_eq!(broker.run(&["consume", "new", "-e"]).succeeded(), "\0\0\0\0\x01\x04\0\0\n\x04anna\n");
    assert_eq!(broker.run(&["consume", "new", "-e", &url]).succeeded(), "{\"by\":\"anna\"}\n");

    // The indexes [0, 2] and [0, 1], each with an empty message.
    with_file(&["produce", "old"], "\0\0\0\0\x01\x04\0\x04\n\0\0\0\0\x01\x04\0\x02\n");
    assert!(broker.run(&["consume", "old", "-e", &url]).failed(1).contains("--legacy-encoding"));
    let legacy = broker.run(&["consume", "old", "-e", &url, "--legacy-encoding"]).succeeded();
    assert_eq!(legacy, "{\"why\":\"\"}\n{\"by\":\"\"}\n");

    let sums = ["AfQ=", "AMNQ"]
        .map(|sum| format!("{{\"why\":\"\",\"sum\":{{\"value\":\"{sum}\",\"precision\":0,\"scale\":2}}}}\n"));
    with_file(&["produce", "sums", &url, "--schema=order", "--message=Refunded"], &sums.concat());
    assert_eq!(broker.run(&["consume", "sums", "-e", &url, "--where", ".sum > 100"]).succeeded(), sums[1]);
    assert_eq!(
        broker.run(&["consume", "sums", "-e", &url, "--where", ".sum.scale == 2"]).succeeded(),
        sums.concat()
    );
}
