//! Stored positions where a restore, a failover or a repair changes the records of a topic and keeps its ID.

use std::process::Command;

use tempfile::TempDir;

use crate::support::{CommandOutput, KLAMM, Process, Server, eventually_blocking, run};

const SHIP: &str = "klamm produce t --resume app.log";

/// A directory in which shell lines run. `$A` and `$B` are the `-b` flags of its brokers.
pub(super) struct Site {
    home: TempDir,
    brokers: Vec<Server>,
}

impl Site {
    pub(super) fn with_brokers(count: usize) -> Self {
        let start = |_| Server::start(&["--set", "group.initial.rebalance.delay.ms=0"]);
        Self { home: tempfile::tempdir().unwrap(), brokers: (0..count).map(start).collect() }
    }

    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command
            .args(["-ec", &format!("klamm() {{ {KLAMM} \"$@\"; }}; {script}")])
            .current_dir(self.home.path());
        for (name, broker) in ["A", "B"].into_iter().zip(&self.brokers) {
            command
                .env(name, format!("-b {}", broker.address()))
                .env(format!("FROM_{name}"), format!("--from {}", broker.address()));
        }
        command
    }

    pub(super) fn run(&self, script: &str) -> CommandOutput {
        run(&mut self.command(script))
    }

    #[track_caller]
    pub(super) fn must(&self, script: &str) -> String {
        self.run(script).succeeded()
    }

    /// Waits for the markers of the last transaction.
    #[track_caller]
    fn await_lines(&self, target: &str, count: usize) {
        let expected: String = (1..=count).map(|number| format!("{number}\n")).collect();
        let read = || self.must(&format!("klamm consume t -e {target} | sort -n"));
        eventually_blocking("the shipped lines", || read().len() >= expected.len());
        assert_eq!(read(), expected);
    }
}

