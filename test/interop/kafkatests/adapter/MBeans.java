package kafkatests;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;

/**
 * The names that Moldau's metrics have in Kafka. They come from the last table of docs/reference/metrics.md, which is
 * generated from the broker's code and copied to the class path.
 */
final class MBeans {
    private static final Pattern ROW =
        Pattern.compile("(?m)^\\| `(\\w+)` \\| `([\\w.]+):type=([\\w-]+)(?:,name=([\\w-]+))?([^` ]*) ?([^`]*)`");
    private static final Pattern TAG = Pattern.compile(",([\\w-]+)=\\*");

    static final List<MBean> ALL = ROW.matcher(page()).results().map(MBeans::parse).toList();

    /**
     * The counterpart of a Prometheus metric. Kafka has two libraries for metrics. With Yammer, the name is a key of
     * the MBean. With Kafka's own library, it is an attribute.
     */
    record MBean(String metric, String domain, String type, String name, boolean isYammer, List<String> tagNames) {
        /** Returns the labels of a sample as Kafka's tags, in Kafka's order. */
        LinkedHashMap<String, String> tags(Map<String, String> labels) {
            LinkedHashMap<String, String> tags = new LinkedHashMap<>();
            for (String tag : tagNames) {
                String value = labels.get(tag.toLowerCase(Locale.ROOT).replace('-', '_'));
                if (value != null) {
                    tags.put(tag, value);
                }
            }
            return tags;
        }
    }

    private static MBean parse(MatchResult row) {
        boolean isYammer = row.group(4) != null;
        return new MBean(row.group(1), row.group(2), row.group(3), row.group(isYammer ? 4 : 6), isYammer,
            TAG.matcher(row.group(5)).results().map(tag -> tag.group(1)).toList());
    }

    private static String page() {
        try (InputStream page = MBeans.class.getResourceAsStream("/metrics.md")) {
            return new String(page.readAllBytes(), StandardCharsets.UTF_8);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
