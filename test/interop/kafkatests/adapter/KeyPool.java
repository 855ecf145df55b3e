package kafkatests;

import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.List;

/**
 * Supplies the RSA keys for the certificates that Kafka's test utilities create. Generating them takes more CPU time
 * than the rest of a test, so later cases reuse them. Within one case, all keys are different.
 */
public final class KeyPool {
    private static final List<KeyPair> KEYS = new ArrayList<>();
    private static int used;

    /** Returns a key that the current case has not used. */
    public static synchronized KeyPair next() throws NoSuchAlgorithmException {
        if (used == KEYS.size()) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
            generator.initialize(2048);
            KEYS.add(generator.generateKeyPair());
        }
        return KEYS.get(used++);
    }

    /** Starts a new case. */
    static synchronized void reset() {
        used = 0;
    }
}
