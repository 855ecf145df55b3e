import java.io.FileReader;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;

/** Authenticates with each properties file, sends requests for stay.ms, and prints "ok" or the error. */
public class Login {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            Properties p = new Properties();
            p.load(new FileReader(file));
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls",
                p.getProperty("sasl.oauthbearer.token.endpoint.url"));
            try (Admin admin = Admin.create(p)) {
                admin.listTopics().names().get();
                long end = System.currentTimeMillis() + Long.parseLong(p.getProperty("stay.ms"));
                for (; System.currentTimeMillis() < end; Thread.sleep(100)) {
                    admin.listTopics().names().get();
                }
                System.out.println("outcome: ok");
            } catch (Exception e) {
                System.out.println("outcome: " + e + ": " + e.getCause());
            }
        }
    }
}
