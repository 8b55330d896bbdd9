//! The flags and commands of Kafka's scripts, kcat, rpk and other tools, and what klamm has for each.

use Alias::{
    Collected, CollectedSwitch, Flag, Hint, Ignored, OtherCommand, OutputFormat, Positional, Prefixed,
    Subcommand, Suffix, Template, Trailing, ValueMap,
};

use super::synonyms::PIPE_VALUES;

/// How another tool's flag or command is translated.
#[derive(Debug, Clone, Copy)]
pub(super) enum Alias {
    /// Selects this subcommand, wherever it appears.
    Subcommand(&'static str),
    /// Equivalent to this flag.
    Flag(&'static str),
    /// Its value becomes the positional argument at this index.
    Positional(usize),
    /// Like `Positional`, with this prefix.
    Prefixed(usize, &'static str),
    /// Its value is appended to the positional argument at this index, after this separator.
    Suffix(usize, &'static str),
    /// Becomes this argument, with its value in place of `{}`.
    Template(&'static str),
    /// With the value `json`, it is `--json`.
    OutputFormat,
    /// Left to [`super::kafka`], with its value.
    Collected,
    /// Like `Collected`, without a value.
    CollectedSwitch,
    /// Gives the other arguments to this command.
    OtherCommand(&'static str),
    /// Maps each value (`*` for any) to flags, in which `{}` is the value. Other values produce the hint.
    ValueMap(&'static [(&'static str, &'static str)], &'static str),
    /// Requests behavior that is already the default.
    Ignored,
    /// Becomes this flag at the end of the command line.
    Trailing(&'static str),
    /// Has no equivalent; the error includes this hint.
    Hint(&'static str),
}

/// Matches a positional argument of a command that takes none.
pub(super) const FILE: &str = "FILE";

const DESERIALIZERS: &str = "--key-deserializer --value-deserializer";
const TRIM: Alias = Hint("'klamm offsets trim TOPIC=end' deletes the records of a topic");
const AFTER_TOPIC: Alias = Hint("write them after the topic: orders:0,2-4");
const COMPACT: Alias =
    Hint("'klamm configs set topic:NAME cleanup.policy=compact --execute' turns compaction on");
const BY_KEY: Alias =
    Hint("'klamm get TOPIC KEY --all' prints the records of one key, and '--grep k:^KEY$' selects them here");
const BY_HEADER: Alias =
    Hint("'--grep h:NAME=PATTERN' selects records by a header, and '--json' prints the headers");
const PRINT_FIELDS: Alias =
    Hint("'--json' prints all fields of a record, and '-f FORMAT' any of them: '%p %o %T %h %k: %s\\n'");
const FIELDS: &str = "-O --headers --print-headers --show-headers --timestamps --print-timestamp --show-timestamp --offsets \
                      --print-offset --print-offsets --show-offset --show-offsets --print-partition --show-partition \
                      --metadata --meta-only --keys-only";

/// Rows of command path, foreign names and translation. A row also applies to subcommands; `""` is the top level and
/// `"*"` is every command. The row with the longest path takes precedence.
pub(super) const TABLE: &[(&str, &str, Alias)] = &[
    ("*", "help", Trailing("--help")),
    ("", "version", Trailing("--version")),
    ("", "-C", Subcommand("consume")),
    ("", "-P", Subcommand("produce")),
    ("", "-L", Subcommand("topics describe")),
    ("", "-Q", Hint("'klamm offsets get TOPIC --at TIME' finds offsets by time")),
    ("", "-G", Hint("'klamm consume TOPIC -g GROUP' reads in a group")),
    ("", "-t --topic", Hint("'klamm consume TOPIC' reads a topic, 'klamm produce TOPIC' writes to it")),
    ("", "topic", Subcommand("topics")),
    ("", "group consumers consumer-group consumer-groups", Subcommand("groups")),
    ("", "config", Subcommand("configs")),
    ("", "offset", Subcommand("offsets")),
    ("", "transaction txn", Subcommand("transactions")),
    ("", "schema subjects", Subcommand("schemas")),
    ("", "user", Subcommand("users")),
    ("", "acl", Subcommand("acls")),
    ("", "quota", Subcommand("quotas")),
    ("", "completion", Subcommand("completions")),
    ("", "dump dump-log", Subcommand("dump-segment")),
    (
        "",
        "broker brokers node nodes",
        Hint("'klamm cluster nodes' lists the brokers, and 'klamm serve' starts one"),
    ),
    ("", "start server run up", Hint("'klamm serve' starts a broker")),
    ("", "stop down restart", Hint("a broker stops cleanly on Ctrl-C or SIGTERM")),
    (
        "",
        "status info health ping doctor ps metadata",
        Hint("'klamm cluster nodes' shows the brokers, and 'klamm check' tests the connection"),
    ),
    ("", "cat read fetch sub subscribe", Hint("'klamm consume TOPIC -e' prints a topic")),
    ("", "head peek", Hint("'klamm consume TOPIC -e -c 10' prints the first records")),
    ("", "log logs follow watch", Hint("'klamm tail TOPIC' prints the last records, and follows")),
    ("", "grep search find query", Hint("'klamm consume TOPIC -e --grep PATTERN' searches a topic")),
    (
        "",
        "send write put push pub publish import",
        Hint("'klamm produce TOPIC' sends the lines of its input"),
    ),
    (
        "",
        "export cp copy",
        Hint("'klamm consume TOPIC -e --json' prints what 'klamm produce TOPIC --json' reads back"),
    ),
    (
        "",
        "wc stats du df size",
        Hint("'klamm topics list -l' shows sizes, and 'klamm count TOPIC' counts records"),
    ),
    ("", "show inspect partitions", Hint("use 'klamm topics describe TOPIC' or 'klamm dump-segment PATH'")),
    ("", "rm remove drop", Hint("'klamm topics delete TOPIC' deletes a topic")),
    ("", "fsck repair", Hint("'klamm verify' checks logs, and repairs them with '--repair'")),
    ("", "rebalance balance", Hint("'klamm reassign plan' makes a plan for 'klamm reassign run FILE'")),
    ("", "perf benchmark", Hint("use 'klamm bench produce TOPIC' or 'klamm bench consume TOPIC'")),
    ("", "purge truncate delete-records", TRIM),
    ("", "compact", COMPACT),
    ("", "-v", Hint("'--version' prints the version")),
    ("", "format storage init", Hint("'klamm serve -d DIR' formats a new directory")),
    ("", "list ls", Hint("'klamm topics list' lists topics, 'klamm groups list' groups")),
    ("*", "--bootstrap-server --bootstrap-servers --broker-list --brokers", Flag("--bootstrap")),
    ("*", "--consumer.config --producer.config", Flag("--command-config")),
    ("*", "--command-property --consumer-property --producer-property", Flag("-X")),
    ("*", "-m", Flag("--timeout")),
    ("*", "-f -o --format --output", OutputFormat),
    ("*", "-J", Flag("--json")),
    ("consume", "-t --topic", Positional(0)),
    ("consume", "-q --from-beginning --follow", Ignored),
    ("consume", "-n --num --max-messages", Flag("--count")),
    (
        "consume",
        "-0 -1 -2 -3 -4 -5 -6 -7 -8 -9",
        Hint("'--context N' prints the records around each match, and '--tail N' the last ones"),
    ),
    ("offsets trim", "--before --older-than", Flag("--until")),
    ("consume", "--partition", Flag("--partitions")),
    ("consume", "-G", Flag("--group")),
    ("consume", "--include --whitelist", Template("^(?:{})$")),
    ("consume", "--timeout-ms", Template("--idle={}ms")),
    ("consume", "--isolation-level", Template("-Xisolation.level={}")),
    (
        "consume",
        "--from",
        Hint("'-o OFFSET' starts at an offset, or at beginning or end, and '--since TIME' at a time"),
    ),
    (
        "consume",
        "--to --to-offset --end-offset",
        Hint("'-o START:END' stops before an offset, and '--until TIME' at a time"),
    ),
    (
        "consume",
        "--regex",
        Hint("'klamm consume ^PATTERN' selects topics by a pattern, and '--grep PATTERN' records"),
    ),
    ("consume", "-k --key", BY_KEY),
    ("consume", "-H --header", BY_HEADER),
    ("consume", FIELDS, PRINT_FIELDS),
    ("consume", "--read-committed", Ignored),
    ("consume", "--sort", Hint("'klamm tail TOPIC --since 1h' merges the partitions by time")),
    (
        "consume",
        "--property --formatter --formatter-property --key-deserializer --value-deserializer",
        Collected,
    ),
    (
        "consume",
        "-s --hex --base64",
        Hint(
            "'-f %v{hex}' and '-f %v{base64}' encode values, and '--schemas URL', '--schema FILE' and '--schema long' decode them",
        ),
    ),
    ("tail", DESERIALIZERS, Collected),
    ("tail", "-k --key", BY_KEY),
    ("tail", "-H --header", BY_HEADER),
    ("tail", FIELDS, PRINT_FIELDS),
    ("tail", "-t --topic", Positional(0)),
    ("tail", "-q --quiet --silent --follow --retry", Ignored),
    ("tail", "--tail", Flag("--lines")),
    ("tail", "--max-messages", Flag("--count")),
    ("tail", "--partition", Flag("--partitions")),
    ("tail", "--no-follow", Flag("--exit")),
    (
        "tail",
        "-o --offset --from-beginning",
        Hint("'-n N', '-n +1' and '--since TIME' select where to start"),
    ),
    ("tail", "-g -G --group", Hint("'klamm consume TOPIC -g GROUP' reads in a group")),
    ("tail", "--verbose", Hint("'--color always' shows time, partition, offset and key in a pipe too")),
    ("count", DESERIALIZERS, Collected),
    ("count", "-t --topic", Positional(0)),
    ("count", "-e --exit", Ignored),
    ("count", "-k --key", BY_KEY),
    ("get", DESERIALIZERS, Collected),
    ("get", "-t --topic", Positional(0)),
    ("get", "-k --key", Positional(1)),
    ("get", "--partition", Flag("--partitions")),
    ("produce", "-t --topic", Positional(0)),
    ("produce", "-P -l -q", Ignored),
    ("produce", "--compression-codec", Flag("--compression")),
    ("produce", "--request-required-acks", Flag("--acks")),
    ("produce", "--batch-size --max-partition-memory-bytes", Template("-Xbatch.size={}")),
    ("produce", "--max-block-ms", Template("-Xmax.block.ms={}")),
    ("produce", "--request-timeout-ms", Template("-Xrequest.timeout.ms={}")),
    ("produce", "--sync", Ignored),
    ("produce", "--message-send-max-retries", Hint("'--timeout TIME' sets how long klamm retries")),
    ("produce", "--property --reader-property --key-serializer --value-serializer", Collected),
    (
        "produce",
        "--line-reader",
        Hint("'-K DELIMITER' separates keys from values, and '-f FORMAT' reads any field: '%k:%v\\n'"),
    ),
    (
        "produce",
        "-r --partitions --replication-factor --replicas",
        Hint("create the topic first: 'klamm topics create TOPIC -p N -r N'"),
    ),
    (
        "produce",
        "--create --create-topic --auto-create",
        Hint("a missing topic is created anyway, if the cluster allows that"),
    ),
    (
        "produce",
        "--tombstone --delete --null-value",
        Hint("with '-Z -k KEY', an empty line is a tombstone for that key"),
    ),
    ("produce", "--value --data --payload", Hint(PIPE_VALUES)),
    (
        "produce",
        "--since --from-end --from-latest --latest --after --newer-than --start-at --start-from --from-offset",
        Hint(
            "files are sent from their first line, unless a shipper has '--offset end'; '--grep' and '--where' leave out lines",
        ),
    ),
    ("produce", "--idempotent", Hint("that is the default")),
    ("work", "-t --topic", Positional(0)),
    ("work", "--max-messages", Flag("--count")),
    ("work", "-P --max-procs", Flag("--jobs")),
    ("work", "--timeout-ms", Hint("'-e' stops when all existing records are processed")),
    ("work", "--property --formatter --formatter-property", Hint("use '-K DELIMITER' or '-f FORMAT'")),
    ("topics", "--list ls", Subcommand("list")),
    ("topics", "--create", Subcommand("create")),
    ("topics", "--describe", Subcommand("describe")),
    ("topics", "--alter", Subcommand("alter")),
    ("topics", "--delete", Subcommand("delete")),
    ("topics", "-t --topic", Positional(0)),
    ("topics list", "--topic", Collected),
    ("topics describe", "--topic", Collected),
    ("topics alter", "--topic", Collected),
    (
        "topics",
        "-e --regex",
        Hint("give a pattern in place of the topic, such as 'orders-*' or '^orders-(eu|us)$'"),
    ),
    ("topics delete", "-e", Hint("'--regex REGEX' selects topics by a pattern")),
    ("topics", "--exclude-internal", Ignored),
    ("topics", "-c --topic-config", Flag("--config")),
    ("topics", "--under-replicated-partitions", Flag("--under-replicated")),
    ("topics", "--unavailable-partitions", Flag("--offline")),
    ("topics", "--under-min-isr-partitions", Flag("--under-min-isr")),
    ("topics", "--at-min-isr-partitions", Flag("--at-min-isr")),
    ("topics", "--topics-with-overrides", Hint("'klamm configs get topic:NAME' shows a topic's settings")),
    ("topics", "add-partitions", Hint("use 'klamm topics alter TOPIC --partitions COUNT'")),
    (
        "topics",
        "config configs alter-config set-config",
        Hint("use 'klamm configs get topic:NAME' or 'klamm configs set topic:NAME KEY=VALUE'"),
    ),
    ("topics", "purge truncate clear empty trim trim-prefix", TRIM),
    ("topics", "consume", OtherCommand("consume")),
    ("topics", "produce", OtherCommand("produce")),
    ("topics", "compact", COMPACT),
    ("topics delete", "-a -A --all", Hint("'--regex REGEX' selects topics by a pattern")),
    (
        "topics",
        "rename mv copy cp",
        Hint("copy the records: pipe 'klamm consume OLD -e --json' into 'klamm produce NEW --json'"),
    ),
    (
        "topics create",
        "--retention --retention-ms --retention-bytes --ttl --compact --compacted --cleanup-policy",
        Hint(
            "use '--config KEY=VALUE', as with retention.ms=7d, retention.bytes=1GiB or cleanup.policy=compact",
        ),
    ),
    (
        "topics alter",
        "-r --replication-factor --replicas",
        Hint("'klamm reassign plan TOPIC -r N' makes a plan for 'klamm reassign run FILE'"),
    ),
    (
        "topics describe",
        "-p --print-partitions -a --print-all -c --config --configs --print-configs",
        Ignored,
    ),
    (
        "topics alter",
        "-c --config --set --add-config --delete-config --retention --retention-ms",
        Hint("use 'klamm configs set topic:NAME KEY=VALUE' or 'klamm configs unset topic:NAME KEY'"),
    ),
    ("groups", "--list ls", Subcommand("list")),
    ("groups", "--describe", Subcommand("describe")),
    ("groups", "--delete", Subcommand("delete")),
    ("groups", "--reset-offsets", Subcommand("reset")),
    ("groups", "seek", Subcommand("reset")),
    ("groups", "--delete-offsets", Subcommand("delete-offsets")),
    ("groups", "-g -G --group", Positional(0)),
    ("groups", "--dry-run", Ignored),
    ("groups describe", "--all-groups", Flag("--all")),
    ("groups describe", "--offsets --state", Ignored),
    ("groups describe", "--members", OtherCommand("groups members")),
    ("groups describe", "--verbose", Ignored),
    ("groups lag", "--all --all-groups", Hint("without a GROUP, all groups are shown")),
    ("groups reset", "--export", Flag("--csv")),
    ("groups reset", "-t --topic", Positional(1)),
    ("groups delete-offsets", "-t --topic", Positional(1)),
    ("configs", "--describe", Subcommand("get")),
    ("configs", "--alter", Subcommand("set")),
    ("configs", "--entity-type --entity-name --add-config --delete-config", Collected),
    ("configs", "--topic --broker --broker-logger --group --client --client-metrics --user --ip", Collected),
    (
        "configs",
        "--entity-default --broker-defaults --client-defaults --user-defaults --ip-defaults",
        CollectedSwitch,
    ),
    (
        "cluster",
        "config configs",
        Hint("use 'klamm configs get broker:ID' or 'klamm configs set broker KEY=VALUE'"),
    ),
    (
        "cluster",
        "decommission drain remove-node remove-broker",
        Hint("'klamm reassign plan --decommission ID' plans to empty a broker"),
    ),
    ("cluster", "info metadata", Subcommand("nodes")),
    ("cluster", "--describe", Subcommand("quorum")),
    ("cluster quorum", "--status --replication --human-readable", Ignored),
    ("cluster nodes", "--include-fenced-brokers", Ignored),
    ("cluster unregister", "-i --id", Positional(0)),
    (
        "cluster add-voter",
        "--dry-run",
        Hint("'klamm cluster quorum' shows the observers that can become voters"),
    ),
    ("cluster remove-voter", "-i --controller-id", Positional(0)),
    ("cluster remove-voter", "--controller-directory-id", Flag("--directory")),
    ("cluster features", "--node-id", Hint("'--json' shows what each broker supports")),
    (
        "cluster",
        "version-mapping feature-dependencies",
        Hint("'klamm cluster features' shows the levels that the brokers support"),
    ),
    ("cluster", "disable", Hint("'klamm cluster set-feature FEATURE=0 --downgrade' turns a feature off")),
    ("cluster set-feature", "--feature", Positional(0)),
    ("cluster set-feature", "--unsafe", Flag("--unsafe-downgrade")),
    (
        "cluster set-feature",
        "--metadata --release-version",
        Hint("specify each feature as FEATURE=LEVEL; 'klamm cluster features' lists them"),
    ),
    ("cluster elect-leaders", "--topic", Positional(0)),
    ("cluster elect-leaders", "--partition", Suffix(0, ":")),
    ("cluster elect-leaders", "--all-topic-partitions", Ignored),
    (
        "cluster elect-leaders",
        "--election-type",
        ValueMap(&[("preferred", ""), ("unclean", "--unclean")], "'--unclean' elects out-of-sync replicas"),
    ),
    ("cluster elect-leaders", "--path-to-json-file", Collected),
    ("cluster elect-leaders", "--admin.config", Flag("--command-config")),
    ("offsets", "-t --topic", Positional(0)),
    ("offsets", "--time", Hint("use 'klamm offsets get TOPIC --at TIME'")),
    ("offsets", "--partitions", AFTER_TOPIC),
    (
        "offsets get",
        "--time",
        ValueMap(
            &[("-1", "--at=latest"), ("-2", "--at=earliest"), ("-3", "--at=max-timestamp"), ("*", "--at={}")],
            "",
        ),
    ),
    ("offsets get", "--partitions", Suffix(0, ":")),
    ("offsets get", "--topic-partitions", Collected),
    ("offsets", "-g --group", Hint("'klamm groups describe GROUP' shows committed offsets")),
    (
        "offsets",
        "reset set commit",
        Hint("'klamm groups reset GROUP TOPIC --to earliest' changes committed offsets"),
    ),
    ("offsets trim", "--offset-json-file", Collected),
    ("reassign", "--generate", Subcommand("plan")),
    ("reassign", "--execute", Subcommand("run")),
    ("reassign", "--verify --list", Subcommand("status")),
    ("reassign", "--cancel", Subcommand("cancel")),
    ("reassign status", "--reassignment-json-file", Positional(0)),
    ("reassign status", "--preserve-throttles", Ignored),
    ("reassign cancel", "--reassignment-json-file", Collected),
    ("reassign run", "--additional", Ignored),
    ("reassign run", "--wait", Hint("this command waits without that flag")),
    (
        "reassign run",
        "--dry-run",
        Hint("'klamm reassign plan' and 'klamm reassign status FILE' change nothing"),
    ),
    ("reassign plan", "--dry-run", Ignored),
    ("reassign plan", "--execute", Hint("save the plan, and apply it with 'klamm reassign run FILE'")),
    ("reassign run", "--reassignment-json-file", Positional(0)),
    ("reassign plan", "--broker-list", Flag("--brokers")),
    ("reassign plan", "--topics-to-move-json-file", Collected),
    ("reassign plan", "--disable-rack-aware", Flag("--ignore-racks")),
    ("dump-segment", "--records --values --payload --print-data", Flag("--print-data-log")),
    ("serve", "-p --port", Hint("use '--listen HOST:PORT', as in '--listen 127.0.0.1:9093'")),
    (
        "serve",
        "--daemon --detach --background",
        Hint("a broker stays in the foreground: use '&' or a service manager"),
    ),
    (
        "serve",
        "-v --verbose --debug --log-level",
        Hint("set the variable KLAMM_LOG to error, warn, info or debug"),
    ),
    (
        "serve",
        "--partitions --retention",
        Hint("use '--set num.partitions=N' or '--set log.retention.ms=DURATION'"),
    ),
    ("serve", "--override", Flag("--set")),
    ("serve", FILE, Flag("--config")),
    ("backup", "--dry-run", Hint("'--status' shows the earlier runs, and changes nothing")),
    (
        "backup",
        "-o --to --out --output --target --dest --destination",
        Hint("the backup comes first, and any topics after it: 'klamm backup BACKUP TOPIC'"),
    ),
    (
        "restore",
        "-o --to --out --output --target --dest --destination",
        Hint("the target is '-d DIR' or '-b HOST:PORT', and '--until TIME' restores up to a time"),
    ),
    ("mirror", "--to", Hint("the target is '-b': 'klamm mirror run --from SOURCE -b TARGET'")),
    ("audit", "--since --start --begin --after", Hint("'--from TIME' shows the minutes from a time on")),
    ("verify", "--dry-run", Hint("without '--repair', nothing is changed")),
    (
        "verify",
        "--deep --full --crc --checksums -r --recursive",
        Hint("every batch in a directory is checked by default"),
    ),
    ("verify", "-p --partition --partitions", AFTER_TOPIC),
    ("dump-segment", "-p --partition --partitions", AFTER_TOPIC),
    (
        "dump-segment",
        "-n -c --count --limit --tail --last",
        Hint("'-o START:END' selects offsets, and '--offset=-5' the last five"),
    ),
    ("dump-segment", "--index --timeindex", Hint("give the path of the index file")),
    ("verify", "-t --topic", Positional(0)),
    ("bench", "--topic", Positional(0)),
    ("bench", "--num-records --messages", Flag("--records")),
    ("bench", "--print-metrics --show-detailed-stats --hide-header", Ignored),
    ("bench", "--reporting-interval --date-format --socket-buffer-size", ValueMap(&[("*", "")], "")),
    (
        "bench produce",
        "--throughput",
        ValueMap(&[("-1", "")], "'klamm bench latency TOPIC --rate N' sends N records per second"),
    ),
    (
        "bench produce",
        "--payload-file --payload-delimiter --payload-monotonic",
        Hint("'--record-size SIZE' generates records of a fixed size"),
    ),
    (
        "bench produce",
        "--transactional-id --transaction-duration-ms",
        Hint("'klamm bench transactions TOPIC' measures transactions"),
    ),
    ("bench consume", "--fetch-size", Flag("--max-bytes")),
    ("bench consume", "--group", ValueMap(&[("*", "")], "")),
    ("bench consume", "--include", Hint("specify the topics by name")),
    (
        "bench consume",
        "--from-latest",
        Hint("the benchmark always reads existing records from the beginning"),
    ),
    ("bench share", "--threads", Flag("--connections")),
    ("bench share", "--group", ValueMap(&[("*", "")], "")),
    (
        "bench share",
        "--num-records --messages",
        Hint("the benchmark reads all existing records, or stops after '--duration'"),
    ),
    ("transactions", "--list ls", Subcommand("list")),
    ("transactions", "--transactional-id", Positional(0)),
    ("transactions", "describe-producers", Subcommand("producers")),
    ("transactions", "forceTerminateTransaction fence", Subcommand("terminate")),
    ("transactions", "--topic", Positional(0)),
    ("transactions", "--partition", Suffix(0, ":")),
    ("transactions", "--broker-id", Flag("--broker")),
    ("transactions list", "--transactional-id-pattern", Flag("--pattern")),
    ("transactions list", "--duration-filter", Hint("use '--longer-than 10s'")),
    ("transactions find-hanging", "--max-transaction-timeout", Hint("use '--longer-than 15m'")),
    ("transactions abort", "--start-offset", Suffix(0, "=")),
    (
        "transactions abort",
        "--producer-id --producer-epoch --coordinator-epoch",
        Hint(
            "identify the transaction by its start offset: 'klamm transactions abort TOPIC:PARTITION=OFFSET'",
        ),
    ),
    ("acls", "--list ls", Subcommand("list")),
    ("acls", "--add add create grant", Subcommand("allow")),
    ("acls", "--remove delete", Subcommand("revoke")),
    ("acls", "--allow-principal --principal --user", Positional(0)),
    ("acls", "--deny-principal", Hint("use 'klamm acls deny PRINCIPAL OPERATION RESOURCE'")),
    ("acls", "--operation", Positional(1)),
    ("acls", "--topic", Prefixed(2, "topic:")),
    ("acls", "--group", Prefixed(2, "group:")),
    ("acls", "--transactional-id", Prefixed(2, "transactional-id:")),
    ("acls", "--delegation-token", Prefixed(2, "delegation-token:")),
    ("acls", "--user-principal", Prefixed(2, "user:")),
    ("acls", "--cluster", Hint("write it without dashes: 'klamm acls allow PRINCIPAL alter cluster'")),
    ("acls", "--allow-host --deny-host", Flag("--host")),
    ("acls", "--producer", Hint("use 'klamm acls allow PRINCIPAL produce topic:NAME'")),
    ("acls", "--consumer", Hint("use 'klamm acls allow PRINCIPAL consume topic:NAME group:NAME'")),
    ("acls", "--idempotent", Hint("use 'klamm acls allow PRINCIPAL idempotent-write cluster'")),
    (
        "acls",
        "--resource-pattern-type",
        Hint("'topic:orders-*' matches every topic with that prefix, and 'topic:*' every topic"),
    ),
    ("acls allow", "--force", Ignored),
    ("acls revoke", "--force", Flag("--execute")),
    ("metrics", "--kafka.server", Flag("--bootstrap")),
    ("metrics", "--web.listen-address", Flag("--listen")),
    ("metrics", "--web.telemetry-path", Hint("the metrics are always at /metrics")),
    ("metrics", "--topic.filter", Flag("--topics")),
    ("metrics", "--topic.exclude", Flag("--exclude-topics")),
    ("metrics", "--topic.config", Flag("--topic-config")),
    ("metrics", "--group.filter", Flag("--groups")),
    ("metrics", "--group.exclude", Flag("--exclude-groups")),
    ("metrics", "--offset.show-all", Ignored),
    ("metrics", "--kafka.version --refresh.metadata", Hint("klamm determines this automatically")),
    ("metrics", "--kafka.labels", Hint("add labels in Prometheus, with 'labels' in 'static_configs'")),
    (
        "metrics",
        "--sasl.enabled --sasl.mechanism --sasl.username --sasl.password",
        Hint(
            "'-F FILE' takes Kafka's client properties: security.protocol, sasl.mechanism, sasl.jaas.config",
        ),
    ),
    (
        "metrics",
        "--tls.enabled --tls.ca-file --tls.cert-file --tls.key-file",
        Hint("'-F FILE' takes Kafka's client properties: security.protocol, ssl.truststore.location"),
    ),
    ("log-dirs", "--topic", Positional(0)),
    ("log-dirs", "--topic-list", Collected),
    ("log-dirs", "--broker-list", Flag("--broker")),
    ("log-dirs", "--describe", Ignored),
];

/// The most specific row for `word` under the command at `path`.
pub(super) fn look_up(path: &str, word: &str) -> Option<Alias> {
    let rows = TABLE
        .iter()
        .filter(|(at, words, _)| applies(at, path) && words.split(' ').any(|known| known == word));
    rows.max_by_key(|(at, ..)| at.len()).map(|(.., alias)| *alias)
}

/// The long flags of other tools that the command at `path` translates.
pub(super) fn translated_flags(path: &str) -> impl Iterator<Item = &'static str> {
    let rows = TABLE
        .iter()
        .filter(move |(at, _, alias)| applies(at, path) && !matches!(alias, Hint(_) | OutputFormat));
    rows.flat_map(|(_, words, _)| words.split(' ')).filter(|word| word.starts_with("--"))
}

fn applies(at: &str, path: &str) -> bool {
    match path.strip_prefix(at) {
        Some(rest) => rest.is_empty() || (!at.is_empty() && rest.starts_with(' ')),
        None => at == "*",
    }
}
