//! What clients are asked for, which pushes are taken, and what is forgotten.

use klamm_metadata::{ConfigResourceType, MetadataRecord};
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_record::compress;
use klamm_types::{LeaderEpoch, Offset};

use super::otlp::tests::{deltas, push as body};
use super::*;

const MINUTE_MS: i64 = 60_000;

/// An image in which every client pushes all of its metrics each minute.
fn image() -> Image {
    image_with("*")
}

fn image_with(metrics: &str) -> Image {
    let mut builder = Image::default().builder();
    for (name, value) in [("metrics", metrics), ("interval.ms", "60000")] {
        let record = ConfigRecord {
            resource_type: ConfigResourceType::ClientMetrics.id(),
            resource_name: "all".into(),
            name: name.into(),
            value: Some(value.into()),
            ..ConfigRecord::default()
        };
        builder.apply(MetadataRecord::from(record)).unwrap();
    }
    builder.finish(Offset(2), LeaderEpoch(1))
}

fn facts() -> ClientFacts {
    ClientFacts { client_id: "billing".to_owned(), ..ClientFacts::default() }
}

fn subscribe(telemetry: &Telemetry, now_ms: i64) -> Granted {
    telemetry.subscribe(&image(), Uuid::ZERO, &facts(), now_ms).unwrap()
}

fn push_of<'p>(granted: &Granted, metrics: &'p [u8]) -> Push<'p> {
    let instance_id = granted.instance_id;
    let subscription_id = granted.subscription_id;
    Push { instance_id, subscription_id, is_last: false, codec: 0, metrics }
}

fn send(telemetry: &Telemetry, push: &Push<'_>, now_ms: i64) -> Result<(), ErrorCode> {
    telemetry.push(&image(), push, &facts(), 1 << 20, now_ms)
}

impl Telemetry {
    fn page(&self, now_ms: i64) -> String {
        let mut page = Exposition::default();
        self.write(&mut page, now_ms);
        page.into_text()
    }
}

#[test]
fn pushed_metrics_are_shown_with_their_client_until_it_has_been_silent_for_three_intervals() {
    let telemetry = Telemetry::default();
    let granted = subscribe(&telemetry, 0);
    assert_eq!((granted.requested.interval_ms, granted.requested.metrics.len()), (60_000, 1));
    send(&telemetry, &push_of(&granted, &body(7, false)), 0).unwrap();
    let shown = telemetry.page(3 * MINUTE_MS);
    let line = format!(
        "org_apache_kafka_producer_connection_creation_total{{client_id=\"billing\",client_instance_id=\"{}\",\
         client_rack=\"a\",node_id=\"1\"}} 7\n",
        granted.instance_id
    );
    assert!(shown.contains(&line), "{shown}");
    assert_eq!(telemetry.page(3 * MINUTE_MS + 1), "");
}

#[test]
fn deltas_are_added_up_across_pushes() {
    let telemetry = Telemetry::default();
    let granted = subscribe(&telemetry, 0);
    for minute in 1..=3 {
        send(&telemetry, &push_of(&granted, &body(7, true)), minute * MINUTE_MS).unwrap();
    }
    assert!(telemetry.page(3 * MINUTE_MS).contains("} 21\n"));
}

