package kafkatests;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import java.util.stream.Collectors;
import kafkatests.MBeans.MBean;
import kafkatests.Scrape.Sample;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.metrics.Gauge;
import org.apache.kafka.common.metrics.Metrics;

/** Shows a node's metrics as the Metrics object of a Kafka server. */
final class ServerMetrics {
    private static final String THROTTLE_TIME = "throttle-time";
    private static final List<MBean> MBEANS = MBeans.ALL.stream().filter(bean -> !bean.isYammer()).toList();
    private static final Set<String> SERIES = MBEANS.stream().map(MBean::metric).collect(Collectors.toSet());

    /** Some tests read a metric in a busy loop while they produce. A scrape for each reading would slow them down. */
    private static final Duration MAX_AGE = Duration.ofMillis(100);

    private final Node node;
    private final Metrics metrics = new Metrics();
    private final Set<MetricName> createdByTest = ConcurrentHashMap.newKeySet();

    // The fields are written under the lock. It is fair, so that one scrape serves all threads that wait for it.
    private final ReentrantLock lock = new ReentrantLock(true);
    private volatile Map<MetricName, Object> values = Map.of();
    private long scrapeStarted = System.nanoTime();
    private volatile long scrapeEnded;

    ServerMetrics(Node node) {
        this.node = node;
    }

    /** Returns the metrics that the node has now. Their values follow the node with a delay of up to MAX_AGE. */
    Metrics current() {
        refresh();
        return metrics;
    }

    /** Adds the empty metric that Kafka creates when a test asks for the request quota sensors of a client. */
    void addThrottleTime(String clientId) {
        createdByTest.add(metrics.metricName(THROTTLE_TIME, "Request", Map.of("user", "", "client-id", clientId)));
    }

    /** Scrapes the node, unless another thread has started to do so since this call. Some tests poll in 80 threads. */
    private void refresh() {
        long calledAt = System.nanoTime();
        lock.lock();
        try {
            if (scrapeStarted - calledAt <= 0) {
                scrapeStarted = System.nanoTime();
                Map<MetricName, Object> latest = scrape();
                Set<MetricName> earlier = values.keySet();
                values = latest;
                earlier.stream().filter(name -> !latest.containsKey(name)).forEach(metrics::removeMetric);
                latest.keySet().stream().filter(name -> !earlier.contains(name)).forEach(this::register);
                scrapeEnded = System.nanoTime();
            }
        } finally {
            lock.unlock();
        }
    }

    private void register(MetricName name) {
        metrics.addMetric(name, (Gauge<Object>) (config, now) -> read(name));
    }

    /** The caller holds the metric's lock, so it does not wait for the scrape of another thread. */
    private Object read(MetricName name) {
        if (System.nanoTime() - scrapeEnded > MAX_AGE.toNanos() && !lock.isLocked()) {
            refresh();
        }
        return values.getOrDefault(name, Double.NaN);
    }

    private Map<MetricName, Object> scrape() {
        Map<MetricName, Object> latest = new HashMap<>();
        createdByTest.forEach(name -> latest.put(name, Double.NaN));
        Map<String, List<Sample>> samples = node.metrics().select(SERIES);
        for (MBean bean : MBEANS) {
            for (Sample sample : samples.getOrDefault(bean.metric(), List.of())) {
                Map<String, String> tags = bean.tags(sample.labels());
                tags.computeIfPresent("user", (tag, user) -> sanitize(user));
                latest.put(metrics.metricName(bean.name(), bean.type(), tags), asInKafka(bean, sample.value()));
            }
        }
        return latest;
    }

    /** Kafka percent-encodes the user in a tag. The package of its Sanitizer depends on the version. */
    private static String sanitize(String user) {
        return URLEncoder.encode(user, StandardCharsets.UTF_8).replace("+", "%20").replace("*", "%2A");
    }

    private static Object asInKafka(MBean bean, double value) {
        if (bean.name().equals("num-partitions")) {
            return (long) value;
        }
        // The mean throttle time of a client that was not throttled is 0 in Moldau, and undefined in Kafka.
        return bean.name().equals(THROTTLE_TIME) && value == 0 ? Double.NaN : value;
    }
}
