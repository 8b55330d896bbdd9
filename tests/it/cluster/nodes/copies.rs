//! What every copy of a partition holds is the same, and where it is not, `klamm verify -b` names the copy; both ends of a
//! pipeline come to the same counts.

use std::fs;

use serde_json::Value;

use crate::support::nodes::Nodes;

fn objects(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Damages a record in the second node's copy.
fn flip_bit_in(nodes: &Nodes, value: &[u8]) {
    let segment = nodes.dir(1).join("kept-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    let at = bytes.windows(value.len()).rposition(|part| part == value).unwrap();
    bytes[at] ^= 1;
    fs::write(&segment, bytes).unwrap();
}

#[tokio::test]
async fn a_copy_whose_last_batch_is_damaged_fetches_it_again_at_its_start() {
    let mut nodes = Nodes::start();
    assert_eq!(nodes.create(0, "kept", 1, 3).await, 0);
    nodes.output_of(&["produce", "kept"], "the only record\n");
    nodes.stop(1).succeeded();
    flip_bit_in(&nodes, b"the only record");
    nodes.start_all();
    nodes.all_in_sync("kept", 3).await;
    let compared = objects(&nodes.output_of(&["verify", "kept", "--json"], ""));
    assert_eq!((&compared[0]["to"], &compared[0]["copies"]), (&1.into(), &3.into()), "{compared:?}");
    assert!(nodes.log(1).contains("CRC-32C mismatch"));
}

#[tokio::test]
async fn copies_are_compared_over_the_wire_and_one_that_a_disk_has_changed_is_named() {
    let mut nodes = Nodes::start();
    assert_eq!(nodes.create(0, "kept", 1, 3).await, 0);
    let lines: String = (0..5_000).map(|number| format!("line {number}\n")).collect();
    nodes.output_of(&["produce", "kept", "--timestamp", "-10m", "--audit", "counts"], &lines);
    nodes.output_of(&["consume", "kept", "-e", "--audit", "counts", "--audit-as", "reader"], "");
    let audited = objects(&nodes.output_of(&["audit", "counts", "--json"], ""));
    assert!(audited.iter().all(|row| row["verdict"] == "same"), "{audited:?}");
    assert_eq!(audited.iter().map(|row| row["consumed"].as_u64().unwrap()).sum::<u64>(), 5_000);

    let compared = objects(&nodes.output_of(&["verify", "kept", "--json"], ""));
    assert_eq!((&compared[0]["to"], &compared[0]["copies"]), (&5_000.into(), &3.into()), "{compared:?}");

    // A start checks the last batch, so the damage has to lie before it.
    nodes.output_of(&["produce", "kept"], "last\n");
    nodes.stop(1).succeeded();
    let output = nodes.klamm(&["verify", "kept"], "");
    let stdout = output.out;
    assert_eq!(output.code, Some(1), "{stdout}");
    assert!(stdout.contains("not compared: broker 2: "), "{stdout}");

    flip_bit_in(&nodes, b"line 4999");
    nodes.start_all();
    nodes.all_in_sync("kept", 3).await;
    let output = nodes.klamm(&["verify", "kept", "--json"], "");
    let found = objects(&output.out);
    assert_eq!(output.code, Some(3), "{found:?}");
    assert_eq!(found[0]["severity"], "difference", "{found:?}");
    let held = found[0]["held"].as_array().unwrap();
    let broken = held.iter().find(|held| held["what"].as_str().unwrap().contains("CRC-32C")).unwrap();
    assert_eq!(broken["brokers"], serde_json::json!([2]), "{found:?}");
}
