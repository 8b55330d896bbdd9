// Updates the file of messages that Kafka has encoded, with random values, in every version:
//
//     tests/interop/peers/kafka java tests/interop/drivers/Golden.java testdata/golden/messages.tsv [NAME…]
//
// A vector stays if Kafka reads and writes it byte for byte, so that a new release changes few lines. Missing ones are added.
// NAME, as in the first column, is a message that got a tagged field without a new version: it gets further vectors.

import java.io.File;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.ObjectSerializationCache;
import org.apache.kafka.common.record.internal.BaseRecords;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;
import org.apache.kafka.common.utils.internals.AppInfoParser;

public class Golden {
    private static final long SEED = 44;
    private static final String HEADER = "# Messages and log records as Apache Kafka %s itself encodes them, with random values: "
        + "name, API key (or record type), version, body in hex (no header), the same as JSON by Kafka's converter "
        + "(bytes in base64; record batches print as empty).";
    private static final Pattern CONVERTER =
        Pattern.compile("((?:.*/generated|org/apache/kafka/common/(?:message|metadata))/\\w+)JsonConverter\\.class");
    /** The vectors of each version. */
    private static final List<Values> VECTORS = List.of(Values.DEFAULT, Values.SMALL, Values.LARGE, Values.SMALL);

    private enum Values { DEFAULT, SMALL, LARGE }

    private static Object create(Class<?> type) throws Exception {
        return type.getConstructor().newInstance();
    }

    /** One version of a message. */
    private record Format(Class<?> type, short version) {
        List<String> vectors(List<String> oldLines, boolean hasNewField) throws Exception {
            List<String> lines = new ArrayList<>();
            String start = firstColumns();
            for (String line : oldLines) {
                if (line.startsWith(start)) reencode(line.split("\t")[3]).ifPresent(lines::add);
            }
            // Each version has its own seed, so that its vectors do not depend on other messages.
            Random seeds = new Random(SEED ^ (type.getSimpleName() + version).hashCode());
            for (int index = hasNewField ? 0 : lines.size(); index < VECTORS.size(); index++) {
                String line = generate(VECTORS.get(index), seeds.nextLong());
                if (!hasNewField || !lines.contains(line)) lines.add(line);
            }
            return lines;
        }

        private String firstColumns() throws Exception {
            int key = create(type) instanceof ApiMessage message ? message.apiKey() : -1;
            return type.getSimpleName() + "\t" + key + "\t" + version + "\t";
        }

        private String encode(Message message) {
            ObjectSerializationCache cache = new ObjectSerializationCache();
            ByteBuffer body = ByteBuffer.allocate(message.size(cache, version));
            message.write(new ByteBufferAccessor(body), cache, version);
            return HexFormat.of().formatHex(body.array());
        }

        private String line(Message message) throws Exception {
            Method toJson = Class.forName(type.getName() + "JsonConverter").getMethod("write", type, short.class);
            return firstColumns() + encode(message) + "\t" + toJson.invoke(null, message, version);
        }

        /** The line for a body, unless Kafka rejects the body or writes it differently. */
        private Optional<String> reencode(String hex) throws Exception {
            Message message = (Message) create(type);
            try {
                message.read(new ByteBufferAccessor(ByteBuffer.wrap(HexFormat.of().parseHex(hex))), version);
            } catch (RuntimeException rejected) {
                return Optional.empty();
            }
            return encode(message).equals(hex) ? Optional.of(line(message)) : Optional.empty();
        }

        private String generate(Values values, long seed) throws Exception {
            Restrictions restrictions = new Restrictions();
            while (true) {
                Filler filler = new Filler(new Random(seed), values == Values.LARGE, restrictions);
                Object message = values == Values.DEFAULT ? create(type) : filler.struct(type, 0);
                try {
                    // Read back, so that the JSON has only what the bytes have.
                    return reencode(encode((Message) message)).orElseThrow();
                } catch (UnsupportedVersionException | NullPointerException error) {
                    if (!restrictions.add(error)) throw new IllegalStateException("cannot write " + this, error);
                }
            }
        }
    }

