package kafkatests;

import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.function.Supplier;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;

/**
 * Replaces the principal builders of two quota tests. These builders return a variable, which the test sets before it
 * connects. A LoginRelay logs each connection in as that user. The brokers get a listener of their own, because the
 * tests let them share the listener of the clients.
 */
final class SwitchingUsers {
    private static final String BUILDER = "principal.builder.class";
    private static final String CLIENTS = "PLAINTEXT";
    private static final String BROKERS = "BROKERS";

    /** Stands for ANONYMOUS, because Moldau lets no SASL user have that name. */
    private static final String DEFAULT_USER = "Client";

    /** Maps each builder to the users that it can return. */
    private static final Map<String, List<String>> USERS = Map.of(
        "kafka.server.ControllerMutationQuotaTest$TestPrincipalBuilder",
        List.of(DEFAULT_USER, "ThrottledPrincipal", "UnboundedPrincipal"),
        "kafka.server.RequestQuotaTest$TestPrincipalBuilder",
        List.of(DEFAULT_USER, "Unauthorized"));

    /** This authorizer denies everything to one of the two users, and allows everything to the other. */
    private static final String AUTHORIZER = "kafka.server.RequestQuotaTest$KraftTestAuthorizer";

    /** Removes such a builder from the settings. It returns the current user of the listener that needs a relay. */
    static Map<String, Supplier<String>> replace(Properties properties, boolean withBroker) throws Exception {
        String className = properties.getProperty(BUILDER, "");
        if (!USERS.containsKey(className)) {
            return Map.of();
        }
        properties.remove(BUILDER);
        if (!withBroker) {
            return Map.of();
        }
        if (properties.replace("authorizer.class.name", AUTHORIZER, StandardAuthorizer.class.getName())) {
            properties.put("super.users", "User:ANONYMOUS;User:" + DEFAULT_USER);
        }
        LoginRelay.enableSasl(properties, CLIENTS, USERS.get(className).toArray(String[]::new));
        var builder = (KafkaPrincipalBuilder) Class.forName(className).getConstructor().newInstance();
        return Map.of(CLIENTS, () -> builder.build(null).getName().replace("ANONYMOUS", DEFAULT_USER));
    }

    static void addInterBrokerListener(Properties properties) {
        String listener = "," + BROKERS + "://localhost:" + Ports.next();
        for (String key : List.of("listeners", "advertised.listeners")) {
            properties.put(key, properties.getProperty(key) + listener);
        }
        String protocols = "listener.security.protocol.map";
        properties.put(protocols, BROKERS + ":PLAINTEXT," + properties.getProperty(protocols));
        properties.remove("security.inter.broker.protocol");
        properties.put("inter.broker.listener.name", BROKERS);
    }
}
