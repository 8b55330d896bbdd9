//! A disk other than the first is missing, empty or new.

use std::fs;

use super::{Disks, connect, write};
use crate::support::{klamm, run};

/// The line of the second directory's `meta.properties` that names it.
fn id_of_second(disks: &Disks) -> String {
    let meta = fs::read_to_string(disks.path("b/meta.properties")).unwrap();
    meta.lines().find(|line| line.starts_with("directory.id=")).unwrap().to_owned()
}

#[tokio::test]
async fn a_command_on_the_first_disk_alone_is_rejected_with_the_missing_directory() {
    let disks = Disks::filled(&["a", "b"]).await;
    fs::write(disks.path("input"), "x\n").unwrap();
    let input = fs::File::open(disks.path("input")).unwrap();
    let message = run(klamm().args(["produce", "t", "-d", &disks.shown("a")]).stdin(input)).failed(1);
    assert!(
        message.contains(&id_of_second(&disks)) && message.contains(&disks.names("b", "t-")[0]),
        "{message}"
    );
    assert_eq!(disks.records(&["a", "b"], 2).await, [["0"], ["1"]]);
}

#[tokio::test]
async fn a_server_goes_on_without_a_disk_and_writes_nothing_in_its_place() {
    let disks = Disks::filled(&["a", "b"]).await;
    let here: i32 = disks.names("a", "t-")[0][2..].parse().unwrap();
    disks.rename("b", "unmounted");
    fs::create_dir(disks.path("b")).unwrap();
    for (names, topic) in [(&["a"][..], "one"), (&["a", "b"], "two")] {
        let node = disks.start(names).await.unwrap();
        let mut client = connect(&node);
        write(&mut client, here, topic).await;
        assert_ne!(client.fetch_code("t", 1 - here, 0).await, "NONE");
        client.create_topic(topic, 2, &[]).await;
        node.shutdown().await.unwrap();
        assert_eq!((disks.names("a", "t-").len(), disks.names("b", "").len()), (1, 0));
    }
    disks.rename("unmounted", "b");
    let records = disks.records(&["a", "b"], 2).await;
    assert_eq!((records[here as usize].len(), records[1 - here as usize].len()), (3, 1));
}

#[tokio::test]
async fn the_log_names_the_empty_directory_and_the_missing_one() {
    let disks = Disks::filled(&["a", "b"]).await;
    let id = id_of_second(&disks);
    disks.remove("b");
    let log = disks.log_of_start(&["-d", &disks.shown("a"), "-d", &disks.shown("b")]);
    assert!(log.contains(&format!("{} is empty", disks.shown("b"))) && log.contains(&id), "{log}");
}

#[tokio::test]
async fn a_new_empty_disk_is_added_and_gets_the_next_partition() {
    let disks = Disks::filled(&["a"]).await;
    let node = disks.start(&["a", "b"]).await.unwrap();
    connect(&node).create_topic("next", 1, &[]).await;
    node.shutdown().await.unwrap();
    assert_eq!(disks.names("b", "next-"), ["next-0"]);
    assert_eq!(disks.records(&["a", "b"], 1).await, [["0"]]);
}

#[tokio::test]
async fn a_server_whose_only_disk_for_records_is_missing_is_rejected() {
    let disks = Disks { metadata: Some("m"), ..Disks::new() };
    let node = disks.start(&["b"]).await.unwrap();
    let mut client = connect(&node);
    client.create_topic("t", 1, &[]).await;
    write(&mut client, 0, "kept").await;
    node.shutdown().await.unwrap();
    let id = id_of_second(&disks);
    disks.rename("b", "unmounted");
    let message = disks.start_error(&["b"]).await;
    assert!(
        message.contains(&id) && message.contains(&format!("nothing is in {}", disks.shown("b"))),
        "{message}"
    );
    fs::create_dir(disks.path("b")).unwrap();
    assert_eq!(disks.start_error(&["b"]).await, message);
    disks.rename("unmounted", "b");
    assert_eq!(disks.records(&["b"], 1).await, [["kept"]]);

    disks.remove("b");
    fs::create_dir_all(disks.path("b/t-0")).unwrap();
    assert!(disks.records(&["b"], 1).await[0].is_empty(), "the remedy for a lost disk works");
}