#[test]
fn an_invalid_push_is_rejected_with_its_cause() {
    let telemetry = Telemetry::default();
    let granted = subscribe(&telemetry, 0);
    let good = body(7, false);
    let push = push_of(&granted, &good);
    let mut now_ms = 0;
    let mut rejected = |push: &Push<'_>| {
        now_ms += MINUTE_MS;
        send(&telemetry, push, now_ms).unwrap_err()
    };
    assert_eq!(rejected(&Push { instance_id: Uuid::ZERO, ..push }), ErrorCode::InvalidRequest);
    assert_eq!(
        rejected(&Push { subscription_id: !push.subscription_id, ..push }),
        ErrorCode::UnknownSubscriptionId
    );
    assert_eq!(rejected(&Push { codec: 5, ..push }), ErrorCode::UnsupportedCompressionType);
    assert_eq!(rejected(&Push { codec: -1, ..push }), ErrorCode::UnsupportedCompressionType);
    assert_eq!(rejected(&Push { metrics: b"\xff", ..push }), ErrorCode::InvalidRecord);
    assert_eq!(rejected(&Push { metrics: &vec![0; (1 << 20) + 1], ..push }), ErrorCode::TelemetryTooLarge);
    let bomb = compress(klamm_record::Compression::new(Codec::Zstd), &vec![0; 2 << 20]).unwrap();
    assert_eq!(
        rejected(&Push { codec: Codec::Zstd.id() as i8, metrics: &bomb, ..push }),
        ErrorCode::TelemetryTooLarge
    );
    now_ms += MINUTE_MS;
    send(&telemetry, &push, now_ms).unwrap();
    assert_eq!(send(&telemetry, &push, now_ms + 1), Err(ErrorCode::ThrottlingQuotaExceeded));
    send(&telemetry, &Push { is_last: true, ..push }, now_ms + 2).unwrap();
    assert_eq!(send(&telemetry, &push, now_ms + MINUTE_MS), Err(ErrorCode::InvalidRequest));
}

#[test]
fn a_client_may_subscribe_once_an_interval_and_at_once_when_its_subscription_is_unknown() {
    let telemetry = Telemetry::default();
    let granted = subscribe(&telemetry, 0);
    let again = |now_ms| telemetry.subscribe(&image(), granted.instance_id, &facts(), now_ms);
    assert_eq!(again(1), Err(ErrorCode::ThrottlingQuotaExceeded));
    let push = Push { subscription_id: !granted.subscription_id, ..push_of(&granted, b"") };
    assert_eq!(send(&telemetry, &push, 2), Err(ErrorCode::UnknownSubscriptionId));
    assert_eq!(again(3), Ok(granted.clone()));
    // Without any subscription there is another one, which is told at once.
    let none = telemetry.subscribe(&Image::default(), granted.instance_id, &facts(), 4).unwrap();
    assert!(none.requested.metrics.is_empty());
}

#[test]
fn clients_beyond_the_bounds_displace_those_that_were_silent_the_longest() {
    let telemetry = Telemetry::default();
    let granted = subscribe(&telemetry, 0);
    send(&telemetry, &push_of(&granted, &body(7, false)), 0).unwrap();
    for client in 1..=CLIENTS_MAX {
        subscribe(&telemetry, i64::try_from(client).unwrap());
    }
    assert_eq!(telemetry.page(1), "");
    let state = telemetry.state.lock();
    assert_eq!((state.clients.len(), state.bytes), (CLIENTS_MAX, 0));
}

#[test]
fn only_subscribed_metrics_are_kept() {
    for (image, series) in
        [(Image::default(), 0), (image_with("org.apache.kafka.producer."), 1), (image(), 2)]
    {
        let telemetry = Telemetry::default();
        let granted = telemetry.subscribe(&image, Uuid::ZERO, &facts(), 0).unwrap();
        telemetry.push(&image, &push_of(&granted, &body(7, false)), &facts(), 1 << 20, 0).unwrap();
        assert_eq!(telemetry.page(0).matches("billing").count(), series);
        // The subscription is deleted.
        let _ = telemetry.subscribe(&Image::default(), granted.instance_id, &facts(), 1);
        assert_eq!((telemetry.page(1).as_str(), telemetry.state.lock().bytes), ("", 0));
    }
}

#[test]
fn deltas_with_ever_new_names_stay_within_the_clients_limit() {
    let telemetry = Telemetry::default();
    let granted = subscribe(&telemetry, 0);
    for minute in 1..=5 {
        let body = deltas((0..3_000).map(|name| format!("m{minute}.{name}")));
        send(&telemetry, &push_of(&granted, &body), minute * MINUTE_MS).unwrap();
    }
    assert!((CLIENT_BYTES_MAX / 2..=CLIENT_BYTES_MAX).contains(&telemetry.state.lock().bytes));
    assert!(telemetry.page(5 * MINUTE_MS).contains("client_m5_2999{"));
}
