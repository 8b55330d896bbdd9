//! Commands that would do less than they seem to: topics without a mirror, and wrong sources.

use super::*;

#[test]
fn a_topic_without_a_mirror_is_named_unless_it_is_left_out() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a");
    mirror(&source, &target, "run --once").succeeded();
    produce(&source, "late", "x");
    for (line, code) in [
        ("status", 0),
        ("status --fail-above 1", 4),
        ("status *t* --fail-above 1", 4),
        ("promote", 1),
        ("promote --execute", 1),
        ("promote --force", 0),
    ] {
        let message = mirror(&source, &target, line).failed(code);
        assert!(message.contains("topic late of the source has no mirror"), "{line}: {message}");
    }
    try_produce(&target, "t", "no").unwrap_err();
    for line in [
        "status t --fail-above 1",
        "status --exclude l* --fail-above 1",
        "promote t",
        "promote --exclude late --execute",
    ] {
        let message = mirror(&source, &target, line).failed(0);
        assert!(!message.contains("late"), "{line}: {message}");
    }
    produce(&target, "t", "b");
}

#[test]
fn a_source_that_has_nothing_to_copy_or_is_no_other_cluster_is_an_error() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a");
    assert!(mirror(&source, &target, "run x* --once").failed(1).contains("no topic of the source matches"));
    assert!(mirror(&target, &source, "run --once").failed(1).contains("the source has no topics"));
    for line in ["run --once --fail-back", "status", "promote --force"] {
        assert!(mirror(&source, &source, line).failed(1).contains("the same cluster"), "{line}");
    }
    let from_directory = run_line(&target, &format!("mirror run --once --from {}", source.dir().display()));
    assert!(from_directory.failed(2).contains("klamm restore"));
}

#[test]
fn a_pattern_that_matches_no_mirror_promotes_nothing() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a");
    mirror(&source, &target, "run --once").succeeded();
    for line in ["status t typo*", "promote t typo* --execute"] {
        assert!(mirror(&source, &target, line).failed(1).contains("matches typo*"), "{line}");
    }
    try_produce(&target, "t", "no").unwrap_err();
}

#[test]
fn a_repeated_promotion_reports_what_the_source_has_got_since_unless_it_has_failed_back() {
    let main = broker();
    let standby = broker();
    let dir = tempfile::tempdir().unwrap();
    produce(&main, "t", "a");
    mirror(&main, &standby, "run --once").succeeded();
    run_line(&standby, "mirror promote --force --execute").succeeded();
    produce(&main, "t", "b c");
    assert!(mirror(&main, &standby, "promote --execute").failed(1).contains("the source has 2 records"));
    produce(&standby, "t", "d");
    let fail_back = format!("run --once --fail-back --execute --save-to {}", dir.path().display());
    mirror(&standby, &main, &fail_back).succeeded();
    mirror(&main, &standby, "promote --execute").succeeded();
}

#[test]
fn two_topics_never_become_mirrors_of_each_other() {
    let main = broker();
    let standby = broker();
    produce(&main, "t", "a");
    mirror(&main, &standby, "run --once").succeeded();
    run_line(&standby, "mirror promote --force --execute").succeeded();
    mirror(&main, &standby, "run --once --fail-back --execute").succeeded();
    for line in ["run --once --fail-back", "run --once --fail-back --execute"] {
        assert!(mirror(&standby, &main, line).failed(1).contains("is itself a mirror"), "{line}");
    }
    produce(&main, "t", "b");

    // Both clusters have had copies, but only the standby may have topics of its own.
    mirror(&main, &standby, "promote --execute").succeeded();
    mirror(&standby, &main, "run --once --fail-back").succeeded();
    mirror(&standby, &main, "promote --execute").succeeded();
    mirror(&main, &standby, "run --once --fail-back").succeeded();
    let verify = || run_line(&standby, &format!("verify --against {}", main.address()));
    produce(&standby, "own", "a");
    verify().succeeded();
    produce(&main, "unmirrored", "a");
    assert_eq!(verify().code, Some(3));
}

#[test]
fn a_promotion_without_a_source_names_both_ways() {
    let target = broker();
    let message = target.run(&["mirror", "promote", "--execute"]).failed(2);
    assert!(message.contains("'--from SOURCE'") && message.contains("'--force'"), "{message}");
}
