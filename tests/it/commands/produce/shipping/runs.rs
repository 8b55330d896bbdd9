//! Lines through rotations, kills and restarts.

use std::fs;
use std::io::Write as _;

use nix::sys::signal::Signal;

use super::{Site, lines};
use crate::support::ports::free_port;
use crate::support::random::Random;
use crate::support::{Process, Server, eventually_blocking};

#[test]
fn each_run_sends_what_is_new_and_an_unfinished_line_waits() {
    let site = Site::new();
    assert!(site.run("produce t --resume app.log").failed(1).contains("no such file"));
    site.append("app.log.1", "older than the first run\n");
    site.append("app.log", "\u{feff}one\ntw");
    let first = site.run("produce t --resume app.log");
    assert!(first.code == Some(0) && first.err.contains("leaves out 1 rotated file"), "{first:?}");
    site.resume();
    assert_eq!(site.shipped(), "one\n");
    site.append("app.log", "o\nunfinished");
    site.shell("ln -s app.log link");
    site.run("produce t --resume link").succeeded();
    site.rotate(false);
    site.append("app.log", "three\n");
    site.resume();
    assert_eq!(site.shipped(), "one\ntwo\nunfinished\nthree\n");
}

#[test]
fn every_history_of_rotations_gives_each_line_once_and_in_order() {
    for seed in 0..6 {
        let mut random = Random::from_seed(seed);
        let site = Site::new();
        let banner = if seed % 2 == 0 { "same start\n".repeat(200) } else { String::new() };
        let mut expected = String::new();
        site.append("app.log", "");
        site.resume();
        for step in 0..14 {
            let size = fs::metadata(site.path("app.log")).unwrap().len();
            let start = if size == 0 { &*banner } else { "" };
            let text = start.to_owned() + &lines(step * 1_000..step * 1_000 + [1, 3, 300][random.below(3)]);
            site.append("app.log", &text);
            expected += &text;
            if random.below(3) == 0 {
                site.resume();
            }
            if random.below(2) == 0 {
                site.rotate(seed % 3 == 0);
            }
        }
        site.resume();
        assert!(site.shipped() == expected, "seed {seed}: {}", site.shipped().replace("same start\n", ""));
    }
}

#[test]
fn a_run_between_the_steps_of_a_rotation_doubles_nothing() {
    let site = Site::new();
    site.append("app.log", &lines(0..3));
    site.resume();
    for (step, script) in [
        "cp app.log app.log.1",
        "echo 'line 3' >> app.log",
        ": > app.log; echo 'line 4' >> app.log",
        "gzip -c app.log.1 | head -c 20 > app.log.1.gz",
        "gzip -f app.log.1",
        "mv app.log elsewhere.txt; echo 'line 5' >> elsewhere.txt; echo 'line 6' > app.log",
        "mkdir away; mv app.log* away",
        "mv away/* .",
    ]
    .into_iter()
    .enumerate()
    {
        site.shell(script);
        let output = site.run("produce t --resume app.log");
        let may_warn = script.ends_with(" away") || output.err.contains("app.log.1 is taken for a copy");
        assert!(output.code == Some(0) && output.err.is_empty() != may_warn, "{output:?}");
        assert_eq!(site.shipped(), lines(0..[3, 4, 5, 5, 5, 7, 7, 7][step]), "{script}");
    }
}

#[test]
fn equal_files_are_each_sent_and_rotated_names_may_match_the_pattern() {
    let site = Site::new();
    site.shell("mkdir logs; for n in $(seq 1000); do echo ok > logs/$n.log; done");
    let ship = || site.run("produce t --resume logs/*").succeeded();
    ship();
    site.shell("cd logs; mv 1.log 1.log.1; echo ok > 1.log; gzip 2.log; cp 3.log new.log; echo ok >> 4.log");
    ship();
    ship();
    assert_eq!(site.run("count t").succeeded(), "1003\n");
}

#[test]
fn known_lines_that_are_gone_are_reported_once() {
    let site = Site::new();
    site.append("app.log", &lines(0..5));
    site.run("produce t --resume app.log -c 2").succeeded();
    fs::write(site.path("app.log"), "new\n").unwrap();
    assert!(site.run("produce t --resume app.log").failed(3).contains("21 bytes after line 2"));
    site.resume();
    assert_eq!(site.shipped(), lines(0..2) + "new\n");
}

