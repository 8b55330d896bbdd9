//! Directories that would be served without their metadata or without a partition's records are refused as they are.
//! What a crash leaves is not.

use std::fs;

use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};

use super::{CLEAN_MARK, Disks, METADATA, connect, write};
use crate::support::{klamm, run};

const METADATA_SEGMENT: &str = "a/__cluster_metadata-0/00000000000000000000.log";

/// Takes away what only a clean stop leaves.
fn as_if_killed(disks: &Disks) {
    disks.remove(&format!("a/{CLEAN_MARK}"));
    let directory = format!("a/{METADATA}");
    for name in disks.names(&directory, "").iter().filter(|name| name.ends_with(".snapshot")) {
        disks.remove(&format!("{directory}/{name}"));
    }
}

#[tokio::test]
async fn directories_in_another_order_are_rejected_with_the_one_that_comes_first() {
    let disks = Disks::filled(&["a", "b"]).await;
    for order in [&["b", "a"][..], &["new", "a", "b"]] {
        let message = disks.start_error(order).await;
        assert!(message.contains(&format!("name {} first", disks.shown("a"))), "{message}");
    }
    assert_eq!(disks.records(&["a", "b"], 2).await, [["0"], ["1"]]);
}

#[tokio::test]
async fn a_second_disk_without_the_first_starts_no_empty_cluster() {
    let mut disks = Disks::filled(&["a", "b"]).await;
    fs::create_dir(disks.path("empty")).unwrap();
    // Apache Kafka removes it when it stops.
    disks.remove("b/.lock");
    for listens in [true, false] {
        disks.listens = listens;
        for names in [&["b"][..], &["empty", "b"], &["absent", "b"]] {
            let message = disks.start_error(names).await;
            assert!(
                message.contains(&disks.shown(&format!("{}/{METADATA} is missing", names[0]))),
                "{message}"
            );
        }
    }
    assert_eq!(disks.records(&["a", "b"], 2).await, [["0"], ["1"]]);
}

#[tokio::test]
async fn a_second_disk_without_partitions_gets_no_metadata_log_of_its_own() {
    let disks = Disks::new();
    disks.start(&["a", "b"]).await.unwrap().shutdown().await.unwrap();
    assert!(disks.start_error(&["b"]).await.contains("has been used by a node"));
}

#[tokio::test]
async fn a_metadata_log_that_is_truncated_anywhere_hides_no_partition() {
    for is_clean in [true, false] {
        let disks = Disks::filled(&["a"]).await;
        if !is_clean {
            as_if_killed(&disks);
        }
        let whole = fs::read(disks.path(METADATA_SEGMENT)).unwrap();
        let id = fs::read(disks.path("a/t-0/partition.metadata")).unwrap();
        let id = klamm_storage::checkpoint::parse_partition_metadata(&id).unwrap().0;
        let topic_at = whole.windows(id.len()).position(|bytes| bytes == id).unwrap();
        // A crash explains a cut behind the topic's creation; a clean stop explains none.
        let end = if is_clean { whole.len() } else { topic_at };
        for len in (0..end).step_by(97).chain([end - 1]) {
            fs::write(disks.path(METADATA_SEGMENT), &whole[..len]).unwrap();
            assert!(disks.start_error(&["a"]).await.contains(METADATA), "cut at {len}");
        }
        let mut flipped = whole.clone();
        flipped[topic_at] ^= 1;
        fs::write(disks.path(METADATA_SEGMENT), flipped).unwrap();
        disks.start_error(&["a"]).await;
        disks.rename(&format!("a/{METADATA}"), "saved");
        disks.start_error(&["a"]).await;
        fs::create_dir(disks.path("a").join(METADATA)).unwrap();
        disks.start_error(&["a"]).await;
        disks.rename("saved", &format!("a/{METADATA}"));
        fs::write(disks.path(METADATA_SEGMENT), &whole).unwrap();
        assert_eq!(disks.records(&["a"], 1).await, [["0"]]);
    }
}

#[tokio::test]
async fn the_loss_of_the_last_metadata_is_accepted_by_removing_the_files_that_the_error_names() {
    let disks = Disks::filled(&["a"]).await;
    let whole = fs::read(disks.path(METADATA_SEGMENT)).unwrap();
    fs::write(disks.path(METADATA_SEGMENT), &whole[..whole.len() - 10]).unwrap();
    let message = disks.start_error(&["a"]).await;
    message.split_once(", remove ").unwrap().1.split(", ").for_each(|file| fs::remove_file(file).unwrap());
    assert_eq!(disks.records(&["a"], 1).await, [["0"]]);
}

