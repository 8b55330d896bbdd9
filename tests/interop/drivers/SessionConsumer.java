// Java's consumer with many partitions in one fetch session. It polls only when asked. See harness.py, class Driver.
//
//     SessionConsumer.java BOOTSTRAP
//
// `assign` starts at the end of `partitions`. `poll` waits up to `ms` for records. `traffic` counts its requests and their bytes.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

public class SessionConsumer {
    static KafkaConsumer<byte[], byte[]> consumer;

    public static void main(String[] args) throws Exception {
        consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", args[0]), new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var json = new ObjectMapper();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            JsonNode request = json.readTree(line);
            Object answer = switch (request.get("op").asText()) {
                case "assign" -> assign(request.get("partitions"));
                case "poll" -> Map.of("records", consumer.poll(Duration.ofMillis(request.get("ms").asLong())).count());
                case "traffic" -> Map.of("requests", metric("request-total"), "bytes", metric("outgoing-byte-total"));
                default -> Map.of("error", "unknown request " + line);
            };
            System.out.println(json.writeValueAsString(answer));
        }
        Runtime.getRuntime().halt(0);
    }

    static Object assign(JsonNode pairs) {
        List<TopicPartition> partitions = new ArrayList<>();
        for (JsonNode pair : pairs) partitions.add(new TopicPartition(pair.get(0).asText(), pair.get(1).asInt()));
        consumer.assign(partitions);
        consumer.seekToEnd(partitions);
        partitions.forEach(consumer::position);
        return Map.of();
    }

    static Object metric(String name) {
        return consumer.metrics().values().stream()
            .filter(metric -> metric.metricName().group().equals("consumer-metrics") && metric.metricName().name().equals(name))
            .findFirst().orElseThrow().metricValue();
    }
}
