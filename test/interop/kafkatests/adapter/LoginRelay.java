package kafkatests;

import java.io.ByteArrayOutputStream;
import java.io.Closeable;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.channels.ServerSocketChannel;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Utils;
import scala.jdk.javaapi.CollectionConverters;

/**
 * Replaces a Java principal builder that names the user after the listener, which the authorizer tests use. The relay
 * accepts plaintext connections, logs in to the node with SASL/PLAIN as that user, and then copies bytes. It reads no
 * request of the test, and answers none.
 */
final class LoginRelay {
    private static final String BUILDER = "principal.builder.class";
    private static final String PASSWORD = "relay";

    private interface Job {
        void run() throws IOException;
    }

    private final List<Closeable> sockets = new CopyOnWriteArrayList<>();

    LoginRelay(ServerSocketChannel listener, int target, Supplier<String> user) throws IOException {
        sockets.add(listener);
        listener.configureBlocking(true);
        spawn(() -> {
            while (listener.isOpen()) {
                Socket client = listener.accept().socket();
                sockets.add(client);
                spawn(() -> serve(client, target, user.get()));
            }
        });
    }

    /**
     * Removes a principal builder from the settings, and turns on SASL for the listeners of clients. It returns the
     * user of each such listener. The nodes themselves become User:ANONYMOUS.
     */
    static Map<String, String> replacePrincipalBuilder(KafkaConfig config, Properties properties, boolean withBroker)
        throws ReflectiveOperationException {
        Map<String, String> users = new HashMap<>();
        List<Endpoint> endpoints = CollectionConverters.asJava(config.listeners());
        String shared = removeBuilder(properties, BUILDER, null);
        if (shared != null) {
            require(endpoints.stream().allMatch(endpoint -> endpoint.securityProtocol() == SecurityProtocol.PLAINTEXT));
            String nodes = "User:" + user(shared, config.controllerListenerNames().get(0));
            require(properties.getProperty("super.users", "").equals(nodes));
            properties.put("super.users", nodes + ";User:ANONYMOUS");
        }
        for (Endpoint endpoint : endpoints) {
            String name = endpoint.listener();
            if (!withBroker || config.controllerListenerNames().contains(name)
                || name.equals(config.interBrokerListenerName().value())) {
                continue;
            }
            String builder = removeBuilder(properties, prefix(name) + BUILDER, shared);
            if (builder != null) {
                require(endpoint.securityProtocol() == SecurityProtocol.PLAINTEXT);
                users.put(name, user(builder, name));
                enableSasl(properties, name, users.get(name));
            }
        }
        require(shared == null || !withBroker || !users.isEmpty());
        return users;
    }

    void close() {
        sockets.forEach(socket -> Utils.closeQuietly(socket, "relay"));
    }

    private static void require(boolean replaceable) {
        if (!replaceable) {
            throw new NotApplicable("needs a Java plug-in: " + BUILDER);
        }
    }

    /** Removes a setting that names a custom principal builder. It returns the class name, or else the fallback. */
    private static String removeBuilder(Properties properties, String key, String fallback) {
        String className = properties.getProperty(key, "");
        return className.isEmpty() || className.endsWith(".DefaultKafkaPrincipalBuilder") ? fallback
            : (String) properties.remove(key);
    }

    private static String prefix(String listener) {
        return "listener.name." + listener.toLowerCase(Locale.ROOT) + ".";
    }

    private static String user(String className, String listener) throws ReflectiveOperationException {
        var builder = (KafkaPrincipalBuilder) Class.forName(className).getConstructor().newInstance();
        KafkaPrincipal principal =
            builder.build(new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), listener));
        require(principal.getPrincipalType().equals(KafkaPrincipal.USER_TYPE));
        return principal.getName();
    }

    static void enableSasl(Properties properties, String listener, String... users) {
        String protocols = "listener.security.protocol.map";
        properties.put(protocols,
            properties.getProperty(protocols).replace(listener + ":PLAINTEXT", listener + ":SASL_PLAINTEXT"));
        String prefix = prefix(listener);
        properties.put(prefix + "sasl.enabled.mechanisms", "PLAIN");
        // The relay logs in only once, and a plaintext connection has no session that could expire.
        properties.put(prefix + "plain.connections.max.reauth.ms", "0");
        properties.put(prefix + "plain.sasl.jaas.config",
            Stream.of(users).map(user -> "user_%s=\"%s\"".formatted(user, PASSWORD)).collect(
                Collectors.joining(" ", "org.apache.kafka.common.security.plain.PlainLoginModule required ", ";")));
    }

    private void serve(Socket client, int target, String user) throws IOException {
        try (client; Socket node = new Socket(InetAddress.getLoopbackAddress(), target)) {
            sockets.add(node);
            client.setTcpNoDelay(true);
            node.setTcpNoDelay(true);
            logIn(node, user);
            spawn(() -> {
                try (node) {
                    client.getInputStream().transferTo(node.getOutputStream());
                }
            });
            node.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private static void logIn(Socket node, String user) throws IOException {
        byte[] mechanism = "PLAIN".getBytes(StandardCharsets.UTF_8);
        exchange(node, ApiKeys.SASL_HANDSHAKE,
            ByteBuffer.allocate(Short.BYTES + mechanism.length).putShort((short) mechanism.length).put(mechanism));
        byte[] token = ("\0" + user + "\0" + PASSWORD).getBytes(StandardCharsets.UTF_8);
        exchange(node, ApiKeys.SASL_AUTHENTICATE,
            ByteBuffer.allocate(Integer.BYTES + token.length).putInt(token.length).put(token));
    }

    /** Sends version 1 of a request, and discards the response. The node closes the connection if the login fails. */
    private static void exchange(Socket node, ApiKeys api, ByteBuffer body) throws IOException {
        ByteArrayOutputStream request = new ByteArrayOutputStream();
        DataOutputStream fields = new DataOutputStream(request);
        fields.writeShort(api.id);
        fields.writeShort(1);
        fields.writeInt(0);
        fields.writeUTF("relay");
        fields.write(body.array());
        node.getOutputStream().write(
            ByteBuffer.allocate(Integer.BYTES + request.size()).putInt(request.size()).put(request.toByteArray()).array());
        DataInputStream response = new DataInputStream(node.getInputStream());
        response.skipNBytes(response.readInt());
    }

    private static void spawn(Job job) {
        // Kafka's check for leaked threads ignores the prefix junit.
        Thread thread = new Thread(() -> {
            try {
                job.run();
            } catch (IOException closed) {
                // The client, the node or the relay has closed the connection.
            }
        }, "junit-login-relay");
        thread.setDaemon(true);
        thread.start();
    }
}
