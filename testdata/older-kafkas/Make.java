import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

/** The records and questions for every release. It uses only Java 8 and the client API that Kafka 0.10.2 and 3.9 share. */
public abstract class Make {
    static final long START_MS = 1_700_000_000_000L;
    static final int BATCH_RECORDS = 12;
    /** After START_MS: before all records, at and between records inside batches, and after all records. */
    static final long[] ASKED_MS = {-1_000, 5_000, 17_500, 29_000, 43_500, 65_000, 9_000_000};

    final String bootstrap;

    Make(String bootstrap) {
        this.bootstrap = bootstrap;
    }

    abstract void createTopic(String topic, int partitions, Map<String, String> settings) throws Exception;

    static Map<String, String> parse(String... settings) {
        Map<String, String> parsed = new HashMap<>();
        for (String setting : settings) parsed.put(setting.split("=")[0], setting.split("=")[1]);
        return parsed;
    }

    Properties client(String... settings) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        properties.putAll(parse(settings));
        return properties;
    }

    void create(String topic, int partitions, String... settings) throws Exception {
        Map<String, String> all = parse("retention.ms=-1", "segment.bytes=1000", "index.interval.bytes=100");
        all.putAll(parse(settings));
        createTopic(topic, partitions, all);
    }

    KafkaProducer<String, String> producer(String setting) {
        Properties properties = client("acks=all", "retries=100", "max.in.flight.requests.per.connection=1", "linger.ms=20000", setting);
        return new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer());
    }

    KafkaConsumer<String, String> consumer(String setting) {
        Properties properties = client("enable.auto.commit=false", "auto.offset.reset=earliest", "fetch.max.wait.ms=20", setting);
        return new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer());
    }

    static ProducerRecord<String, String> record(String topic, int partition, int number) {
        // Every third key is unique, so that the cleaner leaves gaps inside batches.
        String key = "k" + partition + "-" + (number % 3 == 1 ? 100 + number : number % 5);
        boolean isTombstone = topic.equals("compacted") && (number == 16 || number == 45);
        return new ProducerRecord<>(topic, partition, START_MS + number * 1000L, key, isTombstone ? null : "v" + number);
    }

    /** Writes one batch with each codec, of records that are numbered from `first`. */
    void write(String topic, int partition, int first, String... codecs) throws Exception {
        for (String codec : codecs) {
            try (KafkaProducer<String, String> producer = producer("compression.type=" + codec)) {
                List<Future<RecordMetadata>> sent = new ArrayList<>();
                while (sent.size() < BATCH_RECORDS) sent.add(producer.send(record(topic, partition, first++)));
                producer.flush();
                for (Future<RecordMetadata> one : sent) one.get();
            }
        }
    }

    public void events() throws Exception {
        create("events", 3);
        write("events", 0, 0, "none", "gzip", "snappy", "lz4", "none", "gzip");
        write("events", 1, 0, "gzip", "none");
        commit("readers", true, "events", 17, 24, 0);
        commit("manual", false, "events", 3);
        commit("manual", false, "events", 40, 5);
    }

    public void compacted() throws Exception {
        create("compacted", 1, "cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "segment.ms=3600000",
            "delete.retention.ms=3000000000000");
        write("compacted", 0, 0, "none", "gzip", "snappy", "none");
        // Its time rolls the segment, so that all other records can be cleaned.
        try (KafkaProducer<String, String> producer = producer("linger.ms=0")) {
            producer.send(record("compacted", 0, 7201)).get();
        }
        try (KafkaConsumer<String, String> consumer = consumer("client.id=waiting")) {
            while (true) {
                List<ConsumerRecord<String, String>> records = read(consumer, new TopicPartition("compacted", 0));
                if (records.stream().map(ConsumerRecord::key).distinct().count() == records.size()) return;
                Thread.sleep(200);
            }
        }
    }

    /** Commits an offset for each partition from 0 on. A member that joins also leaves the group's metadata in the log. */
    void commit(String group, boolean joins, String topic, long... offsets) {
        try (KafkaConsumer<String, String> consumer = consumer("group.id=" + group)) {
            if (joins) consumer.subscribe(Collections.singleton(topic));
            while (joins && consumer.assignment().isEmpty()) consumer.poll(100);
            Map<TopicPartition, OffsetAndMetadata> commits = new HashMap<>();
            for (long offset : offsets) commits.put(new TopicPartition(topic, commits.size()), new OffsetAndMetadata(offset, "note"));
            consumer.commitSync(commits);
        }
    }

    static List<ConsumerRecord<String, String>> read(KafkaConsumer<String, String> consumer, TopicPartition partition) {
        Set<TopicPartition> one = Collections.singleton(partition);
        consumer.assign(one);
        consumer.seekToBeginning(one);
        long end = consumer.endOffsets(one).get(partition);
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        while (consumer.position(partition) < end) consumer.poll(100).forEach(records::add);
        return records;
    }

    static void answer(String kind, TopicPartition partition, Object... fields) {
        StringBuilder line = new StringBuilder(kind + "\t" + partition.topic() + "\t" + partition.partition());
        for (Object field : fields) line.append('\t').append(field == null ? "NULL" : field);
        System.out.println(line);
    }

    /** Prints answers.tsv. */
    public void answers() {
        Set<TopicPartition> partitions = new TreeSet<>(Comparator.comparing(TopicPartition::toString));
        try (KafkaConsumer<String, String> consumer = consumer("client.id=asking")) {
            consumer.listTopics().forEach((topic, all) -> all.forEach(it -> partitions.add(new TopicPartition(topic, it.partition()))));
            partitions.removeIf(it -> it.topic().startsWith("__"));
            for (TopicPartition partition : partitions) {
                answer("earliest", partition, consumer.beginningOffsets(partitions).get(partition));
                answer("latest", partition, consumer.endOffsets(partitions).get(partition));
                for (long ms : ASKED_MS) {
                    OffsetAndTimestamp found = consumer.offsetsForTimes(Collections.singletonMap(partition, START_MS + ms)).get(partition);
                    answer("time", partition, START_MS + ms, found == null ? null : found.offset());
                }
            }
        }
        for (String level : new String[] {"read_committed", "read_uncommitted"}) {
            try (KafkaConsumer<String, String> consumer = consumer("isolation.level=" + level)) {
                for (TopicPartition partition : partitions) {
                    read(consumer, partition).forEach(it -> answer(level, partition, it.offset(), it.timestamp(), it.key(), it.value()));
                }
            }
        }
        for (String group : new String[] {"early", "manual", "readers", "transactional"}) {
            try (KafkaConsumer<String, String> consumer = consumer("group.id=" + group)) {
                for (TopicPartition partition : partitions) {
                    OffsetAndMetadata committed = consumer.committed(partition);
                    if (committed != null) answer("commit", partition, group, committed.offset());
                }
            }
        }
    }

    /** Calls the methods with these names. */
    void run(String steps) throws Exception {
        for (String step : steps.split(",")) getClass().getMethod(step).invoke(this);
    }
}
