// Java clients of every kind in one JVM, each writing down what it sees: a line of JSON in, a line of JSON out.
//
//     MixedLoad BOOTSTRAP FOLDER
//
//     start       title, kind, topic, partitions, identity, group, protocol: a client that writes to the file FOLDER/TITLE
//     end         title: ends it in order
//     administer  name, authorizes: admin requests of every sort, on a topic and a user of that name
//     configure   group, key, value
//
// The lines are those of chaos_clients.py. A share consumer writes `r` for what it received, and `k PARTITION OFFSET` when
// the broker has confirmed its acceptance. Streams counts the records by their number's last digit into the topic GROUP-counts.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.message.CreateTopicsRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

public class MixedLoad {
    static final ObjectMapper JSON = new ObjectMapper();
    static final Duration POLL = Duration.ofMillis(300), PATIENCE = Duration.ofSeconds(60);
    static final Map<String, Client> clients = new HashMap<>();
    static String bootstrap;
    static Path folder;

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        folder = Path.of(args[1]);
        System.setErr(new PrintStream(new FileOutputStream(folder.resolve("java.err").toFile()), true));
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = lines.readLine()) != null; ) {
            Map<String, String> answer = Map.of();
            try {
                obey(JSON.readTree(line));
            } catch (Exception error) {
                error.printStackTrace();
                answer = Map.of("error", error + (error.getCause() == null ? "" : ": " + error.getCause()));
            }
            System.out.println(JSON.writeValueAsString(answer));
            System.out.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    static void obey(JsonNode request) throws Exception {
        switch (request.get("op").asText()) {
            case "start" -> clients.put(request.get("title").asText(), new Client(request));
            case "end" -> clients.remove(request.get("title").asText()).end();
            case "administer" -> {
                try (var admin = Admin.create(settings())) {
                    new Administrator(admin, request.get("name").asText()).run(request.get("authorizes").asBoolean());
                }
            }
            case "configure" -> {
                try (var admin = Admin.create(settings())) {
                    var group = new ConfigResource(ConfigResource.Type.GROUP, request.get("group").asText());
                    set(admin, group, request.get("key").asText(), request.get("value").asText());
                }
            }
            default -> throw new IllegalArgumentException(request.get("op").asText());
        }
    }

    static Map<String, Object> settings(Object... pairs) {
        Map<String, Object> settings = new HashMap<>(Map.of(
            "bootstrap.servers", bootstrap, "reconnect.backoff.max.ms", 500, "retry.backoff.max.ms", 500, "enable.metrics.push", false));
        for (int at = 0; at < pairs.length; at += 2) settings.put((String) pairs[at], pairs[at + 1]);
        return settings;
    }

    static void set(Admin admin, ConfigResource resource, String key, String value) throws Exception {
        var change = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
    }

    /// As in history.py.
    static String value(long identity, long number) {
        return identity + " " + number + " " + String.valueOf((char) ('a' + number % 26)).repeat((int) (20 + number * 7919 % 160));
    }

    static final class Client {
        final String title, topic, group, protocol;
        final int partitions, identity;
        final PrintStream seen;
        final Thread thread;
        final CountDownLatch ended = new CountDownLatch(1);
        long number;

        Client(JsonNode request) throws IOException {
            title = request.get("title").asText();
            topic = request.get("topic").asText();
            group = request.path("group").asText();
            protocol = request.path("protocol").asText();
            partitions = request.path("partitions").asInt();
            identity = request.path("identity").asInt();
            seen = new PrintStream(new FileOutputStream(folder.resolve(title).toFile()), true);
            thread = new Thread(() -> run(request.get("kind").asText()), title);
            thread.start();
        }

        void run(String kind) {
            try {
                switch (kind) {
                    case "produce" -> produce();
                    case "transact" -> transact();
                    case "group" -> consume();
                    case "share" -> share();
                    case "streams" -> count();
                    default -> throw new IllegalArgumentException(kind);
                }
            } catch (Throwable error) {
                fail(error);
            }
        }

        void end() throws Exception {
            ended.countDown();
            thread.join(100_000);
            if (thread.isAlive()) throw new IllegalStateException(title + " does not end: " + Arrays.toString(thread.getStackTrace()));
        }

        boolean goesOn(int pauseMs) throws InterruptedException {
            return !ended.await(pauseMs, TimeUnit.MILLISECONDS);
        }

        void say(Object... words) {
            seen.println(String.join(" ", Arrays.stream(words).map(String::valueOf).toList()).replace('\n', ' '));
        }

        void fail(Throwable error) {
            error.printStackTrace();
            say("!", error, error.getCause());
        }

        void sayRecords(ConsumerRecords<String, String> records) {
            for (var record : records) {
                String[] words = record.value().split(" ");
                boolean isSound = record.value().equals(value(Long.parseLong(words[0]), Long.parseLong(words[1])));
                say(isSound ? "r" : "! damaged record", record.partition(), record.offset(), words[0], words[1]);
            }
        }

        KafkaProducer<String, String> producer(Object... pairs) {
            var settings = settings(pairs);
            settings.putAll(Map.of("request.timeout.ms", 10_000, "delivery.timeout.ms", 300_000, "buffer.memory", 4 << 20));
            return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        }

        KafkaConsumer<String, String> consumer(Object... pairs) {
            var settings = settings(pairs);
            settings.putAll(Map.of("auto.offset.reset", "earliest", "enable.auto.commit", false, "fetch.min.bytes", 2_000));
            return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        }

        void produce() throws InterruptedException {
            try (var producer = producer()) {
                while (goesOn(300)) {
                    for (int count = 0; count < 2 * partitions; count++) {
                        long sent = number++;
                        int partition = (int) (sent % partitions);
                        producer.send(new ProducerRecord<>(topic, partition, null, value(identity, sent)), (place, error) -> {
                            if (error == null) say("+", partition, place.offset(), identity, sent);
                            else say("-", partition, identity, sent, error);
                        });
                    }
                }
            }
            say("=", identity, number);
        }

        /// Where a producer can do no more, another one takes its transactional id.
        void transact() throws InterruptedException {
            try (var reader = consumer("isolation.level", "read_committed")) {
                List<TopicPartition> all = new ArrayList<>();
                for (int partition = 0; partition < partitions; partition++) all.add(new TopicPartition(topic, partition));
                reader.assign(all);
                while (goesOn(0)) {
                    var producer = producer("transactional.id", title, "transaction.timeout.ms", 30_000);
                    try {
                        producer.initTransactions();
                        for (int turn = 1; goesOn(300); turn++) transaction(producer, reader, turn % 7 != 0);
                    } catch (KafkaException error) {
                        say("#", "the producer could not go on:", error, error.getCause());
                    } finally {
                        producer.close(Duration.ZERO);
                    }
                }
            }
        }

        void transaction(KafkaProducer<String, String> producer, KafkaConsumer<String, String> reader, boolean commits) {
            producer.beginTransaction();
            say("b");
            for (int partition = 0; partition < partitions; partition++) {
                say("s", partition, identity, number);
                producer.send(new ProducerRecord<>(topic, partition, null, value(identity, number++)));
            }
            producer.flush();
            sayRecords(reader.poll(Duration.ofMillis(10)));
            if (commits) {
                producer.commitTransaction();
                say("e", "committed");
            } else {
                say("e", "aborted");
                producer.abortTransaction();
            }
        }

        void consume() throws InterruptedException {
            try (var consumer = consumer("group.id", group, "group.protocol", protocol)) {
                consumer.subscribe(List.of(topic));
                while (goesOn(200)) {
                    sayRecords(consumer.poll(POLL));
                    try {
                        Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();
                        for (var partition : consumer.assignment()) positions.put(partition, new OffsetAndMetadata(consumer.position(partition)));
                        consumer.commitSync(positions);
                        // On Linux, this is the clock of Python's time.monotonic.
                        positions.forEach((of, at) -> say("c", System.nanoTime() / 1e9, of.partition(), at.offset()));
                    } catch (RetriableException | CommitFailedException | RebalanceInProgressException error) {
                        say("#", error);
                    }
                }
            }
        }

        void share() throws InterruptedException {
            var settings = settings("group.id", group, "share.acknowledgement.mode", "explicit");
            try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(topic));
                while (goesOn(200)) {
                    var records = consumer.poll(POLL);
                    sayRecords(records);
                    records.forEach(consumer::acknowledge);
                    consumer.commitSync(PATIENCE).forEach((of, error) -> {
                        if (error.isPresent()) say("#", error.get());
                        else records.records(of.topicPartition()).forEach(record -> say("k", record.partition(), record.offset()));
                    });
                }
            }
        }

        /// Without a cache, each record makes one count, so a key's counts are 1, 2, 3…
        void count() throws InterruptedException {
            var settings = new Properties();
            settings.putAll(settings(
                "application.id", group, "group.protocol", protocol, "state.dir", folder.resolve(title + "-state").toString(),
                "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", 0, "commit.interval.ms", 1_000, "poll.ms", 300,
                "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
                "producer.transaction.timeout.ms", 30_000, "producer.buffer.memory", 4 << 20));
            var builder = new StreamsBuilder();
            builder.<String, String>stream(topic)
                .groupBy((key, value) -> String.valueOf(Long.parseLong(value.split(" ")[1]) % 10))
                .count(Materialized.as(Stores.inMemoryKeyValueStore("counts")))
                .toStream()
                .mapValues(count -> count.toString())
                .to(group + "-counts");
            try (var streams = new KafkaStreams(builder.build(), settings)) {
                streams.setUncaughtExceptionHandler(error -> {
                    fail(error);
                    return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
                });
                streams.setStateListener((now, before) -> say("#", now));
                streams.start();
                ended.await();
            }
        }
    }

    record Administrator(Admin admin, String name) {
        void run(boolean authorizes) throws Exception {
            var brokers = admin.describeCluster().nodes().get();
            for (Node broker : brokers) eventually("broker " + broker.id() + " forwards CreateTopics", () -> forwards(broker));
            topics(brokers.size());
            users();
            if (authorizes) acls();
            eventually("the quorum has three voters", () -> admin.describeMetadataQuorum().quorumInfo().get().voters().size() == 3);
            eventually("features", () -> admin.describeFeatures().featureMetadata().get().finalizedFeatures().containsKey("metadata.version"));
            eventually("groups are listed", () -> !admin.listGroups().all().get().isEmpty());
            eventually("transactions are listed", () -> !admin.listTransactions().all().get().isEmpty());
            var ids = brokers.stream().map(Node::id).toList();
            eventually("log directories", () -> admin.describeLogDirs(ids).allDescriptions().get().size() == ids.size());
        }

        /// Admin retries with other brokers, and would hide one that cannot reach the controller.
        boolean forwards(Node broker) throws IOException {
            var data = new CreateTopicsRequestData().setTimeoutMs(10_000).setValidateOnly(true);
            data.topics().add(new CreateTopicsRequestData.CreatableTopic().setName(name).setNumPartitions(1).setReplicationFactor((short) 1));
            var header = new RequestHeader(ApiKeys.CREATE_TOPICS, (short) 7, "forwarding", 1);
            ByteBuffer bytes = new CreateTopicsRequest.Builder(data).build(header.apiVersion()).serializeWithHeader(header);
            try (var socket = new Socket(broker.host(), broker.port())) {
                socket.setSoTimeout(15_000);
                socket.getOutputStream().write(ByteBuffer.allocate(4 + bytes.remaining()).putInt(bytes.remaining()).put(bytes).array());
                var in = new DataInputStream(socket.getInputStream());
                var errors = AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), header).errorCounts().keySet();
                if (!errors.equals(Set.of(Errors.NONE))) throw new IOException(errors.toString());
                return true;
            }
        }

        void topics(int brokers) throws Exception {
            var resource = new ConfigResource(ConfigResource.Type.TOPIC, name);
            once(TopicExistsException.class, admin.createTopics(List.of(new NewTopic(name, 1, (short) brokers))).all());
            once(InvalidPartitionsException.class, admin.createPartitions(Map.of(name, NewPartitions.increaseTo(2))).all());
            eventually("the topic has grown", () -> admin.describeTopics(List.of(name)).allTopicNames().get().get(name).partitions().size() == 2);
            set(admin, resource, "retention.ms", "123456789");
            eventually("the topic has its setting",
                () -> admin.describeConfigs(List.of(resource)).all().get().get(resource).get("retention.ms").value().equals("123456789"));
            once(UnknownTopicOrPartitionException.class, admin.deleteTopics(List.of(name)).all());
            eventually("the topic is gone", () -> !admin.listTopics().names().get().contains(name));
        }

        void users() throws Exception {
            var user = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, name));
            var quota = new ClientQuotaAlteration(user, List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 1e6)));
            admin.alterClientQuotas(List.of(quota)).all().get();
            eventually("the user has a quota", () -> admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().containsKey(user));
            var password = new UserScramCredentialUpsertion(name, new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), "secret");
            admin.alterUserScramCredentials(List.of(password)).all().get();
            eventually("the user has a password", () -> admin.describeUserScramCredentials().users().get().contains(name));
        }

        void acls() throws Exception {
            var acl = new AclBinding(new ResourcePattern(ResourceType.TOPIC, name, PatternType.LITERAL),
                new AccessControlEntry("User:" + name, "*", AclOperation.READ, AclPermissionType.ALLOW));
            admin.createAcls(List.of(acl)).all().get();
            eventually("the ACL is there", () -> admin.describeAcls(acl.toFilter()).values().get().contains(acl));
        }

        /// Admin sends a change again when the controller has changed, and then hears that it is made already.
        static void once(Class<?> repeated, Future<Void> change) throws Exception {
            try {
                change.get();
            } catch (ExecutionException error) {
                if (!repeated.isInstance(error.getCause())) throw error;
            }
        }

        /// Brokers learn of a change after the controller has answered.
        static void eventually(String what, Callable<Boolean> holds) throws Exception {
            Exception last = null;
            for (long deadline = System.nanoTime() + PATIENCE.toNanos(); System.nanoTime() < deadline; Thread.sleep(100)) {
                try {
                    if (holds.call()) return;
                } catch (ExecutionException | IOException error) {
                    last = error;
                }
            }
            throw new IllegalStateException(what + ": not within " + PATIENCE.toSeconds() + " s", last);
        }
    }
}
