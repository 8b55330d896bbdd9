import com.github.dockerjava.api.command.InspectContainerResponse;
import com.github.dockerjava.api.model.ContainerConfig;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Consumer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Prints how Testcontainers' Java module starts each image: a JSON object a line. Arguments: HOST HOSTNAME. No engine is asked. */
public final class Modules {
    private static String host;
    private static String hostname;

    /** What the module writes into the container, taken instead of being sent there. */
    private static Consumer<String[]> copied;

    public static void main(String[] arguments) throws Exception {
        host = arguments[0];
        hostname = arguments[1];
        print("java apache/kafka", new KafkaContainer("apache/kafka:4.99.0") {
            @Override public String getHost() { return host; }
            @Override public Integer getMappedPort(int port) { return port; }
            @Override public void copyFileToContainer(Transferable file, String path) { copy(file, path); }
        }, 9092);
        print("java apache/kafka, another listener", new KafkaContainer("apache/kafka-native:4.0.0") {
            @Override public String getHost() { return host; }
            @Override public Integer getMappedPort(int port) { return port; }
            @Override public void copyFileToContainer(Transferable file, String path) { copy(file, path); }
        }.withListener(hostname + ":19092"), 9092);
        print("java cp-kafka", new ConfluentKafkaContainer("confluentinc/cp-kafka:7.99.0") {
            @Override public String getHost() { return host; }
            @Override public Integer getMappedPort(int port) { return port; }
            @Override public void copyFileToContainer(Transferable file, String path) { copy(file, path); }
        }, 9092);
        print("java cp-kafka, older class, KRaft", older("7.3.0").withKraft(), 9093);
        print("java cp-kafka, older class, ZooKeeper", older("7.99.0"), 9093);
    }

    @SuppressWarnings("deprecation")
    private static org.testcontainers.containers.KafkaContainer older(String tag) {
        String image = "confluentinc/cp-kafka:" + tag;
        return new org.testcontainers.containers.KafkaContainer(DockerImageName.parse(image)) {
            @Override public String getDockerImageName() { return image; }
            @Override public String getHost() { return host; }
            @Override public Integer getMappedPort(int port) { return port; }
            @Override public void copyFileToContainer(Transferable file, String path) { copy(file, path); }
        };
    }

    private static void copy(Transferable file, String path) {
        copied.accept(new String[] {path, new String(file.getBytes())});
    }

    private static void print(String name, GenericContainer<?> container, int port) throws Exception {
        List<String[]> files = new ArrayList<>();
        copied = files::add;
        call(container, "configure");
        InspectContainerResponse response = new InspectContainerResponse();
        set(response, "config", new ContainerConfig().withHostName(hostname));
        call(container, "containerIsStarting", response);
        Object definition = call(container, "getContainerDef");
        StringBuilder json = new StringBuilder("{\"name\":").append(quoted(name));
        json.append(",\"entrypoint\":").append(list((String[]) get(definition, "entrypoint")));
        json.append(",\"command\":").append(list(container.getCommandParts()));
        json.append(",\"environment\":{");
        String comma = "";
        for (Map.Entry<String, String> variable : new TreeMap<>(container.getEnvMap()).entrySet()) {
            json.append(comma).append(quoted(variable.getKey())).append(':').append(quoted(variable.getValue()));
            comma = ",";
        }
        json.append("},\"path\":").append(quoted(files.get(0)[0])).append(",\"script\":").append(quoted(files.get(0)[1]));
        Object wait = call(container, "getWaitStrategy");
        json.append(",\"line\":").append(quoted((String) get(wait, "regEx"))).append(",\"port\":").append(port).append('}');
        System.out.println(json);
    }

    /** Calls a method that is for the module's own classes. */
    private static Object call(Object on, String name, Object... arguments) throws Exception {
        for (Class<?> type = on.getClass(); type != null; type = type.getSuperclass()) {
            for (Method method : type.getDeclaredMethods()) {
                if (method.getName().equals(name) && method.getParameterCount() == arguments.length && !method.isBridge()) {
                    method.setAccessible(true);
                    return method.invoke(on, arguments);
                }
            }
        }
        throw new NoSuchMethodException(name);
    }

    private static Field field(Object of, String name) throws Exception {
        for (Class<?> type = of.getClass(); type != null; type = type.getSuperclass()) {
            for (Field field : type.getDeclaredFields()) {
                if (field.getName().equals(name)) {
                    field.setAccessible(true);
                    return field;
                }
            }
        }
        throw new NoSuchFieldException(name);
    }

    private static Object get(Object from, String name) throws Exception {
        return field(from, name).get(from);
    }

    private static void set(Object in, String name, Object value) throws Exception {
        field(in, name).set(in, value);
    }

    private static String list(String[] words) {
        List<String> quoted = new ArrayList<>();
        for (String word : words == null ? new String[0] : words) quoted.add(quoted(word));
        return "[" + String.join(",", quoted) + "]";
    }

    private static String quoted(String text) {
        return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"").replace("\n", "\\n") + '"';
    }
}
