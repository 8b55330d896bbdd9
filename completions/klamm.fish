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
complete -c klamm -n "__fish_klamm_needs_command" -f -a "consume" -d 'Print the records of topics'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "pipe" -d 'Run a program between two topics, exactly once: what it prints for a batch of records counts together with the batch'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "work" -d 'Run a program for each record of a topic: a job queue with retries and dead letters'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "dump-segment" -d 'Show the content of the files of a log directory'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "verify" -d 'Check every byte of log directories, or compare the replicas in a cluster'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "audit" -d 'Compare what was consumed with what was produced'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "topics" -d 'List, describe, create, alter and delete topics'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "configs" -d 'Read and change configurations'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "quotas" -d 'Limit how much users, clients and addresses may use'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "offsets" -d 'Look up offsets, and delete the oldest records of partitions'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "groups" -d 'List and describe consumer and share groups, watch their lag, move and delete their offsets'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "metrics" -d 'Print or serve metrics of any Kafka cluster for Prometheus, by the names of kafka_exporter'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "transactions" -d 'List and describe transactions, find those that hang, and end them'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "schemas" -d 'List, register, check and delete schemas, on any registry that Confluent\'s clients know'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "registry" -d 'Keep schemas of records: a registry that Confluent\'s clients know'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "users" -d 'Add users who log in by password (SCRAM), change their passwords, and remove them'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "acls" -d 'Give rights to users, take them back, and see who may do what and why'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "log-dirs" -d 'Show log directories: sizes, free space, lag; and move partitions between them'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "reassign" -d 'Move partitions between brokers: plan, run, watch, cancel'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "cluster" -d 'Show the nodes, quorum and features of a cluster, and change them'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "top" -d 'Watch a cluster live: brokers, topics by rate, groups by lag, replicas that are not in sync'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "check" -d 'Find out whether clients can connect from here, and which step fails'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "bench" -d 'Measure a broker: throughput, latency, processor time and memory'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "man" -d 'Show the manual page of a command, or of the configuration keys. Into a file or pipe, print its source'
complete -c klamm -n "__fish_klamm_needs_command" -f -a "completions" -d 'Print completions for a shell'
complete -c klamm -n "__fish_klamm_using_subcommand serve" -s d -l dir -d 'Log directory; repeat it for several disks. The first one has the metadata, unless --set names a metadata.log.dir [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l listen -d 'Address to listen on, or unix:PATH; port 0 chooses a free port [default: 127.0.0.1:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l advertise -d 'Address that clients connect to, where it differs from --listen' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l node -d 'Id of the node; an existing directory keeps its id [default: 1]' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l quorum -d 'Voters of the quorum. Where this node is one of them, its entry is its controller listener' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l tls -d 'Encrypt all listeners, with certificates that klamm makes once. DIR keeps them and the files for clients [default: the first log directory]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l user -d 'Have clients log in (SCRAM), and add this user, who may do everything; repeat it for several. SOURCE of the password is file:PATH, env:VARIABLE or - (standard input) [default: klamm draws one]' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l audit-log -d 'Write each denied request as JSON, an object a line of FILE, or a record of a topic of this cluster' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l metrics -d 'Serve metrics for Prometheus at http://HOST:PORT/metrics, with /health and /ready beside it; port 0 chooses a free port' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l registry -d 'Keep schemas, too: a registry that Confluent\'s clients know, at http://HOST:PORT (\'klamm registry\' explains it)' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l topic -d 'Create this topic where it is missing; repeat it for several. One that exists stays as it is' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l cluster-id -d 'Id of a new cluster [default: random, or derived from the list of voters]' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l config -d 'A server.properties of Apache Kafka; \'klamm man klamm.properties\' explains its keys' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l set -d 'Set a configuration key of Kafka; wins over the file' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l timeout -d 'Give up when a command that holds the directory does not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l audit-allowed -d 'Have the audit log name allowed requests, too'
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l durable -d 'Acknowledge records when they are on disk, so that they survive a power cut, too; one sync serves all that wait'
complete -c klamm -n "__fish_klamm_using_subcommand serve" -l environment -d 'Take settings from variables, as Kafka\'s container images do: KAFKA_NUM_PARTITIONS=3 is num.partitions=3'
complete -c klamm -n "__fish_klamm_using_subcommand serve" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s D -l delimiter -d 'What ends a record; empty: each file is one record. Escapes: \\n \\t \\r \\0 \\xNN' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s K -l key-delimiter -d 'What stands between key and value' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s f -l format -d 'Read records by a format string: %k key, %v value, %K %V their lengths, %T timestamp, %H %h{…} headers; \'json\' is --json' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s k -l key -d 'The key of every record that has none of its own' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s p -l partition -d 'The partition of every record' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s H -l header -d 'A header of every record; without \'=\' its value is null. May be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l timestamp -d 'The timestamp of every record that has none of its own: ISO 8601, epoch seconds or milliseconds, 09:30, -15m' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l delay -d 'Let share groups (\'klamm work\') get each record no sooner than so long from now; other consumers see it at once. The topic needs klamm.delivery.delay.enable=true, and gets it if it is new' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l at -d 'The same until a time: ISO 8601 (UTC unless it says otherwise), epoch milliseconds, +2h' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s z -l compression -d 'Compress: none, gzip, snappy, lz4 or zstd, with a level if you like: zstd:9' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s a -l acks -d 'When a record counts as sent: 0 (at once), 1 (the leader has it) or all (in-sync replicas have it)' -r -f -a "0\t''
1\t''
all\t''"
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l partitioner -d 'Where keys go: murmur2 (as Java\'s clients), crc32 (as librdkafka\'s), random, round-robin' -r -f -a "murmur2\t''
crc32\t''
random\t''
round-robin\t''"
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s c -l count -d 'Stop after so many records' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l schema -d 'Write values by the latest schema of this subject: each record is JSON, and becomes what the schema says. SUBJECT:N is version N' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l key-schema -d 'Write keys by the schema of this subject' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l message -d 'With --schema, the message of a Protobuf file [default: its first]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l transactional-id -d 'Send everything in one transaction of this id: readers of committed records see all of it, or, whatever fails, nothing' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l commit-every -d 'Commit every N records, or every so often (10s), and go on in another transaction' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l schemas -d 'Registry of schemas; \'auto\' asks the broker for it [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l schemas-user -d 'Log in to the registry; SOURCE of the password is file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l audit -d 'Count records by topic and minute, and write the counts to this topic, for \'klamm audit\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l audit-as -d 'Name to count under. Records may be read under several names, each of which should read all of them [default: the group, else the client.id]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l json -d 'Read one JSON object a line: what \'consume --json\' and \'kcat -J\' print. Reports are JSON too'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s Z -l null -d 'An empty key or value is null'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l keep-partition -d 'Send each record to the partition that it names (--json, or %p in -f)'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l report -d 'Print topic, partition and offset of every record that was acknowledged'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s T -l tee -d 'Print the input again, record by record, as it is sent'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -l raw -d 'With --tee, print control characters as they are on a terminal too'
complete -c klamm -n "__fish_klamm_using_subcommand produce" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s g -l group -d 'Read as a member of this consumer group: begin at its committed offsets, commit what was printed' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l commit -d 'With -g, when to commit: after records are printed (at least once), before (at most once), or never' -r -f -a "after\t''
before\t''
never\t''"
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s p -l partitions -d 'Read only these partitions: 0,2-4' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s o -l offset -d 'Where to begin and end: beginning, end, N, -N, N:M, @TIME, @TIME:@TIME [default: beginning]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s c -l count -d 'Stop after so many records' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l tail -d 'Begin with the last N records of all partitions together, in order of their timestamps' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l idle -d 'Stop when no record arrived for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s f -l format -d 'Print records by a format string; \'json\' is --json' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s D -l delimiter -d 'What to print after each record; empty: nothing. Escapes: \\n \\t \\r \\0 \\xNN' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s K -l key-delimiter -d 'Print the key first, followed by this delimiter' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l grep -d 'Print only records that match [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN, by default in the value. Repeated, all must match' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l where -d 'Print only records for which this holds, in jq\'s language: .amount > 100 and .country == "DE". It sees the value, which is JSON or made so by --schemas, and $key, $topic, $offset, $timestamp, $headers. Repeated, all must hold' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l schemas -d 'Registry of schemas; \'auto\' asks the broker for it [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l schemas-user -d 'Log in to the registry; SOURCE of the password is file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l audit -d 'Count records by topic and minute, and write the counts to this topic, for \'klamm audit\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l audit-as -d 'Name to count under. Records may be read under several names, each of which should read all of them [default: the group, else the client.id]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s e -l exit -d 'Stop at the current end of the topics'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s Z -l null -d 'Print NULL for a key or value that is null'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l json -d 'One JSON object a line; bytes that are not UTF-8 in base64'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l raw -d 'Print the exact bytes on a terminal too. Without it, control characters and bytes that are not UTF-8 are escaped there; pipes and files always get the exact bytes'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s u -l unbuffered -d 'Write each record immediately'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l uncommitted -d 'Also print records of open and aborted transactions'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -l control-records -d 'Also print the control records that end transactions'
complete -c klamm -n "__fish_klamm_using_subcommand consume" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s g -l group -d 'The consumer group that remembers how far it is, and by which several share the work' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l batch -d 'At most so many records for one run of the command' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l every -d 'Collect records for so long before the command runs; unless given, it gets at once what there is' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l on-error -d 'What to do when the command fails' -r -f -a "stop\t'The pipe ends with exit code 1; started again, it begins with the batch that failed'
retry\t'The batch is tried again after a pause, for as long as it fails'"
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s D -l delimiter -d 'What stands behind each record, both ways; empty: nothing, and all that one run prints is one record' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s K -l key-delimiter -d 'What stands between key and value, both ways' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s f -l format -d 'Records by a format string, both ways: those of \'klamm consume -f\' and \'klamm produce -f\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l stdin -d 'How the command reads records, where it prints them in another way: a format string, or json' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l stdout -d 'How the command prints records, where it reads them in another way: a format string, or json' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s z -l compression -d 'Compress: none, gzip, snappy, lz4 or zstd' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s Z -l null -d 'An empty key or value that the command prints is null'
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -l json -d 'One JSON object a line, both ways: with key, headers, timestamp'
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s e -l exit -d 'Stop at the end as it is now'
complete -c klamm -n "__fish_klamm_using_subcommand pipe" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand work" -s g -l group -d 'The share group that remembers what is done, and by which several share the work' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s j -l jobs -d 'Run so many commands at a time' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -l batch -d 'At most so many records for one run of the command; its exit code counts for all of them. A record\'s last delivery runs alone' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -l retry-after -d 'Keep a record whose command has failed for so long before it goes back; other records go on meanwhile' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -l dead-letters -d 'Let the group copy rejected and given-up records to this topic from now on, and create it. Brokers want its name to begin with dlq' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s D -l delimiter -d 'What stands behind each record; empty: nothing' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s K -l key-delimiter -d 'Give the command the key too, with this between key and value' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s f -l format -d 'Give the command records by a format string of \'klamm consume -f\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s c -l count -d 'Stop after so many deliveries' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand work" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand work" -l allow-all-failures -d 'Reject jobs and give them up although the command has not succeeded yet'
complete -c klamm -n "__fish_klamm_using_subcommand work" -l json -d 'Give the command one JSON object a line: with key, headers, timestamp'
complete -c klamm -n "__fish_klamm_using_subcommand work" -s e -l exit -d 'Stop when the records that are there now are finished, but for those that are not due, and count them on stderr. What other workers have is waited for, up to 75 seconds'
complete -c klamm -n "__fish_klamm_using_subcommand work" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l files -d 'The same, separated by commas' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -s d -l dir -d 'The log directory to read [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l from -d 'Only records from this offset or time on; a time of day such as @09:30 is today, in UTC' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l to -d 'Only records before this offset or time' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l where -d 'With --deep-iteration or --print-data-log, only records for which this holds, in jq\'s language; see \'klamm consume\'' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l schemas -d 'Registry of schemas; \'auto\' asks the broker for it [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l schemas-user -d 'Log in to the registry; SOURCE of the password is file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l max-bytes -d 'Stop after so many bytes of each log' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l max-message-size -d 'No effect: klamm reads batches of any size' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l key-decoder-class -d 'How keys are read: StringDecoder, IntegerDecoder, LongDecoder or hex' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l value-decoder-class -d 'How values are read: StringDecoder, IntegerDecoder, LongDecoder or hex' -r
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l json -d 'One JSON object a line: batches, or their records with --deep-iteration or --print-data-log; then a folder stands for its logs alone'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l raw -d 'Do not escape control characters in records on a terminal; pipes and files never get them escaped'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l summary -d 'A table of segments instead of their content'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l deep-iteration -d 'Show records too'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l print-data-log -d 'Show records with keys and values'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l skip-record-metadata -d 'Show only keys and values of records, and no control records'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l verify-index-only -d 'Compare indexes with their logs, show nothing of them'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l index-sanity-check -d 'Only check indexes as a broker does at its start'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l offsets-decoder -d 'The log is one of __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l transaction-log-decoder -d 'The log is one of __transaction_state'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l cluster-metadata-decoder -d 'The log or snapshot is one of __cluster_metadata'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l share-group-state-decoder -d 'The log is one of __share_group_state'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -l remote-log-metadata-decoder -d 'The log is one of __remote_log_metadata'
complete -c klamm -n "__fish_klamm_using_subcommand dump-segment" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s d -l dir -d 'A log directory to check; repeat it for several disks [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s b -l bootstrap -d 'Compare the replicas in this cluster' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s j -l threads -d 'Number of threads [default: the number of cores]; with -b, partitions at a time [default: 8]' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l timeout -d 'With -b: give up when no broker answers for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l json -d 'One JSON object a line: a finding, or the summary of a directory'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -l repair -d 'Repair what can be repaired, and keep what is removed in .kept files. No other process may use the directories'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s q -l quiet -d 'Do not show notes; with -b, nor partitions without a difference'
complete -c klamm -n "__fish_klamm_using_subcommand verify" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l topic -d 'Only counts of this topic; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l consumer -d 'Only counts of consumers with this name; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l from -d 'Only minutes from this time on: ISO 8601, 09:30 (today, UTC), epoch milliseconds, -15m' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l until -d 'Only minutes before this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l grace -d 'How long after its end a minute is still open' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l all -d 'Also show minutes without a difference'
complete -c klamm -n "__fish_klamm_using_subcommand audit" -l json -d 'One JSON object a line, a line a minute'
complete -c klamm -n "__fish_klamm_using_subcommand audit" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "list" -d 'List topics, one a line'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "describe" -d 'Describe topics: leaders, replicas, offsets, sizes, configuration'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "create" -d 'Create topics'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "alter" -d 'Add partitions to topics'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and not __fish_seen_subcommand_from list describe create alter delete" -f -a "delete" -d 'Delete topics with all their records'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s e -l regex -d 'Topics whose whole name matches, by RE2 syntax' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -l internal -d 'Also internal topics, such as __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -l json -d 'One JSON object a line: topic, id, partitions, replication_factor, internal'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s e -l regex -d 'Topics whose whole name matches, by RE2 syntax' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l internal -d 'Also internal topics, such as __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l under-replicated -d 'Only partitions with replicas that are not in sync'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l offline -l unavailable -d 'Only partitions without a leader'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l at-min-isr -d 'Only partitions with as many replicas in sync as min.insync.replicas asks for, or fewer'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l under-min-isr -d 'Only partitions with fewer replicas in sync than min.insync.replicas asks for'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l fail-if-any -d 'Exit with 4 if any partition is shown: for scripts, with the filters above'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -l json -d 'One JSON object a line, a line a topic'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from describe" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s p -l partitions -d 'Number of partitions [default: the broker\'s num.partitions]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s r -l replication-factor -d 'Replicas of each partition [default: the broker\'s default.replication.factor]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l replica-assignment -d 'Brokers of each partition: 1:2,2:3 puts partition 0 on brokers 1 and 2, partition 1 on 2 and 3' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l config -d 'Set a configuration of the topics; may be repeated. Durations and sizes may have a unit: 7d, 1GiB' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l if-not-exists -d 'Do not fail where a topic exists already'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l validate-only -d 'Only ask the cluster whether it would accept this'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -l json -d 'One JSON object a topic'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from create" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s e -l regex -d 'Topics whose whole name matches, by RE2 syntax' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s p -l partitions -d 'New number of partitions; it can only grow' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l replica-assignment -d 'Brokers of each new partition: 1:2,2:3' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l internal -d 'Also internal topics, such as __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l validate-only -d 'Only ask the cluster whether it would accept this'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -l json -d 'One JSON object a topic'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from alter" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s e -l regex -d 'Topics whose whole name matches, by RE2 syntax' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l internal -d 'Also internal topics, such as __consumer_offsets'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l execute -d 'Do it; without this only what would be deleted is shown'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l if-exists -d 'Do not fail where a topic does not exist'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -l json -d 'One JSON object a topic'
complete -c klamm -n "__fish_klamm_using_subcommand topics; and __fish_seen_subcommand_from delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and not __fish_seen_subcommand_from get set unset" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and not __fish_seen_subcommand_from get set unset" -f -a "get" -d 'Show configurations and where each value comes from'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and not __fish_seen_subcommand_from get set unset" -f -a "set" -d 'Set configurations while brokers run'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and not __fish_seen_subcommand_from get set unset" -f -a "unset" -d 'Remove configurations, so that the broker\'s setting or the default applies again'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s a -l all -d 'Also keys with their default value'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -l json -d 'One JSON object a line, with synonyms and documentation'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from get" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -l validate-only -d 'Only ask the cluster whether it would accept this'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -l json -d 'One JSON object for each change: entity, key, operation, value, applied'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from set" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -l validate-only -d 'Only ask the cluster whether it would accept this'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -l json -d 'One JSON object for each change: entity, key, operation, value, applied'
complete -c klamm -n "__fish_klamm_using_subcommand configs; and __fish_seen_subcommand_from unset" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and not __fish_seen_subcommand_from list set unset" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and not __fish_seen_subcommand_from list set unset" -f -a "list" -d 'Show who is limited, and to what'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and not __fish_seen_subcommand_from list set unset" -f -a "set" -d 'Set quotas, in force at once'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and not __fish_seen_subcommand_from list set unset" -f -a "unset" -d 'Remove quotas'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -l json -d 'One JSON object a line, a line a quota: entity, quota, value'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -l validate-only -d 'Only ask the cluster whether it would accept this'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -l json -d 'One JSON object for each change: entity, quota, value, applied'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from set" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -l validate-only -d 'Only ask the cluster whether it would accept this'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -l json -d 'One JSON object for each change: entity, quota, value, applied'
complete -c klamm -n "__fish_klamm_using_subcommand quotas; and __fish_seen_subcommand_from unset" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and not __fish_seen_subcommand_from get trim" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and not __fish_seen_subcommand_from get trim" -f -a "get" -d 'Look up the offsets of partitions at a time, or at their start or end'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and not __fish_seen_subcommand_from get trim" -f -a "trim" -d 'Delete all records before an offset. This cannot be undone'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -l at -d 'earliest, latest, max-timestamp, or a time: the first record at or after it; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -l json -d 'One JSON object a line'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from get" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -l execute -d 'Delete the records; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -l json -d 'One JSON object a line'
complete -c klamm -n "__fish_klamm_using_subcommand offsets; and __fish_seen_subcommand_from trim" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "list" -d 'List groups with their type and state'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "describe" -d 'Describe groups: state, members and lag'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "members" -d 'List the members of groups and their partitions'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "lag" -d 'Show how far groups are behind the ends of the logs'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "reset" -d 'Move a group\'s committed offsets'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "delete" -d 'Delete groups and their committed offsets'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "delete-offsets" -d 'Delete a group\'s committed offsets of some partitions'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and not __fish_seen_subcommand_from list describe members lag reset delete delete-offsets export" -f -a "export" -d 'Print the committed offsets of groups, to save them or to copy them to another cluster'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -l state -d 'Only groups in these states: stable, empty, dead, preparing-rebalance, …' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -l type -d 'Only groups of these types: classic, consumer, share, streams; simple: offsets that no member committed' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -l json -d 'One JSON object a line: group, type, state, protocol_type, coordinator'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -l all -d 'All groups'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -l json -d 'One JSON object a line, a line a group'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from describe" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -l all -d 'All groups'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -l json -d 'One JSON object a line, a line a member'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from members" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l topic -d 'Only these topics and partitions; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l fail-above -d 'Exit with 4 if a group is further behind than so many records, or for longer than a time (30s, 5m), or nobody knows; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l watch -d 'Repeat, until interrupted or above --fail-above' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l total -d 'Print one line for each group, not for each partition'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -l json -d 'One JSON object a line: group, topic, partition, current, start, end, lag, member, client, host, lag_seconds, and where the group waits for one, transaction'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from lag" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l to -d 'earliest, latest, current, an offset, or a time: @2026-01-01T00:00:00Z, @-15m' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l shift-by -d 'Move by this many records: forward, or back if negative' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l from-file -d 'Offsets from \'klamm groups export\', or Kafka\'s CSV; - for standard input' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l to-offset -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l to-datetime -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l by-duration -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l all-topics -d 'All partitions that the group has committed offsets for'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l share -d 'Create a share group, for \'klamm work\', where the group does not exist'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l to-earliest
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l to-latest
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l to-current
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l execute -d 'Commit the offsets; without this, only show what would change'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l dry-run -d 'Kafka\'s name for leaving out --execute'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l json -d 'One JSON object a line'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -l csv -d 'Kafka\'s CSV: topic,partition,offset'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from reset" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -l execute -d 'Delete them; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -l json -d 'One JSON object a line'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -l execute -d 'Delete them; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -l json -d 'One JSON object a line'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from delete-offsets" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l topic -d 'Only these topics and partitions; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l all -d 'All groups'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l csv -d 'Print Kafka\'s CSV: topic,partition,offset; with the group first where there are several'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -l json -d 'No effect: the output is JSON anyway'
complete -c klamm -n "__fish_klamm_using_subcommand groups; and __fish_seen_subcommand_from export" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l listen -d 'Serve the metrics over HTTP until stopped, instead of printing them; without a host, on all addresses' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l topics -d 'Only topics whose name matches this pattern' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l exclude-topics -d 'No topics whose name matches this pattern' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l groups -d 'Only groups whose name matches this pattern' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l exclude-groups -d 'No groups whose name matches this pattern' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l topic-config -d 'Show this setting of each topic too; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand metrics" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "list" -d 'List transactional ids: who has one, and whether a transaction is open'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "describe" -d 'Show transactional ids and what their open transactions have written to'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "producers" -d 'Show the producers that partitions remember, and where their open transactions begin'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "terminate" -d 'Take back the open transactions of transactional ids, and shut their producers out'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "find-hanging" -d 'Find open transactions that nobody will end'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and not __fish_seen_subcommand_from list describe producers terminate find-hanging abort" -f -a "abort" -d 'End a hanging transaction in one partition: one that its coordinator has forgotten'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l state -d 'Only ids in this state; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l longer-than -d 'Only transactions that have been open for longer; asks for Kafka 3.8 or later' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l pattern -d 'Only ids that match, as a whole' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -l json -d 'One JSON object a line: id, state, producer_id, coordinator'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -l json -d 'One JSON object a line: id, state, producer_id, producer_epoch, coordinator, timeout_ms, started, partitions'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from describe" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -l broker -d 'Ask this broker, which has replicas of them, and not their leaders' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -l open -d 'Only those with an open transaction'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -l json -d 'One JSON object a line: topic, partition, producer_id, producer_epoch, coordinator_epoch, last_sequence, last_timestamp, start_offset'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from producers" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -l execute -d 'Do it; without this only what would be ended is shown'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -l json -d 'One JSON object a line, as \'klamm transactions describe\' has them'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from terminate" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -l broker -d 'Only those that this broker has replicas of, as it knows them' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -l longer-than -d 'The longest that a transaction may take here (the brokers\' transaction.max.timeout.ms)' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -l json -d 'One JSON object a line, as \'klamm transactions producers\' has them'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from find-hanging" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -l execute -d 'Do it; without this only what would be ended is shown'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -l force -d 'Also where the coordinator is going to end it, which it then cannot'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -l json -d 'One JSON object a line, as \'klamm transactions producers\' has them'
complete -c klamm -n "__fish_klamm_using_subcommand transactions; and __fish_seen_subcommand_from abort" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "list" -d 'Show the subjects, each with its versions, the id and the kind of its latest schema'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "get" -d 'Print a schema, by subject and version or by its id'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "register" -d 'Register a schema, or check whether it could be: exit 4 where it is not compatible'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "check" -d 'Register a schema, or check whether it could be: exit 4 where it is not compatible'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and not __fish_seen_subcommand_from list get register check delete" -f -a "delete" -d 'Delete a subject, or one of its versions. Records can still be read until it is deleted once more with --permanent'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -l schemas -d 'Registry of schemas; \'auto\' asks the broker for it [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -l schemas-user -d 'Log in to the registry; SOURCE of the password is file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -l deleted -d 'Also those that are deleted, but not for good'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -l json -d 'One JSON object a line, a line a version'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -l id -d 'The schema with this id, as records name it' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -l schemas -d 'Registry of schemas; \'auto\' asks the broker for it [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -l schemas-user -d 'Log in to the registry; SOURCE of the password is file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -l json -d 'All that the registry knows of it, as one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from get" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l type -d 'AVRO, JSON or PROTOBUF, where the file\'s name does not say it' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l reference -d 'A schema that this one mentions, as NAME=SUBJECT:VERSION' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l schemas -d 'Registry of schemas; \'auto\' asks the broker for it [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l schemas-user -d 'Log in to the registry; SOURCE of the password is file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l normalize -d 'Register it in the words in which the order of properties does not count'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -l json -d 'Print the registry\'s answer as one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from register" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l type -d 'AVRO, JSON or PROTOBUF, where the file\'s name does not say it' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l reference -d 'A schema that this one mentions, as NAME=SUBJECT:VERSION' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l schemas -d 'Registry of schemas; \'auto\' asks the broker for it [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l schemas-user -d 'Log in to the registry; SOURCE of the password is file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l normalize -d 'Register it in the words in which the order of properties does not count'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -l json -d 'Print the registry\'s answer as one JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from check" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -l schemas -d 'Registry of schemas; \'auto\' asks the broker for it [env: KLAMM_SCHEMAS]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -l schemas-user -d 'Log in to the registry; SOURCE of the password is file:PATH or env:VARIABLE' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -l permanent -d 'Delete for good what has been deleted'
complete -c klamm -n "__fish_klamm_using_subcommand schemas; and __fish_seen_subcommand_from delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l listen -d 'Address to listen on; port 0 chooses a free port' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l advertise -d 'Host name under which other registries reach this one [default: the address of --listen, or the host name for 0.0.0.0]' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l certificate -d 'Encrypt connections: a file with the certificate, PEM or PKCS12' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l key -d 'The certificate\'s private key, where another file has it' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l topic -d 'Topic that has the schemas' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand registry" -l login -d 'Have clients log in as users of the cluster; they may read and change schemas as they may read and write the topic'
complete -c klamm -n "__fish_klamm_using_subcommand registry" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "list" -d 'List users by name'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "describe" -d 'Show by which mechanisms users may log in, and how often their passwords are hashed'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "add" -d 'Add a user. The password is typed, or comes from a file'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "passwd" -d 'Change a user\'s password. Connections that are logged in stay'
complete -c klamm -n "__fish_klamm_using_subcommand users; and not __fish_seen_subcommand_from list describe add passwd delete" -f -a "delete" -d 'Delete users: they can log in no more. Connections that are logged in stay'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -l json -d 'One JSON object a line: user, mechanisms'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -l json -d 'One JSON object a line: user, mechanisms'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from describe" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l password-file -d 'Read the password from the first line of a file; - is standard input' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l mechanism -d 'Mechanisms that the user may log in by' -r -f -a "SCRAM-SHA-256\t''
SCRAM-SHA-512\t''"
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l iterations -d 'How often the password is hashed: more makes guessing dearer, and each login too' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from add" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -l password-file -d 'Read the password from the first line of a file; - is standard input' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from passwd" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -l execute -d 'Delete them; without this, only show what would be deleted'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -l json -d 'One JSON object a line: user, deleted'
complete -c klamm -n "__fish_klamm_using_subcommand users; and __fish_seen_subcommand_from delete" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "list" -d 'List ACLs: all, or those of somebody, of a right, or of a resource'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "allow" -d 'Give somebody rights, in force at once'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "deny" -d 'Forbid something, whatever else is allowed'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "revoke" -d 'Take rights back'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "can" -d 'Tell whether somebody may do something, and why. Exit 4 if not'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and not __fish_seen_subcommand_from list allow deny revoke can of" -f -a "of" -d 'Show what somebody may do, by all ACLs together'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -l json -d 'One JSON object a line: resource_type, resource_name, pattern_type, principal, permission, operation, host'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -l host -d 'Only from this address, or from a range of addresses; repeatable [default: from anywhere]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -l json -d 'One JSON object a line: resource_type, resource_name, pattern_type, principal, permission, operation, host, added'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from allow" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -l host -d 'Only from this address, or from a range of addresses; repeatable [default: from anywhere]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -l json -d 'One JSON object a line: resource_type, resource_name, pattern_type, principal, permission, operation, host, added'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from deny" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l host -d 'Only what is allowed or denied from this address or range' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l denials -d 'Remove denials too'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l execute -d 'Remove all that fits. Without it, only show it where not all is named'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -l json -d 'One JSON object a line: resource_type, resource_name, pattern_type, principal, permission, operation, host, removed'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from revoke" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -l host -d 'The address that they come from [default: any that no ACL names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -l json -d 'One JSON object a line: operation, resource_type, resource_name, pattern_type, principal, allowed, by, reason'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from can" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -l host -d 'The address that they come from [default: any that no ACL names]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -l json -d 'One JSON object a line: operation, resource_type, resource_name, pattern_type, principal, allowed, by, reason'
complete -c klamm -n "__fish_klamm_using_subcommand acls; and __fish_seen_subcommand_from of" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -l broker -d 'Only these brokers [default: all]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s p -l partitions -d 'Print a line for each partition, not for each directory'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -l json -d 'One JSON object a line, a line a directory'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and not __fish_seen_subcommand_from move" -a "move" -d 'Move partitions to another log directory of their broker, without interrupting clients'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -l broker -d 'Broker whose replicas move; needed where a partition has several' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -l no-wait -d 'Do not wait until the moves are complete'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -l json -d 'One JSON object for each partition: topic, partition, broker, directory, moved'
complete -c klamm -n "__fish_klamm_using_subcommand log-dirs; and __fish_seen_subcommand_from move" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -f -a "plan" -d 'Plan which partitions move to which brokers, with as little copying as possible'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -f -a "run" -d 'Reassign partitions to other brokers, and wait until it is done'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -f -a "status" -d 'Show which partitions are being reassigned, how much is left, and what they wait for'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and not __fish_seen_subcommand_from plan run status cancel" -f -a "cancel" -d 'Cancel reassignments: partitions stay on their previous brokers'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s r -l replication-factor -d 'Give each partition this many replicas' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l decommission -d 'Move all replicas away from this broker; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l brokers -d 'Use these brokers only [default: all]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l balance -d 'Also balance replicas that could stay'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -l ignore-racks -d 'Ignore racks'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s q -l quiet -d 'Print only the JSON, and no summary on stderr'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from plan" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l throttle -d 'Limit copying to this many bytes a second on each broker' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l rollback -d 'First write the current assignment to a new file, as the JSON that restores it' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l give-up-after -d 'Stop waiting after this time' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l preserve-throttles -d 'Do not remove throttles at the end'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l no-wait -d 'Do not wait until it is done; a throttle then stays'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -l json -d 'One JSON object a line for each partition that is done: topic, partition, replicas, moved'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from run" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -l json -d 'One JSON object a line: topic, partition, state, replicas, adding, removing, size_bytes, left_bytes, waits_for'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from status" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l all -d 'Cancel all reassignments'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l execute -d 'Cancel them; without this, only show what would be cancelled'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l preserve-throttles -d 'Do not remove throttles'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -l json -d 'One JSON object a line: topic, partition, replicas, cancelled'
complete -c klamm -n "__fish_klamm_using_subcommand reassign; and __fish_seen_subcommand_from cancel" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "nodes" -d 'Show the nodes of the cluster: address, rack, state and role'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "id" -d 'Print the id of the cluster'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "quorum" -d 'Show the quorum: leader, voters, observers, and how far each is behind'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "add-voter" -d 'Add a controller to the voters of the quorum'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "remove-voter" -d 'Remove a controller from the voters of the quorum'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "features" -d 'Show features: the level that the cluster uses, and the levels that its brokers support'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "set-feature" -d 'Raise or lower the level of a feature, for the whole cluster'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "elect-leaders" -d 'Move leadership back to the preferred leaders'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and not __fish_seen_subcommand_from nodes id quorum add-voter remove-voter features set-feature elect-leaders unregister" -f -a "unregister" -d 'Remove the registration of a broker that will not come back'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -l fail-if-fenced -d 'Exit with 4 if a broker is fenced'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -l json -d 'One JSON object a line: node, host, port, rack, state, fenced, quorum, replicas, leaders'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from nodes" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -l json -d 'One JSON object: cluster'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from id" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -l fail-above -d 'Exit with 4 if a voter is behind by more than this many records' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -l json -d 'One JSON object a line: node, role, directory, end_offset, lag, last_fetch_ms, last_caught_up_ms, leader_epoch, high_watermark'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from quorum" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -l directory -d 'The id of its directory, as \'klamm cluster quorum\' shows it [default: the one it is an observer with]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -l listener -d 'Address of its controller listener; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -l json -d 'One JSON object: node, directory, voter'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from add-voter" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -l directory -d 'The id of its directory [default: the one it is a voter with]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -l execute -d 'Remove it; without this, only show what would change'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -l json -d 'One JSON object: node, directory, voter'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from remove-voter" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -l json -d 'One JSON object a line: feature, level, min, max, brokers'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from features" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l downgrade -d 'Allow lower levels'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l unsafe-downgrade -d 'Allow lower levels that lose metadata'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l execute -d 'Change it; without this, only ask the controller whether it would'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -l json -d 'One JSON object a line: feature, level, applied'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from set-feature" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -l unclean -d 'Elect replicas that are not in sync, where a partition has no leader; acknowledged records may be lost'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -l execute -d 'Elect them; needed only with --unclean, which may lose records'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -l json -d 'One JSON object a line for each partition that is led by another now: topic, partition, elected'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from elect-leaders" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -l execute -d 'Remove it; without this, only show what would change'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -l json -d 'One JSON object: broker, replicas, unregistered'
complete -c klamm -n "__fish_klamm_using_subcommand cluster; and __fish_seen_subcommand_from unregister" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand top" -s i -l interval -d 'Time between two rounds' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -s c -l count -d 'Print so many rounds and end, without taking over the terminal' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand top" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand top" -l json -d 'One JSON object a line and round, until interrupted or -c'
complete -c klamm -n "__fish_klamm_using_subcommand top" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand check" -l topic -d 'Look at a topic too: its leaders, and whether you may read or write; repeatable' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -l group -d 'Look at a consumer group too. Then the topics have to be readable' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -s d -l dir -d 'Work on a log directory of klamm or Apache Kafka, without a broker [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand check" -l timeout -d 'Give up when the brokers, or the process that holds the directory, do not answer for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand check" -l json -d 'One JSON object a line: step, ok, found, remedy'
complete -c klamm -n "__fish_klamm_using_subcommand check" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "produce" -d 'Send batches as fast as the broker takes them'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "consume" -d 'Read as fast as the broker sends'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "latency" -d 'Measure how long answers take, one at a time or at a fixed rate'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "transactions" -d 'Write transactions, one after the other on each connection'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "share" -d 'Measure a share group: records a second, or the time from produce to delivery'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and not __fish_seen_subcommand_from produce consume latency transactions share connect" -f -a "connect" -d 'Open and close connections, one after the other on each thread'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s t -l duration -d 'How long to run, without the warm-up [default: 10s, unless another end is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l warm-up -d 'How long to run before counting' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l warm-memory -d 'Touch so much memory first and give it back: on virtual machines fresh memory costs more than a broker' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l pid -d 'Report the processor time and memory of this process, the broker; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s d -l dir -d 'Measure a broker in this process on a log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l timeout -d 'Give up when no broker answers for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s n -l records -d 'Stop after this many records over all connections, rounded up to whole batches' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l batch -d 'Records in a batch; a request holds one batch' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s s -l record-size -d 'Bytes in a record\'s value' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l key-size -d 'Bytes in a record\'s key; 0 is no key' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l depth -d 'Requests in flight on each connection' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s z -l compression -d 'Compress batches: none, gzip, snappy, lz4, zstd (once, beforehand)' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s a -l acks -d 'Acknowledgements: 0 (none), 1 (the leader) or all (all replicas in sync)' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l json -d 'One JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -l idempotent -d 'Send as an idempotent producer: the broker checks every batch\'s sequence'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from produce" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s t -l duration -d 'How long to run, without the warm-up [default: 10s, unless another end is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l warm-up -d 'How long to run before counting' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l warm-memory -d 'Touch so much memory first and give it back: on virtual machines fresh memory costs more than a broker' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l pid -d 'Report the processor time and memory of this process, the broker; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s d -l dir -d 'Measure a broker in this process on a log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l timeout -d 'Give up when no broker answers for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s n -l records -d 'Stop after this many records over all connections, or a few more: whole answers count' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l max-bytes -d 'Bytes to fetch from a partition at once' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l min-bytes -d 'Bytes that the broker gathers before it answers' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l max-wait -d 'Longest time that the broker waits for them' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l json -d 'One JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l repeat -d 'At the end, begin again until the duration is over'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l verify -d 'Check the CRC of every batch'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -l committed -d 'Fetch as readers of committed records do: only what no open transaction holds back, and with it the list of aborted transactions. Their records come, too, and are counted: leaving them out is a reader\'s own work'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from consume" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s t -l duration -d 'How long to run, without the warm-up [default: 10s, unless another end is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l warm-up -d 'How long to run before counting' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l warm-memory -d 'Touch so much memory first and give it back: on virtual machines fresh memory costs more than a broker' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l pid -d 'Report the processor time and memory of this process, the broker; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s d -l dir -d 'Measure a broker in this process on a log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l timeout -d 'Give up when no broker answers for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l rate -d 'Requests a second over all connections, sent when they are due; without it, one after the other' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l batch -d 'Records in a batch; a request holds one batch' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s s -l record-size -d 'Bytes in a record\'s value' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s a -l acks -d 'Acknowledgements: 1 (the leader) or all (all replicas in sync)' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l json -d 'One JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l end-to-end -d 'Also measure how long a record takes to a reader that waits for it'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -l idempotent -d 'Send as an idempotent producer'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from latency" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s t -l duration -d 'How long to run, without the warm-up [default: 10s, unless another end is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l warm-up -d 'How long to run before counting' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l warm-memory -d 'Touch so much memory first and give it back: on virtual machines fresh memory costs more than a broker' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l pid -d 'Report the processor time and memory of this process, the broker; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s d -l dir -d 'Measure a broker in this process on a log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l timeout -d 'Give up when no broker answers for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s n -l transactions -d 'Stop after this many transactions on each connection' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l batch -d 'Records in a transaction' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s s -l record-size -d 'Bytes in a record\'s value' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l abort-every -d 'Abort each N-th transaction instead of committing it' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -l json -d 'One JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from transactions" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s t -l duration -d 'How long to run, without the warm-up [default: 10s, unless another end is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l warm-up -d 'How long to run before counting' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l warm-memory -d 'Touch so much memory first and give it back: on virtual machines fresh memory costs more than a broker' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l pid -d 'Report the processor time and memory of this process, the broker; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s d -l dir -d 'Measure a broker in this process on a log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l timeout -d 'Give up when no broker answers for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l max-records -d 'Records that a member asks for at once' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l rate -d 'Begin at the end, produce so many records a second, and measure how long each takes to a member' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s s -l record-size -d 'With --rate, bytes in a record\'s value, at least 8' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s c -l connections -d 'Number of members, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l json -d 'One JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -l record-limit -d 'Take no more than --max-records; without it, brokers give whole batches'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from share" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s c -l connections -d 'Number of connections, each with its own thread' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s t -l duration -d 'How long to run, without the warm-up [default: 10s, unless another end is given]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l warm-up -d 'How long to run before counting' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l warm-memory -d 'Touch so much memory first and give it back: on virtual machines fresh memory costs more than a broker' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l pid -d 'Report the processor time and memory of this process, the broker; may be repeated' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s b -l bootstrap -d 'Brokers to ask first; also unix:PATH [env: KLAMM_BOOTSTRAP] [default: localhost:9092]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s d -l dir -d 'Measure a broker in this process on a log directory [env: KLAMM_DIR]' -r -F
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l timeout -d 'Give up when no broker answers for this long' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s F -l command-config -d 'Read client properties from a file, as Kafka\'s tools do; -X wins over it [env: KLAMM_CLIENT_CONFIG]' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s X -d 'Set a client property, by its name in Java or in librdkafka; others see it in ps, so keep passwords in a file' -r
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -l json -d 'One JSON object'
complete -c klamm -n "__fish_klamm_using_subcommand bench; and __fish_seen_subcommand_from connect" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand man" -s h -l help -d 'Print help'
complete -c klamm -n "__fish_klamm_using_subcommand completions" -s h -l help -d 'Print help'
