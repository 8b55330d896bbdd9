//! Cuts the end of a killed node's log, below and above its checkpoints. Recovery, `verify`, the readers, the shipper and a repair
//! must agree on where an only replica ends.

use super::binary;
use super::shell::Shell;

const SEGMENT: &str = "d/t-0/00000000000000000000.log";
/// With syncs, a journal would mend the damage that these tests do.
const CHECKPOINTS_AT_ONCE: &str = "--no-sync --set replica.high.watermark.checkpoint.interval.ms=10";

struct Node(Shell);

impl Node {
    fn new() -> Self {
        Self(Shell::start(&binary()))
    }

    /// Returns the standard output and the standard error.
    fn ends_with(&mut self, code: i32, line: &str) -> (String, String) {
        let output = self.0.run(line).unwrap();
        assert_eq!(output.code, code, "{}{}{}", self.0.script(), output.stdout, output.stderr);
        (output.stdout.trim().to_owned(), output.stderr)
    }

    fn out(&mut self, line: &str) -> String {
        self.ends_with(0, line).0
    }

    fn serve(&mut self) {
        self.0.start_broker("broker", "d", CHECKPOINTS_AT_ONCE).unwrap();
        self.out("at=\"-b $broker_address\"");
    }

    fn kill_after_checkpoint(&mut self, offset: &str) {
        self.out(&format!("await $broker 'grep -q \"^t 0 {offset}$\" d/replication-offset-checkpoint'"));
        self.out("kill -9 $broker; wait $broker; true");
    }

    /// Three batches of 100 records, all below the checkpointed high watermark, and a backup. The first ends at `$size`.
    fn killed_with_300_records() -> Self {
        let mut node = Self::new();
        node.serve();
        node.out(&format!("seq 100 | klamm produce t $at; size=$(stat -c %s {SEGMENT})"));
        node.out("seq 101 200 | klamm produce t $at; seq 201 300 | klamm produce t $at; klamm backup b $at");
        node.kill_after_checkpoint("300");
        node
    }

    /// 100 records that are checkpointed, and 1,500 in two segments that are not. The first of those has lost its end.
    fn with_a_gap_that_no_checkpoint_covers(damage: &str) -> Self {
        let mut node = Self::new();
        node.out("klamm topics create t --config segment.bytes=1MiB -d d; seq 100 | klamm produce t -d d; cp -a d old");
        node.out("seq -f %01000g 1500 | klamm produce t -X batch.size=100000 -d d");
        node.out(&format!(
            "cp old/*-checkpoint d; size=$(stat -c %s old/t-0/*0.log); {damage}; rm d/.k*cleanshutdown"
        ));
        node
    }
}

const CUT: &str = "truncate -s $size d/t-0/00000000000000000000.log";
const BLANK: &str =
    "dd if=/dev/zero of=d/t-0/00000000000000000000.log bs=1 seek=$((size + 80)) count=512 conv=notrunc";
const UNWRITTEN_PAGE: &str =
    "dd if=/dev/zero of=d/t-0/00000000000000000000.log bs=4096 seek=1 count=1 conv=notrunc";

#[test]
fn an_end_that_is_lost_below_the_high_watermark_is_reported_and_its_offsets_are_not_reused() {
    for damage in [CUT, BLANK] {
        let mut node = Node::killed_with_300_records();
        node.out(damage);
        for reader in ["verify d", "consume t -e -d d", "count t -d d"] {
            node.ends_with(3, &format!("klamm {reader}"));
        }
        let (offset, said) =
            node.ends_with(0, "echo x | klamm produce t -d d; klamm tail t -n 1 -e -f %o -d d");
        assert!(offset == "300" && said.contains("offsets 100 to 299 are missing"), "{offset}: {said}");
        node.out("klamm verify d; klamm verify --repair d --from b");
        node.out("diff <(seq 300; echo x) <(klamm consume t -e -d d)");
    }
}

#[test]
fn a_repair_before_the_start_restores_or_gives_up_the_same_offsets() {
    for (copy, count) in [("--from b", "301"), ("", "101")] {
        let mut node = Node::killed_with_300_records();
        node.out(&format!("{CUT}; klamm verify --repair d {copy}; echo x | klamm produce t -d d"));
        assert_eq!(node.out("klamm count t -d d; klamm tail t -n 1 -e -f %o -d d"), format!("{count}\n300"));
    }
}

#[test]
fn a_transaction_whose_marker_is_lost_with_the_end_is_settled_by_the_start() {
    let mut node = Node::new();
    node.serve();
    node.out("seq 3 | klamm produce t --transactional-id x $at");
    node.kill_after_checkpoint("4");
    node.out(&format!("truncate -s -78 {SEGMENT}; echo x | klamm produce t -d d"));
    assert_eq!(node.out("klamm consume t -e -d d; klamm verify d > /dev/null"), "1\n2\n3\nx");
}

#[test]
fn a_repair_restores_later_transactions_before_the_marker_that_the_start_has_written() {
    let mut node = Node::new();
    node.serve();
    let commit = "seq 3 | klamm produce t --transactional-id x $at";
    node.out(&format!("{commit}; await $broker 'grep -q \"^t 0 4$\" d/replication-offset-checkpoint'"));
    node.out(&format!("size=$(stat -c %s {SEGMENT}); {commit}; {commit}"));
    node.out("await $broker '[ $(klamm count t $at) = 9 ]'; klamm backup b $at");
    node.kill_after_checkpoint("12");
    node.out(&format!("truncate -s $((size - 78)) {SEGMENT}; echo x | klamm produce t -d d"));
    node.out("klamm verify --repair d --from b");
    assert_eq!(node.out("klamm count t -d d"), "10");
}

