import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.Message;
import com.google.protobuf.util.JsonFormat;
import io.apicurio.registry.rest.client.models.RuleViolationProblemDetails;
import io.apicurio.registry.serde.avro.AvroKafkaDeserializer;
import io.apicurio.registry.serde.avro.AvroKafkaSerializer;
import io.apicurio.registry.serde.config.SerdeConfig;
import io.apicurio.registry.serde.jsonschema.JsonSchemaKafkaDeserializer;
import io.apicurio.registry.serde.jsonschema.JsonSchemaKafkaSerializer;
import io.apicurio.registry.serde.protobuf.ProtobufKafkaDeserializer;
import io.apicurio.registry.serde.protobuf.ProtobufKafkaSerializer;
import io.apicurio.registry.serde.protobuf.ProtobufSchemaParser;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serializer;

/**
 * Apicurio's serializers and deserializers, behind the protocol of clients.py. They speak Apicurio's own API.
 *
 * <p>ApicurioClient URL FOLDER; the folder is on the class path, where the serializer of JSON looks for its schema.
 */
record ApicurioClient(String url, Path folder) {
  private static final ObjectMapper JSON = new ObjectMapper();

  public static void main(String[] args) throws Exception {
    ApicurioClient client = new ApicurioClient(args[0], Path.of(args[1]));
    PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      out.println(client.answer(JSON.readTree(line)));
    }
    // The threads of its HTTP client would run on.
    System.exit(0);
  }

  private ObjectNode answer(JsonNode request) {
    ObjectNode answer = JSON.createObjectNode();
    try {
      boolean isEncoding = request.get("op").asText().equals("encode");
      return isEncoding ? answer.set("records", encode(request)) : answer.set("values", decode(request));
    } catch (Exception error) {
      StringBuilder said = new StringBuilder();
      for (Throwable cause = error; cause != null; cause = cause.getCause()) {
        said.append(cause instanceof RuleViolationProblemDetails problem ? problem.getDetail() : cause).append("; ");
      }
      return answer.put("error", said.toString());
    }
  }

  /** Records of Protobuf name their message as Confluent's do, unless the request says `by_name`, which is Apicurio's default. */
  private Map<String, Object> config(JsonNode request) {
    boolean isByName = request.has("by_name");
    return new HashMap<>(Map.of(SerdeConfig.REGISTRY_URL, url + "/apis/registry/v3", SerdeConfig.RETRY_COUNT, 0,
        SerdeConfig.SEND_TYPE_REF, isByName, SerdeConfig.SEND_INDEXES, !isByName,
        SerdeConfig.READ_TYPE_REF, isByName, SerdeConfig.READ_INDEXES, !isByName));
  }

  private ArrayNode encode(JsonNode request) throws Exception {
    ArrayNode records = JSON.createArrayNode();
    for (JsonNode value : request.get("values")) {
      byte[] bytes = serialize(request, value, SerdeConfig.AUTO_REGISTER_ARTIFACT);
      // A serializer that may not register finds the same schema: as the latest one, and by its text.
      for (String setting : new String[] {SerdeConfig.FIND_LATEST_ARTIFACT, SerdeConfig.CANONICALIZE}) {
        if (!Arrays.equals(bytes, serialize(request, value, setting))) {
          throw new IllegalStateException("other bytes with " + setting);
        }
      }
      records.addObject().put("value", bytes).putArray("headers");
    }
    return records;
  }

  private byte[] serialize(JsonNode request, JsonNode value, String setting) throws Exception {
    String topic = request.get("topic").asText();
    String text = request.get("schema").asText();
    Map<String, Object> config = config(request);
    config.put(setting, true);
    switch (request.get("language").asText()) {
      case "AVRO":
        Schema schema = new Schema.Parser().parse(text);
        Object record = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, value.toString()));
        return write(new AvroKafkaSerializer<>(), config, topic, record);
      case "PROTOBUF":
        var file = new ProtobufSchemaParser<>().parseSchema(text.getBytes(StandardCharsets.UTF_8), Map.of()).getFileDescriptor();
        var message = DynamicMessage.newBuilder(file.getMessageTypes().get(0));
        JsonFormat.parser().merge(value.toString(), message);
        return write(new ProtobufKafkaSerializer<>(), config, topic, message.build());
      default:
        Files.writeString(folder.resolve("schema.json"), text);
        config.put(SerdeConfig.SCHEMA_LOCATION, "schema.json");
        return write(new JsonSchemaKafkaSerializer<>(), config, topic, value);
    }
  }

  private static <T> byte[] write(Serializer<T> serializer, Map<String, Object> config, String topic, T value) {
    serializer.configure(config, false);
    return serializer.serialize(topic, value);
  }

  private ArrayNode decode(JsonNode request) throws Exception {
    Deserializer<?> deserializer = switch (request.get("language").asText()) {
      case "AVRO" -> new AvroKafkaDeserializer<>();
      case "PROTOBUF" -> new ProtobufKafkaDeserializer<>();
      default -> new JsonSchemaKafkaDeserializer<>();
    };
    deserializer.configure(config(request), false);
    ArrayNode values = JSON.createArrayNode();
    for (JsonNode record : request.get("records")) {
      Object value = deserializer.deserialize(request.get("topic").asText(), record.get("value").binaryValue());
      values.add(JSON.readTree(value instanceof Message message ? JsonFormat.printer().print(message) : value.toString()));
    }
    return values;
  }
}