#[test]
fn a_lost_position_is_refused_until_the_user_starts_over() {
    let site = Site::new();
    site.append("app.log", "one\n");
    site.resume();
    site.run("topics delete _klamm_positions --execute").succeeded();
    for _ in 0..2 {
        assert!(site.run("produce t --resume app.log").failed(1).contains("--start-over"));
    }
    site.run("produce t --resume app.log --start-over").succeeded();
    site.resume();
    site.run("produce t --resume app.log --start-over").succeeded();
    assert_eq!(site.shipped(), "one\none\none\n");
}

#[test]
fn bad_lines_are_named_by_their_number_in_the_file_and_block_nothing() {
    let site = Site::new();
    site.append("app.log", "{\"k\":1}\n");
    site.run("produce t --resume app.log -K =").failed(1);
    site.run("produce t --resume app.log --key-field .k").succeeded();
    site.append("app.log", &format!("{}\ntext\n{{\"k\":2}}\n", "x".repeat(3 << 20)));
    let said = site.run("produce t --resume app.log --key-field .k").failed(1);
    assert!(said.contains("app.log:2: the record is too large") && said.contains("app.log:3: "), "{said}");
    site.resume();
    assert_eq!(site.run("consume t -e -f %k").succeeded(), "12");
}

#[test]
fn a_line_without_a_time_never_gets_that_of_another_log() {
    let site = Site::new();
    site.append("a.log", "{\"t\":\"2020-01-01\"}\ntrace\n");
    site.shell("touch -d '-1 minute' a.log");
    site.append("b.log", "plain\n");
    site.run("produce t --resume a.log b.log --timestamp-field .t").succeeded();
    assert_eq!(site.run("consume t -e --since 1h").succeeded(), "plain\n");
}

#[test]
fn headers_and_joined_records_carry_over_to_the_next_run() {
    let site = Site::new();
    for (rows, trace) in [("a;b\n1;\"x\n", "E one\n at"), ("y\"\n2;z\n", " a\nE two\n"), ("3;w\n", "")] {
        site.append("rows.csv", rows);
        site.append("trace.log", trace);
        // A time in the past makes the file idle.
        site.shell(if trace.is_empty() {
            "touch -d '-1 minute' trace.log"
        } else {
            "touch -d '+1 hour' trace.log"
        });
        site.run("produce rows --resume rows.csv --csv").succeeded();
        site.run("produce traces --resume trace.log --record-start ^E").succeeded();
    }
    assert_eq!(site.run("consume rows -e --csv").succeeded(), "a,b\n1,\"x\ny\"\n2,z\n3,w\n");
    assert_eq!(site.run("consume traces -e -D |").succeeded(), "E one\n at a|E two|");
}

#[test]
fn the_next_writer_aborts_the_transaction_of_a_killed_shipper() {
    let site = Site::new();
    site.append("app.log", &lines(0..100));
    let slow = "produce t --follow app.log --commit-every 1h --linger 0 -X transaction.timeout.ms=900000";
    let mut shipper = Process::start(&mut site.command(slow));
    eventually_blocking("uncommitted lines", || site.run("count t --uncommitted").out == "100\n");
    site.append("other", "other\n");
    site.run("produce t other").succeeded();
    assert_eq!(site.shipped(), "", "a running shipper keeps its transaction");
    shipper.stop_with(Signal::SIGKILL);
    site.run("produce unrelated other").succeeded();
    assert_eq!(site.shipped(), "other\n");
    site.resume();
    assert_eq!(site.shipped(), "other\n".to_owned() + &lines(0..100));
}

#[test]
fn a_first_run_that_is_killed_before_its_lines_are_committed_counts_as_the_first() {
    let site = Site::new();
    site.append("app.log", &lines(0..100));
    let mut shipper =
        Process::start(&mut site.command("produce t --follow app.log --commit-every 1h --linger 0"));
    eventually_blocking("uncommitted lines", || site.run("count t --uncommitted").out == "100\n");
    shipper.stop_with(Signal::SIGKILL);
    site.rotate(false);
    site.append("app.log", &lines(100..101));
    site.resume();
    assert_eq!(site.shipped(), lines(0..101));
}

