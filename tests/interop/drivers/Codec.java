// Translates between Kafka's frames and JSON with Kafka's own classes. Answers each line of JSON with a line of JSON.
// Frames are in base64, without their length. A body has the fields of Kafka's message definitions.
//
//     {"op": "apis"}                                                    the name of each API key
//     {"op": "read request", "request": FRAME}
//     {"op": "write request", "api": NAME, "version": N, "body": BODY}
//     {"op": "read response", "request": FRAME, "response": FRAME}
//     {"op": "write response", "request": FRAME, "body": BODY}
//     {"op": "refuse", "request": FRAME, "error": NAME}                 the response of a broker that fails with this error
//     {"op": "errors"}                                                  the code of each error
//     {"op": "batch", "records": [[KEY, VALUE], …], "producer": [ID, EPOCH]}    with a producer, it is transactional

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.FetchResponseData;
import org.apache.kafka.common.message.ShareFetchResponseData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.internal.BaseRecords;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;
import org.apache.kafka.common.requests.ResponseHeader;

public class Codec {
    private static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] args) throws IOException {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            ObjectNode answer = JSON.createObjectNode();
            try {
                answer.set("result", JSON.valueToTree(run(JSON.readTree(line))));
            } catch (ReflectiveOperationException | RuntimeException error) {
                answer.put("error", String.valueOf(error.getCause() == null ? error : error.getCause()));
            }
            System.out.println(JSON.writeValueAsString(answer));
        }
    }

    private static Object run(JsonNode call) throws IOException, ReflectiveOperationException {
        String op = call.get("op").asText();
        return switch (op) {
            case "apis" -> apis();
            case "errors" -> errors();
            case "batch" -> batch(call.get("records"), call.path("producer"));
            case "write request" -> writeRequest(call.get("api").asText(), call.get("version").shortValue(), call.get("body"));
            default -> runOnRequest(op, call);
        };
    }

    private static Object runOnRequest(String op, JsonNode call) throws IOException, ReflectiveOperationException {
        ByteBuffer frame = ByteBuffer.wrap(call.get("request").binaryValue());
        RequestHeader header = RequestHeader.parse(frame);
        ApiKeys api = header.apiKey();
        short version = header.apiVersion();
        return switch (op) {
            case "read request" -> toJson(parse(header, frame).data(), version);
            case "read response" -> {
                ByteBuffer response = ByteBuffer.wrap(call.get("response").binaryValue());
                ApiMessage message = AbstractResponse.parseResponse(response, header).data();
                yield withRecords(toJson(message, version), message);
            }
            case "write response" -> writeResponse(header, fromJson(api.messageType.newResponse(), call.get("body"), version));
            case "refuse" -> {
                Errors error = Errors.valueOf(call.get("error").asText());
                yield writeResponse(header, parse(header, frame).getErrorResponse(error.exception()).data());
            }
            default -> throw new IllegalArgumentException("no such op: " + op);
        };
    }

    private static ObjectNode apis() {
        ObjectNode names = JSON.createObjectNode();
        for (ApiKeys api : ApiKeys.values()) {
            names.put(String.valueOf(api.id), api.name);
        }
        return names;
    }

    private static ObjectNode errors() {
        ObjectNode codes = JSON.createObjectNode();
        for (Errors error : Errors.values()) {
            codes.put(error.name(), error.code());
        }
        return codes;
    }

    private static byte[] batch(JsonNode pairs, JsonNode producer) {
        List<SimpleRecord> list = new ArrayList<>();
        for (JsonNode pair : pairs) {
            byte[] key = pair.get(0).asText().getBytes(StandardCharsets.UTF_8);
            byte[] value = pair.get(1).asText().getBytes(StandardCharsets.UTF_8);
            list.add(new SimpleRecord(System.currentTimeMillis(), key, value));
        }
        SimpleRecord[] records = list.toArray(new SimpleRecord[0]);
        if (!producer.isArray()) {
            return bytes(MemoryRecords.withRecords(Compression.NONE, records).buffer());
        }
        long id = producer.get(0).longValue();
        short epoch = producer.get(1).shortValue();
        return bytes(MemoryRecords.withTransactionalRecords(Compression.NONE, id, epoch, 0, records).buffer());
    }

    private static AbstractRequest parse(RequestHeader header, ByteBuffer body) {
        return AbstractRequest.parseRequest(header.apiKey(), header.apiVersion(), new ByteBufferAccessor(body)).request;
    }

    private static byte[] writeRequest(String name, short version, JsonNode body) throws ReflectiveOperationException {
        for (ApiKeys api : ApiKeys.values()) {
            if (api.name.equals(name)) {
                RequestHeader header = new RequestHeader(api, version, "witness", 1);
                ApiMessage request = fromJson(api.messageType.newRequest(), body, version);
                return bytes(RequestUtils.serialize(header.data(), header.headerVersion(), request, version));
            }
        }
        throw new IllegalArgumentException("no such API: " + name);
    }

    private static byte[] writeResponse(RequestHeader request, ApiMessage response) {
        ResponseHeader header = request.toResponseHeader();
        return bytes(RequestUtils.serialize(header.data(), header.headerVersion(), response, request.apiVersion()));
    }

    private static JsonNode toJson(ApiMessage message, short version) throws ReflectiveOperationException {
        return (JsonNode) converter(message).getMethod("write", message.getClass(), short.class).invoke(null, message, version);
    }

    /** Kafka's converters read records, but write them as no bytes. */
    private static JsonNode withRecords(JsonNode body, ApiMessage response) {
        List<BaseRecords> records = new ArrayList<>();
        if (response instanceof FetchResponseData fetch) {
            fetch.responses().forEach(topic -> topic.partitions().forEach(partition -> records.add(partition.records())));
        } else if (response instanceof ShareFetchResponseData fetch) {
            fetch.responses().forEach(topic -> topic.partitions().forEach(partition -> records.add(partition.records())));
        }
        List<JsonNode> partitions = body.findParents("records");
        for (int index = 0; index < records.size(); index++) {
            if (records.get(index) instanceof MemoryRecords filled) {
                ((ObjectNode) partitions.get(index)).put("records", bytes(filled.buffer()));
            }
        }
        return body;
    }

    private static ApiMessage fromJson(ApiMessage kind, JsonNode body, short version) throws ReflectiveOperationException {
        return (ApiMessage) converter(kind).getMethod("read", JsonNode.class, short.class).invoke(null, body, version);
    }

    private static Class<?> converter(ApiMessage message) throws ClassNotFoundException {
        return Class.forName(message.getClass().getName() + "JsonConverter");
    }

    private static byte[] bytes(ByteBuffer buffer) {
        byte[] bytes = new byte[buffer.remaining()];
        buffer.get(bytes);
        return bytes;
    }
}
