package org.apache.kafka.common.utils;

/** The FileStream connectors of Kafka 4.3 read their version from this class, which Kafka 4.4 has moved. */
public class AppInfoParser {
    public static String getVersion() {
        return "4.3.0";
    }
}