#[test]
fn a_follower_reads_new_files_and_the_last_lines_of_deleted_ones() {
    let site = Site::new();
    let mut shipper = Process::start(&mut site.command("produce t --follow *.log"));
    shipper.wait_for_log("no file matches");
    site.append("a.log", &lines(0..1));
    site.wait_for(&lines(0..1));
    shipper.suspend(Signal::SIGSTOP);
    site.append("a.log", &lines(1..2));
    fs::remove_file(site.path("a.log")).unwrap();
    shipper.signal(Signal::SIGCONT);
    site.wait_for(&lines(0..2));
    site.append("b.log", &lines(2..3));
    site.wait_for(&lines(0..3));
    shipper.stop_with(Signal::SIGTERM).succeeded();
}

#[test]
fn a_follower_takes_the_copy_of_a_deleted_file_for_that_file_and_reads_both_on() {
    for replacement in [
        "mv a.log a.log.1; : > a.log; gzip a.log.1",
        "gzip < a.log > a.log.1.gz; rm a.log",
        "sed -i '' a.log",
    ] {
        for seen in [0, 2] {
            let site = Site::new();
            site.append("a.log", &lines(0..seen));
            let mut program = fs::File::options().append(true).open(site.path("a.log")).unwrap();
            let mut shipper = Process::start(&mut site.command("produce t --follow a.log"));
            eventually_blocking("the first look", || {
                site.run("consume _klamm_positions -e").out.contains("inode")
            });
            site.wait_for(&lines(0..seen));
            shipper.suspend(Signal::SIGSTOP);
            site.append("a.log", &lines(seen..200));
            site.shell(replacement);
            shipper.signal(Signal::SIGCONT);
            site.wait_for(&lines(0..200));
            program.write_all(lines(200..201).as_bytes()).unwrap();
            site.wait_for(&lines(0..201));
            site.append("a.log", &lines(201..202));
            site.wait_for(&lines(0..202));
            shipper.stop_with(Signal::SIGTERM).succeeded();
            assert_eq!(site.ship_after(":", "a.log", 0), "", "{replacement}");
            assert_eq!(site.shipped(), lines(0..202));
        }
    }
}

#[test]
fn kills_restarts_rotations_and_a_second_shipper_double_no_line() {
    let mut site = Site::new();
    site.target = ["-b".to_owned(), format!("127.0.0.1:{}", free_port())];
    let serve = || Server::at(&site.path("data"), &["--listen", &site.target[1]]);
    let follow =
        |file| Process::start(&mut site.command(&format!("produce t --follow {file} --commit-every 70")));
    let mut server = serve();
    site.append("app.log", "");
    site.resume();
    let mut shippers = [follow("app.log"), follow("app.lo?")];
    for round in 0..9 {
        site.append("app.log", &lines(round * 500..(round + 1) * 500));
        let needle = format!("line {}\n", round * 500);
        eventually_blocking("the first new line", || {
            site.run("consume t -e --uncommitted").out.contains(&needle)
        });
        match round % 3 {
            0 => shippers[0] = follow("app.log"),
            1 => site.rotate(round % 2 == 0),
            _ => {
                server.stop_with(Signal::SIGKILL);
                server = serve();
            }
        }
    }
    site.wait_for(&lines(0..4_500));
    for shipper in &mut shippers {
        shipper.stop_with(Signal::SIGTERM).succeeded();
    }
    assert!(site.shipped() == lines(0..4_500));
}

#[test]
fn a_rotated_file_that_is_decompressed_beside_itself_is_not_sent_again() {
    let site = Site::new();
    site.append("app.log", &lines(0..1_000));
    site.resume();
    site.shell("mv app.log app.log.1; gzip app.log.1");
    site.append("app.log", &lines(1_000..1_001));
    site.resume();
    for script in ["zcat app.log.1.gz > app.log.1", "rm app.log.1"] {
        site.shell(script);
        site.resume();
        assert!(site.shipped() == lines(0..1_001), "{script}");
    }
}

#[test]
fn a_closed_stdout_and_a_file_that_is_gone_are_reported() {
    let site = Site::new();
    site.append("app.log", &lines(0..3));
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = site.command("produce t --resume app.log --tee").stdout(writer).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    site.resume();
    assert_eq!(site.shipped(), lines(0..3));
    site.shell("rm app.log");
    let output = site.run("produce t --resume app.log");
    assert!(output.code == Some(0) && output.err.contains("was deleted or moved away"), "{output:?}");
}

