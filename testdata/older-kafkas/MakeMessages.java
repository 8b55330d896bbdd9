import java.util.*;
import kafka.admin.AdminUtils;
import kafka.admin.RackAwareMode;
import kafka.utils.ZkUtils;

/** The steps for Kafka 0.10.2, which has message formats 0 and 1, and no admin client. Arguments: STEP,… BOOTSTRAP ZOOKEEPER. */
public class MakeMessages extends Make {
    final ZkUtils zookeeper;

    MakeMessages(String bootstrap, String zookeeper) {
        super(bootstrap);
        this.zookeeper = ZkUtils.apply(zookeeper, 30_000, 30_000, false);
    }

    public static void main(String[] args) throws Exception {
        new MakeMessages(args[1], args[2]).run(args[0]);
    }

    @Override
    void createTopic(String topic, int partitions, Map<String, String> settings) {
        Properties properties = new Properties();
        properties.putAll(settings);
        AdminUtils.createTopic(zookeeper, topic, partitions, 1, properties, RackAwareMode.Disabled$.MODULE$);
    }

    public void timeless() throws Exception {
        create("timeless", 1, "message.format.version=0.9.0");
        write("timeless", 0, 0, "none", "gzip", "snappy", "lz4");
    }

    public void beforeUpgrade() throws Exception {
        create("upgraded", 1, "segment.bytes=1500");
        write("upgraded", 0, 0, "none", "gzip", "snappy");
        commit("early", true, "upgraded", 15);
        commit("readers", true, "upgraded", 7);
    }
}
