// Loads of Java's clients with their default settings, and records of 200 bytes. See measured_syncs.py, and harness.py, class Driver.
//
// Each request has `bootstrap`, `topic`, and the seconds of a `lead_in` that does not count and of the measured interval. Latencies
// end with the acknowledgement, and are in milliseconds.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class DefaultLoads {
    static final byte[] VALUE = new byte[200];
    static final int RECORDS_PER_STEP = 10, STEPS_MIN = 3;

    interface Step {
        void run() throws Exception;
    }

    final JsonNode request;
    final String bootstrap, topic;
    final List<Long> latenciesNs = Collections.synchronizedList(new ArrayList<>());
    final AtomicReference<Exception> failure = new AtomicReference<>();
    long beginNs, endNs;
    int nextKey;

    public static void main(String[] args) throws Exception {
        var json = new ObjectMapper();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            Object answer;
            try {
                answer = new DefaultLoads(json.readTree(line)).run();
            } catch (Exception error) {
                answer = Map.of("error", error.toString());
            }
            System.out.println(json.writeValueAsString(answer));
        }
        Runtime.getRuntime().halt(0);
    }

    DefaultLoads(JsonNode request) {
        this.request = request;
        bootstrap = request.get("bootstrap").asText();
        topic = request.get("topic").asText();
    }

    Object run() throws Exception {
        return switch (request.get("op").asText()) {
            case "flood" -> flood(request.get("keyed").asBoolean());
            case "pace" -> pace(request.get("rate").asInt());
            case "send" -> sendEach();
            case "commit" -> commitEach();
            case "transact" -> transact();
            case "test" -> test();
            default -> throw new IllegalArgumentException("unknown request " + request);
        };
    }

    void startClock() {
        beginNs = System.nanoTime() + (long) (request.get("lead_in").asDouble() * 1e9);
        endNs = beginNs + (long) (request.get("seconds").asDouble() * 1e9);
    }

    KafkaProducer<Integer, byte[]> producer(Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.put("bootstrap.servers", bootstrap);
        return new KafkaProducer<>(settings, new IntegerSerializer(), new ByteArraySerializer());
    }

    KafkaConsumer<Integer, byte[]> consumer(String group) {
        return new KafkaConsumer<>(Map.of("bootstrap.servers", bootstrap, "group.id", group, "auto.offset.reset", "earliest"),
            new IntegerDeserializer(), new ByteArrayDeserializer());
    }

    ProducerRecord<Integer, byte[]> keyedRecord() {
        return new ProducerRecord<>(topic, nextKey++, VALUE);
    }

    /// Counts the acknowledgements within the interval. What the producer still holds at its end is dropped.
    Object flood(boolean isKeyed) throws Exception {
        var acknowledged = new AtomicLong();
        var producer = producer(Map.of());
        try {
            producer.send(keyedRecord()).get();
            startClock();
            Callback count = (_, error) -> {
                long nowNs = System.nanoTime();
                if (nowNs >= endNs) return;
                if (error != null) failure.set(error);
                if (nowNs >= beginNs) acknowledged.incrementAndGet();
            };
            while (System.nanoTime() < endNs) producer.send(isKeyed ? keyedRecord() : new ProducerRecord<>(topic, VALUE), count);
        } finally {
            producer.close(Duration.ZERO);
        }
        if (failure.get() != null) throw failure.get();
        return Map.of("rate", acknowledged.get() * 1e9 / (endNs - beginNs));
    }

    /// A record's latency begins when it is due, however late it is sent.
    Object pace(int rate) throws Exception {
        try (var producer = producer(Map.of())) {
            producer.send(keyedRecord()).get();
            startClock();
            long startNs = System.nanoTime();
            for (long number = 0; ; number++) {
                long dueNs = startNs + number * 1_000_000_000L / rate;
                if (dueNs >= endNs) break;
                for (long early; (early = dueNs - System.nanoTime()) > 0; ) LockSupport.parkNanos(early);
                producer.send(keyedRecord(), (_, error) -> {
                    if (error != null) failure.set(error);
                    if (dueNs >= beginNs) latenciesNs.add(System.nanoTime() - dueNs);
                });
            }
        }
        if (failure.get() != null) throw failure.get();
        return quantiles();
    }

    Object sendEach() throws Exception {
        try (var producer = producer(Map.of())) {
            return repeat(() -> producer.send(keyedRecord()).get());
        }
    }

    Object commitEach() throws Exception {
        try (var consumer = consumer("committer")) {
            var partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            return repeat(() -> consumer.commitSync(Map.of(partition, new OffsetAndMetadata(nextKey++))));
        }
    }

    /// Each transaction directly follows the one before.
    Object transact() throws Exception {
        try (var producer = producer(Map.of("transactional.id", "transactor"))) {
            producer.initTransactions();
            return repeat(() -> {
                producer.beginTransaction();
                for (int count = 0; count < RECORDS_PER_STEP; count++) producer.send(keyedRecord());
                producer.commitTransaction();
            });
        }
    }

    /// What an application's test does, with a new topic, producer and group each time.
    Object test() throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            return repeat(() -> {
                String name = "test-" + UUID.randomUUID();
                admin.createTopics(List.of(new NewTopic(name, Optional.of(1), Optional.empty()))).all().get();
                try (var producer = producer(Map.of())) {
                    for (int key = 0; key < RECORDS_PER_STEP; key++) producer.send(new ProducerRecord<>(name, key, VALUE));
                }
                var consumer = consumer(name);
                consumer.subscribe(List.of(name));
                long deadlineNs = System.nanoTime() + Duration.ofMinutes(1).toNanos();
                for (int count = 0; count < RECORDS_PER_STEP; count += consumer.poll(Duration.ofMillis(100)).count()) {
                    if (System.nanoTime() > deadlineNs) throw new IOException("the records of " + name + " have not arrived");
                }
                consumer.commitSync();
                // An orderly close would wait half a second for the last fetch.
                consumer.close(CloseOptions.timeout(Duration.ZERO));
            });
        }
    }

    /// The first step finds the leaders and coordinators, and does not count.
    Object repeat(Step step) throws Exception {
        step.run();
        startClock();
        for (long nowNs; (nowNs = System.nanoTime()) < endNs || latenciesNs.size() < STEPS_MIN; ) {
            step.run();
            if (nowNs >= beginNs) latenciesNs.add(System.nanoTime() - nowNs);
        }
        return quantiles();
    }

    Object quantiles() {
        Collections.sort(latenciesNs);
        int count = latenciesNs.size();
        return Map.of("p50", latenciesNs.get(count / 2) / 1e6, "p99", latenciesNs.get((int) (count * 0.99)) / 1e6);
    }
}