    /** What a version does not allow. Kafka's classes have the fields of all versions, so this comes from their errors. */
    private static class Restrictions {
        private static final Pattern FIELD = Pattern.compile("non-default (\\w+) at version");
        private static final Pattern STRUCT = Pattern.compile("Can't (?:write|size) version \\d+ of (\\w+)");
        private static final Pattern NULL_FIELD = Pattern.compile("\"[^\"]*\\.(\\w+)\"");

        final Set<String> absentFields = new HashSet<>();
        final Set<String> absentStructs = new HashSet<>();
        final Set<String> requiredFields = new HashSet<>();
        /** False after an error about a null that names no field. */
        boolean allowsNulls = true;

        /** Returns whether the error shows a new restriction. */
        boolean add(RuntimeException error) {
            String text = String.valueOf(error.getMessage());
            if (error instanceof UnsupportedVersionException) {
                Matcher field = FIELD.matcher(text);
                if (field.find()) return absentFields.add(field.group(1));
                Matcher struct = STRUCT.matcher(text);
                return struct.find() && absentStructs.add(struct.group(1));
            }
            Matcher field = NULL_FIELD.matcher(text);
            if (field.find()) return requiredFields.add(field.group(1));
            boolean isNew = allowsNulls;
            allowsNulls = false;
            return isNew;
        }
    }

    /** Makes random values for the types of Kafka's fields. */
    private record Filler(Random random, boolean isLarge, Restrictions restrictions) {
        private static final Set<String> INTERNAL_FIELDS = Set.of("_unknownTaggedFields", "next", "prev");

        Object struct(Class<?> type, int depth) throws Exception {
            Object struct = create(type);
            for (Field field : type.getDeclaredFields()) {
                String name = field.getName();
                if (Modifier.isStatic(field.getModifiers()) || INTERNAL_FIELDS.contains(name)) continue;
                field.setAccessible(true);
                Object value = value(field.getGenericType(), name, depth);
                if (restrictions.absentFields.contains(name)) continue;
                if (value != null) {
                    field.set(struct, value);
                } else if (restrictions.requiredFields.contains(name)) {
                    if (field.get(struct) == null) field.set(struct, empty(field.getGenericType()));
                } else if (field.get(struct) != null && random.nextInt(4) == 0) {
                    field.set(struct, null);
                }
            }
            return struct;
        }

        private Object value(Type type, String name, int depth) throws Exception {
            if (type == boolean.class || type == Boolean.class) return random.nextBoolean();
            if (type == byte.class || type == Byte.class) return (byte) random.nextInt(isLarge ? 256 : 3);
            if (type == short.class || type == Short.class) return (short) random.nextInt(isLarge ? 65_536 : 40);
            // A port may be a uint16, which Kafka holds in an int.
            if (type == int.class && name.equals("port")) return random.nextInt(65_536);
            if (type == int.class || type == Integer.class) return isLarge ? random.nextInt() : random.nextInt(1_000);
            if (type == long.class || type == Long.class) return isLarge ? random.nextLong() : random.nextInt(100_000);
            if (type == double.class) return random.nextDouble() * 1e6;
            if (type == Uuid.class) return new Uuid(random.nextLong(), random.nextLong());

            if (random.nextInt(6) == 0 && restrictions.allowsNulls) return null;
            if (type == String.class) return string();
            if (type == byte[].class) return bytes(isLarge ? 300 : 8);
            if (type == ByteBuffer.class) return ByteBuffer.wrap(bytes(20));
            if (type == BaseRecords.class) return records();
            if (type instanceof ParameterizedType list) return list(list.getActualTypeArguments()[0], name, depth);
            Class<?> generated = (Class<?>) type;
            if (Collection.class.isAssignableFrom(generated)) return collection(generated, depth);
            if (!Message.class.isAssignableFrom(generated)) throw new IllegalStateException("no value for " + type);
            return restrictions.absentStructs.contains(generated.getSimpleName()) ? null : struct(generated, depth + 1);
        }

