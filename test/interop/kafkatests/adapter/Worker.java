package kafkatests;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Stream;
import org.junit.platform.engine.DiscoverySelector;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.core.LauncherConfig;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs tests for the Go program. It reads one request per line from standard input, and prints one line of JSON for
 * each case. The last line of a response is "end clean", or "end spoiled" if the worker should be replaced. When
 * standard input ends, the worker kills its nodes and exits.
 */
public final class Worker {
    /** Kafka's own filter would leave out the tests that are marked as flaky. */
    static final Launcher LAUNCHER =
        LauncherFactory.create(LauncherConfig.builder().enablePostDiscoveryFilterAutoRegistration(false).build());

    private static final ObjectMapper JSON = new ObjectMapper();

    /** Selects methods of one class. If ids is not empty, only the cases with these JUnit IDs run. */
    record Request(String className, List<String> methods, List<String> ids) { }

    public static void main(String[] args) throws Exception {
        // The tests of the command line tools use the standard streams.
        PrintStream output = System.out;
        BlockingQueue<Request> requests = readRequests(System.in);
        System.setOut(System.err);
        System.setIn(InputStream.nullInputStream());
        while (true) {
            Request request = requests.take();
            run(request, new Recorder(request, result -> output.println(JSON.valueToTree(result))));
            output.println(hasLeakedThreads() ? "end spoiled" : "end clean");
        }
    }

    private static BlockingQueue<Request> readRequests(InputStream input) {
        BlockingQueue<Request> requests = new LinkedBlockingQueue<>();
        new Thread(() -> {
            try (BufferedReader lines = new BufferedReader(new InputStreamReader(input))) {
                for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                    requests.add(JSON.readValue(line, Request.class));
                }
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            } finally {
                ProcessHandle.current().descendants().forEach(ProcessHandle::destroyForcibly);
                Runtime.getRuntime().halt(0);
            }
        }, "requests").start();
        return requests;
    }

    private static void run(Request request, Recorder recorder) {
        List<? extends DiscoverySelector> selectors = request.ids().isEmpty()
            ? List.of(DiscoverySelectors.selectClass(request.className()))
            : request.ids().stream().map(DiscoverySelectors::selectUniqueId).toList();
        PostDiscoveryFilter selected = test -> FilterResult.includedIf(
            !(test.getSource().orElse(null) instanceof MethodSource source)
                || source.getClassName().equals(request.className())
                && request.methods().contains(source.getMethodName()));
        LAUNCHER.execute(request(selectors).filters(selected).build(), recorder);
        Node.killAll();
    }

    /** Reports whether a client or a broker of an earlier test is still running. */
    private static boolean hasLeakedThreads() {
        return Thread.getAllStackTraces().entrySet().stream()
            .filter(thread -> thread.getKey() != Thread.currentThread())
            .anyMatch(thread -> thread.getKey().getName().contains("kafka")
                || Stream.of(thread.getValue()).anyMatch(frame -> frame.getClassName().contains("kafka.")));
    }

    /** Returns a request with the settings of Kafka's build, and a timeout for the tests that have none. */
    static LauncherDiscoveryRequestBuilder request(List<? extends DiscoverySelector> selectors) {
        return LauncherDiscoveryRequestBuilder.request().selectors(selectors).configurationParameters(Map.of(
            "junit.jupiter.extensions.autodetection.enabled", "true",
            "junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}",
            "junit.jupiter.execution.timeout.default", "5m"));
    }
}
