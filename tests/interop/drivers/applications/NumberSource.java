// A source connector with exactly-once support: each of two tasks writes the numbers 0 to `count` - 1 into `topic`, once.
// Its keys are the names of the tasks.
//
// With `transaction.boundary=connector` a transaction is `span` numbers, and each third one is aborted: readers of committed
// records never see its numbers.

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigDef.Importance;
import org.apache.kafka.common.config.ConfigDef.Type;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.ConnectorTransactionBoundaries;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

public class NumberSource extends SourceConnector {
    private static final int BATCH = 10;
    private static final int PAUSE_MS = 25;
    private Map<String, String> settings;

    @Override public void start(Map<String, String> given) { settings = given; }
    @Override public void stop() { }
    @Override public String version() { return "1"; }
    @Override public Class<? extends Task> taskClass() { return Numbers.class; }

    @Override public ConfigDef config() {
        return new ConfigDef()
            .define("topic", Type.STRING, Importance.HIGH, "where to write")
            .define("count", Type.INT, Importance.HIGH, "numbers of each task")
            .define("span", Type.INT, Importance.HIGH, "numbers in a transaction that the connector bounds");
    }

    @Override public List<Map<String, String>> taskConfigs(int ignored) {
        List<Map<String, String>> tasks = new ArrayList<>();
        for (String name : List.of("first", "second")) {
            Map<String, String> task = new java.util.HashMap<>(settings);
            task.put("name", name);
            tasks.add(task);
        }
        return tasks;
    }

    @Override public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> ignored) {
        return ExactlyOnceSupport.SUPPORTED;
    }

    @Override public ConnectorTransactionBoundaries canDefineTransactionBoundaries(Map<String, String> ignored) {
        return ConnectorTransactionBoundaries.SUPPORTED;
    }

    public static class Numbers extends SourceTask {
        private String name, topic;
        private int count, span, next;

        @Override public String version() { return "1"; }
        @Override public void stop() { }

        @Override public void start(Map<String, String> settings) {
            name = settings.get("name");
            topic = settings.get("topic");
            count = Integer.parseInt(settings.get("count"));
            span = Integer.parseInt(settings.get("span"));
            Map<String, Object> last = context.offsetStorageReader().offset(Map.of("task", name));
            next = last == null ? 0 : ((Number) last.get("next")).intValue();
        }

        @Override public List<SourceRecord> poll() throws InterruptedException {
            if (next == count) {
                // Connect asks again and again: a source that has nothing new holds it up for a moment.
                Thread.sleep(100);
                return null;
            }
            // The Java producer can send EndTxn before the records of a transaction that directly follows another, because its
            // sender thread checks for unsent batches without a lock. Connect does not flush, so its task then fails.
            if (context.transactionContext() == null || next % span == 0) Thread.sleep(PAUSE_MS);
            List<SourceRecord> batch = new ArrayList<>();
            for (int end = next + BATCH; next < end; next++) {
                batch.add(new SourceRecord(Map.of("task", name), Map.of("next", next + 1), topic,
                    Schema.STRING_SCHEMA, name, Schema.STRING_SCHEMA, String.valueOf(next)));
            }
            // There is no such context where Connect bounds the transactions.
            if (context.transactionContext() != null && next % span == 0) {
                if (next / span % 3 == 0) context.transactionContext().abortTransaction();
                else context.transactionContext().commitTransaction();
            }
            return batch;
        }
    }
}
