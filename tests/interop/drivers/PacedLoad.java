// Four producers and two consumers of keyed records of 200 bytes, with acks=all and linger.ms=1. See harness.py, class Driver.
//
// `start` begins a load of `rate` records a second, or at full speed for 0. `begin` and `end` enclose the measured interval.
// `finish` fails unless every record is acknowledged, and consumed once. It answers with the rate of consumption in the interval,
// and with the latencies of the records that were due in it, however late they were sent or consumed.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class PacedLoad {
    static final int PRODUCERS = 4, CONSUMERS = 2, RECORD_BYTES = 200;
    /// Latencies are counted by the natural logarithm of their nanoseconds, in steps of half a percent.
    static final int STEPS = 200, BUCKETS = 30 * STEPS;
    static final long PATIENCE_NS = 100_000_000_000L;

    final String bootstrap, topic;
    final int partitions, rate;
    final List<Sender> senders = new ArrayList<>();
    final List<Receiver> receivers = new ArrayList<>();
    final AtomicLong consumed = new AtomicLong();
    volatile long startNs, beginNs = Long.MAX_VALUE, endNs = Long.MAX_VALUE;
    volatile boolean isFinished;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        var json = new ObjectMapper();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        PacedLoad load = null;
        for (String line; (line = lines.readLine()) != null; ) {
            JsonNode request = json.readTree(line);
            Object answer = Map.of();
            switch (request.get("op").asText()) {
                case "start" -> load = new PacedLoad(request).start();
                case "begin" -> load.beginNs = System.nanoTime();
                case "end" -> load.endNs = System.nanoTime();
                case "finish" -> answer = load.finish();
                default -> fail("unknown request " + line);
            }
            System.out.println(json.writeValueAsString(answer));
        }
        Runtime.getRuntime().halt(0);
    }

    static void fail(Object why) {
        System.err.println(why);
        Runtime.getRuntime().halt(1);
    }

    PacedLoad(JsonNode request) {
        bootstrap = request.get("bootstrap").asText();
        topic = request.get("topic").asText();
        partitions = request.get("partitions").asInt();
        rate = request.get("rate").asInt();
    }

    PacedLoad start() throws Exception {
        for (int index = 0; index < PRODUCERS; index++) senders.add(new Sender(index));
        for (int index = 0; index < CONSUMERS; index++) receivers.add(new Receiver(index));
        receivers.forEach(Thread::start);
        startNs = System.nanoTime();
        senders.forEach(Thread::start);
        return this;
    }

    boolean isMeasured(long timeNs) {
        return beginNs <= timeNs && timeNs < endNs;
    }

    Object finish() throws InterruptedException {
        BitSet missing = new BitSet();
        for (Sender sender : senders) {
            sender.join();
            missing.or(sender.acknowledged);
        }
        int acknowledged = missing.cardinality();
        while (consumed.get() < acknowledged && System.nanoTime() - endNs < PATIENCE_NS) Thread.sleep(10);
        isFinished = true;
        long[] latencies = new long[BUCKETS];
        long measured = 0;
        for (Receiver receiver : receivers) {
            receiver.join();
            missing.andNot(receiver.seen);
            Arrays.setAll(latencies, bucket -> latencies[bucket] + receiver.latencies[bucket]);
            measured += receiver.measured;
        }
        if (acknowledged == 0 || !missing.isEmpty() || consumed.get() != acknowledged) {
            fail(acknowledged + " records were acknowledged and " + consumed + " consumed; " + missing.cardinality() + " are missing");
        }
        return Map.of("rate", measured * 1e9 / (endNs - beginNs), "p50", quantileMs(latencies, 0.5), "p99", quantileMs(latencies, 0.99));
    }

    /// NaN without records.
    static double quantileMs(long[] latencies, double share) {
        double left = Arrays.stream(latencies).sum() * share;
        for (int bucket = 0; bucket < BUCKETS; bucket++) {
            left -= latencies[bucket];
            if (left < 0) return Math.exp((bucket + 0.5) / STEPS) / 1e6;
        }
        return Double.NaN;
    }

    /// A record's key is its number among those of all senders, and its value begins with the time at which it was due.
    class Sender extends Thread {
        final int index;
        final BitSet acknowledged = new BitSet();
        final KafkaProducer<Integer, byte[]> producer = new KafkaProducer<>(
            Map.of("bootstrap.servers", bootstrap, "acks", "all", "linger.ms", "1"), new IntegerSerializer(), new ByteArraySerializer());

        Sender(int index) throws Exception {
            this.index = index;
            // Fetches the metadata and a producer ID. The receivers start after this record.
            producer.send(new ProducerRecord<>(topic, new byte[0])).get();
        }

        @Override
        public void run() {
            for (int number = index; ; number += PRODUCERS) {
                long dueNs = rate == 0 ? System.nanoTime() : startNs + number * 1_000_000_000L / rate;
                for (long early; rate != 0 && (early = dueNs - System.nanoTime()) > 0; ) LockSupport.parkNanos(early);
                if (dueNs >= endNs) break;
                send(number, dueNs);
            }
            producer.close();
        }

        void send(int number, long dueNs) {
            byte[] value = ByteBuffer.allocate(RECORD_BYTES).putLong(dueNs).array();
            producer.send(new ProducerRecord<>(topic, number, value), (place, error) -> {
                if (error != null) fail(error);
                acknowledged.set(number);
            });
        }
    }

    /// Reads its share of the partitions, without a group.
    class Receiver extends Thread {
        final BitSet seen = new BitSet();
        final long[] latencies = new long[BUCKETS];
        final KafkaConsumer<Integer, byte[]> consumer = new KafkaConsumer<>(
            Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "none"), new IntegerDeserializer(), new ByteArrayDeserializer());
        long measured;

        Receiver(int index) {
            List<TopicPartition> own = new ArrayList<>();
            for (int number = index; number < partitions; number += CONSUMERS) own.add(new TopicPartition(topic, number));
            consumer.assign(own);
            consumer.seekToEnd(own);
            own.forEach(consumer::position);
        }

        @Override
        public void run() {
            while (!isFinished) count(consumer.poll(Duration.ofMillis(200)));
            consumer.close();
        }

        void count(ConsumerRecords<Integer, byte[]> records) {
            long nowNs = System.nanoTime();
            for (var record : records) {
                seen.set(record.key());
                long dueNs = ByteBuffer.wrap(record.value()).getLong();
                if (isMeasured(dueNs)) latencies[(int) (Math.log(nowNs - dueNs) * STEPS)]++;
            }
            if (isMeasured(nowNs)) measured += records.count();
            consumed.addAndGet(records.count());
        }
    }
}
