import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;

/** The steps for Kafka 1.1 to 3.9. Arguments: STEP,… BOOTSTRAP. */
public class MakeBatches extends Make {
    final AdminClient admin;

    MakeBatches(String bootstrap) {
        super(bootstrap);
        admin = AdminClient.create(client());
    }

    public static void main(String[] args) throws Exception {
        new MakeBatches(args[1]).run(args[0]);
    }

    @Override
    void createTopic(String topic, int partitions, Map<String, String> settings) throws Exception {
        admin.createTopics(Collections.singleton(new NewTopic(topic, partitions, (short) 1).configs(settings))).all().get();
    }

    public void trimmed() throws Exception {
        create("trimmed", 1, "segment.bytes=400");
        write("trimmed", 0, 0, "none", "gzip", "none");
        admin.deleteRecords(Collections.singletonMap(new TopicPartition("trimmed", 0), RecordsToDelete.beforeOffset(15))).all().get();
    }

    public void transactions() throws Exception {
        create("transactions", 2, "segment.bytes=500");
        try (KafkaProducer<String, String> producer = producer("transactional.id=writer")) {
            producer.initTransactions();
            for (int round = 0; round < 4; round++) {
                producer.beginTransaction();
                for (int number = 0; number < 6; number++) producer.send(record("transactions", number % 2, round * 6 + number));
                producer.flush();
                OffsetAndMetadata offset = new OffsetAndMetadata(10 + round);
                producer.sendOffsetsToTransaction(Collections.singletonMap(new TopicPartition("events", 0), offset), "transactional");
                if (round % 2 == 0) producer.commitTransaction();
                else producer.abortTransaction();
            }
        }
        // The coordinator answers a successor only after it has written the last markers.
        try (KafkaProducer<String, String> producer = producer("transactional.id=writer")) {
            producer.initTransactions();
        }
    }

    public void zstd() throws Exception {
        write("events", 1, 24, "zstd");
    }

    public void afterUpgrade() throws Exception {
        write("upgraded", 0, 36, "gzip", "none", "lz4");
        commit("readers", true, "upgraded", 50);
    }

    public void afterMigration() throws Exception {
        create("later", 1);
        write("later", 0, 0, "none");
        write("events", 1, 36, "none");
        commit("readers", true, "later", 4);
    }
}
