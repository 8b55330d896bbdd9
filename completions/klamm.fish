# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_klamm_global_optspecs
    string join \n h/help V/version
end

function __fish_klamm_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_klamm_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_klamm_using_subcommand
    set -l cmd (__fish_klamm_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c klamm -n "__fish_klamm_needs_command" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_needs_command" -s V -l version -d 'Print version'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "serve" -d 'Run a broker until SIGTERM or SIGINT'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "produce" -d 'Send records from standard input or files to a topic'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "consume" -d 'Consume records from topics and print them'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "tail" -d 'Print the last records of topics, and follow them'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "get" -d 'Print the newest value of a key, or of all keys'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "count" -d 'Count records, in all or by a field and by time'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "pipe" -d 'Transform records from one topic to another with any program, exactly once'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "work" -d 'Run a program for each record of a topic: a job queue with retries and a dead-letter queue'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "dump-segment" -d 'Print the contents of segments and other files of a log directory'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "verify" -d 'Check every byte of log directories, compare the replicas in a cluster, or compare a copy with its original'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "erase" -d 'Remove single records from the files of a topic. This cannot be undone'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "backup" -d 'Copy a cluster or a log directory into a backup, with identical offsets'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "audit" -d 'Compare the records consumed with the records produced'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "restore" -d 'Restore topics, group offsets, ACLs and quotas from a backup into a cluster or a log directory'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "mirror" -d 'Copy another cluster\'s topics continuously, with identical offsets, and fail over to the copies'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "tier" -d 'Show the folders of a tier in a bucket, and delete those that no cluster needs'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "topics" -d 'List, describe, create, alter and delete topics'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "configs" -d 'Show and change the configuration of topics, brokers, groups and clients'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "quotas" -d 'Show and set quotas for users, clients and IP addresses'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "offsets" -d 'Look up offsets, and delete the oldest records of partitions'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "groups" -d 'List and describe consumer, share and streams groups, monitor their lag, and reset or delete their offsets'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "metrics" -d 'Print or serve Prometheus metrics for any Kafka cluster, compatible with kafka_exporter'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "transactions" -d 'List, describe and abort transactions, and find hanging ones'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "schemas" -d 'List, register, check and delete schemas in any Confluent-compatible schema registry'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "registry" -d 'Run a Confluent-compatible schema registry'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "users" -d 'Add and delete SCRAM users, and change their passwords'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "acls" -d 'Add, remove and list ACLs, and check what a principal is authorized to do'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "log-dirs" -d 'Show the size, free space and lag of log directories, and move partitions between them'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "reassign" -d 'Move partitions between brokers: plan, run, watch, cancel'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "cluster" -d 'Show and change the nodes, controller quorum and features of a cluster'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "top" -d 'Monitor a cluster live: brokers, topics by rate, groups by lag, and under-replicated partitions'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "check" -d 'Check whether clients can connect from this machine, or whether a node can be replaced'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "bench" -d 'Benchmark a broker: throughput, latency, CPU time and memory'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "man" -d 'Show the manual page of a command or of the configuration keys. If stdout is not a terminal, print its roff source'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "completions" -d 'Print a shell completion script'
complete -c klamm -n "__fish_klamm_using_subcommand serve" -s d -l dir -d 'Log directory; repeat for several disks. The first one holds the metadata log, unless --set names a metadata.log.dir [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l listen -d 'Address to listen on, or unix:PATH; port 0 chooses a free port [default: 127.0.0.1:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l advertise -d 'Address that clients connect to, if it differs from --listen' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l node -d 'Id of the node; an existing directory keeps its id [default: 1]' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l quorum -d 'Voters of the controller quorum. If this node is one of them, its entry is its controller listener' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l tls -d 'Enable TLS, with certificates that klamm generates once. DIR stores them and the client properties files. If DIR is read-only, new files go to the first log directory. Listeners from --config or --set keep their protocol [default: the first log directory]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l user -d 'Require SASL/SCRAM authentication, and create this super user; repeat for several. SOURCE supplies the password: file:PATH, env:VARIABLE or - (standard input) [default: a generated password]' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l audit-log -d 'Log each denied request as JSON, to a line of FILE or a record of a topic in this cluster' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l tier -d 'Bucket for the older segments of topics with remote.storage.enable=true; also gs:// and az://' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l metrics -d 'Serve Prometheus metrics at http://HOST:PORT/metrics, and /health, /ready and /in-sync; port 0 chooses a free port' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l registry -d 'Also run a Confluent-compatible schema registry at HOST:PORT (see \'klamm registry --help\')' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l topic -d 'Create this topic if it is missing; repeat for several. An existing topic is not changed' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l cluster-id -d 'Id of a new cluster [default: random, or derived from the list of voters]' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l config -d 'A server.properties of Apache Kafka; \'klamm man klamm.properties\' explains its keys' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l set -d 'Set a Kafka configuration key; overrides the file. klamm adds some of its own, such as klamm.memory.limit.bytes' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l timeout -d 'Time out if a command that holds the directory does not respond for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l audit-allowed -d 'Also write allowed requests to the audit log'
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l no-sync -d 'Acknowledge records before they are on the disk, as Apache Kafka does; a power failure can then take them'
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l durable -d 'Acknowledge records only when they are on the disk, as by default, even if --config says otherwise'
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l environment -d 'Read settings from environment variables like Kafka\'s container images: KAFKA_NUM_PARTITIONS=3 is num.partitions=3'
complete -c klamm -n "__fish_klamm_using_subcommand serve" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s D -l delimiter -d 'The record delimiter. If it is empty, each file is one record. Escapes: \\n \\t \\r \\0 \\xNN' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s K -l key-delimiter -d 'The delimiter between key and value' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s f -l format -d 'Parse records using a format string. It has %k for the key, %v the value, %K %V their lengths, %T the timestamp, %H %h{…} the headers; \'json\' is the same as --json' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l separator -d 'With --csv, the character between cells. Without it, a comma, a semicolon or a tab is recognized' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l types -d 'With --csv, the columns\' types: auto,zip=text. A type is auto, text, number or boolean; one without a name is for all other columns. An empty cell among numbers is null. auto reads 1,250.50 and 1.250,50, and keeps 007 as text' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l names -d 'With --csv, the names of the columns: id,name. The first row is then data; --skip-lines 1 leaves out a header' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l skip-lines -d 'With --csv, leave out the first N lines of each file' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l record-start -d 'Begin a record only at lines that match. Other lines, such as those of a stack trace, belong to the record before them. The last record ends after five seconds without input' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l drain -d 'After a signal, go on reading a pipe for so long. The program that writes into it can then log its shutdown. A second signal ends the wait, and 0 stops reading at once [default: 60s, or until no input has come for 15s]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l grep -d 'Only lines that match a regular expression. Its form is [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN, as in \'klamm consume\'; ! selects the lines that do not match. If repeated, all patterns must match' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l where -d 'Only lines that satisfy a jq condition. An example is .level != "debug". A line that is not JSON, or does not fit --parse, is kept. If repeated, all conditions must be true' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l jq -d 'Send a jq program\'s results for each line. Each is one record: a string without its quotes, anything else as compact JSON. A line on which the program fails is reported by its number, and is neither sent nor shown. --key-field reads the result, and --timestamp-field reads the line, or else the result' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s c -l count -d 'Stop after N records' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s o -l offset -d 'Where the first run begins in the files that exist. Later runs continue from there, and send new files whole' -r -f -a "beginning\t''
end\t''"
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l shipper -d 'Keep the positions under this name, not the host\'s. Give it in containers, whose host names change' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l flush -d 'Also send a last line that has no line ending. That is once its file has not changed for a minute, or for IDLE; --flush=0 sends it at once' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s k -l key -d 'The key for records that have none' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l key-field -d 'Take the key from this field of the JSON value. That is any jq expression, such as .user. A record without the field is an error, unless it has a key of its own or -k, --parse, --resume or --follow is given' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l timestamp -d 'The timestamp for records that have none. It is ISO 8601, epoch seconds or milliseconds, a local time such as 09:30, or -15m. All of them get the same time, also with \'now\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l timestamp-field -d 'Take the timestamp from this field. It is ISO 8601, the time of a common server\'s log, or a number since 1970, local unless it or --time-zone names a zone; a shipper keeps the zone of its first run. With --parse, --resume or --follow, a line without a usable time gets that of the line before, plus the wait for it, or else that of the first dated line. Otherwise it is an error, unless it has a timestamp of its own or --timestamp is given' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l parse -d 'Read lines by a named format or a regex. The names are json, combined, syslog and logfmt. jq expressions then see the line\'s fields; the record stays the line. json is for a log with other lines, such as a panic, between its JSON objects. combined is the access log of nginx and Apache, with client, ident, user, time, request, method, path, protocol, status, bytes, referer, agent, rest and vhost. syslog has time, host, app, pid, msgid, data, message, facility and severity. A regular expression has its named groups: (?<ms>\\d+)' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s H -l header -d 'Add a header to every record. Without \'=\' its value is null. May be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l file-header -d 'Add a header with the name of each line\'s file. With --resume and --follow, a rotated file has the name of its log' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s p -l partition -d 'Send every record to this partition' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l partitioner -d 'How records are partitioned: murmur2 (as in the Java client), crc32 (as in librdkafka), random, round-robin' -r -f -a "murmur2\t''
crc32\t''
random\t''
round-robin\t''"
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l schema -d 'Encode JSON values by a schema file or a registry\'s subject. A file is a .proto or .avsc file, a folder of them or a descriptor set, and its records get no schema ID. Beside a registry, its path must begin with ./, ../ or /. A subject means its latest version; SUBJECT:N selects version N. short, integer, long, float or double writes Kafka\'s numbers' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l key-schema -d 'Like --schema, for keys' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l message -d 'With --schema, the name of the values\' message or Avro type, if a file has several [default for a subject: its first message]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l key-message -d 'Like --message, for keys' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l delay -d 'Delay delivery to \'klamm work\' by this long. That applies to all share groups; other consumers see the records immediately. Requires klamm.delivery.delay.enable=true on the topic, which is set if this command creates the topic' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l at -d 'Like --delay, but until a given time: 09:30 or 2026-01-01T09:30, which are local, epoch milliseconds, +2h' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s z -l compression -d 'Compress with gzip, snappy, lz4 or zstd. A level may follow, as in zstd:9; the default is none' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l linger -d 'Send an unfilled batch at most this often. Slow input then compresses better, but readers see lines up to that much later, and \'kill -9\' loses those of a pipe that wait. A line after a longer pause leaves at once. With --follow, it is the time between commits [default: 1s with -z, except from a terminal or with --report or linger.ms; otherwise 0]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s a -l acks -d 'The acknowledgements to wait for: 0 (none), 1 (the leader) or all (all in-sync replicas)' -r -f -a "0\t''
1\t''
all\t''"
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l rate -d 'Limit records or bytes of input: 100, 10/m, 1MB. Without a period, it is per second' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l transactional-id -d 'Send the whole input in one transaction. read_committed consumers see all of the records or none. With --resume and --follow, this replaces the id that is made from the topic, the shipper\'s name and the files' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l commit-every -d 'Commit every N records, or at an interval. A new transaction then begins. --resume and --follow commit at least every second by default' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l audit -d 'Count records by topic and minute, and write the counts to this topic for \'klamm audit\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l audit-as -d 'The name to report counts under. Consumers with different names are each expected to read every record [default: the group, or else the client.id]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l json -d 'Read records as \'consume --json\' prints them. That is one JSON object per line, as from \'kcat -J\'. --report then prints JSON too. With --dry-run, it only makes the output JSON'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l csv -d 'Send each row of CSV as a JSON object. The header names the fields. A cell becomes a number only if that keeps its text, unless --types or --schema says otherwise'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l decimal-comma -d 'With --csv, read 2,5 as a number'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l no-quotes -d 'With --csv, read quotes as text. Many tab-separated files have no quoting'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l json-array -d 'Send each element of a JSON array'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l decompress -d 'Decompress gzip and zstd with any -D or -f. Lines, CSV and JSON need no flag for that. Uncompressed input is read as it is'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l no-decompress -d 'Split compressed input into lines as it is'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s Z -l null -d 'Treat an empty key or value as null. A record with a key and a null value is a tombstone'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l resume -d 'Send what the files have gained since the last run. Each line arrives once, also through rotation and kills. A FILE may be a pattern in quotes'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l follow -d 'Like --resume, and keep sending. New files that match a pattern are sent too'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l start-over -d 'Forget the positions in these files. They are then sent as in a first run'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l dry-run -d 'Show what would be sent, and send nothing. It lists each file'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s R -l raw-input -d 'Give jq expressions each value as a string'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l keep-partition -d 'Send each record to the partition given in the input (--json, or %p in -f)'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l union-branches -d 'With a schema, every Avro union names its branch, as \'klamm consume --union-branches\' prints it'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l wait -d 'Always wait without limit for a broker, disk space or a restore. Without it, only the lines of an open pipe or terminal do, once a broker has answered. After a signal, the delivery timeout applies again'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l report -d 'Print the offset of every acknowledged record. Its topic and partition precede it'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s T -l tee -d 'Copy the input to standard output. Each record is copied as it is sent: without the lines that --grep and --where drop, and as --jq rewrites it'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l raw -d 'With --tee, do not escape control characters on a terminal'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s i -l ignore-case -d 'Let --grep match upper and lower case alike'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s v -l invert-match -d 'Only records that --grep does not match. With several patterns, those that match none'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l fixed-strings -d 'Take the pattern of --grep as plain text. It is sought in the value, and has no prefixes such as ! and k:'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s p -l partitions -d 'Only these partitions: 0,2-4. It applies to the topics that do not list their own' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s o -l offset -d 'Where to start and stop: N, -N, N:M, @TIME. All forms: beginning, end, N, -N, N:M, @TIME, @TIME:@TIME, and PARTITION@N as tail prints it [default: beginning]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l since -d 'Only records from this local time on. Examples: 15m, 09:30, yesterday, 2026-01-01' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l until -d 'Only records before this local time. Reading stops at the current end of the topics' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l tail -d 'Start with the last N records. They are those of all partitions together, in timestamp order' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l grep -d 'Only records that match a regular expression. Its form is [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN; the value is matched by default, and ! selects the records that do not match. If repeated, all patterns must match' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l where -d 'Only records that satisfy a jq condition. An example is .amount > 100 and .country == "DE". Its input is the value, which must be JSON, be decoded by --schema or --schemas, or be read with -R or --parse; $key, $topic, $partition, $offset, $timestamp, $headers, $size (the bytes of key, value and headers), $producer (its ID) and $type (the decoded message\'s name) are also available. If repeated, all conditions must be true' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l parse -d 'Read lines by a named format or a regex. The names are json, combined, syslog and logfmt. jq expressions then see the line\'s fields; the record stays the line. json is for a log with other lines, such as a panic, between its JSON objects. combined is the access log of nginx and Apache, with client, ident, user, time, request, method, path, protocol, status, bytes, referer, agent, rest and vhost. syslog has time, host, app, pid, msgid, data, message, facility and severity. A regular expression has its named groups: (?<ms>\\d+)' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l context -d 'Also print N records around each match (-B, -A). They are from the same partition, and within the selected times and offsets. A terminal shows > before a match and -- between groups, and --json has the fields match and group_start' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s B -l before-context -d 'Also print the N records before each match in its partition' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s A -l after-context -d 'Also print the N records after each match in its partition' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l color -d 'Show times, positions and colors, as tail does. Without WHEN, also in a pipe' -r -f -a "auto\t''
always\t''
never\t''"
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s c -l count -d 'Stop after N records' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l idle -d 'Stop if no record arrives for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s g -l group -d 'Join this consumer group. Reading starts at its committed offsets, and the offsets of printed records are committed' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l commit -d 'With -g, when to commit. That is after records are printed (at least once), before (at most once), or never' -r -f -a "after\t''
before\t''
never\t''"
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l cursor -d 'Keep the position in this file, without a group. Reading continues where the last run with this file ended, and nothing else is written. -o or --since says where the first run starts' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s f -l format -d 'Print records using a format string. \'json\' is the same as --json' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s D -l delimiter -d 'The delimiter to print after each record. It may be empty. Escapes: \\n \\t \\r \\0 \\xNN' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s K -l key-delimiter -d 'Print the key first, followed by this delimiter' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l jq -d 'Print the results of a jq program for each value. Each is one line: a string without its quotes, anything else as compact JSON. The variables are those of --where' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l columns -d 'Like --csv, with these columns: id,user.name. A column that begins with . or $ is a jq expression: .tags[0],$key' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l separator -d 'With --csv, the character between cells, such as \';\' or \'\\t\' [default: ,]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l schema -d 'Decode values by a .proto or .avsc file. It can also be a folder of such files, or a Protobuf descriptor set. No registry and no include paths are needed. In place of a file, short, integer, long, float or double reads Kafka\'s numbers' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l message -d 'The name of the values\' message or Avro type, if --schema or the topic\'s format has several [default: the message that each record\'s prefix names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l key-schema -d 'Like --schema, for keys' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l key-message -d 'Like --message, for keys' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l audit -d 'Count records by topic and minute, and write the counts to this topic for \'klamm audit\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l audit-as -d 'The name to report counts under. Consumers with different names are each expected to read every record [default: the group, or else the client.id]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s R -l raw-input -d 'Give jq expressions each value as a string'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s i -l ignore-case -d 'Let --grep match upper and lower case alike'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s v -l invert-match -d 'Only records that --grep does not match. With several patterns, those that match none'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l fixed-strings -d 'Take the pattern of --grep as plain text. It is sought in the value, and has no prefixes such as ! and k:'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s r -l reverse -d 'Print the newest records first, and exit. Each partition is read backward, only as far as it is printed, and partitions are merged by timestamp'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l cut -d 'Cut each record to one line of the terminal'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l indent -d 'Indent JSON values, with one field on each line. The lines of a log stay JSON. On a terminal, each header gets a line too'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l ansi -d 'Show a program\'s own colors on a terminal. All other control sequences in its lines stay escaped'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s e -l exit -d 'Stop at the current end of the topics'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l uncommitted -d 'Include open and aborted transactions. This is isolation.level=read_uncommitted'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l control-records -d 'Include control records (transaction markers)'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l skip-damaged -d 'Print every intact batch of a damaged log. It reads up to the current end, lists the offsets that are lost, and exits with 3 if there are any. With -b, only the corrupt batches that the broker sends or reports are detected'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s Z -l null -d 'Print NULL for a null key or value'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l json -d 'Print one JSON object per line. Bytes that are not UTF-8 are base64-encoded'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l json-values -d 'Like --json, with JSON values as JSON. That applies to objects, arrays, numbers and booleans, which --json prints as strings. \'klamm produce --json\' reads it back'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l csv -d 'Print JSON objects as CSV, with a header row. The columns are the fields of all records, or of the first ones if the command follows or stores its position. Text that a spreadsheet would run as a formula gets an apostrophe, which \'klamm produce --csv\' removes'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l align -d 'Like --csv, in aligned columns for a terminal. --columns chooses them'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l decimal-comma -d 'With --csv, print 2.5 as 2,5'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l bom -d 'With --csv, begin with a byte-order mark. Excel needs it to read the file as UTF-8'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l raw -d 'Do not escape control characters on a terminal. Nor is invalid UTF-8 escaped then. Pipes and files always receive the exact bytes'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l union-branches -d 'With a schema, print the value of an Avro union as {"BRANCH":value}, for \'klamm produce --union-branches\''
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l legacy-encoding -d 'With --schemas, read records that older klamm releases wrote differently from Confluent\'s serializers: the Avro schema "bytes" with a length, and Protobuf message indexes that count map fields'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l no-schemas -d 'Take keys and values as they are stored, even if a named cluster, KLAMM_SCHEMAS or the brokers specify a schema registry, the log directory has schemas, or the topic has a format'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s u -l unbuffered -d 'Flush the output after each record'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l decode -d 'Print the records of internal topics as JSON. These are __consumer_offsets, __transaction_state, __share_group_state, __remote_log_metadata and, with -d, __cluster_metadata'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s n -l lines -d 'Start with the last N selected records. +N starts at the Nth offset of each partition [default: 10, or all with --since, --reverse or an offset]' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l since -d 'Only records from this local time on. Examples: 15m, 09:30, yesterday, 2026-01-01' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l until -d 'Only records before this local time. Reading stops at the current end of the topics' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s p -l partitions -d 'Only these partitions: 0,2-4. It applies to the topics that do not list their own' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l grep -d 'Only records that match a regular expression. Its form is [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN; the value is matched by default, and ! selects the records that do not match. If repeated, all patterns must match' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l where -d 'Only records that satisfy a jq condition. An example is .amount > 100 and .country == "DE". Its input is the value, which must be JSON, be decoded by --schema or --schemas, or be read with -R or --parse; $key, $topic, $partition, $offset, $timestamp, $headers, $size (the bytes of key, value and headers), $producer (its ID) and $type (the decoded message\'s name) are also available. If repeated, all conditions must be true' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l parse -d 'Read lines by a named format or a regex. The names are json, combined, syslog and logfmt. jq expressions then see the line\'s fields; the record stays the line. json is for a log with other lines, such as a panic, between its JSON objects. combined is the access log of nginx and Apache, with client, ident, user, time, request, method, path, protocol, status, bytes, referer, agent, rest and vhost. syslog has time, host, app, pid, msgid, data, message, facility and severity. A regular expression has its named groups: (?<ms>\\d+)' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s C -l context -d 'Also print N records around each match (-B, -A). They are from the same partition, and within the selected times and offsets. A terminal shows > before a match and -- between groups, and --json has the fields match and group_start' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s B -l before-context -d 'Also print the N records before each match in its partition' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s A -l after-context -d 'Also print the N records after each match in its partition' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l color -d 'When to use colors. auto respects NO_COLOR, and always also gives a pipe the format for terminals, without headers [default: auto, or always if WHEN is omitted]' -r -f -a "auto\t''
always\t''
never\t''"
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s c -l count -d 'Stop after N records' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l idle -d 'Stop if no record arrives for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l window -d 'Hold each new record for up to this long. When following several partitions, older records can then precede it' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s f -l format -d 'Print records using a format string. \'json\' is the same as --json' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s D -l delimiter -d 'The delimiter to print after each record. It may be empty. Escapes: \\n \\t \\r \\0 \\xNN' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s K -l key-delimiter -d 'Print the key first, followed by this delimiter' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l jq -d 'Print the results of a jq program for each value. Each is one line: a string without its quotes, anything else as compact JSON. The variables are those of --where' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l columns -d 'Like --csv, with these columns: id,user.name. A column that begins with . or $ is a jq expression: .tags[0],$key' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l separator -d 'With --csv, the character between cells, such as \';\' or \'\\t\' [default: ,]' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l schema -d 'Decode values by a .proto or .avsc file. It can also be a folder of such files, or a Protobuf descriptor set. No registry and no include paths are needed. In place of a file, short, integer, long, float or double reads Kafka\'s numbers' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l message -d 'The name of the values\' message or Avro type, if --schema or the topic\'s format has several [default: the message that each record\'s prefix names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l key-schema -d 'Like --schema, for keys' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l key-message -d 'Like --message, for keys' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s R -l raw-input -d 'Give jq expressions each value as a string'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s i -l ignore-case -d 'Let --grep match upper and lower case alike'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s v -l invert-match -d 'Only records that --grep does not match. With several patterns, those that match none'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l fixed-strings -d 'Take the pattern of --grep as plain text. It is sought in the value, and has no prefixes such as ! and k:'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s r -l reverse -d 'Print the newest records first, and exit. Each partition is read backward, only as far as it is printed, and partitions are merged by timestamp'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l cut -d 'Cut each record to one line of the terminal'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l indent -d 'Indent JSON values, with one field on each line. The lines of a log stay JSON. On a terminal, each header gets a line too'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l ansi -d 'Show a program\'s own colors on a terminal. All other control sequences in its lines stay escaped'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s e -l exit -d 'Stop at the current end of the topics'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l uncommitted -d 'Include open and aborted transactions. This is isolation.level=read_uncommitted'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s Z -l null -d 'Print NULL for a null key or value'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l json -d 'Print one JSON object per line. Bytes that are not UTF-8 are base64-encoded'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l json-values -d 'Like --json, with JSON values as JSON. That applies to objects, arrays, numbers and booleans, which --json prints as strings. \'klamm produce --json\' reads it back'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l csv -d 'Print JSON objects as CSV, with a header row. The columns are the fields of all records, or of the first ones if the command follows or stores its position. Text that a spreadsheet would run as a formula gets an apostrophe, which \'klamm produce --csv\' removes'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l align -d 'Like --csv, in aligned columns for a terminal. --columns chooses them'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l decimal-comma -d 'With --csv, print 2.5 as 2,5'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l bom -d 'With --csv, begin with a byte-order mark. Excel needs it to read the file as UTF-8'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l raw -d 'Do not escape control characters on a terminal. Nor is invalid UTF-8 escaped then. Pipes and files always receive the exact bytes'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l union-branches -d 'With a schema, print the value of an Avro union as {"BRANCH":value}, for \'klamm produce --union-branches\''
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l legacy-encoding -d 'With --schemas, read records that older klamm releases wrote differently from Confluent\'s serializers: the Avro schema "bytes" with a length, and Protobuf message indexes that count map fields'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -l no-schemas -d 'Take keys and values as they are stored, even if a named cluster, KLAMM_SCHEMAS or the brokers specify a schema registry, the log directory has schemas, or the topic has a format'
complete -c klamm -n "__fish_klamm_using_subcommand tail" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand get" -s p -l partitions -d 'Search these partitions: 0,2-4' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l partitioner -d 'Search only the partition that this partitioner chooses now. That is murmur2 in the Java client and \'klamm produce\', and crc32 in librdkafka' -r -f -a "murmur2\t''
crc32\t''
random\t''
round-robin\t''"
complete -c klamm -n "__fish_klamm_using_subcommand get" -l key-encoding -d 'How KEY is written. With the name of one of Kafka\'s numbers, it is a number that is stored as that' -r -f -a "text\t''
hex\t''
base64\t''
short\t''
integer\t''
long\t''
float\t''
double\t''"
complete -c klamm -n "__fish_klamm_using_subcommand get" -s f -l format -d 'Print records using a format string. \'json\' is the same as --json' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -s D -l delimiter -d 'The delimiter to print after each record. It may be empty. Escapes: \\n \\t \\r \\0 \\xNN' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -s K -l key-delimiter -d 'Print the key first, followed by this delimiter' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l jq -d 'Print the results of a jq program for each value. Each is one line: a string without its quotes, anything else as compact JSON. The variables are those of --where' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l columns -d 'Like --csv, with these columns: id,user.name. A column that begins with . or $ is a jq expression: .tags[0],$key' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l separator -d 'With --csv, the character between cells, such as \';\' or \'\\t\' [default: ,]' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l schema -d 'Decode values by a .proto or .avsc file. It can also be a folder of such files, or a Protobuf descriptor set. No registry and no include paths are needed. In place of a file, short, integer, long, float or double reads Kafka\'s numbers' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand get" -l message -d 'The name of the values\' message or Avro type, if --schema or the topic\'s format has several [default: the message that each record\'s prefix names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l key-schema -d 'Like --schema, for keys' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand get" -l key-message -d 'Like --message, for keys' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l parse -d 'Read lines by a named format or a regex. The names are json, combined, syslog and logfmt. jq expressions then see the line\'s fields; the record stays the line. json is for a log with other lines, such as a panic, between its JSON objects. combined is the access log of nginx and Apache, with client, ident, user, time, request, method, path, protocol, status, bytes, referer, agent, rest and vhost. syslog has time, host, app, pid, msgid, data, message, facility and severity. A regular expression has its named groups: (?<ms>\\d+)' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand get" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand get" -l table -d 'Print the newest value of every key that has one. The topic is read twice, and only its keys are kept in memory'
complete -c klamm -n "__fish_klamm_using_subcommand get" -s a -l all -d 'Print every record of the key, oldest first, including tombstones'
complete -c klamm -n "__fish_klamm_using_subcommand get" -s Z -l null -d 'Print NULL for a null key or value'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l json -d 'Print one JSON object per line. Bytes that are not UTF-8 are base64-encoded'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l json-values -d 'Like --json, with JSON values as JSON. That applies to objects, arrays, numbers and booleans, which --json prints as strings. \'klamm produce --json\' reads it back'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l csv -d 'Print JSON objects as CSV, with a header row. The columns are the fields of all records, or of the first ones if the command follows or stores its position. Text that a spreadsheet would run as a formula gets an apostrophe, which \'klamm produce --csv\' removes'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l align -d 'Like --csv, in aligned columns for a terminal. --columns chooses them'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l decimal-comma -d 'With --csv, print 2.5 as 2,5'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l bom -d 'With --csv, begin with a byte-order mark. Excel needs it to read the file as UTF-8'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l raw -d 'Do not escape control characters on a terminal. Nor is invalid UTF-8 escaped then. Pipes and files always receive the exact bytes'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l union-branches -d 'With a schema, print the value of an Avro union as {"BRANCH":value}, for \'klamm produce --union-branches\''
complete -c klamm -n "__fish_klamm_using_subcommand get" -l legacy-encoding -d 'With --schemas, read records that older klamm releases wrote differently from Confluent\'s serializers: the Avro schema "bytes" with a length, and Protobuf message indexes that count map fields'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l no-schemas -d 'Take keys and values as they are stored, even if a named cluster, KLAMM_SCHEMAS or the brokers specify a schema registry, the log directory has schemas, or the topic has a format'
complete -c klamm -n "__fish_klamm_using_subcommand get" -s R -l raw-input -d 'Give jq expressions each value as a string'
complete -c klamm -n "__fish_klamm_using_subcommand get" -l uncommitted -d 'Also consider records of open and aborted transactions (isolation.level=read_uncommitted)'
complete -c klamm -n "__fish_klamm_using_subcommand get" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand count" -l by -d 'Count by a field or a jq expression: level, .user.id, $key. If repeated, by each combination. The most frequent value comes first. A record counts once for each result, and as null if the expression fails on it' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l per -d 'Count by periods of the local time: 1m, 1h, 1d. Weeks begin on Mondays' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l top -d 'Only the first N values of each period: the most frequent, or as --sort ranks them. Without --by, the first N periods' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l sort -d 'Rank by this column: count, sum, p99, sum(.a), a field of --by. Counts and statistics begin with the greatest, and fields with the least, unless :asc or :desc follows; null comes last. Without --by, the periods are ranked, also by time' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l sum -d 'Also print the exact sum of a field. Like the next five flags, it may be repeated, and leaves out null' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l min -d 'Also print the least number of a field' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l max -d 'Also print the greatest number of a field' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l mean -d 'Also print the mean of a field' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l percentiles -d 'Also print percentiles of a field. They are 50,90,95,99 unless a list precedes it: 50,99.9=.ms. Each is one of the numbers, and within 0.1 percent of the exact one' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l distinct -d 'Also print how many different values a field has. The number is exact, so all of them are kept in memory' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -s p -l partitions -d 'Only these partitions: 0,2-4. It applies to the topics that do not list their own' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l since -d 'Only records from this local time on. Examples: 15m, 09:30, yesterday, 2026-01-01' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l until -d 'Only records before this local time. Reading stops at the current end of the topics' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l grep -d 'Only records that match a regular expression. Its form is [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN; the value is matched by default, and ! selects the records that do not match. If repeated, all patterns must match' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l where -d 'Only records that satisfy a jq condition. An example is .amount > 100 and .country == "DE". Its input is the value, which must be JSON, be decoded by --schema or --schemas, or be read with -R or --parse; $key, $topic, $partition, $offset, $timestamp, $headers, $size (the bytes of key, value and headers), $producer (its ID) and $type (the decoded message\'s name) are also available. If repeated, all conditions must be true' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l parse -d 'Read lines by a named format or a regex. The names are json, combined, syslog and logfmt. jq expressions then see the line\'s fields; the record stays the line. json is for a log with other lines, such as a panic, between its JSON objects. combined is the access log of nginx and Apache, with client, ident, user, time, request, method, path, protocol, status, bytes, referer, agent, rest and vhost. syslog has time, host, app, pid, msgid, data, message, facility and severity. A regular expression has its named groups: (?<ms>\\d+)' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l schema -d 'Decode values by a .proto or .avsc file. It can also be a folder of such files, or a Protobuf descriptor set. No registry and no include paths are needed. In place of a file, short, integer, long, float or double reads Kafka\'s numbers' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand count" -l message -d 'The name of the values\' message or Avro type, if --schema or the topic\'s format has several [default: the message that each record\'s prefix names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l key-schema -d 'Like --schema, for keys' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand count" -l key-message -d 'Like --message, for keys' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand count" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand count" -l empty-periods -d 'With --per, also print periods without records. A terminal shows them anyway. They reach from --since, or else from the first record, to --until; without that, to now if --since is given, and otherwise to the last record'
complete -c klamm -n "__fish_klamm_using_subcommand count" -l json -d 'Print one JSON object per line. It has time, value (values for several --by), count, and sum, min, max, mean, distinct, p50 and so on; one that is given for several fields is named like sum(.a)'
complete -c klamm -n "__fish_klamm_using_subcommand count" -s R -l raw-input -d 'Give jq expressions each value as a string'
complete -c klamm -n "__fish_klamm_using_subcommand count" -s i -l ignore-case -d 'Let --grep match upper and lower case alike'
complete -c klamm -n "__fish_klamm_using_subcommand count" -s v -l invert-match -d 'Only records that --grep does not match. With several patterns, those that match none'
complete -c klamm -n "__fish_klamm_using_subcommand count" -l fixed-strings -d 'Take the pattern of --grep as plain text. It is sought in the value, and has no prefixes such as ! and k:'
complete -c klamm -n "__fish_klamm_using_subcommand count" -l uncommitted -d 'Include open and aborted transactions. This is isolation.level=read_uncommitted'
complete -c klamm -n "__fish_klamm_using_subcommand count" -l union-branches -d 'With a schema, print the value of an Avro union as {"BRANCH":value}, for \'klamm produce --union-branches\''
complete -c klamm -n "__fish_klamm_using_subcommand count" -l legacy-encoding -d 'With --schemas, read records that older klamm releases wrote differently from Confluent\'s serializers: the Avro schema "bytes" with a length, and Protobuf message indexes that count map fields'
complete -c klamm -n "__fish_klamm_using_subcommand count" -l no-schemas -d 'Take keys and values as they are stored, even if a named cluster, KLAMM_SCHEMAS or the brokers specify a schema registry, the log directory has schemas, or the topic has a format'
complete -c klamm -n "__fish_klamm_using_subcommand count" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s g -l group -d 'The consumer group that stores the progress and divides the partitions among instances' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l batch -d 'The maximum number of records for one run of the command' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l every -d 'Collect records for this long before running the command; by default it runs as soon as records are available' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l on-error -d 'What to do when the command fails' -r -f -a "stop\t'Exit with code 1; the next run starts with the failed batch'
retry\t'Retry the batch with backoff until it succeeds'"
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s D -l delimiter -d 'The delimiter after each record, in both directions; if empty, the whole output of a run is one record' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s K -l key-delimiter -d 'The delimiter between key and value, in both directions' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s f -l format -d 'The format string for both directions, as for \'klamm consume -f\' and \'klamm produce -f\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l stdin -d 'The format of the command\'s input only: a format string, or json' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l stdout -d 'The format of the command\'s output only: a format string, or json' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s z -l compression -d 'The compression codec: none, gzip, snappy, lz4 or zstd' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s Z -l null -d 'Treat an empty key or value in the command\'s output as null'
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l json -d 'Use one JSON object per line in both directions, including key, headers and timestamp'
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s e -l exit -d 'Stop at the current end of the source topic'
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand work" -s g -l group -d 'The share group that tracks completed jobs and distributes the rest among workers' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s j -l jobs -d 'Run up to N commands concurrently' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -l batch -d 'The maximum number of records for one run of the command; its exit code applies to all of them. A record on its last delivery is always run alone' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -l job-timeout -d 'Terminate a run of the command that takes longer than this, and release its records as for any failure. Its process group gets SIGTERM, and SIGKILL 2 seconds later [default: no limit]' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -l retry-after -d 'How long to hold a failed record before releasing it; other records are processed in the meantime. The time doubles with each delivery. While one new job after another fails, the worker also pauses between them, for up to a minute' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -l dead-letters -d 'Configure the group to copy rejected and archived records to this dead-letter topic, creating it if necessary. The setting persists. By default, brokers require the name to begin with "dlq." [default: the group\'s, or else dlq.GROUP]' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s D -l delimiter -d 'The delimiter after each record; may be empty' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s K -l key-delimiter -d 'Pass the key too, with this delimiter between key and value' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s f -l format -d 'Pass records using a format string, as for \'klamm consume -f\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s c -l count -d 'Stop after N deliveries' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand work" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -l allow-all-failures -d 'Give up failed jobs without slowing down, even if the command has not succeeded yet or a dead-letter topic is refused'
complete -c klamm -n "__fish_klamm_using_subcommand work" -l json -d 'Pass one JSON object per line, including key, headers and timestamp'
complete -c klamm -n "__fish_klamm_using_subcommand work" -s e -l exit -d 'Stop when the existing records are finished, except for delayed records that are not yet due, and print a summary to stderr. Waits up to 75 seconds for records held by other workers, and stops after more than 10 new jobs in a row have failed in each of --jobs. Exits with 1 if a job was not done'
complete -c klamm -n "__fish_klamm_using_subcommand work" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l files -d 'Files or directories, separated by commas' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -s d -l dir -d 'The log directory to read [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -s f -l format -d 'Print the committed records of intact batches using a format string; see \'klamm consume\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l position -d 'Start at the batch, or the damaged range, that contains this byte of the file' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l from -d 'Show only records from this offset or time on' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l to -d 'Show only records before this offset or time' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -s o -l offset -d 'Show only this range. It is written as in \'klamm consume\': N, -N, N:M, @TIME, @TIME:@TIME' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l since -d 'Show only records from this local time on. Examples: 15m, 09:30, yesterday, 2026-01-01' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l until -d 'Show only records before this local time' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l where -d 'Show only records that satisfy this jq condition; see \'klamm consume\'. It implies --print-data-log, unless --deep-iteration or -f is given' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l parse -d 'Read lines by a named format or a regex. The names are json, combined, syslog and logfmt. jq expressions then see the line\'s fields; the record stays the line. json is for a log with other lines, such as a panic, between its JSON objects. combined is the access log of nginx and Apache, with client, ident, user, time, request, method, path, protocol, status, bytes, referer, agent, rest and vhost. syslog has time, host, app, pid, msgid, data, message, facility and severity. A regular expression has its named groups: (?<ms>\\d+)' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l schema -d 'Decode values by a .proto or .avsc file. It can also be a folder of such files, or a Protobuf descriptor set. No registry and no include paths are needed. In place of a file, short, integer, long, float or double reads Kafka\'s numbers' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l message -d 'The name of the values\' message or Avro type, if --schema or the topic\'s format has several [default: the message that each record\'s prefix names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l key-schema -d 'Like --schema, for keys' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l key-message -d 'Like --message, for keys' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l max-bytes -d 'Read at most this many bytes of each log' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l max-message-size -d 'No effect: klamm reads batches of any size' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l key-decoder-class -d 'The decoder for keys: StringDecoder, IntegerDecoder, LongDecoder, short, float, double or hex' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l value-decoder-class -d 'The decoder for values: StringDecoder, IntegerDecoder, LongDecoder, short, float, double or hex' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l json -d 'Print JSON objects, whose field "kind" tells them apart. There is one per batch and per entry of another file. With --deep-iteration or --print-data-log there is one per record, and a directory is expanded to its logs only'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l raw -d 'Do not escape control characters on a terminal; they are never escaped in pipes and files'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l summary -d 'Print a table of segments instead of their contents'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l batches -d 'Print a table of batches that fits 80 columns'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l hex -d 'Print the bytes of one batch, with the name and value of each field, and mark its damage. -o, --since or --position selects the batch; with the first two, a terminal shows its header and that record [default: the first damaged one, or else the first]'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l whole -d 'With --hex, print all of the batch on a terminal too, and not only its header, the selected record and the damage'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l next-intact -d 'Print each damaged range of bytes with the next intact batch. \'klamm verify --repair\' would continue there'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -s R -l raw-input -d 'Give jq expressions each value as a string'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l union-branches -d 'With a schema, print the value of an Avro union as {"BRANCH":value}, for \'klamm produce --union-branches\''
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l legacy-encoding -d 'With --schemas, read records that older klamm releases wrote differently from Confluent\'s serializers: the Avro schema "bytes" with a length, and Protobuf message indexes that count map fields'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l no-schemas -d 'Take keys and values as they are stored, even if a named cluster, KLAMM_SCHEMAS or the brokers specify a schema registry, the log directory has schemas, or the topic has a format'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l deep-iteration -d 'Show the records in each batch'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l print-data-log -d 'Show records with their keys and values'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l skip-record-metadata -d 'Show only the keys and values of records, and omit control records'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l verify-index-only -d 'Check indexes against their logs without printing their entries'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l index-sanity-check -d 'Only run the index sanity check that a broker runs at startup'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l offsets-decoder -d 'Decode the log as __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l transaction-log-decoder -d 'Decode the log as __transaction_state'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l cluster-metadata-decoder -d 'Decode the log or snapshot as __cluster_metadata'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l share-group-state-decoder -d 'Decode the log as __share_group_state'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l remote-log-metadata-decoder -d 'Decode the log as __remote_log_metadata'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s d -l dir -d 'A log directory to check; repeat for several disks [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s b -l bootstrap -d 'Compare the replicas in this cluster: bootstrap servers, or @NAME' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l against -d 'Compare the topics with those of this cluster or log directory; TOPIC=NAME if it has a topic under another name' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l against-config -d 'Client properties for the cluster of --against, to which -F and -X do not apply' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l from -d 'Take lost records from this backup, bucket, log directory or partition directory; repeat for several copies' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s j -l threads -d 'The number of threads [default: the number of cores]; with -b, the number of partitions compared concurrently [default: 8]' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l timeout -d 'With -b, fail if a broker does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l overlap -d 'Compare only the topics, partitions and offsets that both sides have, as when the original has grown since'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l records -d 'Compare the committed records, whatever their offsets and batches, as in a copy that a client has made [default: if a backup\'s topic has another ID in the cluster]'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l all -d 'Also compare the topics\' settings, the groups\' offsets and settings, ACLs and quotas'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l json -d 'Print one JSON object per line: a finding, or the summary of a directory'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l repair -d 'Repair what can be repaired, saving removed data in .kept files. The directories must not be in use'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l last-replica -d 'Also repair a replica whose lost records no other replica has. If one has them, this replica hides them while it leads'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s q -l quiet -d 'Do not show notes; with -b, do not show partitions without differences'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -s p -l partitions -d 'Only these partitions: 0,2-4' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l record -d 'These offsets of a partition: 0@41 or 0@41-45,50. It may be repeated for other partitions' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -s o -l offset -d 'Only these offsets of each partition: N:M, where M stays. All forms: beginning, N (from there on), -N, N:M, @TIME, @TIME:@TIME' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l since -d 'Only records from this local time on. Examples: 15m, 09:30, yesterday, 2026-01-01' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l until -d 'Only records before this local time. Reading stops at the current end of the topics' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l key -d 'Only the records with this key, in any partition' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l key-encoding -d 'How KEY is written' -r -f -a "text\t''
hex\t''
base64\t''
short\t''
integer\t''
long\t''
float\t''
double\t''"
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l grep -d 'Only records that match a regular expression. Its form is [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN; the value is matched by default, and ! selects the records that do not match. If repeated, all patterns must match' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l where -d 'Only records that satisfy a jq condition. An example is .amount > 100 and .country == "DE". Its input is the value, which must be JSON, be decoded by --schema or --schemas, or be read with -R or --parse; $key, $topic, $partition, $offset, $timestamp, $headers, $size (the bytes of key, value and headers), $producer (its ID) and $type (the decoded message\'s name) are also available. If repeated, all conditions must be true' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l parse -d 'Read lines by a named format or a regex. The names are json, combined, syslog and logfmt. jq expressions then see the line\'s fields; the record stays the line. json is for a log with other lines, such as a panic, between its JSON objects. combined is the access log of nginx and Apache, with client, ident, user, time, request, method, path, protocol, status, bytes, referer, agent, rest and vhost. syslog has time, host, app, pid, msgid, data, message, facility and severity. A regular expression has its named groups: (?<ms>\\d+)' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l tail -d 'Only the last N of the records. They are those of all partitions together, in timestamp order' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -s c -l count -d 'Only the first N of the records' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -s d -l dir -d 'The log directory; repeat it for a node with several [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l schema -d 'Decode values by a .proto or .avsc file. It can also be a folder of such files, or a Protobuf descriptor set. No registry and no include paths are needed. In place of a file, short, integer, long, float or double reads Kafka\'s numbers' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l message -d 'The name of the values\' message or Avro type, if --schema or the topic\'s format has several [default: the message that each record\'s prefix names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l key-schema -d 'Like --schema, for keys' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l key-message -d 'Like --message, for keys' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand erase" -s R -l raw-input -d 'Give jq expressions each value as a string'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l fixed-strings -d 'Take the pattern of --grep as plain text. It is sought in the value, and has no prefixes such as ! and k:'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l trimmed -d 'The records that \'klamm offsets trim\' has left in a file. Every other selection includes them'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l execute -d 'Erase the records; without this, only list them'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l values -d 'Also print each record\'s key and value'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l json -d 'Print one JSON object per line. The last one sums up'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l union-branches -d 'With a schema, print the value of an Avro union as {"BRANCH":value}, for \'klamm produce --union-branches\''
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l legacy-encoding -d 'With --schemas, read records that older klamm releases wrote differently from Confluent\'s serializers: the Avro schema "bytes" with a length, and Protobuf message indexes that count map fields'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -l no-schemas -d 'Take keys and values as they are stored, even if a named cluster, KLAMM_SCHEMAS or the brokers specify a schema registry, the log directory has schemas, or the topic has a format'
complete -c klamm -n "__fish_klamm_using_subcommand erase" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l exclude -d 'Leave out these topics: orders, web*, ^regex' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l interval -d 'When following, sync and copy groups, settings and new topics this often [default: 10s; 5m for a bucket]' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l keep -d 'Delete records that are older than this and that the source has deleted, and topics that it has not had for this long, as in 90d or 6mo [default: keep everything]' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l metrics -d 'When following, serve Prometheus metrics at this address, as in :9309' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l fail-above -d 'With --status, exit with 4 if the last complete run is older than this, as in 26h, is dated in the future, or if there is none' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l throttle -d 'Copy at most this many bytes a second, as in 20MiB' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand backup" -s f -l follow -d 'Keep copying until SIGTERM or SIGINT'
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l prune -d 'Remove what was kept as a precaution. This ends the suspension of --keep after a jump of the clock. If all topics left the source at once, it removes its ACLs and quotas and, with --keep, the topics whose time has passed'
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l cut -d 'Continue a partition whose source has lost copied records, as in an unclean election, or whose copy has lost records in a repair or has a defect. The records from there on move to a topic old.N.TOPIC'
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l status -d 'Copy nothing, but show the runs of BACKUP, the age of the last complete one, gaps, defects and stopped partitions'
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l release -d 'Copy nothing, but let retention, compaction and the expiration of offsets apply to BACKUP when it is served'
complete -c klamm -n "__fish_klamm_using_subcommand backup" -l json -d 'Print the report as JSON; when following, one line for each round'
complete -c klamm -n "__fish_klamm_using_subcommand backup" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l topic -d 'Show only counts for this topic or pattern, such as web* or ^web; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l consumer -d 'Show only counts of consumers with this name; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l from -d 'Show only minutes from this local time on. Examples: 15m, 09:30, yesterday, 2026-01-01' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l until -d 'Show only minutes before this local time' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l grace -d 'How long a minute stays open after it ends' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l all -d 'Also show minutes without a difference'
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l json -d 'Print one JSON object per line, one line for each minute'
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l exclude -d 'Leave out these topics: orders, web*, ^regex' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l until -d 'End each partition before its first batch with a later timestamp, as in 2026-03-01T09:30, which is local, or 2h' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l run -d 'Restore what this run of the backup had [default: all that the backup has]' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l as -d 'Restore one TOPIC under this name, with a new topic ID' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -s r -l replication-factor -d 'Replicas of new topics [default: the source\'s or the target\'s default, whichever is more]' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -s c -l config -d 'Give the restored topics this setting instead of the backup\'s' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l throttle -d 'Copy at most this many bytes a second, as in 20MiB' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l earlier-offsets -d 'With --until, give groups their offsets from the last run before that time, so that they skip no record'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l produce -d 'Produce the records even into klamm, which does not keep offsets and needs no CLUSTER_ACTION'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l partial -d 'Restore what there is of a damaged or incomplete source. A backup may be unfinished, have a defect, or have lost records in a repair or objects in its bucket. In a broker\'s directory, damaged batches are left out, and missing partitions are created empty'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l to-log-end -d 'Restore each replica in a broker\'s directory to its end, beyond the checkpointed high watermark. The last records may not have been acknowledged'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l no-groups -d 'Do not set the offsets of groups'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l acls -d 'With TOPIC, also copy the ACLs that apply to these topics, limited to them'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l no-acls -d 'Copy neither ACLs nor quotas [default: all of them without TOPIC, none with TOPIC]'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l execute -d 'Restore; without this, only show the plan'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -l json -d 'Print the report as JSON; when following, one line for each round'
complete -c klamm -n "__fish_klamm_using_subcommand restore" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and not __fish_seen_subcommand_from run status promote" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and not __fish_seen_subcommand_from run status promote" -f -a "run" -d 'Copy topics into the target and keep them up to date'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and not __fish_seen_subcommand_from run status promote" -f -a "status" -d 'Show the target\'s mirrors and, with --from, their lag in records and in time'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and not __fish_seen_subcommand_from run status promote" -f -a "promote" -d 'Make mirrors ordinary topics that accept producers'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l exclude -d 'Leave out these topics: orders, web*, ^regex' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l interval -d 'How often topics, settings, group offsets, ACLs and quotas are copied' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -s r -l replication-factor -d 'Replicas of new topics [default: the source\'s or the target\'s default, whichever is more]' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l save-to -d 'Where records are saved before they are cut, and group offsets before they are failed back' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l metrics -d 'Serve Prometheus metrics at this address, as in :9309' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l throttle -d 'Copy at most this many bytes a second, as in 20MiB' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l from-config -d 'Read the source\'s client properties from a file; -F and -X apply only to the target' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l from -d 'The source\'s bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l once -d 'Copy what the source has now, and exit'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l cut -d 'Where the source has lost records, as in an unclean election, save them and cut them from the copy'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l fail-back -d 'Turn topics of the target that were mirrored between these clusters into mirrors; what the target has written since the promotion is saved and cut. Implies --cut'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l execute -d 'With --fail-back, proceed even if that cuts records or undoes a promotion of the target; without this, only show the plan then'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l dry-run -d 'With --fail-back, only show the plan, even if it cuts nothing'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l acls -d 'With TOPIC, also copy the ACLs that apply to these topics, limited to them'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l no-acls -d 'Copy neither ACLs nor quotas [default: all of them without TOPIC, none with TOPIC]'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -l json -d 'Print the report as JSON; when following, one line for each round'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from run" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -l exclude -d 'Leave out these topics: orders, web*, ^regex' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -l fail-above -d 'Exit with 4 if a mirror\'s lag exceeds this number of records or this time (30s, 5m), or a topic of the source has no mirror; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -l from -d 'The source\'s bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -l from-config -d 'Read the source\'s client properties from a file; -F and -X apply only to the target' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -l partitions -d 'Show each partition'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -l json -d 'Print one JSON object for each topic'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from status" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l exclude -d 'Leave out these topics: orders, web*, ^regex' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l wait -d 'Exit with 4 and promote nothing if the source is still being written to after this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l save-to -d 'Where a partition is saved if it has to be copied again' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l from -d 'The source\'s bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l from-config -d 'Read the source\'s client properties from a file; -F and -X apply only to the target' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l force -d 'Promote even if records, topics or group offsets are missing or transactions are open; with --from, first copy what can be read'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l execute -d 'Promote; without this, only show what would be promoted'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -l json -d 'Print one JSON object for each topic'
complete -c klamm -n "__fish_klamm_using_subcommand mirror; and __fish_seen_subcommand_from promote" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and not __fish_seen_subcommand_from list delete unlock" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and not __fish_seen_subcommand_from list delete unlock" -f -a "list" -d 'List the folders, with their offsets and sizes'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and not __fish_seen_subcommand_from list delete unlock" -f -a "delete" -d 'Delete folders with all their records'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and not __fish_seen_subcommand_from list delete unlock" -f -a "unlock" -d 'Let a cluster write to its tier again after a start from an older copy of its directories'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and __fish_seen_subcommand_from list" -l json -d 'Print one JSON object per line for each folder: folder, topic, partition, state, start_offset, end_offset, size_bytes'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and __fish_seen_subcommand_from delete" -l execute -d 'Delete them; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and __fish_seen_subcommand_from delete" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and __fish_seen_subcommand_from delete" -l json -d 'Print one JSON object per line for each folder, as \'klamm tier list\' does'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and __fish_seen_subcommand_from delete" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and __fish_seen_subcommand_from unlock" -l execute -d 'Unlock the folders; without this, only count them'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and __fish_seen_subcommand_from unlock" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand tier; and __fish_seen_subcommand_from unlock" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "list" -d 'List topics, one per line'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "describe" -d 'Describe topics: leaders, replicas, offsets, sizes, configuration'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "create" -d 'Create topics'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "alter" -d 'Add partitions to topics'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "delete" -d 'Delete topics and all their records'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -l internal -d 'Include internal topics, such as __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s l -l long -d 'Also show records, size, oldest record and retention. Topics of up to 16MiB are read to count their records; of others, ≤ marks the number of offsets, and the oldest record is the oldest first one of a partition. Times are local'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -l json -d 'Print one JSON object per line: topic, id, partitions, replication_factor, internal'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l internal -d 'Include internal topics, such as __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l under-replicated -d 'Only under-replicated partitions, which have replicas outside the ISR'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l offline -l unavailable -d 'Only partitions without a leader'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l at-min-isr -d 'Only partitions whose ISR size is at or below min.insync.replicas'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l under-min-isr -d 'Only partitions whose ISR size is below min.insync.replicas'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l fail-if-any -d 'Exit with 4 if any partition is shown; for use in scripts, with the filters above'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l json -d 'Print one JSON object per topic'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s p -l partitions -d 'Number of partitions [default: the broker\'s num.partitions]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s r -l replication-factor -d 'Number of replicas of each partition [default: the broker\'s default.replication.factor]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l replica-assignment -d 'Brokers of each partition: 1:2,2:3 puts partition 0 on brokers 1 and 2, partition 1 on 2 and 3' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l config -d 'Set a topic configuration; may be repeated. Durations and sizes accept units: 7d, 1GiB' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l if-not-exists -d 'Do not fail if a topic already exists'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l validate-only -l dry-run -d 'Only validate the request; do not create the topics'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l json -d 'Print one JSON object per topic'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s p -l partitions -d 'New number of partitions; it can only increase' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l replica-assignment -d 'Brokers of each new partition: 1:2,2:3' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l internal -d 'Include internal topics, such as __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l validate-only -l dry-run -d 'Only validate the request; do not add partitions'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l execute -d 'Also add partitions to a compacted topic with records, or an internal one; without this, such a topic gives exit code 1'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l json -d 'Print one JSON object per topic'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l regex -d 'Topics whose whole name matches this regular expression (RE2 syntax)' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l internal -d 'Include internal topics, such as __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l execute -d 'Delete the topics; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l if-exists -d 'Do not fail if a topic does not exist'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l json -d 'Print one JSON object per topic'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and not __fish_seen_subcommand_from get set unset" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and not __fish_seen_subcommand_from get set unset" -f -a "get" -d 'Show configuration values and their sources'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and not __fish_seen_subcommand_from get set unset" -f -a "set" -d 'Set configuration values without restarting brokers'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and not __fish_seen_subcommand_from get set unset" -f -a "unset" -d 'Remove configuration overrides, so that the broker\'s setting or the default applies again'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s a -l all -d 'Include keys that have their default value'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -l json -d 'Print one JSON object per line, with synonyms and documentation'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -l unset -d 'Also remove this key, in the same change; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -l validate-only -l dry-run -d 'Only validate the change, and count the records that it would delete; do not apply it'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -l execute -d 'Also apply a change that deletes existing records; without this, such a change is only shown, with exit code 1'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -l json -d 'Print one JSON object for each change: entity, key, operation, value, applied'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -l validate-only -l dry-run -d 'Only validate the change, and count the records that it would delete; do not apply it'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -l execute -d 'Also apply a change that deletes existing records; without this, such a change is only shown, with exit code 1'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -l json -d 'Print one JSON object for each change: entity, key, operation, value, applied'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and not __fish_seen_subcommand_from list set unset" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and not __fish_seen_subcommand_from list set unset" -f -a "list" -d 'List quotas'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and not __fish_seen_subcommand_from list set unset" -f -a "set" -d 'Set quotas. They take effect immediately'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and not __fish_seen_subcommand_from list set unset" -f -a "unset" -d 'Remove quotas'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -l json -d 'Print one JSON object per quota: entity, quota, value'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -l validate-only -l dry-run -d 'Only validate the change; do not apply it'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -l json -d 'Print one JSON object for each change: entity, quota, value, applied'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -l validate-only -l dry-run -d 'Only validate the change; do not apply it'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -l json -d 'Print one JSON object for each change: entity, quota, value, applied'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and not __fish_seen_subcommand_from get trim" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and not __fish_seen_subcommand_from get trim" -f -a "get" -d 'Look up the start or end offsets of partitions, or the offsets at a time'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and not __fish_seen_subcommand_from get trim" -f -a "trim" -d 'Delete all records before an offset or a time. This cannot be undone'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -l at -d 'earliest, latest, max-timestamp, or a local time (the first record at or after it); may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -l json -d 'Print one JSON object per line'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -l until -d 'For partitions without =OFFSET: keep the first record from this local time on, and all after it. Examples: 30d, yesterday, 2026-01-01' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -l execute -d 'Delete the records; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -l json -d 'Print one JSON object per line'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "list" -d 'List groups with their type and state'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "describe" -d 'Describe groups: state, members and lag'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "members" -d 'List the members of groups and their assigned partitions'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "lag" -d 'Show the lag of groups, in records and in time'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "reset" -d 'Reset a group\'s committed offsets'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "delete" -d 'Delete groups and their committed offsets'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "delete-offsets" -d 'Delete a group\'s committed offsets for some partitions'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "export" -d 'Print the committed offsets of groups, for a backup or to copy them to another cluster'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -l state -d 'Only groups in these states: stable, empty, dead, preparing-rebalance, …' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -l type -d 'Only groups of these types: classic, consumer, share, streams, or simple (offsets committed without group membership)' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -l json -d 'Print one JSON object per line: group, type, state, protocol_type, coordinator'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -l all -d 'All groups'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -l json -d 'Print one JSON object per group'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -l all -d 'All groups'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -l json -d 'Print one JSON object per member'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l topic -d 'Only these topics and partitions: orders:0,2-4, web*, ^regex; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l fail-above -d 'Exit with 4 if a group\'s lag exceeds this number of records or this time (30s, 5m), or is unknown; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l watch -d 'Repeat until interrupted or until the lag exceeds --fail-above' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l total -d 'Print one line per group instead of one per partition'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l json -d 'Print one JSON object per line: group, topic, partition, current, start, end, lag, member, client, host, lag_seconds, and transaction if one blocks the group'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l to -d 'New position: earliest, latest, current, an offset, or a local time such as @2026-01-01T09:30 or 15m' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l shift-by -d 'Shift the offsets by this many records; negative values move back' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l from-file -d 'Read the offsets from the output of \'klamm groups export\' or from Kafka\'s CSV; - is standard input' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l time-zone -d 'The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq\'s localtime follows only TZ' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l all-topics -d 'All partitions for which the group has committed offsets'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l share -d 'If the group does not exist, create it as a share group, for \'klamm work\''
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l execute -d 'Commit the offsets; without this, only show what would change'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l json -d 'Print one JSON object per line'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l csv -d 'Print Kafka\'s CSV format: topic,partition,offset'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -l execute -d 'Delete the groups; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -l json -d 'Print one JSON object per line'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -l execute -d 'Delete the offsets; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -l json -d 'Print one JSON object per line'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l topic -d 'Only these topics and partitions: orders:0,2-4, web*, ^regex; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l all -d 'All groups'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l csv -d 'Print Kafka\'s CSV format, topic,partition,offset; with several groups, the group comes first'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l json -d 'No effect: JSON is the default'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l listen -d 'Serve the metrics over HTTP until stopped, instead of printing them; without a host, listen on all addresses' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l topics -d 'Only these topics or partitions: web*, orders:0,2-4, or a regular expression that matches anywhere in the name' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l exclude-topics -d 'Exclude these topics or partitions, written as for --topics' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l groups -d 'Only groups whose name matches this pattern' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l exclude-groups -d 'Exclude groups whose name matches this pattern' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l topic-config -d 'Also export this configuration key for each topic; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "list" -d 'List transactional ids and their transaction states'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "describe" -d 'Describe transactional ids and the partitions of their open transactions'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "producers" -d 'Show the active producers of partitions, and the start offsets of their open transactions'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "terminate" -d 'Abort the open transactions of transactional ids, and fence their producers'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "find-hanging" -d 'Find hanging transactions: open transactions that no coordinator will complete'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "abort" -d 'Abort a hanging transaction in one partition'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l state -d 'Only ids in this state; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l longer-than -d 'Only transactions that have been open for longer than this; requires Kafka 3.8 or later' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l pattern -d 'Only ids that match this regular expression in full' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l json -d 'Print one JSON object per line: id, state, producer_id, coordinator'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -l json -d 'Print one JSON object per line: id, state, producer_id, producer_epoch, coordinator, timeout_ms, started, partitions'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -l broker -d 'Query the replicas on this broker instead of the leaders' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -l open -d 'Only producers with an open transaction'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -l json -d 'Print one JSON object per line: topic, partition, producer_id, producer_epoch, coordinator_epoch, last_sequence, last_timestamp, start_offset'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -l execute -d 'Abort the transactions; without this, only show what would be aborted'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -l json -d 'Print one JSON object per line, with the fields of \'klamm transactions describe\''
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -l broker -d 'Check only the replicas on this broker, using its own producer state' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -l longer-than -d 'Maximum transaction timeout (the brokers\' transaction.max.timeout.ms)' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -l json -d 'Print one JSON object per line, with the fields of \'klamm transactions producers\''
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -l execute -d 'Abort the transactions; without this, only show what would be aborted'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -l force -d 'Abort even if the coordinator still tracks the transaction; it can then no longer complete it in this partition'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -l json -d 'Print one JSON object per line, with the fields of \'klamm transactions producers\''
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "list" -d 'List subjects with their versions, and the id and type of the latest schema'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "get" -d 'Print a schema by subject and version, or by id'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "register" -d 'Register a schema under a subject, and print its id'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "check" -d 'Check a schema\'s compatibility with a subject, without registering it; exit 4 if the check fails'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "delete" -d 'Soft-delete a subject or one of its versions. Records remain readable until it is deleted again with --permanent'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'Use the registry that these bootstrap servers advertise, or that of the cluster @NAME' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -l deleted -d 'Include soft-deleted subjects and versions'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -l json -d 'Print one JSON object per version'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -l id -d 'Look up the schema by the id that records carry' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -s b -l bootstrap -d 'Use the registry that these bootstrap servers advertise, or that of the cluster @NAME' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -l json -d 'Print the registry\'s full response as one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l type -d 'AVRO, JSON or PROTOBUF, if the type cannot be inferred from the file extension' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l reference -d 'A reference to another schema; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -s b -l bootstrap -d 'Use the registry that these bootstrap servers advertise, or that of the cluster @NAME' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l normalize -d 'Normalize the schema, so that the order of its properties does not matter'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l json -d 'Print the registry\'s response as one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l type -d 'AVRO, JSON or PROTOBUF, if the type cannot be inferred from the file extension' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l reference -d 'A reference to another schema; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -s b -l bootstrap -d 'Use the registry that these bootstrap servers advertise, or that of the cluster @NAME' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l normalize -d 'Normalize the schema, so that the order of its properties does not matter'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l json -d 'Print the registry\'s response as one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -s b -l bootstrap -d 'Use the registry that these bootstrap servers advertise, or that of the cluster @NAME' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -l schemas -d 'Schema registry URL; \'auto\' uses the one that the brokers advertise, or for decoding, a log directory\'s own schemas and the topics\' formats [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -l schemas-user -d 'Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -l permanent -d 'Permanently delete a subject or version that is already soft-deleted'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -l execute -d 'Delete the versions; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l listen -d 'Address to listen on; port 0 chooses a free port' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l advertise -d 'Host name under which other registries reach this one [default: the address of --listen, or the host name for 0.0.0.0]' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l certificate -d 'Enable TLS with the certificate in this file, PEM or PKCS12' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l key -d 'The certificate\'s private key, if it is in a separate file' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l topic -d 'Topic that stores the schemas' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l login -d 'Authenticate clients as users of the cluster; reading and changing schemas requires the Read and Write permissions on the topic'
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "list" -d 'List user names'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "describe" -d 'Show the SCRAM mechanisms and iteration counts of users'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "add" -d 'Add a user. The password is prompted for or read from a file'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "passwd" -d 'Change a user\'s password. Authenticated connections stay open'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "delete" -d 'Delete users, so that they can no longer authenticate. Authenticated connections stay open'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -l json -d 'Print one JSON object per line: user, mechanisms'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -l json -d 'Print one JSON object per line: user, mechanisms'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l password-file -d 'Read the password from the first line of a file; - is standard input' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l client-files -d 'Write client-USER.properties and librdkafka-USER.properties into DIR, with the user\'s credentials and this command\'s address and trusted certificates' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l mechanism -d 'SASL mechanisms to create credentials for' -r -f -a "SCRAM-SHA-256\t''
SCRAM-SHA-512\t''"
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l iterations -d 'SCRAM iteration count; higher values slow down password guessing, and each authentication too' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l generate -d 'Generate a random password, which only the client files will contain'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -l password-file -d 'Read the password from the first line of a file; - is standard input' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -l client-files -d 'Write client-USER.properties and librdkafka-USER.properties into DIR, with the user\'s credentials and this command\'s address and trusted certificates' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -l generate -d 'Generate a random password, which only the client files will contain'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -l execute -d 'Delete the users; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -l json -d 'Print one JSON object per line: user, deleted'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "list" -d 'List ACLs, optionally filtered by principal, operation or resource'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "allow" -d 'Add ACLs that allow operations. They take effect immediately'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "deny" -d 'Add ACLs that deny operations, overriding ACLs that allow them'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "revoke" -d 'Remove ACLs'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "can" -d 'Check whether a principal is authorized for an operation, and show why. Exit 4 if it is not'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "of" -d 'Show the effective permissions of a principal'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -l json -d 'Print one JSON object per line: resource_type, resource_name, pattern_type, principal, permission, operation, host'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -l host -d 'Apply only to this client address or CIDR range; may be repeated [default: any address]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -l json -d 'Print one JSON object per line: resource_type, resource_name, pattern_type, principal, permission, operation, host, added'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -l host -d 'Apply only to this client address or CIDR range; may be repeated [default: any address]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -l json -d 'Print one JSON object per line: resource_type, resource_name, pattern_type, principal, permission, operation, host, added'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l host -d 'Only ACLs for this client address or CIDR range' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l denials -d 'Also remove deny ACLs'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l execute -d 'Remove all matching ACLs, even if the principal, operations or resources are omitted'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l dry-run -d 'Only show the matching ACLs, even if the principal, operations and resources are all given'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l json -d 'Print one JSON object per line: resource_type, resource_name, pattern_type, principal, permission, operation, host, removed'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -l host -d 'Client address [default: an address that no ACL names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -l json -d 'Print one JSON object per line: operation, resource_type, resource_name, pattern_type, principal, allowed, by, reason'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -l host -d 'Client address [default: an address that no ACL names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -l json -d 'Print one JSON object per line: operation, resource_type, resource_name, pattern_type, principal, allowed, by, reason'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -l broker -d 'Only these brokers [default: all]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s d -l dir -d 'Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s p -l partitions -d 'Print one line per partition instead of one per directory'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -l json -d 'Print one JSON object per directory'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -a "move" -d 'Move partitions to another log directory of their broker, without interrupting clients'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -l broker -d 'Broker whose replicas to move; required if a partition has several replicas' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -l no-wait -d 'Do not wait until the moves are complete'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -l json -d 'Print one JSON object for each partition: topic, partition, broker, directory, moved'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -f -a "plan" -d 'Generate a reassignment plan that copies as little data as possible'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -f -a "run" -d 'Reassign partitions to other brokers, and wait for completion'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -f -a "status" -d 'Show reassignments in progress, how much is left to copy, and what they are waiting for'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -f -a "cancel" -d 'Cancel reassignments, leaving partitions on their previous brokers'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s r -l replication-factor -d 'Change the number of replicas of each partition' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l decommission -d 'Move all replicas away from this broker; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l brokers -d 'Use these brokers only [default: all]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l balance -d 'Also move replicas that could stay, to balance their number, or with \'--balance bytes\' their size' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l ignore-racks -d 'Ignore racks'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s q -l quiet -d 'Print only the JSON, and no summary on stderr'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l json -d 'No effect: the plan is always JSON'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l throttle -d 'Limit reassignment traffic to this many bytes per second on each broker' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l max-moving -d 'Move at most this many of the partitions at once. The next starts when one completes [default: all]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l rollback -d 'First save the current assignment to a file, as reassignment JSON that restores it. An existing file is kept if it covers these partitions, and refused otherwise' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l give-up-after -d 'Stop waiting after this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l preserve-throttles -d 'Do not remove throttles on completion'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l no-wait -d 'Do not wait for completion; throttles then remain in place'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l execute -d 'Also apply an assignment on the command line that leaves a partition fewer replicas; without this, nothing is changed, and the exit code is 1'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l json -d 'Print one JSON object per line for each completed partition: topic, partition, replicas, moved'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -l json -d 'Print one JSON object per line: topic, partition, state, replicas, adding, removing, size_bytes, left_bytes, waits_for, needs_help'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l all -d 'Cancel all reassignments'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l execute -d 'Cancel the reassignments; without this, only show what would be canceled'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l if-moving -d 'Do not fail for partitions that are not being reassigned'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l preserve-throttles -d 'Do not remove throttles'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l json -d 'Print one JSON object per line: topic, partition, replicas, cancelled'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "nodes" -d 'Show the nodes of the cluster: address, rack, state, role and program'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "wait" -d 'Wait until it is safe to stop the next node'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "id" -d 'Print the cluster id'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "quorum" -d 'Show the controller quorum: leader, voters, observers and their lag'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "add-voter" -d 'Add a controller as a voter of the quorum'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "remove-voter" -d 'Remove a controller from the voters of the quorum'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "features" -d 'Show the finalized level of each feature, and the levels that the brokers support'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "set-feature" -d 'Upgrade or downgrade a feature for the whole cluster'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "elect-leaders" -d 'Move leadership back to the preferred leaders'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "unregister" -d 'Unregister a broker that has been removed permanently'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -l fail-if-fenced -d 'Exit with 4 if a broker is fenced or does not respond, and with 1 if the quorum has no leader'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -l json -d 'Print one JSON object per line: node, host, port, rack, state, fenced, quorum, replicas, leaders, program, version'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from wait" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from wait" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from wait" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from wait" -l timeout -d 'Exit with 4 if it is not safe after this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from wait" -l allow-downtime -d 'Only warn of partitions and a quorum that would be unavailable during a stop'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from wait" -l json -d 'Print one JSON object at the end: safe, waited_ms, waiting_for, obstacles, warnings, disks'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from wait" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -l json -d 'Print one JSON object: cluster'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -l fail-above -d 'Exit with 4 if a voter lags by more than this many records' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -l json -d 'Print one JSON object per line: node, role, directory, end_offset, lag, last_fetch_ms, last_caught_up_ms, leader_epoch, high_watermark'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -l directory -d 'Directory id, as shown by \'klamm cluster quorum\' [default: the observer\'s current directory id]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -l listener -d 'Address of its controller listener; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -l json -d 'Print one JSON object: node, directory, voter'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -l directory -d 'Directory id [default: the voter\'s current directory id]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -l execute -d 'Remove the voter; without this, only show what would change'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -l json -d 'Print one JSON object: node, directory, voter'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -l json -d 'Print one JSON object per line: feature, level, min, max, brokers'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l downgrade -d 'Allow downgrades'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l unsafe-downgrade -d 'Allow downgrades that lose metadata'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l execute -d 'Apply the change; without this, the controller only validates it'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l json -d 'Print one JSON object per line: feature, level, applied'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -l unclean -d 'Elect an out-of-sync replica if a partition has no leader; acknowledged records may be lost'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -l execute -d 'Run the election; required only with --unclean, which may lose records'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -l dry-run -d 'Only show which leaders would change'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -l json -d 'Print one JSON object per line for each partition whose leader changed: topic, partition, elected. A preview has elected=false and candidate, and with --unclean also replicas'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -l execute -d 'Unregister the broker; without this, only show what would change'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -l dry-run -d 'Only show what would be done, as without --execute'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -l json -d 'Print one JSON object: broker, replicas, unregistered'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand top" -s i -l interval -d 'Refresh interval' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -s c -l count -d 'Print this many refreshes and exit, without taking over the terminal' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -l json -d 'Print one JSON object per refresh, until interrupted or -c is reached'
complete -c klamm -n "__fish_klamm_using_subcommand top" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand check" -l topic -d 'Also check a topic: its leaders, and your permission to read or write it; may be repeated, or be a pattern: web*, ^regex' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -l group -d 'Also check a consumer group; the topics must then be readable' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -l replace -d 'Check whether the node with this server.properties can be replaced now' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand check" -l with -d 'The program that replaces the node' -r -f -a "klamm\t''
kafka\t''"
complete -c klamm -n "__fish_klamm_using_subcommand check" -l set -d 'Override a key of the file, as \'klamm serve --set\' does' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -s b -l bootstrap -d 'The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -l timeout -d 'Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -l allow-downtime -d 'Only warn of partitions and a quorum that would be unavailable during the stop'
complete -c klamm -n "__fish_klamm_using_subcommand check" -l json -d 'Print one JSON object per line: step, ok, found, remedy, and warning if it is one'
complete -c klamm -n "__fish_klamm_using_subcommand check" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "produce" -d 'Measure produce throughput'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "consume" -d 'Measure fetch throughput'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "latency" -d 'Measure produce latency, one request at a time or at a fixed rate'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "transactions" -d 'Measure transactions: each connection runs them one after another'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "share" -d 'Measure a share group: records per second, or the latency from produce to delivery'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "connect" -d 'Measure connection setup: each thread opens and closes connections in a loop'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s t -l duration -d 'How long to run, excluding the warm-up [default: 10s, unless another limit is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l warm-up -d 'How long to run before measuring' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l warm-memory -d 'First touch and release this much memory; on virtual machines, first-touch page faults can cost more than the broker itself' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l pid -d 'Report the CPU time and memory of this broker process; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s b -l bootstrap -d 'Bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s d -l dir -d 'Benchmark an in-process broker on this log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l timeout -d 'Fail if no broker responds within this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s n -l records -d 'Stop after this many records over all connections, rounded up to whole batches' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l batch -d 'Records per batch; each request carries one batch' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s s -l record-size -d 'Size of each record\'s value' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l key-size -d 'Size of each record\'s key; 0 means no key' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l depth -d 'Requests in flight on each connection' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s z -l compression -d 'Compression: none, gzip, snappy, lz4 or zstd; the batch is compressed once, before the run' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s a -l acks -d 'Acknowledgments: 0 (none), 1 (the leader) or all (all in-sync replicas)' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l json -d 'Print one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l idempotent -d 'Send as an idempotent producer, so that the broker checks each batch\'s sequence number'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s t -l duration -d 'How long to run, excluding the warm-up [default: 10s, unless another limit is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l warm-up -d 'How long to run before measuring' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l warm-memory -d 'First touch and release this much memory; on virtual machines, first-touch page faults can cost more than the broker itself' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l pid -d 'Report the CPU time and memory of this broker process; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s b -l bootstrap -d 'Bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s d -l dir -d 'Benchmark an in-process broker on this log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l timeout -d 'Fail if no broker responds within this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s n -l records -d 'Stop after at least this many records over all connections; whole responses are counted' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l max-bytes -d 'Maximum bytes to fetch from a partition per request' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l min-bytes -d 'Minimum bytes that the broker accumulates before it responds' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l max-wait -d 'Maximum time that the broker waits for --min-bytes' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l json -d 'Print one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l repeat -d 'At the end of the log, start over until the duration has elapsed'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l verify -d 'Check the CRC of every batch'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l committed -d 'Fetch with isolation level read_committed: up to the last stable offset, with the list of aborted transactions. Aborted records are transferred and counted too, because it is the consumer that filters them out'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s t -l duration -d 'How long to run, excluding the warm-up [default: 10s, unless another limit is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l warm-up -d 'How long to run before measuring' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l warm-memory -d 'First touch and release this much memory; on virtual machines, first-touch page faults can cost more than the broker itself' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l pid -d 'Report the CPU time and memory of this broker process; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s b -l bootstrap -d 'Bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s d -l dir -d 'Benchmark an in-process broker on this log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l timeout -d 'Fail if no broker responds within this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l rate -d 'Requests per second over all connections, sent on schedule; without this, each request waits for the previous response' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l batch -d 'Records per batch; each request carries one batch' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s s -l record-size -d 'Size of each record\'s value' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s a -l acks -d 'Acknowledgments: 1 (the leader) or all (all in-sync replicas)' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l json -d 'Print one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l end-to-end -d 'Also measure the latency from produce to delivery to a waiting consumer'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l idempotent -d 'Send as an idempotent producer'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s t -l duration -d 'How long to run, excluding the warm-up [default: 10s, unless another limit is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l warm-up -d 'How long to run before measuring' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l warm-memory -d 'First touch and release this much memory; on virtual machines, first-touch page faults can cost more than the broker itself' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l pid -d 'Report the CPU time and memory of this broker process; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s b -l bootstrap -d 'Bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s d -l dir -d 'Benchmark an in-process broker on this log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l timeout -d 'Fail if no broker responds within this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s n -l transactions -d 'Stop after this many transactions on each connection' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l batch -d 'Records per transaction' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s s -l record-size -d 'Size of each record\'s value' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l abort-every -d 'Abort every Nth transaction instead of committing it' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l json -d 'Print one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s t -l duration -d 'How long to run, excluding the warm-up [default: 10s, unless another limit is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l warm-up -d 'How long to run before measuring' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l warm-memory -d 'First touch and release this much memory; on virtual machines, first-touch page faults can cost more than the broker itself' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l pid -d 'Report the CPU time and memory of this broker process; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s b -l bootstrap -d 'Bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s d -l dir -d 'Benchmark an in-process broker on this log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l timeout -d 'Fail if no broker responds within this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l max-records -d 'Maximum records per fetch' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l rate -d 'Start at the end of the log, produce this many records per second, and measure their delivery latency' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s s -l record-size -d 'With --rate, the size of each record\'s value; at least 8 bytes' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s c -l connections -d 'Number of members, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l json -d 'Print one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l record-limit -d 'Never acquire more than --max-records; without this, brokers deliver whole batches'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s t -l duration -d 'How long to run, excluding the warm-up [default: 10s, unless another limit is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l warm-up -d 'How long to run before measuring' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l warm-memory -d 'First touch and release this much memory; on virtual machines, first-touch page faults can cost more than the broker itself' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l pid -d 'Report the CPU time and memory of this broker process; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s b -l bootstrap -d 'Bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s d -l dir -d 'Benchmark an in-process broker on this log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l timeout -d 'Fail if no broker responds within this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s F -l command-config -d 'Read client properties from a file. It is the file of Kafka\'s tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s X -d 'Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l json -d 'Print one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand man" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand completions" -s h -l help -d 'Print help (see more with \'--help\')'

# Finds the names of the topics, groups, clusters or settings at the cursor. Fails if something else is expected there.
function __fish_klamm_has_names
    set -l line (commandline -cp | string collect)
    set -l program (commandline -op)[1]
    command -q -- $program; or set program klamm
    # klamm expands the variables on the line itself, so that nothing on it is executed.
    set -l variables
    for name in (string match -ra -- '(?<=\$)[A-Za-z_]\w*' "$line")
        set -q $name; and set -a variables "$name=$$name"
    end
    set -g __fish_klamm_names (env $variables $program completions fish --line "$line" 2>/dev/null </dev/null)
end

complete -c klamm -n __fish_klamm_has_names -f -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -l audit -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -l config -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -l dead-letters -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -l exclude -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -l group -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -l parse -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -l set -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -l topic -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -s b -l bootstrap -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -s c -l config -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -s g -l group -x -a '$__fish_klamm_names'
complete -c klamm -n __fish_klamm_has_names -s z -l compression -x -a '$__fish_klamm_names'
