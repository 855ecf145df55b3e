package kafkatests;

import com.yammer.metrics.core.Gauge;
import com.yammer.metrics.core.Histogram;
import com.yammer.metrics.core.Meter;
import com.yammer.metrics.core.Metric;
import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricPredicate;
import com.yammer.metrics.core.MetricsRegistry;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.DoubleStream;
import java.util.stream.Stream;
import kafkatests.MBeans.MBean;
import kafkatests.Scrape.Sample;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;
import org.objenesis.ObjenesisHelper;

/**
 * Shows the nodes' metrics as the JVM's Yammer registry. The nodes of a Kafka test share that registry, so a meter or
 * a histogram covers all nodes, and a gauge belongs to the first node that has it. Each reading is a new scrape.
 */
public final class MetricViews {
    private static final String BUCKET = "_bucket";

    /** Kafka's gauges have various types, and the tests cast them. The other whole numbers are shown as Integer. */
    private static final Set<String> DOUBLE_GAUGES = Set.of("ExpiredConnectionsKilledCount");

    private static final List<MBean> MBEANS = MBeans.ALL.stream().filter(MBean::isYammer).toList();
    private static final Set<String> SERIES = MBEANS.stream()
        .flatMap(bean -> Stream.of(bean.metric(), bean.metric() + BUCKET)).collect(Collectors.toSet());

    /** Returns the registry for the caller. Adding and removing metrics affects only the JVM's own registry. */
    public static MetricsRegistry registry(MetricsRegistry own) throws Exception {
        if (Node.all().stream().noneMatch(Node::isRunning)) {
            return own;
        }
        return (MetricsRegistry) new View(MetricsRegistry.class)
            .on("allMetrics", MetricViews::allMetrics)
            .on("groupedMetrics",
                (args, type) -> groupedMetrics(args.length == 0 ? MetricPredicate.ALL : (MetricPredicate) args[0]))
            .otherwise(() -> own)
            .build();
    }

    /** Called by methods of Kafka's metrics classes. A test that calls them itself would pass without a broker. */
    public static void rejectCallByTest(String method) {
        var caller = StackWalker.getInstance().walk(frames -> frames.skip(2).findFirst()).orElseThrow();
        if (caller.getClassName().endsWith("Test")) {
            Evidence.noteMissingInternal("uses " + method);
        }
    }

    /** The tests check only that a topic has metrics. */
    static Object brokerTopicStats(Node node, Class<?> type) throws Exception {
        return new View(type)
            .on("topicStats", (args, stats) ->
                hasMetrics(node, (String) args[0]) ? ObjenesisHelper.newInstance(stats) : null)
            .build();
    }

    private static boolean hasMetrics(Node node, String topic) {
        return node.metrics().value("kafka_server_brokertopicmetrics_bytesin_total", Map.of("topic", topic)) >= 0;
    }

    private static Map<MetricName, Metric> allMetrics() throws Exception {
        Map<MetricName, Metric> metrics = new HashMap<>();
        for (Scrape scrape : scrapes().toList()) {
            Map<String, List<Sample>> samples = scrape.select(SERIES);
            for (MBean bean : MBEANS) {
                for (Sample sample : samples.getOrDefault(bean.metric(), List.of())) {
                    metrics.put(name(bean, sample), bean.metric().endsWith("_total")
                        ? meter(bean, sample.labels()) : gauge(() -> number(bean, sample.labels())));
                }
                for (Sample bucket : samples.getOrDefault(bean.metric() + BUCKET, List.of())) {
                    if (bucket.labels().remove("le").equals("+Inf")) {
                        metrics.put(name(bean, bucket), histogram(bean, bucket.labels()));
                    }
                }
            }
            // Prometheus has only numbers, so the cluster ID is a label.
            for (Sample info : scrape.samples("moldau_node_info")) {
                metrics.put(KafkaYammerMetrics.getMetricName("kafka.server", "KafkaServer", "ClusterId"),
                    gauge(() -> info.labels().get("cluster")));
            }
        }
        return metrics;
    }

    private static Object groupedMetrics(MetricPredicate predicate) throws Exception {
        SortedMap<String, SortedMap<MetricName, Metric>> groups = new TreeMap<>();
        allMetrics().forEach((name, metric) -> {
            if (predicate.matches(name, metric)) {
                String group = name.getGroup() + "." + name.getType() + (name.hasScope() ? "." + name.getScope() : "");
                groups.computeIfAbsent(group, key -> new TreeMap<>()).put(name, metric);
            }
        });
        return groups;
    }

    private static MetricName name(MBean bean, Sample sample) {
        return KafkaYammerMetrics.getMetricName(bean.domain(), bean.type(), bean.name(), bean.tags(sample.labels()));
    }

    private static Metric meter(MBean bean, Map<String, String> labels) throws Exception {
        return (Metric) new View(Meter.class).on("count", () -> (long) values(bean.metric(), labels).sum()).build();
    }

    /** A Prometheus histogram has no maximum. The mean is a lower bound, which is zero only if the maximum is zero. */
    private static Metric histogram(MBean bean, Map<String, String> labels) throws Exception {
        String name = bean.metric();
        return (Metric) new View(Histogram.class)
            .on("count", () -> (long) values(name + "_count", labels).sum())
            .on("max", () -> values(name + "_sum", labels).sum() / Math.max(values(name + "_count", labels).sum(), 1))
            .build();
    }

    private static Metric gauge(Supplier<Object> reading) {
        return new Gauge<>() {
            @Override
            public Object value() {
                return reading.get();
            }
        };
    }

    private static Object number(MBean bean, Map<String, String> labels) {
        double value = values(bean.metric(), labels).findFirst().orElse(Double.NaN);
        if (value == (int) value && !DOUBLE_GAUGES.contains(bean.name())) {
            return (int) value;
        }
        return value;
    }

    /** Returns the current value of a series on each node that has it. */
    private static DoubleStream values(String name, Map<String, String> labels) {
        return scrapes().flatMap(scrape -> scrape.samples(name).stream())
            .filter(sample -> sample.labels().equals(labels)).mapToDouble(Sample::value);
    }

    private static Stream<Scrape> scrapes() {
        return Node.all().stream().sorted(Comparator.comparing(node -> node.config.nodeId())).map(Node::metrics);
    }
}
