//! Words that other programs use for klamm's flags and subcommands. A row holds wherever one of its targets exists.

/// Rows of guessed flags, and the flags that may be meant, the likeliest first. They are suggested and never applied,
/// because their values and details differ.
pub(super) const FLAGS: &[(&str, &str)] = &[
    // Where to connect.
    ("--host --port --server --servers --broker --address --addr --url --bind", "--listen --bootstrap"),
    ("--cluster --profile --endpoint --zookeeper --bootstrap-controller --bootstrap", "--bootstrap"),
    ("--data --data-dir --datadir --directory --log-dir --log-dirs --path --volume", "--dir"),
    ("--config --config-file --conf --properties --client-config", "--config --command-config"),
    ("--user --username --password --pass", "--password-file --user --command-config"),
    ("--tls --ssl --sasl --sasl-mechanism --cacert --insecure", "--tls --mechanism --command-config"),
    ("--set --option --property --client-id --env", "--set --config -X"),
    (
        "--schema-file --proto --proto-file --proto-dir --proto-include --protoset --avsc --avro --protobuf",
        "--schema",
    ),
    ("--proto-type --type --message-type --value-proto-type", "--message"),
    ("--key-proto-type --key-type", "--key-message"),
    ("--registry --schema-registry --schema-registry-url --url --avro --protobuf --schema", "--schemas"),
    ("--source --src --primary", "--from"),
    ("--target --destination --dest", "--bootstrap"),
    // Which records.
    ("-n --limit --max --num --number --head --first --count", "--count --top --records"),
    ("--max-count --max-messages --max-records --messages --num-messages --records", "--count --records"),
    ("--last --lines --tail --latest --newest", "--tail --lines"),
    ("--from --start --start-at --start-from --begin --after --newer-than --since", "--offset --since --at"),
    ("--to --end --stop --before --older-than --until --at", "--until --to --longer-than"),
    (
        "--time --timestamp --date --from-time --start-time --since-time",
        "--since --timestamp --at --until --to",
    ),
    ("--end-time --to-time --to-timestamp --point-in-time", "--until --to"),
    ("--offset --from-offset --start-offset --to-offset --end-offset --seek --skip", "--offset --to"),
    ("--earliest --latest --beginning --oldest --from-start --from-end --from-latest", "--offset --at --to"),
    ("--filter --match --search --contains --pattern --regex --regexp --grep -E", "--grep --regex --pattern"),
    ("--filter --query --select --selector --grep", "--where --jq"),
    ("--prefix --include", "--regex"),
    ("--exclude --not --invert", "--invert-match --exclude-topics"),
    ("-a -A --all", "--all --all-topics --internal"),
    ("--all-groups", "--all"),
    ("-i --include-internal --show-internal", "--internal"),
    ("--isolation --isolation-level --read-uncommitted --aborted", "--uncommitted"),
    ("-g --consumer-group --group-id --consumer", "--group"),
    ("-t", "--topic"),
    ("--no-commit --auto-commit", "--commit"),
    ("--resume --checkpoint --state-file", "--cursor"),
    // When to end.
    (
        "--once --no-follow --no-wait --no-stream --eof --exit-on-eof --until-end --to-end",
        "--exit --once --count",
    ),
    ("-f -w --follow --watch --continuous --live --tail", "--follow --watch --interval"),
    ("--interval --every --refresh --period --bucket --window --delay", "--interval --per --watch"),
    ("--detach --async --background", "--no-wait"),
    ("--seconds --time --runtime", "--duration"),
    // What is printed.
    ("-f -o -j --output --format --output-format --yaml --jsonl --ndjson --template", "--json --format"),
    (
        "-v -l --verbose --long --wide --details --detailed --size --sizes",
        "--long --print-data-log --report --json",
    ),
    ("--print-key --print-keys --show-key --show-keys --keys --with-key --with-keys", "--key-delimiter"),
    ("--key-separator --key-sep --parse-key --parse-keys --keyed", "--key-delimiter"),
    ("--fields --field --select", "--columns --jq --by"),
    ("--table --tsv", "--align --csv"),
    ("--no-color --no-colour --plain", "--color"),
    ("--pretty --pretty-print", "--indent"),
    ("--utc --tz --local", "--time-zone"),
    ("--silent", "--quiet"),
    ("--stats --summary --sum", "--summary --total"),
    ("--group-by --by-key --by-partition --per-partition", "--by"),
    ("--unique --uniq", "--distinct"),
    ("--avg --average", "--mean"),
    ("--threshold --max-lag", "--fail-above"),
    // What is changed.
    ("-y -f --yes --force --confirm --no-confirm --apply --commit", "--execute"),
    ("--preview --check --validate-only --simulate", "--dry-run"),
    ("--fix --recover --truncate --rebuild-index", "--repair"),
    ("--compare --diff", "--against"),
    ("--replicas --rf --replication", "--replication-factor"),
    ("--num-partitions --partition-count --shards", "--partitions"),
    ("--rate --rate-limit --limit-rate --bwlimit --bandwidth --throttle --throughput", "--rate --throttle"),
    ("--codec --gzip --zstd --lz4 --snappy --compression-type", "--compression"),
    ("--transaction --transactional --txn --atomic", "--transactional-id"),
    ("--retention --retain --max-age --expire", "--keep"),
    ("--rename --new-name --into", "--as"),
    ("--remove-broker --remove --drain --exclude-broker --from", "--decommission"),
    ("--add-broker --rebalance", "--balance"),
    ("--to --to-brokers --target-brokers", "--brokers"),
    (
        "--parallel --concurrency --workers --threads --jobs --clients --producers",
        "--jobs --threads --connections",
    ),
    ("--dlq --dead-letter-topic", "--dead-letters"),
    ("--size --message-size --payload-size", "--record-size"),
    ("--id --broker-id --node-id --node", "--node --broker"),
    ("--advertised-listeners --advertised-host --advertise-kafka-addr", "--advertise"),
    ("--join --peers --voters --seeds --controllers", "--quorum"),
    ("--fsync --sync", "--durable"),
    ("--no-fsync --nosync --unsafe-bypass-fsync", "--no-sync"),
];

