//! What broke systems like this one, row by row: anomalies that Jepsen looks for, Kafka's own system tests, known
//! bugs, CVEs, limits and malformed input. Each row is shown by a test whose name contains its id.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Id as it stands in test names, and what must hold.
const ROWS: &[(&str, &str)] = &[
    // Jepsen's Kafka workload: what its checker looks for in a history.
    ("jepsen_lost_write", "an acknowledged value below the highest read index was read by someone"),
    ("jepsen_unseen", "an acknowledged value is polled by the end of the final polls"),
    ("jepsen_g1a", "nobody reads a value of an aborted transaction"),
    ("jepsen_precommitted_read", "a transaction does not read its own uncommitted write"),
    ("jepsen_inconsistent_offsets", "two readers agree on the value at an offset"),
    ("jepsen_duplicate", "a value stands at one offset only"),
    ("jepsen_nonmonotonic_poll", "reads of one assigned consumer do not go back"),
    ("jepsen_poll_skip", "reads of one assigned consumer do not jump over known values"),
    ("jepsen_int_nonmonotonic_poll", "the same inside one transaction: not back"),
    ("jepsen_int_poll_skip", "the same inside one transaction: no jump"),
    ("jepsen_nonmonotonic_send", "sends of one producer stand in their order"),
    ("jepsen_int_nonmonotonic_send", "sends of one transaction stand in their order"),
    ("jepsen_int_send_skip", "recorded but allowed: writes of transactions interleave"),
    ("jepsen_g0", "recorded but allowed: no isolation between writers"),
    ("jepsen_torn_transaction", "a transaction is seen whole or not at all"),
    ("jepsen_consume_counts", "in a read-process-write loop each message is consumed once"),
    ("redpanda_21_10_1", "pause, kill and membership changes lose, double and reorder nothing"),
    ("bufstream_0_1_0", "a delayed EndTxn 5 is fenced, not applied to the next transaction"),
    ("nats_2_12_1_a", "unsynced pages of all nodes are lost: what was synced before the answer is there"),
    ("nats_2_12_1_b", "unsynced pages of one node are lost while others pause"),
    ("nats_2_12_1_c", "bit flips and truncation in one replica's files never spread"),
    // Apache Kafka's own system tests.
    ("system_replication_test", "clean and hard bounces under load: every acknowledged record is consumed"),
    ("system_replication_replica_failure_test", "a producer makes progress once the ISR shrinks"),
    ("system_reassign_partitions_test", "a shuffle of all assignments under load with bounces"),
    ("system_transactions_test", "copying in transactions with bounces: equal sets, no doubles"),
    ("system_round_trip_fault_test", "round trips through partitions, pauses, latency"),
    ("system_network_degrade_test", "the tools that degrade the network do so"),
    (
        "system_log_dir_failure_test",
        "one directory fails: leadership moves, the broker stays up, the other serves",
    ),
    ("system_snapshot_test", "controller snapshots are loaded and fetched"),
    ("system_quorum_reconfiguration_test", "a controller added, the active one removed, under load"),
    ("system_truncation_test", "a consumer notices truncation after an unclean election"),
    ("system_log_compaction_test", "the last record per key is the same before and after cleaning"),
    ("system_consumer_test", "rebalances under bounces, static members"),
    ("system_quota_test", "quotas hold clients to their rates"),
    (
        "system_consumer_protocol_migration_test",
        "a group moves between the classic and the consumer protocol",
    ),
    ("system_group_mode_transactions_test", "transactions with groups and bounces"),
    ("system_trogdor_faults", "stopped processes, unreadable files, a failing file system"),
    ("system_raft_event_simulation_test", "Kafka's scenarios and invariants of the quorum, simulated"),
    // What the replication protocol must survive.
    ("kip_101", "truncation by leader epoch, not by high watermark"),
    ("kip_279", "truncation converges after fast double fail-over"),
    ("kip_320", "consumers and followers are fenced by leader epoch and notice truncation"),
    ("kip_903", "a broker with an emptied disk does not get back into the ISR by an old request"),
    ("kip_966", "eligible leader replicas, unclean shutdown, last known leader"),
    ("kip_890_a_late_marker", "a marker of an older epoch is fenced by the log"),
    ("kip_890", "no hanging, late or torn transactions"),
    ("kip_932", "a share group loses no record, and gets none again that it was told is acknowledged"),
    ("kip_853", "the quorum changes by directory id, with pre-vote and resignation"),
    // Bugs of Apache Kafka and Redpanda.
    ("kafka_1211", "follower bounce and leader kill between high watermark steps"),
    ("kafka_6361_the_result", "a leader answers with the largest epoch not younger than asked"),
    ("kafka_6361", "three leader changes inside one fetch round: logs converge"),
    ("kafka_7415", "the epoch's start is stored when a leader becomes one"),
    ("kafka_14139", "a wiped follower must not re-enter the ISR by an old AlterPartition"),
    ("kafka_15221", "eligibility for the ISR is judged on one consistent replica state"),
    ("kafka_18106", "an unclean restart of the last ISR member while an eligible replica has the data"),
    ("kafka_18635", "detection of an unclean restart cannot be off in silence"),
    ("kafka_19522", "a fenced last known leader is not elected"),
    ("kafka_15375", "a start that failed writes no clean-shutdown marker"),
    ("kafka_10778", "after a failed append nothing more is appended to that directory"),
    ("kafka_16541", "the leader epoch checkpoint is never seen torn"),
    ("kafka_9835", "a read at the end that races an append stays below the high watermark"),
    ("kafka_9807", "a read_committed fetch that races the high watermark stays below the last stable offset"),
    ("kafka_13194", "the cleaner stops at the last stable offset and the high watermark"),
    ("kafka_14055", "markers go only after their data"),
    ("kafka_8335", "coordinator batches do not pin empty batches for ever"),
    ("kafka_5413", "an offset gap beyond 2^31 does not overflow a relative offset: the segment rolls"),
    ("kafka_6264", "an offset gap beyond 2^31 does not overflow a relative offset: cleaning splits"),
    ("kafka_7104", "the offsets in a fetch response are one snapshot"),
    ("kafka_2143", "a replica ahead of a migrating leader does not truncate to 0"),
    ("kafka_18723", "a receiver refuses corrupt batches and mixed epochs"),
    ("kafka_15489", "a leader cut off from the majority resigns"),
    ("kafka_14616", "a topic deleted and created again while a broker was down: the old folder goes first"),
    ("kafka_14402", "a late Produce opens no hanging transaction"),
    ("kafka_9777", "a transaction's end racing the next one's start loses no marker"),
    ("kafka_9144", "the coordinator epoch does not go back when producer state expires"),
    ("kafka_17507", "WriteTxnMarkers answers after the offsets are there"),
    ("kafka_18575", "adding a partition while the last transaction completes is CONCURRENT_TRANSACTIONS"),
    ("kafka_18464", "an empty abort does not fence its own producer"),
    ("redpanda_6018", "a transaction begun survives the coordinator's re-election"),
    ("redpanda_5090", "a new leader serves only after it has applied everything"),
    ("redpanda_5355", "what is remembered of a producer does not outlive its records"),
    ("redpanda_9571", "a commit that timed out but succeeded is not followed by the old offset"),
    // CVEs, by the lesson for us.
    ("cve_2022_34917", "lengths are bounded by the bytes that are left before anything is allocated"),
    ("cve_2023_34455", "a declared uncompressed length allocates nothing"),
    ("cve_2024_56128", "SCRAM: the client's final nonce is compared with the server's first"),
    ("cve_2021_38153", "secrets are compared in constant time"),
    ("cve_2017_12610", "authzid is empty or the user's name"),
    ("cve_2018_1288", "a consumer cannot fetch as a replica"),
    ("cve_2018_17196", "a batch is authorised by what it says of its producer"),
    ("cve_2024_27309", "removing one of several ACLs leaves the others"),
    (
        "cve_2023_25194",
        "remote configuration names no code: login modules, JNDI, LDAP (also CVE-2025-27818, -27819)",
    ),
    ("cve_2025_27817", "a client configuration reads no URL: OAUTHBEARER"),
    ("cve_2024_31141", "providers read files and variables only for a local configuration"),
    ("cve_2026_35554", "the producer owns its buffers until the socket is done with them (also KAFKA-19012)"),
    ("cve_2019_12399", "sensitive values are not shown"),
    // Limits.
    ("limits_sasl_receive_size", "512 KiB before authentication"),
    ("limits_before_auth", "only ApiVersions and SASL are parsed before authentication"),
    ("limits_failed_authentication_delay", "a failed authentication is answered late"),
    ("limits_scram_iterations", "4,096 to 16,384 iterations"),
    ("limits_acl_wildcard", "hosts and wildcards in ACLs"),
    ("limits_negative_and_largest_sizes", "a frame's size that is negative or beyond all limits"),
    ("limits_sizes_that_are_none", "sizes are refused when their four bytes are there"),
    ("kafka_4090", "a TLS hello on a plain port is named and ends at four bytes"),
    ("limits_a_declared_size", "a declared size allocates next to nothing"),
    ("limits_an_idle_connection", "an idle connection ends after connections.max.idle.ms"),
    ("limits_a_connection_that_asks_nothing", "the first request has a deadline"),
    ("limits_half_a_frame_is_closed", "half a frame does not hold a connection for ever"),
    ("limits_bytes_that_are_no_frame", "malformed and empty frames cost their connection and no other"),
    ("limits_large_frames_share_the_budget", "bytes in flight are budgeted, per connection and overall"),
    ("limits_no_more_requests_are_taken", "at most 64 unanswered requests a connection"),
    ("limits_an_address_beyond_its_quota", "max.connections, and per address"),
    ("limits_10000_idle_connections", "10,000 idle connections are carried, and the next is served"),
    ("limits_a_frame_full_of_the_smallest_elements", "elements are counted: no amplification"),
    ("limits_topic_partitions_come_a_page", "DescribeTopicPartitions answers a page of partitions"),
    ("limits_names_that_would_leave_the_directory", "no ../ and no NUL in topic names on the wire"),
    ("limits_topic_names_that_could_reach", "names are [a-zA-Z0-9._-]{1,249}, not . or .."),
    ("limits_group_id", "../ and NUL in a group's id reach no path"),
    ("limits_transactional_id", "no ../ or NUL in transactional ids"),
    ("limits_names_that_collide", "a.b and a_b collide"),
    ("limits_folder_names_on_their_way_out", "directory names stay within 255 with their suffixes"),
    ("limits_a_topic_named_like_a_deleted_one", "a topic called x.<uuid>-delete lives on"),
    // Decompression.
    ("limits_decompression_bombs", "inflating stops at the cap, in a fixed window"),
    ("limits_a_zstd_frame", "a zstd window above 2^27 is refused"),
    ("limits_pieces_that_end_early_or_go_on", "bytes behind the last record are refused"),
    ("limits_nested_compression", "a compressed batch inside a record is only bytes"),
    // What Apache Kafka answers to a bad Produce; all of it over the wire in `each_kind_of_bad_batch`.
    (
        "limits_each_kind_of_bad_batch",
        "each bad batch gets the code that Kafka gives, the transactional bit without an id too",
    ),
    ("limits_counts_and_deltas", "count, last offset delta: INVALID_RECORD"),
    ("limits_offset_deltas", "offset deltas that disagree name the record"),
    ("limits_a_clients_control_bit", "a client's control bit: INVALID_RECORD"),
    ("limits_old_magics", "an old magic: INVALID_RECORD"),
    ("limits_no_batch_and_two_batches", "no batch, two batches, no records: INVALID_RECORD"),
    ("limits_a_base_offset", "a base offset other than 0: INVALID_RECORD"),
    ("limits_a_wrong_crc", "a wrong CRC: CORRUPT_MESSAGE"),
    ("limits_acks", "acks=5: INVALID_REQUIRED_ACKS"),
    ("limits_timestamps_beyond_the_limit", "message.timestamp.after.max.ms: INVALID_TIMESTAMP"),
    ("limits_codecs_that_do_not_exist_and_garbage", "INVALID_RECORD with a message, not -1"),
    ("limits_a_max_timestamp_that_lies", "is rewritten with a new CRC"),
    ("limits_another_codec_than_the_topics", "compression.type other than the batch's codec recompresses"),
    ("limits_log_append_time", "LogAppendTime rewrites header and CRC"),
    // Malformed requests.
    ("limits_a_request_that_is_none", "costs its connection and no other"),
    ("limits_duplicate_tags", "a tag given twice is refused"),
    ("limits_unsorted_tags", "tags out of order are refused"),
    ("limits_a_tag_length", "a tag longer than the frame is refused"),
    ("limits_text_that_is_not_utf8", "is refused"),
    ("limits_null_where_none_is_allowed", "is refused"),
    ("limits_an_unknown_version_of_api_versions", "is answered in version 0 with error 35"),
];

