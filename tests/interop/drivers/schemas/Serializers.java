import com.amazonaws.services.schemaregistry.common.configs.GlueSchemaRegistryConfiguration;
import com.amazonaws.services.schemaregistry.serializers.SerializationDataEncoder;
import com.amazonaws.services.schemaregistry.serializers.avro.AvroSerializer;
import com.amazonaws.services.schemaregistry.serializers.protobuf.ProtobufSerializer;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.DescriptorProtos.FileDescriptorSet;
import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.Message;
import com.google.protobuf.util.JsonFormat;
import io.apicurio.registry.resolver.ParsedSchemaImpl;
import io.apicurio.registry.resolver.SchemaLookupResult;
import io.apicurio.registry.resolver.SchemaResolver;
import io.apicurio.registry.serde.SerdeConfig;
import io.apicurio.registry.serde.avro.AvroKafkaSerializer;
import io.apicurio.registry.serde.protobuf.ProtobufKafkaSerializer;
import java.io.ByteArrayOutputStream;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.Map;
import java.util.UUID;
import org.apache.avro.Schema;
import org.apache.avro.file.DataFileWriter;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.Serializer;

/**
 * Kafka's serializers of numbers, and those of AWS Glue and Apicurio 2. A line of JSON in, a line of JSON out: see harness.py, class
 * Driver. They are given their schema IDs, so no registry and no client of AWS is involved.
 */
class Serializers {
  private static final ObjectMapper JSON = new ObjectMapper();

  public static void main(String[] args) throws Exception {
    for (String line = IO.readln(); line != null; line = IO.readln()) {
      var answer = JSON.createObjectNode();
      try {
        answer.put("hex", HexFormat.of().formatHex(serialize(JSON.readTree(line))));
      } catch (Exception error) {
        answer.put("error", error + "; " + error.getCause());
      }
      IO.println(answer);
    }
  }

  private static byte[] serialize(JsonNode request) throws Exception {
    String writer = request.get("writer").asText();
    return switch (request.get("op").asText()) {
      case "number" -> number(writer, request.get("text").asText());
      case "avro" -> avro(writer, new Schema.Parser().parse(request.get("schema").toString()), request.get("value"));
      default -> protobuf(writer, message(request));
    };
  }

  private static byte[] number(String writer, String text) {
    return switch (writer) {
      case "Short" -> Serdes.Short().serializer().serialize("t", Short.valueOf(text));
      case "Integer" -> Serdes.Integer().serializer().serialize("t", Integer.valueOf(text));
      case "Long" -> Serdes.Long().serializer().serialize("t", Long.valueOf(text));
      case "Float" -> Serdes.Float().serializer().serialize("t", Float.valueOf(text));
      default -> Serdes.Double().serializer().serialize("t", Double.valueOf(text));
    };
  }

  private static byte[] avro(String writer, Schema schema, JsonNode value) throws Exception {
    Object record = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, value.toString()));
    switch (writer) {
      case "apicurio":
        return apicurio(new AvroKafkaSerializer<>(resolver(schema)), record);
      case "container":
        var out = new ByteArrayOutputStream();
        try (var file = new DataFileWriter<>(new GenericDatumWriter<>(schema))) {
          file.create(schema, out).append(record);
        }
        return out.toByteArray();
      default:
        return new SerializationDataEncoder(glue(writer)).write(new AvroSerializer().serialize(record), new UUID(1, 2));
    }
  }

  private static byte[] protobuf(String writer, Message message) throws Exception {
    switch (writer) {
      case "apicurio":
        return apicurio(new ProtobufKafkaSerializer<Message>(resolver(null)), message);
      case "delimited":
        var out = new ByteArrayOutputStream();
        message.writeDelimitedTo(out);
        return out.toByteArray();
      default:
        return new SerializationDataEncoder(glue(writer)).write(new ProtobufSerializer(glue(writer)).serialize(message), new UUID(1, 2));
    }
  }

  /** The request's `message` is a name without the package. */
  private static Message message(JsonNode request) throws Exception {
    var set = FileDescriptorSet.parseFrom(Files.readAllBytes(Path.of(request.get("descriptors").asText())));
    var file = FileDescriptor.buildFrom(set.getFile(0), new FileDescriptor[0]);
    Descriptor type = null;
    for (String name : request.get("message").asText().split("\\.")) {
      type = type == null ? file.findMessageTypeByName(name) : type.findNestedTypeByName(name);
    }
    var builder = DynamicMessage.newBuilder(type);
    JsonFormat.parser().merge(request.get("value").toString(), builder);
    return builder.build();
  }

  private static GlueSchemaRegistryConfiguration glue(String writer) {
    return new GlueSchemaRegistryConfiguration(Map.of("region", "eu-west-1", "compression", writer.equals("glue-zlib") ? "ZLIB" : "NONE"));
  }

  private static <T> byte[] apicurio(Serializer<T> serializer, T value) {
    serializer.configure(Map.of(SerdeConfig.ENABLE_HEADERS, false, SerdeConfig.VALIDATION_ENABLED, false), false);
    return serializer.serialize("t", value);
  }

  /** It finds `schema` for every record. */
  @SuppressWarnings("unchecked")
  private static <S, T> SchemaResolver<S, T> resolver(S schema) {
    var found = SchemaLookupResult.<S>builder().globalId(20).parsedSchema(new ParsedSchemaImpl<S>().setParsedSchema(schema)).build();
    InvocationHandler handler = (_, method, _) -> method.getName().equals("resolveSchema") ? found : null;
    return (SchemaResolver<S, T>) Proxy.newProxyInstance(Serializers.class.getClassLoader(), new Class<?>[] {SchemaResolver.class}, handler);
  }
}