#[test]
fn rotated_files_that_the_first_run_left_out_are_sent_once_they_are_named() {
    let site = Site::new();
    site.append("app.log.1", "old\n");
    site.append("app.log", "new\n");
    site.run("produce t --resume app.log").succeeded();
    site.shell("gzip app.log.1");
    site.resume();
    assert_eq!(site.shipped(), "new\n");
    for _ in 0..2 {
        site.run("produce t --resume app.log*").succeeded();
        assert_eq!(site.shipped(), "new\nold\n");
    }
}

#[test]
fn a_file_that_cannot_be_decompressed_counts_as_sent_only_with_the_time_of_one_that_was() {
    let site = Site::new();
    site.shell("echo one > app.log; touch -d '2026-01-01 00:00:00.2' app.log");
    site.resume();
    let compress = r"printf '\3757zXZ\0 and more' >";
    site.shell(&format!("{compress} app.log.1.xz; touch -r app.log app.log.1.xz; rm app.log"));
    site.run("produce t --resume app.log").succeeded();
    site.shell(&format!("mv app.log.1.xz app.log.2.xz; {compress} app.log.1.xz"));
    site.shell("touch -d '2026-01-01 00:00:00.7' app.log.1.xz");
    let output = site.run("produce t --resume app.log");
    assert!(output.code != Some(0) && output.err.contains("app.log.1.xz"), "{output:?}");
}

#[test]
fn the_producers_of_finished_commands_do_not_pile_up() {
    let site = Site::new();
    site.append("line", "x\n");
    let snapshot_bytes = |offset: usize| {
        site.run("produce t line").succeeded();
        fs::metadata(site.path(&format!("data/t-0/{offset:020}.snapshot"))).unwrap().len()
    };
    // The header, and one entry.
    assert_eq!([1, 2, 3].map(snapshot_bytes), [10 + 46; 3]);
}

#[test]
fn lines_arrive_once_wherever_links_and_rotation_put_them() {
    for (argument, scripts, count) in [
        (
            "app.log",
            &[
                "seq 0 0 > app-20260101.log; ln -s app-20260101.log app.log",
                "seq 1 1 > app-20260102.log; seq 2 2 > app-20260103.log; ln -sf app-20260103.log app.log",
            ][..],
            3,
        ),
        (
            "now/a",
            &["mkdir 1 2; ln -s 1 now; seq 0 0 > 1/a", "seq 1 1 >> 1/a; ln -sfn 2 now; seq 2 2 > 2/a"],
            3,
        ),
        (
            "l/a",
            &[
                "mkdir l; seq 0 0 > l/a",
                "mv l/a l/a.1; seq 1 1 > l/a",
                "cp -a l big; rm -r l; ln -s big l; seq 2 2 >> l/a",
            ],
            3,
        ),
        ("*.log", &["seq 0 0 > x.log", "seq 1 1 > a.log.1", "seq 2 2 > a.log"], 3),
    ] {
        let site = Site::new();
        for script in scripts {
            site.shell(script);
            let output = site.run(&format!("produce t --resume {argument}"));
            assert!(output.code == Some(0) && output.err.is_empty(), "{script}: {output:?}");
        }
        assert!(site.shipped() == (0..count).map(|it| format!("{it}\n")).collect::<String>(), "{scripts:?}");
    }
}

#[test]
fn lines_that_may_be_missing_or_misread_are_pointed_out() {
    let site = Site::new();
    let warnings = |script: &str, arguments: &str| {
        site.shell(script);
        let output = site.run(&format!("produce t --resume {arguments}"));
        output.succeeded();
        output.err
    };
    warnings("echo 1 > a.1; echo 3 > a", "a");
    assert!(warnings("echo 2 >> a.1", "a").contains("a.1 is sent because it has the name of a rotated file"));
    assert!(site.ship_after(":", "a*", 1).contains("left out its first 2 bytes"));
    assert_eq!(warnings(r"printf 'h,i\nx,1\n' > c", "c --csv"), "");
    assert_eq!(warnings(r"mv c c.1; printf 'h,i\ny,2\n' > c", "c --csv"), "");
    assert!(
        warnings(r"mv c.1 c.2; mv c c.1; printf 'h,i,j\nz,3,4\n' > c", "c --csv").contains("needs a header")
    );
    let without_header = r"mv c.2 c.3; mv c.1 c.2; mv c c.1; printf 'z,a\nw,b\n' > c";
    assert!(site.ship_after(without_header, "c --csv", 1).contains("needs a header"));
}
