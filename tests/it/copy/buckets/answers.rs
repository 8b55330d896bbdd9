//! What commands make of a store's answers: those that pass, those that stay, and the demands of some stores.

use std::collections::BTreeSet;

use nix::sys::signal::Signal;

use super::Scene;
use crate::support::bucket::Fault;
use crate::support::ports::closed_port;
use crate::support::{Process, eventually_blocking, run};

#[test]
fn a_follower_outlasts_every_passing_answer() {
    let scene = Scene::new();
    let mut answers = vec![
        (400, "ThrottlingException"),
        (400, "KMS.ThrottlingException"),
        (400, "BadDigest"),
        (400, "IncompleteBody"),
        (400, "RequestTimeout"),
        (403, "SlowDown"),
        (404, ""),
        (409, "OperationAborted"),
        (409, "ConditionalRequestConflict"),
        (409, "ConcurrentModification"),
        (416, ""),
        (429, ""),
        (499, ""),
        (502, ""),
        (507, "XMinioStorageFull"),
    ];
    let (count, mut is_turn) = (answers.len(), false);
    scene.bucket.fail(move |_| {
        is_turn = !is_turn;
        is_turn.then(|| answers.pop()).flatten().map(|(status, code)| Fault::Status(status, code))
    });
    let line = format!("backup s3://b/p --follow --json -b {}", scene.source.address());
    let mut backup = Process::start(&mut scene.bucket.command(&line));
    backup.line();
    backup.stop_with(Signal::SIGTERM).succeeded();
    assert!(scene.bucket.take_requests().len() > 2 * count);
    scene.assert_equals_source();
}

#[test]
fn a_permanent_answer_is_not_repeated_and_names_its_object() {
    let scene = Scene::backed_up();
    let key = &scene.keys_with("/t-1.", ".log")[0];
    for (status, code, cause) in [
        (403, "InvalidObjectState", "is archived"),
        (409, "BlobArchived", "is archived"),
        (409, "BlobImmutableDueToPolicy", "retention policy"),
        (412, "LeaseIdMissing", "lease"),
        (404, "NoSuchVersion", "refuses the request"),
        (409, "InvalidBucketState", "does not allow"),
    ] {
        let harmed = key.clone();
        scene.bucket.fail(move |request| (request.key == harmed).then_some(Fault::Status(status, code)));
        scene.bucket.take_requests();
        let message = scene.in_bucket("consume t -p 1 -e").failed(1);
        assert!([cause, code, &format!("s3://b/{key}")].iter().all(|it| message.contains(it)), "{message}");
        assert!(scene.bucket.take_requests().iter().filter(|it| it.key == *key).count() <= 2, "{code}");
    }
}

#[test]
fn a_success_with_an_error_a_page_or_half_a_listing_is_repeated() {
    const ERROR: &str = "<?xml version=\"1.0\"?>\n<Error><Code>InternalError</Code></Error>";
    const PAGE: &str = "<!DOCTYPE html><p>Back soon";
    let scene = Scene::backed_up();
    for body in [ERROR, PAGE, "<ListBucketResult><Contents><Ke"] {
        let spoil_first_requests = || {
            let (mut seen, mut is_first) = (BTreeSet::new(), true);
            scene.bucket.fail(move |request| {
                // Before any success, they point to a wrong endpoint.
                if std::mem::take(&mut is_first) {
                    return None;
                }
                let is_plausible =
                    [ERROR, PAGE].contains(&body) || request.method == "PUT" || request.key.is_empty();
                (is_plausible && seen.insert((request.method.clone(), request.key.clone())))
                    .then_some(Fault::Body(body))
            });
        };
        spoil_first_requests();
        scene.produce("t", 20..21);
        scene.back_up().succeeded();
        spoil_first_requests();
        scene.run("verify s3://b/p").succeeded();
    }
    scene.bucket.recover();
    scene.assert_equals_source();
}

#[test]
fn a_404_without_a_stores_code_is_no_damage() {
    let scene = Scene::backed_up();
    scene.bucket.fail(|request| request.key.ends_with(".log").then_some(Fault::Status(404, "")));
    for line in ["verify s3://b/p", "consume t -e --skip-damaged -d s3://b/p"] {
        let message = scene.run(&format!("{line} --timeout 1s")).failed(1);
        assert!(message.contains("check the endpoint") && !message.contains("missing"), "{message}");
    }
}

#[test]
fn uploads_get_a_checksum_only_where_the_bucket_demands_one() {
    const CHECKSUM: &str = "x-amz-checksum-sha256";
    let scene = Scene::backed_up();
    assert!(!scene.bucket.take_requests().iter().any(|it| it.headers.contains_key(CHECKSUM)));
    scene.bucket.fail(|request| {
        let is_refused = request.method == "PUT" && !request.headers.contains_key(CHECKSUM);
        is_refused.then_some(Fault::Status(400, "InvalidRequest"))
    });
    scene.produce("t", 20..30);
    scene.back_up().succeeded();
    let requests = scene.bucket.take_requests();
    assert_eq!(
        requests.iter().filter(|it| it.method == "PUT" && !it.headers.contains_key(CHECKSUM)).count(),
        1
    );
    scene.assert_equals_source();
}

#[test]
fn a_store_that_wants_etags_without_quotes_gets_them_and_must_still_honour_them() {
    let scene = Scene::new();
    scene.bucket.fail(|request| {
        let has_quotes = request.headers.get("if-match").is_some_and(|it| it.contains('"'));
        has_quotes.then_some(Fault::Status(412, "PreconditionFailed"))
    });
    for numbers in [20..25, 25..30] {
        scene.produce("t", numbers);
        scene.back_up().succeeded();
    }
    scene.assert_equals_source();
    scene.bucket.store.lock().ignores_bare_etags = true;
    assert!(scene.back_up().failed(1).contains("conditional writes"));
}

#[test]
fn a_store_that_is_not_up_yet_is_awaited_by_a_follower_and_for_a_given_timeout() {
    let scene = Scene::new();
    let backup = format!("backup s3://b/p --follow -b {}", scene.source.address());
    let start = |line: &str| {
        Process::start(
            scene.bucket.command(line).env("AWS_ENDPOINT_URL", format!("http://{}", closed_port())),
        )
    };
    let waiting = [&backup, "count t -d s3://b/p --timeout 1h"].map(start);
    assert!(start("count t -d s3://b/p").wait().failed(1).contains("cannot reach"));
    for process in waiting {
        process.wait_for_log("trying again");
    }
}

#[test]
fn a_region_outside_amazonaws_com_and_a_directory_bucket_get_their_endpoints() {
    let scene = Scene::new();
    for (region, bucket, host) in [
        ("cn-north-1", "b", "s3.cn-north-1.amazonaws.com.cn"),
        ("eusc-de-east-1", "b", "s3.eusc-de-east-1.amazonaws.eu"),
        ("us-west-2", "b--usw2-az1--x-s3", "b--usw2-az1--x-s3.s3express-usw2-az1.us-west-2.amazonaws.com"),
    ] {
        // The proxy refuses the tunnel, so nothing leaves this machine.
        let mut command = scene.bucket.command(&format!("count t -d s3://{bucket}/p --timeout 1ms"));
        command.env_remove("AWS_ENDPOINT_URL").env("AWS_REGION", region).env("https_proxy", scene.endpoint());
        run(&mut command).failed(1);
        eventually_blocking(host, || {
            scene.bucket.take_requests().iter().any(|it| it.headers["host"] == format!("{host}:443"))
        });
    }
}
