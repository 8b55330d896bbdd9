//! Copies of a node that has lost its metadata log, or a whole disk.

use std::fs;

use nix::sys::signal::Signal;

use super::*;

#[test]
fn a_backup_keeps_the_settings_that_its_source_has_lost() {
    let mut source = broker(
        "--topic keys:1,cleanup.policy=compact --topic month:1,retention.ms=30d --topic plain:1 --set log.retention.hours=168",
    );
    let home = Home::new();
    let backup = format!("backup b -d {}", source.dir().display());
    home.run(&backup).succeeded();
    produce(&source, "later", "a");
    source.stop_with(Signal::SIGTERM).succeeded();
    fs::remove_dir_all(source.dir().join("__cluster_metadata-0")).unwrap();
    for _ in 0..2 {
        home.run(&backup).succeeded();
    }
    assert!(home.run("restore b --execute -d new").failed(0).contains("keep those of earlier runs"));
    for (setting, value) in [
        ("keys cleanup.policy", "compact"),
        ("month retention.ms", "2592000000"),
        ("plain retention.ms", "604800000"),
        ("later retention.ms", "-1"),
    ] {
        assert_eq!(
            home.run(&format!("configs get topic:{setting} --json -d new")).json()[0]["value"],
            value,
            "{setting}"
        );
    }
}

#[test]
fn a_partial_restore_passes_over_a_replaced_disk() {
    let home = Home::new();
    let mut source =
        Server::of(command("serve -d a -d b --topic t:4 --listen 127.0.0.1:0").current_dir(home.path("")));
    (0..4).for_each(|number| produce(&source, &format!("t -p {number}"), &number.to_string()));
    source.stop_with(Signal::SIGTERM).succeeded();
    fs::create_dir_all(home.path("empty/lost+found")).unwrap();
    for (dirs, survivor) in [("empty,b", "b"), ("a,empty", "a")] {
        let restore = format!("restore {dirs} --execute -d from-{survivor}");
        assert!(home.run(&restore).failed(1).contains("'--partial'"));
        assert!(home.run(&format!("{restore} --partial")).failed(3).contains("empty is empty"));
        let restored = home.values(&format!("t -d from-{survivor}"));
        for number in ["0", "1", "2", "3"] {
            assert_eq!(restored.contains(number), home.path(&format!("{survivor}/t-{number}")).exists());
        }
    }
    assert!(home.run("restore gone,b --execute --partial -d new").failed(3).contains("gone does not exist"));
    assert_eq!(home.values("t -d new").split(' ').count(), 2);
    home.run("restore a,b --execute -d from-a").succeeded();
    assert_eq!(home.values("t -d from-a").split(' ').count(), 4);
}