        private String string() {
            if (random.nextInt(5) == 0) return "";
            return "s-" + "äß漢x".charAt(random.nextInt(4)) + (isLarge ? "y".repeat(random.nextInt(300)) : random.nextInt(99));
        }

        private byte[] bytes(int lengthBound) {
            byte[] bytes = new byte[random.nextInt(lengthBound)];
            random.nextBytes(bytes);
            return bytes;
        }

        private MemoryRecords records() {
            byte[] value = ("v" + random.nextInt(99)).getBytes();
            return MemoryRecords.withRecords(Compression.NONE, new SimpleRecord(1_600_000_000_000L, "k".getBytes(), value));
        }

        private List<Object> list(Type elementType, String name, int depth) throws Exception {
            List<Object> list = new ArrayList<>();
            for (int left = random.nextInt(depth > 2 ? 2 : 4); left > 0; left--) {
                Object element = value(elementType, name, depth + 1);
                list.add(element == null ? empty(elementType) : element);
            }
            return list;
        }

        /** An array of structs with keys, such as a TopicCollection of Topic. */
        @SuppressWarnings("unchecked")
        private Collection<Object> collection(Class<?> type, int depth) throws Exception {
            Collection<Object> collection = (Collection<Object>) create(type);
            Class<?> elementType = Class.forName(type.getName().replaceAll("Collection$", ""));
            for (int left = random.nextInt(4); left > 0; left--) collection.add(struct(elementType, depth + 1));
            return collection;
        }

        private static Object empty(Type type) throws Exception {
            if (type == byte[].class) return new byte[0];
            if (type == ByteBuffer.class) return ByteBuffer.allocate(0);
            if (type == BaseRecords.class) return MemoryRecords.EMPTY;
            if (type instanceof ParameterizedType) return new ArrayList<>();
            return create((Class<?>) type);
        }
    }

    /** The generated classes in Kafka's jars, each of which has a JSON converter. */
    private static List<Class<?>> messageTypes() throws Exception {
        List<Class<?>> types = new ArrayList<>();
        for (String path : System.getProperty("java.class.path").split(File.pathSeparator)) {
            if (!new File(path).getName().startsWith("kafka")) continue;
            try (JarFile jar = new JarFile(path)) {
                for (JarEntry entry : Collections.list(jar.entries())) {
                    Matcher converter = CONVERTER.matcher(entry.getName());
                    if (converter.matches()) types.add(Class.forName(converter.group(1).replace('/', '.')));
                }
            }
        }
        types.sort(Comparator.<Class<?>, String>comparing(Class::getPackageName).thenComparing(Class::getName));
        return types;
    }

    public static void main(String[] args) throws Exception {
        if (args.length == 0) throw new IllegalArgumentException("usage: Golden FILE [NAME...]");
        Path file = Path.of(args[0]);
        Set<String> names = new HashSet<>(List.of(args).subList(1, args.length));
        List<String> oldLines = Files.readAllLines(file);
        List<String> lines = new ArrayList<>(List.of(HEADER.formatted(AppInfoParser.getVersion())));
        for (Class<?> type : messageTypes()) {
            Message message = (Message) create(type);
            boolean hasNewField = names.remove(type.getSimpleName());
            for (short version = message.lowestSupportedVersion(); version <= message.highestSupportedVersion(); version++) {
                lines.addAll(new Format(type, version).vectors(oldLines, hasNewField));
            }
        }
        if (!names.isEmpty()) throw new IllegalArgumentException("Kafka has no such messages: " + names);
        Files.write(file, lines);
    }
}
