//! What an operator sees of a backup and of a standby.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::server::metrics::page;

#[test]
fn the_status_has_the_runs_and_the_age_of_the_last_complete_one() {
    let source = broker("");
    let backup = Backup::new();
    assert!(backup.status("").failed(1).contains("is not a backup"));
    assert!(backup.run(&source, "").failed(1).contains("no topic is copied"));
    backup.status("--fail-above 1h").failed(4);
    produce(&source, "t", "a");
    backup.run(&source, "").succeeded();
    backup.run(&source, "t missing").failed(1);
    let status = &backup.status("--json --fail-above 1h").json()[0];
    assert_eq!((&status["last_complete_run"], status["runs"].as_array().unwrap().len()), (&2.into(), 3));
    assert!(backup.status("").succeeded().contains("topic missing is not copied"));
    backup.status("--fail-above 1ms").failed(4);
}

#[test]
fn topics_that_the_last_run_did_not_select_are_named_with_their_time() {
    let source = broker("--topic t:1 --topic u:1");
    let backup = Backup::of(&source);
    backup.run(&source, "t").succeeded();
    let message = "topic u was not selected, so its copy is as of 2";
    assert!(backup.status("").succeeded().contains(message));
    assert!(backup.restore(&broker(""), "").failed(0).contains(message));
    assert!(!backup.restore(&broker(""), "t").failed(0).contains(message));
}

#[test]
fn a_restored_topic_is_compared_although_the_source_has_deleted_it() {
    let [source, target] = [broker("--topic t:1"), broker("")];
    produce(&source, "gone", "a b");
    let backup = Backup::of(&source);
    at(&source, "topics delete gone --execute").succeeded();
    backup.run(&source, "").succeeded();
    backup.compare(&source, "").succeeded();
    backup.restore(&target, "").succeeded();
    produce(&target, "gone", "c");
    backup.compare(&target, "").failed(3);
}

#[test]
fn copies_that_follow_serve_metrics() {
    let [source, standby] = [broker(""), broker("")];
    produce(&source, "t", "a b");
    let backup = Backup::new();
    let lines = [
        format!("backup {} --follow -b {}", backup.path().display(), source.address()),
        format!("mirror run --from {} -b {}", source.address(), standby.address()),
    ];
    for line in lines {
        let running = Process::start(&mut command(&format!("{line} --metrics 127.0.0.1:0")));
        let announced = running.log_line();
        let address =
            announced.trim().strip_prefix("metrics at http://").unwrap().strip_suffix("/metrics").unwrap();
        let text = eventually_blocking("a round", || {
            Some(page(address)).filter(|it| it.contains("klamm_copy_records_total 2\n"))
        });
        assert!(text.contains("klamm_copy_partition_stopped{topic=\"t\",partition=\"0\"} 0\n"), "{text}");
        assert!(!text.contains("klamm_copy_last_success_timestamp_seconds 0\n"), "{text}");
        assert!(!text.contains("klamm_copy_start_timestamp_seconds 0\n"), "{text}");
    }
}

#[test]
fn a_new_backup_is_private_until_its_owner_shares_it() {
    let source = broker("--topic t:1");
    let backup = Backup::of(&source);
    let shared_bits =
        |name: &str| fs::metadata(backup.path().join(name)).unwrap().permissions().mode() & 0o077;
    assert_eq!(["", "backup.json", "t-0", "t-0/00000000000000000000.log"].map(shared_bits), [0; 4]);
    run(Command::new("chmod").args(["-R", "g+rX"]).arg(backup.path())).succeeded();
    let line = format!("umask 022; exec \"$0\" backup {} -b {}", backup.path().display(), source.address());
    run(Command::new("sh").args(["-c", &line]).arg(klamm().get_program())).succeeded();
    assert_eq!(shared_bits("backup-run-0000000002.json"), 0o040);
}

#[test]
fn comparing_nothing_fails() {
    let backup = Backup::of(&broker("--topic t:1"));
    assert!(
        backup.compare(&broker("--topic other:1"), "--overlap").failed(1).contains("nothing was compared")
    );
}

#[test]
fn the_registry_of_a_standby_is_read_only_until_the_promotion() {
    const REGISTRY: &str = "--registry 127.0.0.1:0";
    let files = tempfile::tempdir().unwrap();
    let schema = files.path().join("order.avsc");
    fs::write(&schema, r#"{"type":"record","name":"order","fields":[]}"#).unwrap();
    let schemas = |broker: &Server, line: &str| {
        run(&mut command(&format!("schemas {line} --schemas {}", broker.registry_url())))
    };
    let register =
        |broker: &Server, subject: &str| schemas(broker, &format!("register {subject} {}", schema.display()));
    let source = broker(REGISTRY);
    register(&source, "first-value").succeeded();
    let dir = tempfile::tempdir().unwrap();
    let start = || {
        let flags = format!("--listen 127.0.0.1:0 {SHORT_PERIODS} {REGISTRY}");
        Server::at(dir.path(), &flags.split_whitespace().collect::<Vec<_>>())
    };
    let serves_reads = |standby: &Server| {
        eventually_blocking("the schema arrives", || schemas(standby, "list").out.contains("first-value"));
        assert!(register(standby, "second-value").failed(1).contains("read-only"));
    };

    let standby = start();
    mirror(&source, &standby, "run --once").succeeded();
    serves_reads(&standby);
    standby.stop();
    let standby = start();
    serves_reads(&standby);
    mirror(&source, &standby, "promote --execute").succeeded();
    register(&standby, "second-value").succeeded();
}

#[test]
fn a_registry_forgets_the_schemas_that_a_fail_back_cuts() {
    let [main, standby] = [broker("--registry 127.0.0.1:0"), broker("--registry 127.0.0.1:0")];
    let files = tempfile::tempdir().unwrap();
    let schemas = |broker: &Server, line: &str| {
        run(&mut command(&format!("schemas {line} --schemas {}", broker.registry_url())))
    };
    let register = |broker: &Server, name: &str| {
        let file = files.path().join(format!("{name}.avsc"));
        fs::write(&file, format!(r#"{{"type":"record","name":"{name}","fields":[]}}"#)).unwrap();
        schemas(broker, &format!("register {name} {}", file.display())).code == Some(0)
    };
    assert!(register(&main, "shared"));
    mirror(&main, &standby, "run --once").succeeded();
    assert!(register(&main, "stranded"));
    at(&standby, "mirror promote --force --execute").succeeded();
    eventually_blocking("the standby takes schemas", || register(&standby, "later"));

    let line = format!("run --fail-back --once --execute --save-to {}", files.path().display());
    mirror(&standby, &main, &line).succeeded();
    eventually_blocking("the registry has the standby's schemas", || {
        let listed = schemas(&main, "list").out;
        listed.contains("shared") && listed.contains("later") && !listed.contains("stranded")
    });
}
