//! Builds a model from canned responses, and checks the screens and JSON that it produces.

use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::groups::MemberView;
use klamm_client::admin::{FoundOffset, ListedGroup, LogDir, Offsets, ReplicaSize};
use klamm_client::{BrokerMetadata, ClusterMetadata, PartitionMetadata, TopicMetadata};
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, LeaderEpoch, Offset, TopicName, TopicPartition, Uuid};
use ratatui_core::buffer::Buffer;
use ratatui_core::layout::Rect;
use ratatui_core::style::{Color, Modifier};
use unicode_width::UnicodeWidthStr as _;

use super::draw::{draw, is_large};
use super::keys::Key;
use super::lists::{Kind, Page};
use super::model::{Counter, Model, Outage};
use super::report::as_json;
use super::view::{Action, View};

const TOPICS: [(&str, i32); 3] = [("clicks", 6), ("orders", 3), ("payments.retries", 1)];

fn broker(id: i32) -> (BrokerId, BrokerMetadata) {
    let known = BrokerMetadata { host: format!("kafka{id}"), port: 9092, address: None, rack: None };
    (BrokerId(id), known)
}

/// Partition `n` is led by broker `n % 3 + 1`; all three have replicas.
fn topic(name: &str, partitions: i32, in_sync: &[i32]) -> Arc<TopicMetadata> {
    let partition = |partition: i32| PartitionMetadata {
        partition,
        error: ErrorCode::None,
        leader: Some(BrokerId(partition % 3 + 1)),
        leader_epoch: LeaderEpoch(0),
        replicas: [1, 2, 3].map(BrokerId).to_vec(),
        in_sync: in_sync.iter().copied().map(BrokerId).collect(),
        offline: Vec::new(),
    };
    Arc::new(TopicMetadata {
        name: name.to_owned(),
        id: Uuid::default(),
        error: ErrorCode::None,
        is_internal: false,
        partitions: (0..partitions).map(partition).collect(),
    })
}

fn metadata(brokers: &[i32], in_sync: &[i32]) -> ClusterMetadata {
    ClusterMetadata {
        cluster_id: Some("5L6g3nShT-eMCtK--X86sw".to_owned()),
        controller: None,
        brokers: brokers.iter().copied().map(broker).collect(),
        topics: TOPICS.iter().map(|&(name, count)| (name.to_owned(), topic(name, count, in_sync))).collect(),
    }
}

/// Every partition ends at this offset.
fn ends(offset: i64) -> Offsets {
    let found = FoundOffset { offset: Some(Offset(offset)), timestamp_ms: None, leader_epoch: None };
    let partitions = TOPICS.iter().flat_map(|&(name, count)| (0..count).map(move |at| partition(name, at)));
    partitions.map(|partition| (partition, Ok(found))).collect()
}

fn partition(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic).unwrap(), partition)
}

