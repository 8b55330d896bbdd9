//! Damage that a broker passes on is reported with the way around it.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;

use nix::sys::signal::Signal;

use super::Broker;
use crate::support::run_with_input;

/// A broker with three batches of two records, in whose second batch a byte is overwritten.
fn broker_with(position: u64, byte: u8) -> Broker {
    let broker = Broker::new();
    let segment = broker.dir.path().join("t-0/00000000000000000000.log");
    let mut starts = Vec::new();
    for lines in ["0\n1\n", "2\n3\n", "4\n5\n"] {
        starts.push(segment.metadata().map_or(0, |file| file.len()));
        broker.target.produce(&["t", "-X", "linger.ms=10000"], lines);
    }
    OpenOptions::new()
        .write(true)
        .open(segment)
        .unwrap()
        .write_all_at(&[byte], starts[1] + position)
        .unwrap();
    broker
}

#[test]
fn a_checksum_that_fails_is_reported_with_the_offset_behind_the_batch() {
    let broker = broker_with(67, b'x');
    let output = broker.target.run(&["consume", "t", "-e"]);
    assert_eq!(output.out, "0\n1\n");
    let output = output.failed(3);
    for words in ["offset 2 is corrupt", "'klamm consume t -p 0 -o 4 -b ", "klamm verify"] {
        assert!(output.contains(words), "{output}");
    }
    assert_eq!(broker.target.run(&["consume", "t", "-e", "-p", "0", "-o", "4"]).succeeded(), "4\n5\n");

    for arguments in
        [&["consume", "t", "-g", "g", "-e"][..], &["pipe", "t", "u", "-g", "g", "-e", "--", "cat"]]
    {
        let output = broker.target.run(arguments).failed(3);
        assert!(output.contains("klamm groups reset g t:0 --to 4 --execute"), "{output}");
    }
    broker.target.run(&["work", "t", "-g", "workers", "-e", "--", "cat"]).failed(3);
    broker.target.run(&["groups", "reset", "g", "t:0", "--to", "4", "--execute"]).succeeded();
    assert_eq!(broker.target.run(&["consume", "t", "-g", "g", "-e"]).succeeded(), "4\n5\n");
}

#[test]
fn a_base_offset_or_length_that_no_checksum_covers_skips_no_record_silently() {
    // The base offset far too high, a little too high and too low; then the length.
    for (position, byte) in [(4, 1), (7, 3), (7, 0), (9, 1)] {
        let output = broker_with(position, byte).target.run(&["consume", "t", "-e"]);
        assert_eq!(output.out, "0\n1\n", "{position}: {output:?}");
        assert!(output.failed(3).contains("offset 2 is corrupt"), "{position}");
    }
}

#[test]
fn an_aborted_transaction_that_is_lost_with_its_marker_hides_no_later_one() {
    let mut broker = Broker::new();
    let failing = ["produce", "t", "-K", ":", "--transactional-id", "x"];
    run_with_input(&mut broker.target.command(&failing), "k:aborted\nno key\n").failed(1);
    broker.stop(Signal::SIGTERM);
    let segment = broker.dir.path().join("t-0/00000000000000000000.log");
    OpenOptions::new().write(true).open(segment).unwrap().set_len(65).unwrap();
    for _ in 0..2 {
        broker.start();
        broker.target.produce(&["t", "--transactional-id", "x"], "committed\n");
        broker.stop(Signal::SIGTERM);
    }
    broker.start();
    assert_eq!(broker.target.run(&["consume", "t", "-e"]).succeeded(), "committed\ncommitted\n");
}
