// Java's share consumer, its Admin and its encoding of requests: a line of JSON in, a line of JSON out. See queues.py.
//
//     ShareClient BOOTSTRAP

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.*;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.serialization.StringDeserializer;

public class ShareClient {
    static final ObjectMapper JSON = new ObjectMapper();
    static final Duration PATIENCE = Duration.ofSeconds(30);
    static final Map<String, Member> members = new HashMap<>();
    static final Map<String, Socket> connections = new HashMap<>();
    static String bootstrap;
    static Admin admin;

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = lines.readLine()) != null; ) {
            Object answer;
            try {
                answer = answer(JSON.readTree(line));
            } catch (Exception error) {
                answer = Map.of("error", error + (error.getCause() == null ? "" : ": " + error.getCause()));
            }
            System.out.println(JSON.writeValueAsString(answer));
            System.out.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    static Object answer(JsonNode request) throws Exception {
        String name = request.path("name").asText();
        switch (request.get("op").asText()) {
            case "subscribe" -> members.put(name, new Member(request));
            case "poll" -> { return members.get(name).poll(request.get("timeout").asInt()); }
            case "acknowledge" -> members.get(name).acknowledge(request.get("verdicts"));
            case "commit" -> { return members.get(name).commit(request.get("waits").asBoolean()); }
            case "quit" -> members.remove(name).consumer.close(PATIENCE);
            case "create" -> { return create(name, request.get("partitions").asInt(), texts(request.get("configs"))); }
            case "configure" -> configure(name, texts(request.get("configs")));
            case "offsets" -> { return offsets(name); }
            case "ask" -> { return ask(name, request); }
            case "disconnect" -> connections.remove(name).close();
            default -> throw new IllegalArgumentException(request.get("op").asText());
        }
        return Map.of();
    }

    static final class Member {
        final KafkaShareConsumer<String, String> consumer;
        final List<ConsumerRecord<String, String>> held = new ArrayList<>();

        Member(JsonNode request) {
            Map<String, Object> configs = Map.of(
                "bootstrap.servers", bootstrap, "group.id", request.get("group").asText(), "client.id", request.get("name").asText(),
                "fetch.max.wait.ms", 100, "max.poll.records", request.get("count").asInt(),
                "share.acknowledgement.mode", request.get("explicit").asBoolean() ? "explicit" : "implicit",
                "share.acquire.mode", request.get("strict").asBoolean() ? "record_limit" : "batch_optimized");
            consumer = new KafkaShareConsumer<>(configs, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(request.get("topic").asText()));
        }

        Object poll(int ms) {
            held.clear();
            consumer.poll(Duration.ofMillis(ms)).forEach(held::add);
            return Map.of("records", held.stream().map(r -> List.of(r.partition(), r.offset(), r.deliveryCount().get(), r.value())).toList());
        }

        void acknowledge(JsonNode verdicts) {
            for (int at = 0; at < verdicts.size(); at++) {
                consumer.acknowledge(held.get(at), AcknowledgeType.forId((byte) verdicts.get(at).asInt()));
            }
        }

        Object commit(boolean waits) {
            Map<Integer, String> outcomes = new HashMap<>();
            if (waits) consumer.commitSync(PATIENCE).forEach((of, error) -> outcomes.put(of.partition(), error.map(Object::toString).orElse("")));
            else consumer.commitAsync();
            return Map.of("outcomes", outcomes);
        }
    }

    static Admin admin() {
        if (admin == null) admin = Admin.create(Map.of("bootstrap.servers", bootstrap, "retry.backoff.ms", 20));
        return admin;
    }

    /// Returns when every partition is led.
    static Object create(String topic, int partitions, Map<String, String> configs) throws Exception {
        var id = admin().createTopics(List.of(new NewTopic(topic, partitions, (short) 1).configs(configs))).topicId(topic).get();
        while (!admin().listTopics().names().get().contains(topic)) Thread.sleep(10);
        Map<TopicPartition, OffsetSpec> ends = new HashMap<>();
        for (int partition = 0; partition < partitions; partition++) ends.put(new TopicPartition(topic, partition), OffsetSpec.latest());
        admin().listOffsets(ends).all().get();
        return Map.of("id", id.toString());
    }

    static void configure(String group, Map<String, String> configs) throws Exception {
        List<AlterConfigOp> changes = new ArrayList<>();
        configs.forEach((key, value) -> changes.add(new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)));
        admin().incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), changes)).all().get();
    }

    /// Partition, start offset and lag, where the group has begun.
    static Object offsets(String group) throws Exception {
        List<Object> rows = new ArrayList<>();
        admin().listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())).all().get().get(group).forEach((of, found) -> {
            if (found != null) rows.add(List.of(of.partition(), found.startOffset(), found.lag().orElse(-1L)));
        });
        return Map.of("offsets", rows);
    }

    /// Sends any request over the connection of this name. Outermost fields that the body leaves out have their defaults.
    static Object ask(String name, JsonNode request) throws Exception {
        ApiKeys api = ApiKeys.valueOf(request.get("api").asText());
        short version = (short) request.get("version").asInt();
        ApiMessage empty = api.messageType.newRequest();
        JsonNode body = asJson(empty, version).setAll((ObjectNode) request.get("body"));
        var message = (ApiMessage) converter(empty).getMethod("read", JsonNode.class, short.class).invoke(null, body, version);
        var header = new RequestHeader(api, version, "asking", 1);
        ByteBuffer bytes = RequestUtils.serialize(header.data(), header.headerVersion(), message, version);
        if (!connections.containsKey(name)) connections.put(name, new Socket(bootstrap.split(":")[0], Integer.parseInt(bootstrap.split(":")[1])));
        Socket socket = connections.get(name);
        socket.setSoTimeout((int) PATIENCE.toMillis());
        socket.getOutputStream().write(ByteBuffer.allocate(4 + bytes.remaining()).putInt(bytes.remaining()).put(bytes).array());
        var in = new DataInputStream(socket.getInputStream());
        return asJson(AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), header).data(), version);
    }

    static Class<?> converter(ApiMessage message) throws Exception {
        return Class.forName(message.getClass().getName() + "JsonConverter");
    }

    static ObjectNode asJson(ApiMessage message, short version) throws Exception {
        var write = converter(message).getMethod("write", message.getClass(), short.class, boolean.class);
        return (ObjectNode) write.invoke(null, message, version, false);
    }

    static Map<String, String> texts(JsonNode object) {
        Map<String, String> texts = new HashMap<>();
        object.properties().forEach(entry -> texts.put(entry.getKey(), entry.getValue().asText()));
        return texts;
    }
}