/// The names of all tests and functions in `src/`, `tests/` and `fuzz/`, Python's included, this file left out.
fn function_names() -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders = vec![root.join("src"), root.join("tests"), root.join("fuzz")];
    let mut names = Vec::new();
    while let Some(folder) = folders.pop() {
        let Ok(entries) = fs::read_dir(&folder) else { continue };
        for path in entries.map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                if !path.ends_with("target") {
                    folders.push(path);
                }
            } else if path != this_file() && path.extension().is_some_and(|e| e == "rs" || e == "py") {
                names.extend(functions_in(&fs::read_to_string(&path).unwrap()));
            }
        }
    }
    assert!(names.len() > 100, "no functions were found");
    names
}

fn this_file() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/failures.rs")
}

fn functions_in(text: &str) -> impl Iterator<Item = String> {
    text.lines().filter_map(|line| {
        let line = line.trim_start().trim_start_matches("pub ").trim_start_matches("async ");
        // The simulations declare a test for a planted bug as a row `name: Flaw::…`.
        let row = line.contains(": Flaw::").then_some(line);
        let rest = line.strip_prefix("fn ").or_else(|| line.strip_prefix("def ")).or(row)?;
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
        Some(rest[..end].to_string())
    })
}

/// Whether `name` contains `id` as whole words: `kip_966` is not in `kip_9667_x`.
fn names_row(name: &str, id: &str) -> bool {
    name.match_indices(id).any(|(at, _)| {
        let before = &name[..at];
        let after = &name[at + id.len()..];
        (before.is_empty() || before.ends_with('_')) && !after.starts_with(|c: char| c.is_ascii_digit())
    })
}

/// The longest id that a function's name contains.
fn row_of(name: &str) -> Option<&'static str> {
    ROWS.iter().map(|(id, _)| *id).filter(|id| names_row(name, id)).max_by_key(|id| id.len())
}

#[test]
fn every_row_is_shown_by_a_test() {
    let names = function_names();
    let shown: BTreeSet<&str> = names.iter().filter_map(|name| row_of(name)).collect();
    let missing = ROWS.iter().filter(|(id, _)| !shown.contains(id));
    let missing: Vec<String> = missing.map(|(id, promise)| format!("{id}: {promise}")).collect();
    assert!(missing.is_empty(), "no test has these in its name:\n{}", missing.join("\n"));
}

#[test]
fn every_row_stands_once() {
    let mut seen = BTreeMap::new();
    for (id, promise) in ROWS {
        assert!(id.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_'), "{id}");
        assert!(seen.insert(id, promise).is_none(), "{id} stands twice");
    }
}