/// Rows of guessed subcommands, and those that may be meant, the likeliest first.
pub(super) const SUBCOMMANDS: &[(&str, &str)] = &[
    ("ls list ps", "list status nodes get"),
    ("show describe desc get info inspect view status stats", "describe get status nodes list"),
    ("brokers members health", "nodes"),
    ("controller controllers leader voters", "quorum"),
    ("progress watch", "status lag"),
    ("offsets size", "describe"),
    ("create add new make put grant", "create add register allow set plan run"),
    ("delete del rm remove drop destroy clear reset", "delete unset revoke trim unregister"),
    ("alter update edit modify change resize", "alter set passwd register"),
    ("start apply execute move sync", "run"),
    ("generate balance rebalance decommission", "plan"),
    ("stop abort kill", "cancel terminate"),
    ("rewind reset-offsets set-offsets commit", "reset"),
    ("truncate purge", "trim"),
    ("failover switch", "promote"),
    ("password set-password", "passwd"),
    ("test check validate compatibility", "check can"),
];

/// These only read, so a synonym runs them. Any other is only suggested.
pub(super) const READING: [&str; 6] = ["list", "describe", "get", "status", "nodes", "quorum"];

/// Rows of guessed flags, and the positional arguments that take their values.
pub(super) const POSITIONALS: &[(&str, &str)] = &[
    ("-t --topic --topics", "TOPIC SRC RESOURCE"),
    ("-p --partition --partitions", "PARTITIONS PARTITION"),
    ("-g", "GROUP"),
    ("-i --file --input --plan --schema --segment", "FILE FILES PATH"),
    ("--name", "GROUP TOPIC USER SUBJECT"),
    ("--user --username --client --client-id", "USER PRINCIPAL ENTITY"),
    ("--from --source --backup", "BACKUP"),
    ("--from --source --input", "SRC"),
    ("--to --target --dest --destination --output", "DST"),
    ("--exec --cmd --run", "COMMAND"),
    ("--broker --node", "ID"),
    ("--to --replicas", "BROKERS"),
];

/// Rows of a command, words that mean something else in it than elsewhere, a part of the error that they then cause, and a tip.
pub(super) const FALSE_FRIENDS: &[(&str, &str, &str, &str)] = &[
    (
        "backup",
        "backup",
        "for '[TOPIC]...': the topic name",
        "the backup is the first argument, and '-d DIR' names a log directory to back up",
    ),
    (
        "get",
        "topics groups brokers nodes",
        "<KEY>",
        "this reads the value of a key; see 'klamm topics list', 'klamm groups list' and 'klamm cluster nodes'",
    ),
    (
        "consume",
        "-f",
        "is required for '--format",
        "'-f' is the format; consume follows unless '-e' is given",
    ),
    ("consume", "-i", "is required for '--grep", FLAG_BEFORE_PATTERN),
    ("tail", "-i", "is required for '--grep", FLAG_BEFORE_PATTERN),
    ("consume", "-g --group", "with '--offset", MOVE_GROUP),
    ("consume", "-o --offset", "with '--group", MOVE_GROUP),
    ("produce", "-f", "is required for '--format", "'-f' is the format; '--follow' keeps reading files"),
    ("produce", "--message", "--schema", PIPE_VALUES),
    ("produce", "-v", "--grep", PIPE_VALUES),
    ("produce", "-i", "is required for '--grep", FLAG_BEFORE_PATTERN),
    (
        "produce",
        "--timeout",
        "is not a duration",
        "-m is short for '--timeout'; values are read from standard input",
    ),
    (
        "configs get",
        "get",
        "provided:",
        "an ENTITY is topic:NAME, broker:ID, broker, group:NAME or user:NAME",
    ),
    (
        "topics alter",
        "alter",
        "provided:",
        "this adds partitions; 'klamm configs set topic:NAME KEY=VALUE' changes settings",
    ),
];

const FLAG_BEFORE_PATTERN: &str = "the pattern follows '--grep' directly, as in '-i --grep error'";
const MOVE_GROUP: &str =
    "a group starts at its committed offsets; 'klamm groups reset GROUP TOPIC --to earliest' moves them";
pub(super) const PIPE_VALUES: &str =
    "values are read from standard input: pipe them into 'klamm produce TOPIC'";

/// The targets of all `rows` that list `word`.
pub(super) fn targets<'a>(rows: &'a [(&str, &str)], word: &'a str) -> impl Iterator<Item = &'a str> {
    let listing = rows.iter().filter(move |(words, _)| words.split(' ').any(|known| known == word));
    listing.flat_map(|(_, targets)| targets.split(' '))
}
