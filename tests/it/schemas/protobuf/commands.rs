//! `produce` and `consume` with Protobuf schemas.

use std::fs;

use crate::support::ports::free_port;
use crate::support::{Serving, klamm, run};

const ORDER: &str = r#"syntax = "proto3"; message Order { map<string, string> tags = 1;
    message Paid { string by = 1; } message Refunded { string why = 1; confluent.type.Decimal sum = 2; } }"#;

#[test]
fn message_indexes_do_not_count_maps_unless_the_records_are_legacy() {
    let address = format!("127.0.0.1:{}", free_port());
    let broker = Serving::start(&["--registry", &address]);
    let (files, url) = (tempfile::tempdir().unwrap(), format!("--schemas=http://{address}"));
    let with_file = |words: &[&str], text: &str| {
        fs::write(files.path().join("file"), text).unwrap();
        run(klamm().current_dir(&files).args(words).arg("file").env("KLAMM_BOOTSTRAP", broker.address()))
            .well()
    };
    with_file(&["schemas", "register", &url, "--type=PROTOBUF", "order"], ORDER);
    with_file(&["produce", "new", &url, "--schema=order", "--message=Order.Paid"], "{\"by\":\"anna\"}\n");
    assert_eq!(broker.ask(&["consume", "new", "-e"]).well(), "\0\0\0\0\x01\x04\0\0\n\x04anna\n");
    assert_eq!(broker.ask(&["consume", "new", "-e", &url]).well(), "{\"by\":\"anna\"}\n");

    // The indexes [0, 2] and [0, 1], each with an empty message.
    with_file(&["produce", "old"], "\0\0\0\0\x01\x04\0\x04\n\0\0\0\0\x01\x04\0\x02\n");
    assert!(broker.ask(&["consume", "old", "-e", &url]).failed(1).contains("--legacy-encoding"));
    let legacy = broker.ask(&["consume", "old", "-e", &url, "--legacy-encoding"]).well();
    assert_eq!(legacy, "{\"why\":\"\"}\n{\"by\":\"\"}\n");

    let sums = ["AfQ=", "AMNQ"]
        .map(|sum| format!("{{\"why\":\"\",\"sum\":{{\"value\":\"{sum}\",\"precision\":0,\"scale\":2}}}}\n"));
    with_file(&["produce", "sums", &url, "--schema=order", "--message=Refunded"], &sums.concat());
    assert_eq!(broker.ask(&["consume", "sums", "-e", &url, "--where", ".sum > 100"]).well(), sums[1]);
    assert_eq!(
        broker.ask(&["consume", "sums", "-e", &url, "--where", ".sum.scale == 2"]).well(),
        sums.concat()
    );
}
