package kafkatests;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;

/**
 * Chooses the ports of the nodes. Kafka's harness binds a port and gives the open socket to its broker. Moldau must
 * bind the port again, and nothing else may take it in between. So each worker owns a block of ports below the
 * ephemeral range, which it claims by listening on the block's first port.
 */
public final class Ports {
    private static final int FIRST = 20_000;
    private static final int END = 32_000;
    private static final int BLOCK = 200;

    private static ServerSocket claim;
    private static int turn;

    /** Returns a free port. The ports are used in rotation, so that a leaked client does not meet the next cluster. */
    static synchronized int next() {
        for (int first = FIRST; claim == null && first < END; first += BLOCK) {
            claim = listen(first);
        }
        for (int i = 1; claim != null && i < BLOCK; i++) {
            try (ServerSocket probe = listen(claim.getLocalPort() + 1 + turn++ % (BLOCK - 1))) {
                if (probe != null) {
                    return probe.getLocalPort();
                }
            } catch (IOException e) {
                throw new IllegalStateException(e);
            }
        }
        throw new IllegalStateException("no free port from " + FIRST + " to " + END);
    }

    /** Returns the loopback address on which a node listens if it asks for the given address. */
    public static InetSocketAddress place(InetSocketAddress wanted) {
        return new InetSocketAddress(InetAddress.getLoopbackAddress(), wanted.getPort() == 0 ? next() : wanted.getPort());
    }

    /** Returns a socket that listens on the port, or null if the port is in use. */
    private static ServerSocket listen(int port) {
        try {
            return new ServerSocket(port, 1, InetAddress.getLoopbackAddress());
        } catch (IOException inUse) {
            return null;
        }
    }
}
