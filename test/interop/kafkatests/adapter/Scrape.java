package kafkatests;

import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;

/** The metrics of a node at one moment, in the Prometheus text format. */
record Scrape(String page) {
    static final Scrape EMPTY = new Scrape("");

    private static final Pattern LABEL = Pattern.compile("(\\w+)=\"((?:[^\"\\\\]|\\\\.)*)\"");

    record Sample(Map<String, String> labels, double value) { }

    /** Reads the metrics from a loopback port. They are empty if nothing listens there. */
    static Scrape from(int port) {
        // Java's HTTP clients start threads, which Kafka's tests would report as leaked.
        try (Socket socket = new Socket(InetAddress.getLoopbackAddress(), port)) {
            socket.setSoTimeout(30_000);
            socket.getOutputStream()
                .write("GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n".getBytes(StandardCharsets.UTF_8));
            return new Scrape(new String(socket.getInputStream().readAllBytes(), StandardCharsets.UTF_8));
        } catch (IOException startingOrStopping) {
            return EMPTY;
        }
    }

    boolean has(String name) {
        return !samples(name).isEmpty();
    }

    /** Returns the value of a metric without labels, or NaN. */
    double value(String name) {
        return value(name, Map.of());
    }

    /** Returns the value of the first sample that has all the given labels, or NaN. */
    double value(String name, Map<String, String> labels) {
        return samples(name).stream().filter(sample -> sample.labels().entrySet().containsAll(labels.entrySet()))
            .mapToDouble(Sample::value).findFirst().orElse(Double.NaN);
    }

    List<Sample> samples(String name) {
        List<Sample> samples = new ArrayList<>();
        for (int at = page.indexOf("\n" + name); at >= 0; at = page.indexOf("\n" + name, at + 1)) {
            String rest = page.substring(at + 1 + name.length(), page.indexOf('\n', at + 1));
            if (rest.startsWith("{") || rest.startsWith(" ")) {
                samples.add(parse(rest));
            }
        }
        return samples;
    }

    /** Returns the samples of several metrics by name. It reads the page only once. */
    Map<String, List<Sample>> select(Set<String> names) {
        Map<String, List<Sample>> samples = new HashMap<>();
        page.lines().forEach(line -> {
            int end = line.indexOf('{') >= 0 ? line.indexOf('{') : line.indexOf(' ');
            if (end > 0 && names.contains(line.substring(0, end))) {
                samples.computeIfAbsent(line.substring(0, end), name -> new ArrayList<>())
                    .add(parse(line.substring(end)));
            }
        });
        return samples;
    }

    /** Parses the part of a line that follows the name. */
    private static Sample parse(String rest) {
        Map<String, String> labels = new HashMap<>();
        LABEL.matcher(rest).results().forEach(label -> labels.put(label.group(1), label.group(2)));
        String value = rest.substring(rest.lastIndexOf(' ') + 1).replace("Inf", "Infinity");
        return new Sample(labels, Double.parseDouble(value));
    }
}
