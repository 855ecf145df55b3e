package kafkatests;

import java.net.InetAddress;
import java.net.InetSocketAddress;

/**
 * Chooses the ports of the nodes. Kafka's harness binds a port and gives the open socket to its broker. Moldau must
 * bind the port again, and nothing else may take it in between. The JVM has its own network namespace, so only its own
 * sockets could, and they get ports from the ephemeral range. The ports of the nodes are below that range.
 */
public final class Ports {
    private static final int FIRST = 20_000;
    private static final int COUNT = 12_000;

    private static int used;

    /** Returns a free port. The ports are used in rotation, so that a leaked client does not meet the next cluster. */
    static synchronized int next() {
        return FIRST + used++ % COUNT;
    }

    /** Returns the loopback address on which a node listens if it asks for the given address. */
    public static InetSocketAddress place(InetSocketAddress wanted) {
        int port = wanted.getPort() == 0 ? next() : wanted.getPort();
        return new InetSocketAddress(InetAddress.getLoopbackAddress(), port);
    }
}