#[tokio::test]
async fn producer_ids_that_the_metadata_has_lost_are_not_given_out_again() {
    let disks = Disks::filled(&["a"]).await;
    let before = fs::read(disks.path(METADATA_SEGMENT)).unwrap();
    for line in ["first", "second"] {
        fs::write(disks.path("input"), line).unwrap();
        run(klamm().args(["produce", "t", &disks.shown("input"), "-d", &disks.shown("a")])).succeeded();
        as_if_killed(&disks);
        fs::write(disks.path(METADATA_SEGMENT), &before).unwrap();
    }
    assert_eq!(disks.records(&["a"], 1).await, [["0", "first", "second"]]);
}

#[tokio::test]
async fn a_partition_whose_directory_is_gone_is_created_anew_only_on_request() {
    let disks = Disks::filled(&["a", "b"]).await;
    let directory = format!("b/{}", disks.names("b", "t-")[0]);
    disks.rename(&directory, "b/other-7");
    assert!(disks.start_error(&["a", "b"]).await.contains(&disks.shown(&directory)));
    disks.remove("b/other-7");
    fs::create_dir(disks.path(&directory)).unwrap();
    let dirs = ["-d", &disks.shown("a"), "-d", &disks.shown("b")];
    let message = run(klamm().args(["serve", "--listen", "127.0.0.1:0"]).args(dirs)).failed(1);
    assert!(message.contains("klamm verify --repair"), "{message}");
    let repaired = run(klamm().args(["verify", "--repair", &disks.shown("a"), &disks.shown("b")]));
    assert_eq!(repaired.code, Some(0), "{repaired:?}");
    assert_eq!(disks.records(&["a", "b"], 2).await.concat().len(), 1);
}

#[tokio::test]
async fn a_lost_topic_id_is_restored_and_a_foreign_one_is_rejected() {
    let disks = Disks::filled(&["a"]).await;
    let file = disks.path("a/t-0/partition.metadata");
    let own = fs::read_to_string(&file).unwrap();
    fs::write(&file, "version: 0\ntopic_id: zKQVbZl1R1WKNf1Hfbv4VQ").unwrap();
    assert!(disks.start_error(&["a"]).await.contains(own.lines().last().unwrap()));
    fs::write(&file, "").unwrap();
    assert_eq!(disks.records(&["a"], 1).await, [["0"]]);
    assert_eq!(fs::read_to_string(&file).unwrap(), own);
}

#[tokio::test]
async fn the_directory_that_a_crash_has_left_of_a_deleted_topic_is_set_aside() {
    let disks = Disks::filled(&["a"]).await;
    disks.copy("a/t-0", "old");
    let node = disks.start(&["a"]).await.unwrap();
    let mut client = connect(&node);
    let topics = vec![DeleteTopicState { name: Some("t".into()), ..DeleteTopicState::default() }];
    let request = DeleteTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() };
    assert_eq!(client.call_latest(&request).await.responses[0].error_code, 0);
    client.create_topic("t", 1, &[]).await;
    write(&mut client, 0, "new").await;
    node.shutdown().await.unwrap();
    as_if_killed(&disks);
    disks.remove("a/t-0");
    disks.rename("old", "a/t-0");
    assert!(disks.records(&["a"], 1).await[0].is_empty());
    assert!(disks.names("a", "t-0.").iter().any(|name| name.ends_with("-stray")));
}

#[tokio::test]
async fn a_directory_that_was_wiped_or_only_formatted_is_new() {
    let disks = Disks::filled(&["a"]).await;
    fs::create_dir(disks.path("formatted")).unwrap();
    disks.rename("a/meta.properties", "formatted/meta.properties");
    // As 'rm -r a/*' does.
    for name in disks.names("a", "").iter().filter(|name| !name.starts_with('.')) {
        disks.remove(&format!("a/{name}"));
    }
    for name in ["a", "formatted"] {
        let node = disks.start(&[name]).await.unwrap();
        connect(&node).create_topic("t", 1, &[]).await;
        node.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn missing_properties_are_named_with_the_lines_that_restore_them() {
    let disks = Disks::filled(&["a"]).await;
    let lost = fs::read_to_string(disks.path("a/meta.properties")).unwrap();
    let line = |key| lost.lines().find(|line| line.starts_with(key)).unwrap();
    disks.remove("a/meta.properties");
    let message = disks.start_error(&["a"]).await;
    assert!(message.contains(&format!("{} is missing", disks.shown("a/meta.properties"))), "{message}");
    let lines = ["version=", "node.id=", "directory.id="].map(line);
    assert!(lines.iter().all(|line| message.contains(line)), "{message}");
    fs::write(disks.path("a/meta.properties"), format!("{}\n{}\n", lines.join("\n"), line("cluster.id=")))
        .unwrap();
    assert_eq!(disks.records(&["a"], 1).await, [["0"]]);
}
