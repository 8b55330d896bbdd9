//! Compares the flags for searching with GNU grep and tac on the same lines, through transactions, compaction and several partitions.

use std::fmt::Write as _;
use std::process::Command;

use super::{Broker, Target};
use crate::support::random::{Random, sampled};
use crate::support::run_with_input;

const PARTITIONS: usize = 3;
const WORDS: [&str; 8] = ["error", "ERROR", "Error: disk", "!error", "k:a.b", "aXb", "Ärger", "ärger"];
const PATTERNS: [&str; 8] = ["error", "ERROR$", "a.b", "ärger", "error|aXb", "rror.*disk", "^7", "nothing"];
const TEXTS: [&str; 4] = ["!error", "k:a.b", "a.b", "ERROR"];

fn pick<T: Copy>(random: &mut Random, among: &[T]) -> T {
    among[random.below(among.len())]
}

/// Timestamps rise, but repeat. Keys repeat too, so that compaction leaves holes.
fn fill(target: &Target, random: &mut Random) {
    assert_eq!(target.run(&["topics", "create", "t", "-p", "3", "--config", "segment.ms=1"]).code, Some(0));
    let mut number = 0;
    for run in 0..8 {
        let (mut input, rarity) = (String::new(), pick(random, &[2, 10, 40]));
        for _ in 0..200 + random.below(400) {
            number += 1;
            let word = if random.one_in(rarity) { pick(random, &WORDS) } else { "info" };
            let (partition, key) = (random.below(PARTITIONS), random.below(900));
            writeln!(input, "{partition} {} {key} {number} {word}", 1_700_000_000_000_i64 + number / 2)
                .unwrap();
        }
        let mut flags = vec!["produce", "t", "-f", "%p %T %k %s\n", "--keep-partition"];
        flags.extend([
            "-z",
            pick(random, &["none", "none", "zstd"]),
            "-X",
            pick(random, &["batch.size=100", "batch.size=2000"]),
        ]);
        flags.extend(["--transactional-id", "x", "--commit-every", "150"].iter().filter(|_| run % 2 == 1));
        // A malformed line aborts the last transaction.
        let aborts = run % 4 == 1;
        let code =
            run_with_input(&mut target.command(&flags), input + if aborts { "x y z w\n" } else { "" }).code;
        assert_eq!(code, Some(aborts.into()));
        if run == 4 {
            for policy in ["cleanup.policy=compact", "cleanup.policy=delete"] {
                assert_eq!(
                    target.run(&["configs", "set", "--execute", "topic:t", policy, "retention.ms=-1"]).code,
                    Some(0)
                );
            }
        }
    }
}

fn through(program: &str, arguments: &[&str], input: &str) -> String {
    let output = run_with_input(Command::new(program).args(arguments).env("LC_ALL", "C.UTF-8"), input);
    assert_eq!(output.err, "");
    output.out
}

fn read(target: &Target, arguments: &[&[&str]]) -> Vec<String> {
    let text = target.run(&[&arguments.concat()[..], &["-e", "-f", "%p%s\n"]].concat()).succeeded();
    let own = |partition: usize| {
        text.split_inclusive('\n').filter_map(|it| it.strip_prefix(&partition.to_string())).collect()
    };
    (0..PARTITIONS).map(own).collect()
}

fn compare(target: &Target, lines: &[String], random: &mut Random) {
    let is_fixed = random.one_in(3);
    let pattern = if is_fixed { pick(random, &TEXTS) } else { pick(random, &PATTERNS) };
    let mut flags = Vec::from_iter(["-i", "-v"].into_iter().filter(|_| random.one_in(3)));
    flags.extend(is_fixed.then_some("--fixed-strings"));
    let ours = [&["--grep", pattern], &flags[..]].concat();
    let theirs =
        [&["--no-group-separator", if is_fixed { "-F" } else { "-E" }, "-e", pattern], &flags[..]].concat();
    let grep = |more: &[&str], lines: &str| through("grep", &[&theirs, more].concat(), lines);
    let tac = |lines: &str| through("tac", &[], lines);
    assert_eq!(
        target.run(&[&["count", "t"], &ours[..]].concat()).succeeded(),
        grep(&["-c"], &lines.concat()),
        "{ours:?}"
    );

    let [before, after] = [(); 2].map(|()| pick(random, &["0", "1", "2", "5", "60"]));
    let length: usize = if random.one_in(5) { 0 } else { 4 };
    let (context, swapped) =
        (&["--context", before, "-A", after][..length], &["-A", before, "-B", after][..length]);
    let expected = Vec::from_iter(lines.iter().map(|lines| grep(context, lines)));
    let reversed = Vec::from_iter(expected.iter().map(|lines| tac(lines)));
    let of_first = |lines: String| vec![lines, String::new(), String::new()];
    let newest = grep(&[swapped, &["-m", "3"]].concat(), &tac(&lines[0]));
    for (command, expected) in [
        (&["consume", "t"][..], expected.clone()),
        (&["tail", "t", "-n", "+1"], expected.clone()),
        (&["tail", "t", "-n", "9999"], expected),
        (&["consume", "t", "-r"], reversed),
        (&["consume", "t:0", "-c", "3"], of_first(grep(&[context, &["-m", "3"]].concat(), &lines[0]))),
        (&["tail", "t:0", "-n", "3"], of_first(tac(&newest))),
        (&["tail", "t:0", "-n", "3", "-r"], of_first(newest)),
    ] {
        assert_eq!(
            read(target, &[command, &ours, context]),
            expected,
            "{command:?} {ours:?} {context:?} {}",
            target.0
        );
    }
}

#[test]
fn searches_print_what_grep_and_tac_print() {
    let random = &mut Random::new();
    for _ in 0..sampled(1, 10) {
        let mut broker = Broker::stopped();
        let dir = Target::dir(broker.dir.path());
        fill(&dir, random);
        broker.start();
        let lines = read(&dir, &[&["consume", "t"]]);
        let merged = dir.run(&["tail", "t", "-n", "+1", "-e"]).succeeded();
        assert!(
            merged.lines().take(100).last().unwrap().split(' ').next().unwrap().parse::<u32>().unwrap() > 105,
            "not compacted"
        );
        for target in [&dir, &broker.target] {
            assert_eq!(target.run(&["tail", "t", "-r"]).succeeded(), through("tac", &[], &merged));
            (0..sampled(6, 20)).for_each(|_| compare(target, &lines, random));
        }
    }
}

#[test]
fn a_reverse_read_is_whole_if_older_records_are_much_larger() {
    super::on_both(|target| {
        let large = (0..40).map(|number| format!("{number}{}\n", "x".repeat(400_000)));
        let lines: String = large.chain((0..3_000).map(|number| format!("{number}\n"))).collect();
        target.produce(&["t", "-z", "lz4"], &lines);
        let reversed = target.run(&["consume", "t", "-r"]).succeeded();
        assert!(reversed.lines().eq(lines.lines().rev()));
    });
}

#[test]
fn context_keeps_the_last_matches_if_timestamps_are_out_of_order() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    target.produce(&["t", "--keep-partition", "-f", "%p %T %s\n"], "0 900 hit\n0 200 hit\n1 400 hit\n");
    let last = |flags: &[&str]| {
        target
            .run(&[&["consume", "t", "-e", "--tail", "2", "--grep", "hit", "-f", "%T "], flags].concat())
            .succeeded()
    };
    assert_eq!(last(&[]), "400 900 ");
    assert_eq!(last(&["--context", "0"]), "400 900 ");
    assert_eq!(last(&["--context", "1"]), "400 900 200 ");
}