fn dir(broker: i32, size_bytes: i64) -> LogDir {
    let replicas = TOPICS.iter().flat_map(|&(name, count)| (0..count).map(move |at| partition(name, at)));
    let replica =
        |partition| ReplicaSize { partition, size_bytes, offset_lag: 0, is_future: false, tier: None };
    LogDir {
        broker: Some(BrokerId(broker)),
        path: "/var/lib/kafka".to_owned(),
        error: None,
        total_bytes: Some(100 << 30),
        usable_bytes: Some(41 << 30),
        is_cordoned: false,
        replicas: replicas.map(replica).collect(),
    }
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Two rounds, two seconds apart.
fn cluster() -> Model {
    let mut model = Model::default();
    for (at, end) in [(1, 10_000), (3, 12_000)] {
        model.update_metadata(&metadata(&[1, 2, 3], &[1, 2, 3]));
        model.controller = Some(BrokerId(2));
        model.update_end_offsets(seconds(at), &ends(end));
        for id in [1, 2, 3] {
            model.update_log_dirs(seconds(at), BrokerId(id), &[dir(id, end * 1_000)]);
            model.update_broker_error(BrokerId(id), None);
        }
        let group = |name: &str, state: &str| ListedGroup {
            name: name.into(),
            state: state.into(),
            ..Default::default()
        };
        model.update_groups(BrokerId(1), &[group("billing", "Stable"), group("web\x1b[2J漢字", "Empty")]);
        model.update_start_offsets(&ends(0));
        model.update_committed(seconds(at), "billing", &[(partition("orders", 0), end - 300)]);
        for (name, position) in model.positions(&[], 10) {
            assert_eq!(position.lag(), Some(300));
            model.update_time_lag(&name, &position, Some(2.5));
        }
        model.sum_up();
    }
    model
}

fn screen(model: &Model, view: &View, width: u16, height: u16) -> Buffer {
    let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
    let mut lists = model.lists(view.page(), is_large(buffer.area));
    view.arrange(&mut lists);
    draw(model, view, &lists, &mut buffer);
    buffer
}

/// The lines of a screen, as a terminal shows them.
fn text(screen: &Buffer) -> String {
    let mut text = String::new();
    for line in screen.content().chunks(usize::from(screen.area.width.max(1))) {
        let mut shown = String::new();
        let mut hidden = 0;
        for cell in line {
            if hidden > 0 {
                hidden -= 1;
                continue;
            }
            shown += cell.symbol();
            hidden = cell.symbol().width().saturating_sub(1);
        }
        text += shown.trim_end();
        text.push('\n');
    }
    text
}

fn press(model: &Model, view: &mut View, keys: &[Key]) {
    for &key in keys {
        let mut lists = model.lists(view.page(), false);
        view.arrange(&mut lists);
        assert_eq!(view.press(key, &lists), Action::Draw);
    }
}

#[test]
fn a_rate_is_the_growth_between_two_polls() {
    let mut growing = Counter::default();
    growing.observe(seconds(1), 100);
    assert_eq!(growing.rate(), None);
    growing.observe(seconds(3), 150);
    assert_eq!(growing.rate(), Some(25.0));
    // Retention has shrunk the log, which does not lower the produce rate.
    growing.observe(seconds(5), 10);
    assert_eq!((growing.value(), growing.rate()), (Some(10), Some(25.0)));
    growing.observe(seconds(7), 10);
    assert_eq!(growing.rate(), Some(0.0));
}

#[test]
fn a_group_keeps_its_rate_between_commits() {
    let mut model = cluster();
    let reads = |model: &mut Model, at, offset| {
        model.update_committed(seconds(at), "billing", &[(partition("orders", 0), offset)]);
        model.groups["billing"].reads()
    };
    assert_eq!(reads(&mut model, 5, 11_700), Some(1_000.0));
    assert_eq!(reads(&mut model, 8, 12_200), Some(100.0));
    // The rate drops only after a long time without commits.
    assert_eq!(reads(&mut model, 30, 12_200), Some(0.0));
}

#[test]
fn a_screen_of_80_by_24_has_all_that_matters() {
    let expected = [
        " klamm top  cluster 5L6g3nShT-eMCtK--X86sw                         controller 2",
        " 10.0k records/s   9.5MiB/s  10 partitions, all in sync                       █",
        "",
        " BROKER▾ ADDRESS             LEADS  UNSYNCED  RECORDS/S  BYTES/S     SIZE  FREE",
        "      1  kafka1:9092             4         -       4.0k   3.8MiB   114MiB   41%",
        "      2  kafka2:9092             3         -       3.0k   2.9MiB   114MiB   41%",
        "      3  kafka3:9092             3         -       3.0k   2.9MiB   114MiB   41%",
        "",
        " TOPIC                        PARTITIONS  UNSYNCED  RECORDS/S▾ BYTES/S     SIZE",
        " clicks                                6         -       6.0k   5.7MiB  68.7MiB",
        " orders                                3         -       3.0k   2.9MiB  34.3MiB",
        " payments.retries                      1         -       1.0k   977KiB  11.4MiB",
        "",
        " GROUP                            STATE  PARTITIONS  RECORDS/S      LAG▾ BEHIND",
        " billing                         Stable           1       1.0k      300    2.5s",
        " web\\u{1b}[2J漢字                 Empty           -          -        -       -",
        "",
        "",
        "",
        "",
        "",
        "",
        "",
        " q quit   Enter open   Esc back   Tab next list   s sort   / filter   ? help",
        "",
    ];
    assert_eq!(text(&screen(&cluster(), &View::default(), 80, 24)), expected.join("\n"));
}

#[test]
fn a_wide_screen_has_more_lists_beside_each_other() {
    let shown = text(&screen(&cluster(), &View::default(), 200, 60));
    let heads = shown.lines().filter(|line| line.contains("BROKER") && line.contains("GROUP")).count();
    assert_eq!(heads, 1, "{shown}");
    assert!(shown.contains("NOT IN SYNC") && shown.contains("/var/lib/kafka"), "{shown}");
}

#[test]
fn a_screen_of_any_size_is_drawn() {
    let model = cluster();
    let mut view = View::default();
    for page in [Page::Overview, Page::Topic("orders".to_owned()), Page::Group("billing".to_owned())] {
        while *view.page() != page {
            let keys: &[Key] = match page {
                Page::Overview => &[Key::Escape],
                Page::Topic(_) => {
                    &[Key::Character('/'), Key::Character('o'), Key::Character('r'), Key::Enter, Key::Enter]
                }
                _ => &[Key::Escape, Key::Tab, Key::Enter],
            };
            press(&model, &mut view, keys);
        }
        for (width, height) in
            (1..40).map(|size| (size * 7, size)).chain([(1, 1), (20, 2), (14, 60), (400, 5)])
        {
            screen(&model, &view, width, height);
        }
    }
}

#[test]
fn a_broker_that_is_gone_is_down_and_its_replicas_are_missing() {
    let mut model = cluster();
    model.update_metadata(&metadata(&[1, 2], &[1, 2]));
    model.sum_up();
    assert_eq!((model.sums.under_replicated, model.brokers[&BrokerId(3)].under_replicated), (10, 10));
    let screen = screen(&model, &View::default(), 80, 24);
    let shown = text(&screen);
    assert!(
        shown.contains("down kafka3:9092") && shown.contains("10 of 10 partitions not in sync"),
        "{shown}"
    );
    // Red text is always bold too.
    let red = || screen.content().iter().filter(|cell| cell.fg == Color::Red);
    assert!(red().next().is_some() && red().all(|cell| cell.modifier.contains(Modifier::BOLD)));
}

#[test]
fn the_selection_follows_its_row_when_the_order_changes() {
    let mut model = cluster();
    let mut view = View::default();
    press(&model, &mut view, &[Key::Character('j')]);
    let chosen = |model: &Model, view: &View| {
        let mut lists = model.lists(view.page(), false);
        view.arrange(&mut lists);
        let topics = lists.iter().find(|list| list.kind == Kind::Topics).unwrap();
        let at = view.chosen(topics);
        (at, topics.key(&topics.rows[at]))
    };
    assert_eq!(chosen(&model, &view), (1, "orders".to_owned()));
    model.topics.get_mut("orders").unwrap().sums.records = Some(1e6);
    assert_eq!(chosen(&model, &view), (0, "orders".to_owned()));
    press(&model, &mut view, &[Key::Enter]);
    assert_eq!(*view.page(), Page::Topic("orders".to_owned()));
    press(&model, &mut view, &[Key::Escape]);
    assert_eq!(*view.page(), Page::Overview);
}

#[test]
fn members_are_shown_with_the_lag_of_their_partitions() {
    let mut model = cluster();
    let mut view = View::default();
    let member = MemberView {
        member: "app-1-5f".to_owned(),
        client: "app-1".to_owned(),
        host: "/10.0.0.7".to_owned(),
        assignment: [("orders".to_owned(), vec![0, 1])].into(),
        ..Default::default()
    };
    model.update_members("billing", vec![member]);
    press(&model, &mut view, &[Key::Tab, Key::Enter]);
    let shown = text(&screen(&model, &view, 100, 24));
    let line = shown.lines().find(|line| line.contains("10.0.0.7")).unwrap();
    assert_eq!(line.split_whitespace().collect::<Vec<_>>(), ["app-1", "10.0.0.7", "2", "300", "app-1-5f"]);
}

#[test]
fn json_has_rates_and_lags() {
    let object = as_json(&cluster(), 7);
    assert_eq!((&object["time"], &object["records_per_second"]), (&7.into(), &10_000.0.into()));
    assert_eq!(object["topics"][1]["records_per_second"], 3_000.0);
    assert_eq!(object["groups"][0]["lag"], 300.0);
    assert_eq!(object["brokers"][2]["directories"][0]["usable_bytes"], 41_i64 << 30);
}

#[test]
fn a_small_screen_has_rows_before_anything_else() {
    let model = cluster();
    let mut view = View::default();
    let expected = [
        " klamm top  cluster 5L6g…  controller 2",
        " 10.0k records/s  in sync             █",
        " BROKER▾ ADDRESS               UNSYNCED",
        "      1  kafka1:9092                  -",
        "      2  kafka2:9092                  -",
        " TOPIC  2 of 3      UNSYNCED  RECORDS/S▾",
        " clicks                    -       6.0k",
        " orders                    -       3.0k",
        " GROUP  1 of 2       RECORDS/S      LAG▾",
        " billing                  1.0k      300",
        "",
    ];
    assert_eq!(text(&screen(&model, &view, 40, 10)), expected.join("\n"));
    // If the lists do not all fit, only one is shown.
    let shown = text(&screen(&model, &view, 20, 5));
    assert!(shown.contains("orders        3.0k") && !shown.contains("BROKER"), "{shown}");
    press(&model, &mut view, &[Key::Tab]);
    assert!(text(&screen(&model, &view, 20, 5)).contains("billing"));
    press(&model, &mut view, &[Key::Character('/')]);
    assert!(text(&screen(&model, &view, 20, 5)).contains("/"));
}

#[test]
fn stale_values_are_not_shown_as_current() {
    let mut model = cluster();
    model.record_outage(Outage { since_ms: 0, until_ms: 9, why: "connection refused".to_owned() });
    let screen = screen(&model, &View::default(), 80, 24);
    let shown = text(&screen);
    assert!(
        shown.contains(" no broker has responded since ") && shown.contains(": connection refused"),
        "{shown}"
    );
    assert!(shown.contains("silent kafka1:9092") && !shown.contains("10.0k"), "{shown}");
    let mut below = screen.content().iter().skip(3 * 80).take(18 * 80).filter(|cell| cell.symbol() != " ");
    assert!(below.all(|cell| cell.modifier.contains(Modifier::DIM)));
    assert_eq!(as_json(&model, 7)["records_per_second"], serde_json::Value::Null);
    model.update_metadata(&metadata(&[1, 2, 3], &[1, 2, 3]));
    assert_eq!(model.silence, None);
}
