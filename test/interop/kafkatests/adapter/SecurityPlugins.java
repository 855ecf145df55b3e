package kafkatests;

import java.util.Map;
import java.util.Properties;

/**
 * Replaces the Java principal builders and authorizers of some tests with the settings that have the same effect. The
 * tests that examine such a plug-in itself still fail, and are listed as not applicable.
 */
final class SecurityPlugins {
    private static final String RULES = "ssl.principal.mapping.rules";
    private static final String SERVER_RULES = "RULE:^O=A server,.*$/server/,RULE:^.*,CN=super-user$/server/,";
    private static final String AUTHORIZER = "authorizer.class.name";
    private static final String STANDARD = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

    /** Maps the name of a plug-in's class to the settings that replace it. */
    private static final Map<String, Map<String, String>> REPLACEMENTS = Map.of(
        "kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder",
        Map.of(RULES, SERVER_RULES + "DEFAULT"),

        "kafka.api.SslAdminIntegrationTest$TestPrincipalBuilder",
        Map.of(RULES, SERVER_RULES + "RULE:^.*,CN=client$/client/"),

        // It is the standard authorizer, with hooks that are idle in most tests.
        "kafka.api.SslAdminIntegrationTest$TestableStandardAuthorizer",
        Map.of(AUTHORIZER, STANDARD),

        // It makes every client of the inter-broker listener a super user. LoginRelay serves the other listener.
        "kafka.api.PlaintextEndToEndAuthorizationTest$TestServerPrincipalBuilder",
        Map.of("super.users", "User:ANONYMOUS"),

        // These two return one user without ACLs for all connections, as a plaintext listener does by default.
        "kafka.server.AlterCredentialsTest$TestPrincipalBuilderReturningAuthorized",
        Map.of(),
        "kafka.server.DescribeCredentialsTest$TestPrincipalBuilderReturningUnauthorized",
        Map.of(),

        // It allows everything to User:ANONYMOUS.
        "kafka.server.AlterCredentialsTest$TestStandardAuthorizer",
        Map.of(AUTHORIZER, STANDARD, "super.users", "User:ANONYMOUS"));

    static void replace(Properties properties) {
        for (String key : properties.stringPropertyNames()) {
            Map<String, String> replacement = REPLACEMENTS.get(properties.getProperty(key));
            if (replacement != null) {
                properties.remove(key);
                properties.putAll(replacement);
            }
        }
    }
}