#[test]
fn a_shipper_sends_the_lost_lines_again() {
    for policy in ["delete", "compact"] {
        let mut node = Node::new();
        node.serve();
        node.out(&format!("klamm topics create t --config cleanup.policy={policy} $at"));
        let ship = "klamm produce t app.log --resume -K :";
        node.out(&format!("seq -f %g:line 10 > app.log; {ship} $at; size=$(stat -c %s {SEGMENT})"));
        node.out(&format!("seq -f %g:line 11 20 >> app.log; {ship} $at"));
        node.kill_after_checkpoint("22");
        let said = node.0.run(&format!("{CUT}; {ship} -d d")).unwrap().stderr;
        assert!(said.contains("they are sent again"), "{said}");
        node.out("diff app.log <(klamm consume t -e -K : -d d)");
    }
}

#[test]
fn without_proof_readers_end_the_log_where_recovery_will() {
    for damage in [CUT, UNWRITTEN_PAGE] {
        let mut node = Node::with_a_gap_that_no_checkpoint_covers(damage);
        let (_, said) = node.ends_with(0, "find d -type f -exec cksum {} + > before; klamm verify d");
        assert!(said.contains("will leave out the records from 100 on in d/t-0"), "{said}");
        for reader in ["count t", "consume t -e --cursor c", "backup safe"] {
            let (_, said) = node.ends_with(0, &format!("klamm {reader} -d d"));
            assert!(
                said.contains("damaged at offset 100, where the next start will end it"),
                "{reader}: {said}"
            );
        }
        assert_eq!(node.out("klamm count t -d d; klamm count t -d safe"), "100\n100");
        let rescued = "klamm consume t -e --skip-damaged -f '%o\\n' -d d | tail -n 1";
        assert_eq!(node.out(rescued), "1599");
        node.0.run("klamm restore d -d new --partial --execute").unwrap();
        assert_eq!(node.out("klamm tail t -n 1 -e -f %o -d new"), "1599");
        node.out("find d -type f -exec cksum {} + | diff - before; seq 5000 | klamm produce t -d d");
        node.out("diff <(seq 5000) <(klamm consume t -e --cursor c -d d) && klamm backup safe -d d");
        assert_eq!(node.out("klamm count t -d safe"), "5100");
    }
}

#[test]
fn a_reader_that_follows_goes_on_after_the_recovery() {
    let mut node = Node::with_a_gap_that_no_checkpoint_covers(CUT);
    node.out("timeout 60 klamm consume t -n 101 -d d > read & reader=$!; await $reader '[ $(wc -l < read) = 100 ]'");
    node.out("echo x | klamm produce t -d d; wait $reader && diff <(seq 100; echo x) read");
}

#[test]
fn damage_keeps_its_exit_code_in_a_clean_directory_and_in_one_without_checkpoints() {
    for change in ["touch d/.kafka_cleanshutdown", "rm d/*-checkpoint"] {
        let mut node = Node::with_a_gap_that_no_checkpoint_covers(CUT);
        node.out(change);
        node.ends_with(3, "klamm count t -d d");
    }
}

#[test]
fn no_healthy_directory_has_lost_its_end() {
    let mut node = Node::killed_with_300_records();
    let is_healthy = |node: &mut Node, dir: &str| {
        let (_, said) =
            node.ends_with(0, &format!("klamm verify {dir} > /dev/null && klamm count t -d {dir}"));
        assert!(!said.contains("missing"), "{said}");
    };
    node.out("cp -a d copied; mkdir unpacked; tar -c -C d . 2> /dev/null | tar -x -C unpacked");
    for dir in ["d", "copied", "unpacked"] {
        is_healthy(&mut node, dir);
    }
    node.out(&format!("cp -a '{}/testdata/kafka/killed' of_kafka", env!("CARGO_MANIFEST_DIR")));
    let (_, said) = node.ends_with(0, "klamm verify of_kafka && klamm count ^ -d of_kafka");
    assert!(!said.contains("missing"), "{said}");
    // With a running writer, and after a kill in its middle.
    node.serve();
    node.out("yes | klamm produce t $at 2> /dev/null & writer=$!");
    node.out("await $broker '! grep -q \"^t 0 300$\" d/replication-offset-checkpoint'; kill -STOP $writer");
    is_healthy(&mut node, "d");
    node.out(
        "kill -CONT $writer; kill -9 $broker $writer; wait $broker; cp d/replication-offset-checkpoint marks",
    );
    is_healthy(&mut node, "d");
    // Apache Kafka keeps the entry of a deleted topic until its next checkpoint.
    node.0.start_broker("broker", "d", "").unwrap();
    node.out(
        "klamm topics delete t --execute -b $broker_address; echo new | klamm produce t -b $broker_address",
    );
    node.out("kill -9 $broker; wait $broker; true");
    is_healthy(&mut node, "d");
    node.out("cp -p marks d/replication-offset-checkpoint");
    is_healthy(&mut node, "d");
    assert_eq!(node.out("echo x | klamm produce t -d d; klamm tail t -n 1 -e -f %o -d d"), "1");
}

#[test]
fn a_topic_whose_creation_was_cut_short_is_empty() {
    let mut node = Node::new();
    node.out("echo a | klamm produce u -d d; cp -a d old; klamm topics create t -d d");
    node.out("cp -a d emptied; truncate -s 0 emptied/t-0/partition.metadata; klamm verify emptied");
    node.out("rm -r d/t-0 d/.k*cleanshutdown; cp old/*-checkpoint d");
    for (reader, printed) in [("consume t -e", ""), ("count t", "0")] {
        let (out, said) = node.ends_with(0, &format!("klamm {reader} -d d"));
        assert!(out == printed && said.contains("t-0 is not in d"), "{reader}: {out} {said}");
    }
    node.out("klamm offsets get t -d d");
}