#[test]
fn a_cursor_refuses_a_copy_that_differs_only_in_its_values() {
    let site = Site::with_brokers(0);
    let produce = "klamm produce t --timestamp 2026-01-01T00:00Z";
    site.must(&format!(
        "seq 3 | {produce} -d a; cp -a a b; seq 4 5 | {produce} -d a; klamm consume t -e --cursor c -d a"
    ));
    let consume = "klamm consume t -e --cursor c -d b";
    assert!(site.run(consume).failed(3).contains("ends at 3"));
    site.must(&format!("seq 6 7 | {produce} -d b; echo 8 | {produce} -d b"));
    assert!(site.run(consume).failed(3).contains("another record at offset 4"));
    assert_eq!(site.must(&format!(r#"sed -i 's/"offset":5/"offset":3/' c; {consume}"#)), "6\n7\n8\n");
}

#[test]
fn a_following_reader_stops_when_its_directory_goes_back() {
    let site = Site::with_brokers(0);
    site.must("seq 3 | klamm produce t -d a; cp -a a b; seq 4 5 | klamm produce t -d a");
    site.must("seq 6 7 | klamm produce t -d b; echo 8 | klamm produce t -d b");
    let mut reader = Process::start(&mut site.command(&format!("exec {KLAMM} consume t -u -d a")));
    assert_eq!(reader.lines(5).concat(), "12345");
    reader.suspend(nix::sys::signal::Signal::SIGSTOP);
    site.must("rm -r a; mv b a");
    reader.signal(nix::sys::signal::Signal::SIGCONT);
    let output = reader.wait();
    assert!(output.code == Some(3) && output.err.contains("offset 4"), "{output:?}");
}

#[test]
fn a_cursor_reports_the_gap_of_a_backup_once() {
    let site = Site::with_brokers(1);
    let consume = "klamm consume t -e --cursor c -d safe";
    site.must(&format!("seq 5 | klamm produce t $A; klamm backup safe $A; {consume}"));
    site.must(
        "seq 6 8 | klamm produce t $A; seq 9 10 | klamm produce t $A; klamm offsets trim t=8 --execute $A",
    );
    site.run("klamm backup safe $A").failed(3);
    let output = site.run(consume);
    assert!(output.code == Some(3) && output.out == "9\n10\n" && output.err.contains("5 to 7"), "{output:?}");
    assert_eq!(site.must(consume), "");
    assert!(site.run("klamm consume t -o 5:8 -d safe").err.contains("5 to 7"));
}

#[test]
fn a_closed_stdout_moves_no_position() {
    let site = Site::with_brokers(0);
    site.must("seq 3 | klamm produce t -d a");
    for position in ["--cursor c", "-g g"] {
        assert!(site.run(&format!("klamm consume t -e {position} -d a >&-")).failed(1).contains("closed"));
        assert_eq!(site.must(&format!("klamm consume t -e {position} -d a")), "1\n2\n3\n");
    }
}

#[test]
fn lines_that_a_restore_without_their_positions_has_lost_are_sent_again() {
    let site = Site::with_brokers(1);
    site.must(&format!("seq 10 > app.log; {SHIP} $A"));
    site.await_lines("$A", 10);
    site.must(&format!("klamm backup safe t --exclude _klamm_positions $A; seq 11 15 >> app.log; {SHIP} $A"));
    site.must("klamm topics delete t --execute $A; klamm restore safe t --execute $A; seq 16 17 >> app.log");
    assert!(site.run(&format!("{SHIP} --dry-run $A")).err.contains("sent again"));
    assert!(site.run(&format!("{SHIP} $A")).failed(3).contains("sent again"));
    assert_eq!(site.run(&format!("{SHIP} $A")).err, "");
    site.await_lines("$A", 17);
}

#[test]
fn a_follower_notices_that_its_topic_was_restored_while_it_was_idle() {
    for backup in ["klamm backup safe t $A", "klamm backup safe t --exclude _klamm_positions $A"] {
        let site = Site::with_brokers(1);
        site.must(&format!("seq 10 > app.log; {SHIP} $A"));
        site.await_lines("$A", 10);
        site.must(&format!("{backup}; seq 11 15 >> app.log"));
        let _shipper =
            Process::start(&mut site.command(&format!("exec {KLAMM} produce t --follow app.log $A")));
        site.await_lines("$A", 15);
        site.must(
            "klamm topics delete t --execute $A; klamm restore safe t --execute $A; seq 16 17 >> app.log",
        );
        site.await_lines("$A", 17);
    }
}

#[test]
fn a_copy_that_has_no_positions_is_pointed_out() {
    let site = Site::with_brokers(2);
    site.must(&format!("seq 10 > app.log; {SHIP} $A"));
    site.await_lines("$A", 10);
    site.must("klamm backup safe t --exclude _klamm_positions $A; klamm restore safe --execute $B");
    assert!(site.run(&format!("{SHIP} $B")).err.contains("but no positions"));
}

#[test]
fn a_mirror_keeps_positions_without_evidence_back_until_it_has_their_lines() {
    let site = Site::with_brokers(2);
    // Leaves what version 0.2.0 does.
    let ship = |lines: &str| {
        site.must(&format!(
            "seq {lines} | tee -a app.log | klamm produce t -X batch.size=1000 $A; {SHIP} -d a"
        ));
        site.must("klamm consume _klamm_positions -e -K ' ' --grep inode -d a | tail -2 > last");
        site.must(r#"sed 's/,"evidence":.*/}/' last | klamm produce _klamm_positions -K ' ' $A"#);
    };
    let positions = || site.must("klamm consume _klamm_positions -e -K ' ' $B");
    ship("10");
    site.must("klamm mirror run t --once $FROM_A $B");
    assert!(positions().contains(r#""sent_lines":10,"#));
    ship("11 30000");
    site.must(
        r#"echo '{"topic":"t","host":"h","shipper":"later"} {}' | klamm produce _klamm_positions -K ' ' $A"#,
    );
    let _mirror =
        Process::start(&mut site.command(&format!("exec {KLAMM} mirror run t --throttle 1KiB $FROM_A $B")));
    eventually_blocking("a later record", || positions().contains("later"));
    let copied = positions();
    assert!(
        copied.lines().rfind(|it| it.contains(r#""file":"#)).unwrap().contains(r#""sent_lines":10,"#),
        "{copied}"
    );
}

#[test]
fn until_before_the_first_run_names_the_groups_too() {
    let site = Site::with_brokers(2);
    let time = site.must("seq 10 | klamm produce t $A; date +%s%3N");
    site.must("klamm consume t -g g -e $A; klamm backup safe $A");
    let plan = site.run(&format!("klamm restore safe --until {} $B", time.trim()));
    assert!(plan.err.contains("group g had no offset") && plan.err.contains("may repeat 10"), "{plan:?}");
}

#[test]
fn until_fails_if_compaction_has_left_only_later_positions() {
    let site = Site::with_brokers(2);
    let time = site.must(&format!("seq 10 > app.log; {SHIP} $A; date +%s%3N"));
    let eager = "segment.ms=1 min.cleanable.dirty.ratio=0 min.compaction.lag.ms=0";
    site.must(&format!("klamm configs set topic:_klamm_positions {eager} $A"));
    site.must(&format!(
        "klamm configs set broker log.cleaner.backoff.ms=50 $A; seq 11 15 >> app.log; {SHIP} $A"
    ));
    eventually_blocking("compaction", || {
        site.must("echo 1 >> other.log; klamm produce other --resume other.log $A");
        site.must("klamm consume _klamm_positions -e -K ' ' $A")
            .lines()
            .filter(|line| line.contains(r#""topic":"t""#) && line.contains(r#""written":"#))
            .count()
            == 1
    });
    let restore = format!("klamm backup safe $A; klamm restore safe t --until {} --execute $B", time.trim());
    assert!(site.run(&restore).failed(1).contains("only later positions for topic t"));
    site.await_lines("$B", 10);
    site.must("klamm topics delete t --execute $B; klamm restore safe t --run 1 --execute $B");
    site.must(&format!("echo 16 >> app.log; {SHIP} $B"));
    site.await_lines("$B", 16);
}

#[test]
fn a_copy_finishes_without_the_positions_that_it_could_not_write() {
    for command in ["klamm restore safe --execute $B", "klamm mirror run --once $FROM_A $B"] {
        let site = site_that_refuses_positions();
        site.run(&format!("{command} t")).failed(1);
        site.must(&format!("{command} t --exclude _klamm_positions"));
        site.await_lines("$B", 10);
    }
}

/// `$A` has ten shipped lines, and a backup in `safe`. A position is too large for `$B`.
fn site_that_refuses_positions() -> Site {
    let site = Site::with_brokers(2);
    site.must(&format!("seq 10 > app.log; {SHIP} $A"));
    site.await_lines("$A", 10);
    let settings = "--config cleanup.policy=compact --config max.message.bytes=100";
    site.must(&format!("klamm backup safe $A; klamm topics create _klamm_positions {settings} $B"));
    site
}

#[test]
fn a_copy_is_not_finished_while_its_positions_cannot_be_written() {
    let restore = "klamm restore safe t --execute $B";
    let mirror = "klamm mirror run t --once $FROM_A $B";
    let promote = "klamm mirror promote t --execute $FROM_A $B";
    for commands in [&[restore][..], &[mirror, promote]] {
        let site = site_that_refuses_positions();
        for command in commands {
            assert!(site.run(command).failed(1).contains("topic _klamm_positions is not copied"));
        }
        site.must("klamm configs unset topic:_klamm_positions max.message.bytes $B");
        site.must(&format!("{}; echo 11 >> app.log; {SHIP} $B", commands.join("; ")));
        site.await_lines("$B", 11);
    }
}

#[test]
fn positions_that_are_older_than_the_lines_are_pointed_out() {
    let site = Site::with_brokers(0);
    site.must(&format!("seq 10 > app.log; {SHIP} -d a; klamm consume _klamm_positions -e -K ' ' -d a > old"));
    site.must(&format!("seq 11 15 >> app.log; {SHIP} -d a; klamm produce _klamm_positions old -K ' ' -d a"));
    let output = site.run(&format!("{SHIP} -d a"));
    assert!(output.code == Some(1) && output.err.contains("5 shipped records from offset 11"), "{output:?}");
    assert_eq!(site.run(&format!("{SHIP} -d a")).err, "");
}

#[test]
fn a_standby_has_its_own_shippers_and_the_positions_of_its_mirrors() {
    let site = Site::with_brokers(2);
    let own = "klamm produce own --resume own.log $B";
    site.must(&format!("echo 1 > own.log; {own}; seq 10 > app.log; {SHIP} $A"));
    let mut mirror = Process::start(&mut site.command(&format!("exec {KLAMM} mirror run $FROM_A $B")));
    site.must(&format!("seq 11 15 >> app.log; {SHIP} $A"));
    eventually_blocking("the positions", || {
        site.run(&format!("{SHIP} --dry-run --json $B")).out.contains(r#""sent_lines":15"#)
    });
    site.must(&format!("echo 2 >> own.log; {own}; klamm mirror promote $FROM_A $B --execute"));
    mirror.wait().succeeded();
    assert_eq!(site.run(&format!("seq 16 17 >> app.log; {SHIP} $B")).err, "");
    site.await_lines("$B", 17);
    assert_eq!(site.must("klamm consume own -e $B"), "1\n2\n");
}

#[test]
fn until_names_the_groups_and_the_keys_that_it_cannot_know() {
    let site = Site::with_brokers(2);
    let compacted =
        "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
    site.must(&format!(
        "klamm topics create k {compacted} $A; klamm configs set broker log.cleaner.backoff.ms=50 $A"
    ));
    site.must("seq 10 | klamm produce t $A; klamm consume t -g g -c 4 $A; klamm backup safe $A");
    let time = site.must("echo anna:Bonn | klamm produce k -K : $A; date +%s%3N");
    site.must("klamm consume t -g g -e $A; echo anna:Graz | klamm produce k -K : $A");
    eventually_blocking("compaction", || {
        !site.must("echo b:c | klamm produce k -K : $A; klamm consume k -e $A").contains("Bonn")
    });
    site.must("klamm backup safe $A");
    let restore = format!("klamm restore safe --until {} $B", time.trim());
    assert!(site.run(&format!("{restore} --execute")).failed(1).contains("k-0 was compacted"));
    let restore = format!("{restore} --exclude k");
    let plan = site.run(&format!("{restore} --json"));
    let choice = &plan.json()[0]["group_choices"][0];
    assert_eq!((&choice["earlier_offset"], &choice["later_offset"]), (&4.into(), &10.into()));
    assert!(plan.err.contains("may repeat 6 records"), "{plan:?}");
    site.must(&format!("{restore} --earlier-offsets --execute"));
    assert_eq!(site.must("klamm consume t -g g -c 1 $B"), "5\n");
}

#[test]
fn a_worker_and_a_pipe_say_what_their_groups_have_lost() {
    let site = Site::with_brokers(0);
    site.must("seq 10 | klamm produce t -d a; klamm work t -g w -c 2 -d a -- true");
    let pipe = "klamm pipe t out -g p -e -d a -- cat";
    assert!(!site.run(pipe).err.contains("warning"));
    site.must("klamm groups delete p --execute -d a");
    assert!(site.run(pipe).failed(1).contains("records that it has written"));
    site.must("klamm offsets trim t=10 --execute -d a");
    assert!(site.run("klamm work t -g w -e -d a -- true").err.contains("from 2 to 9"));
}

#[test]
fn a_pipe_without_offsets_refuses_a_restored_source_and_takes_a_new_one() {
    let site = Site::with_brokers(0);
    let pipe = "klamm pipe t out -g p -e -d a -- cat";
    let delete = "klamm topics delete t --execute -d a";
    site.must(&format!("seq 2 | klamm produce t -d a; klamm backup safe -d a; {pipe}"));
    site.must(&format!("{delete}; klamm restore safe t --execute -d a"));
    assert!(site.run(pipe).failed(1).contains("klamm groups reset p t:0"));
    site.must(&format!("{delete}; echo 3 | klamm produce t -d a; {pipe}"));
    assert_eq!(site.must("klamm consume out -e -d a"), "1\n2\n3\n");
}

#[test]
fn a_shipper_and_a_cursor_continue_after_a_restore_into_empty_topics() {
    let site = Site::with_brokers(2);
    site.must(&format!("seq 10 > app.log; {SHIP} $A"));
    site.await_lines("$A", 10);
    site.must("klamm consume t -e --cursor c $A; klamm backup safe $A; klamm topics create t $B");
    site.must("klamm restore safe --execute $B; klamm verify --against safe --all $B; echo 11 >> app.log");
    assert_eq!(site.run(&format!("{SHIP} $B")).failed(0), "");
    site.await_lines("$B", 11);
    assert_eq!(site.must("klamm consume t -e --cursor c $B"), "11\n");
}

#[test]
fn a_restore_of_one_topic_names_the_groups_that_it_puts_out_of_step() {
    let site = Site::with_brokers(1);
    let pipe = "seq 3 | klamm produce in $A; klamm pipe in out -g piper -e $A -- cat";
    site.must(&format!(
        "{pipe}; klamm consume in -g idle -e $A; klamm backup all $A; klamm backup one out $A; {pipe}"
    ));
    site.must("klamm topics delete out --execute $A");
    let said = |line: &str| site.run(&format!("klamm restore {line} $A")).failed(0);
    assert!(
        said("all out")
            .contains("groups have moved since the backup, and stay where they are: piper in topic in.")
    );
    assert!(said("one out").contains("groups may have moved"));
    site.must("klamm topics delete in --execute $A");
    assert!(said("all in").contains("repeat any work that they have done since: idle, piper"));
}

/// Ships up to line `last` into `a`, and cuts that run off the last segment.
fn ship_and_cut(last: usize) -> String {
    format!(
        "log=$(ls a/t-0/*.log | tail -1); cp $log before; seq $(($(wc -l < app.log) + 1)) {last} >> app.log; \
         {SHIP} -d a; cp before $log"
    )
}

#[test]
fn lines_that_were_cut_off_a_log_are_sent_again() {
    let site = Site::with_brokers(0);
    site.must(&format!("seq 10 > app.log; {SHIP} -d a; {}; cp -a a repaired", ship_and_cut(20)));
    site.run("klamm verify --repair repaired");
    site.run("klamm restore a -d restored --execute --partial");
    for dir in ["a", "repaired", "restored"] {
        assert!(site.run(&format!("{SHIP} --dry-run -d {dir}")).err.contains("sent again"), "{dir}");
        let said = site.run(&format!("{SHIP} -d {dir}")).failed(3);
        assert!(said.contains("app.log") && said.contains("are sent again"), "{dir}: {said}");
        site.must(&format!("{SHIP} -d {dir}"));
        assert_eq!(site.run(&format!("klamm consume t -e -d {dir}")).out, site.must("seq 20"), "{dir}");
    }
    // The first gap does not take the positions further back.
    site.must(&ship_and_cut(30));
    site.run(&format!("{SHIP} -d a")).failed(3);
    assert_eq!(site.run("klamm consume t -e -d a").out, site.must("seq 30"));
}

#[test]
fn erased_and_trimmed_lines_are_not_sent_again() {
    let site = Site::with_brokers(0);
    site.must(&format!("seq 2 > app.log; {SHIP} -d a"));
    for deletion in ["erase t --record 0@1", "erase t --record 0@0", "offsets trim t:0=2"] {
        site.must(&format!("klamm {deletion} --execute -d a"));
        let output = site.run(&format!("{SHIP} -d a; klamm consume t -e -d a"));
        assert!(!output.succeeded().contains('2') && output.err.is_empty(), "{deletion}: {output:?}");
    }
}

#[test]
fn a_file_is_only_named_if_erased_lines_would_return_with_its_lost_ones() {
    let site = Site::with_brokers(0);
    let ship = format!("{SHIP} -K : -d a");
    site.must(&format!("klamm topics create t -p 2 -d a; seq 10 | sed 's/.*/&:&/' > app.log; {ship}"));
    site.must("klamm erase t --record 0@0 --execute -d a; for log in a/t-1/*.log; do : > $log; done");
    let kept = site.run("klamm consume t -e -d a").out;
    let said = site.run(&ship).failed(3);
    assert!(said.contains("app.log") && said.contains("not sent again"), "{said}");
    site.must(&ship);
    assert_eq!(site.run("klamm consume t -e -d a").out, kept);
}

#[test]
fn a_copy_that_ends_before_all_uncompacted_positions_is_pointed_out() {
    let site = Site::with_brokers(0);
    site.must(&format!("seq 10 > app.log; {SHIP} -d a"));
    // A mirror that is far behind gets only the records that cover no lines.
    site.must(
        r#"klamm consume _klamm_positions -e -f '%k|\n' -d a | grep -e '"file"' -e '"written"' > keys
           klamm produce _klamm_positions -K '|' -Z -d a < keys"#,
    );
    let output = site.run(&format!("{SHIP} -d a"));
    assert!(output.err.contains("sent twice"), "{output:?}");
    assert_eq!(site.run(&format!("{SHIP} -d a")).err, "");
}
