// Many transactional producers that begin their transactions at once. See harness.py, class Driver.
//
// `connect` starts `count` of them. `send` has each begin a transaction with `batches` records of 990 KB, and `commit` commits all.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.util.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class TransactionCrowd {
    public static void main(String[] args) throws Exception {
        String bootstrap = args[0], topic = args[1];
        var producers = new ArrayList<KafkaProducer<byte[], byte[]>>();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            JsonNode request = new ObjectMapper().readTree(line);
            switch (request.get("op").asText()) {
                case "connect" -> {
                    while (producers.size() < request.get("count").asInt()) {
                        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap,
                            "transactional.id", "crowd-" + producers.size(), "transaction.timeout.ms", 300_000, "max.block.ms", 120_000);
                        producers.add(new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()));
                    }
                    producers.parallelStream().forEach(producer -> {
                        producer.initTransactions();
                        producer.partitionsFor(topic);
                    });
                }
                case "send" -> {
                    for (var producer : producers) {
                        producer.beginTransaction();
                        for (int batch = 0; batch < request.get("batches").asInt(); batch++) {
                            producer.send(new ProducerRecord<>(topic, 0, null, new byte[990_000]));
                        }
                    }
                }
                default -> producers.forEach(KafkaProducer::commitTransaction);
            }
            System.out.println("{}");
        }
    }
}
