// Kafka's TLS as a client and as a server, and keytool, in one JVM: one JSON request a line, one JSON answer a line.
// The contexts come from DefaultSslEngineFactory, which Kafka's brokers and clients use, with Kafka's ssl.* settings.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.net.InetAddress;
import java.util.*;
import javax.net.ssl.*;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

public class TlsPeer {
    static final ObjectMapper JSON = new ObjectMapper();
    static final byte[] API_VERSIONS = {0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, -1, -1};
    static final int WAIT_MS = 60_000;

    static SSLServerSocket listening;
    static Thread accepting;
    static volatile boolean hasHandshake;

    public static void main(String[] ignored) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err);
        BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = requests.readLine()) != null; ) {
            Map<String, Object> answer;
            try {
                answer = run(JSON.readTree(line));
            } catch (Exception failure) {
                answer = Map.of("refused", failure + ", caused by " + failure.getCause());
            }
            answers.println(JSON.writeValueAsString(answer));
        }
    }

    static Map<String, Object> run(JsonNode request) throws Exception {
        switch (request.get("op").asText()) {
            case "keytool" -> {
                Object arguments = JSON.convertValue(request.get("args"), String[].class);
                Class.forName("sun.security.tools.keytool.Main").getMethod("main", String[].class).invoke(null, arguments);
            }
            case "connect" -> connect(request);
            case "listen" -> {
                return Map.of("port", listen(request));
            }
            default -> {
                listening.close();
                accepting.join();
                return Map.of("handshake", hasHandshake);
            }
        }
        return Map.of();
    }

    static SSLContext context(JsonNode request) throws IOException {
        Map<?, ?> settings = JSON.convertValue(request.get("settings"), Map.class);
        try (DefaultSslEngineFactory factory = new DefaultSslEngineFactory()) {
            factory.configure(new AbstractConfig(new ConfigDef().withClientSslSupport(), settings, false).values());
            return factory.sslContext();
        }
    }

    /// In TLS 1.3 a client learns that its certificate is refused only when it reads.
    static void connect(JsonNode request) throws IOException {
        try (SSLSocket socket = (SSLSocket) context(request).getSocketFactory().createSocket("localhost", request.get("port").asInt())) {
            SSLParameters parameters = socket.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("https");
            parameters.setProtocols(new String[] {request.get("version").asText()});
            socket.setSSLParameters(parameters);
            socket.setSoTimeout(WAIT_MS);
            socket.setTcpNoDelay(true);
            socket.getOutputStream().write(API_VERSIONS);
            new DataInputStream(socket.getInputStream()).readInt();
        }
    }

    /// Requires a client certificate, and answers the first request with an empty frame.
    static int listen(JsonNode request) throws IOException {
        listening = (SSLServerSocket) context(request).getServerSocketFactory().createServerSocket(0, 8, InetAddress.getByName("127.0.0.1"));
        listening.setNeedClientAuth(true);
        listening.setEnabledProtocols(new String[] {request.get("version").asText()});
        hasHandshake = false;
        accepting = new Thread(() -> {
            while (!listening.isClosed()) {
                try (SSLSocket socket = (SSLSocket) listening.accept()) {
                    socket.setSoTimeout(WAIT_MS);
                    socket.setTcpNoDelay(true);
                    socket.startHandshake();
                    hasHandshake = true;
                    socket.getInputStream().read(new byte[1024]);
                    socket.getOutputStream().write(new byte[4]);
                } catch (IOException refused) {
                    // The outcome is hasHandshake.
                }
            }
        });
        accepting.start();
        return listening.getLocalPort();
    }
}
