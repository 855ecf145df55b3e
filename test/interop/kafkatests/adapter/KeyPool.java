package kafkatests;

import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.interfaces.RSAPrivateCrtKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.security.spec.RSAPublicKeySpec;

/**
 * Supplies the RSA keys for the certificates that Kafka's test utilities create. Generating them takes more CPU time
 * than the rest of a test, so all workers share them through files next to the adapter's classes. Within one case, all
 * keys are different.
 */
public final class KeyPool {
    private static int used;

    /** Returns a key that the current case has not used. */
    public static synchronized KeyPair next() throws Exception {
        Path classes = Path.of(KeyPool.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        Path file = classes.resolveSibling("key" + used++ + ".der");
        if (!Files.exists(file)) {
            generate(file);
        }
        KeyFactory rsa = KeyFactory.getInstance("RSA");
        var key = (RSAPrivateCrtKey) rsa.generatePrivate(new PKCS8EncodedKeySpec(Files.readAllBytes(file)));
        return new KeyPair(rsa.generatePublic(new RSAPublicKeySpec(key.getModulus(), key.getPublicExponent())), key);
    }

    /** Starts a new case. */
    static synchronized void reset() {
        used = 0;
    }

    private static void generate(Path file) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
        generator.initialize(2048);
        Path temporary = Files.createTempFile(file.getParent(), "key", ".tmp");
        Files.write(temporary, generator.generateKeyPair().getPrivate().getEncoded());
        Files.move(temporary, file, StandardCopyOption.ATOMIC_MOVE);
    }
}
