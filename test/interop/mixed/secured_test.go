//go:build e2e

package mixed

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestKafkaAndMoldauReplicateOverTLSAndSASL makes an Apache Kafka broker and a Moldau broker replicate from each other.
// Both use the same settings and key stores created by keytool, with SASL_SSL between the brokers and mutual TLS to the
// controller. The CLI reads a Kafka client properties file.
func TestKafkaAndMoldauReplicateOverTLSAndSASL(t *testing.T) {
	stores, err := filepath.Abs("../../../internal/security/ssl/testdata")
	check(t, err, "find the stores")
	const jaas = `org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="secret" ` +
		`user_node="secret";`
	settings := map[string]string{
		"ssl.keystore.location":                 stores + "/key.jks",
		"ssl.keystore.password":                 "storepass",
		"ssl.key.password":                      "keypass",
		"ssl.truststore.location":               stores + "/trust.p12",
		"ssl.truststore.password":               "storepass",
		"ssl.truststore.type":                   "PKCS12",
		"ssl.endpoint.identification.algorithm": "",
		"ssl.cipher.suites":                     "TLS_AES_256_GCM_SHA384",
		"ssl.protocol":                          "TLSv1.3",
	}
	client := "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config=" + jaas + "\n"
	file := filepath.Join(t.TempDir(), "client.properties")
	for key, value := range settings {
		client += key + "=" + value + "\n"
	}
	check(t, os.WriteFile(file, []byte(client), 0o600), "write the client's properties")
	t.Setenv("MOLDAU_CONFIG", file)
	maps.Copy(settings, map[string]string{
		"listener.security.protocol.map":                 "PLAINTEXT:SASL_SSL,CONTROLLER:SSL",
		"inter.broker.listener.name":                     "PLAINTEXT",
		"ssl.client.auth":                                "required",
		"listener.name.plaintext.ssl.client.auth":        "required",
		"sasl.enabled.mechanisms":                        "PLAIN",
		"sasl.mechanism.inter.broker.protocol":           "PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config": jaas,
	})
	c := newCluster(t, static, settings, "broker,controller", "broker")
	c.formatAndStart(c.nodes[0])
	c.start(byMoldau, c.nodes[1])
	_, err = c.command(c.nodes[1], "topics", "create", "events", "-p", "2", "--replication-factor", "2", "-c",
		"min.insync.replicas=2")
	check(t, err, "create a topic")
	for partition, n := range c.nodes { // Each node leads one of the two partitions.
		_, err = c.command(n, "produce", "events", "-p", fmt.Sprint(partition), strings.Repeat("x", 100_000))
		check(t, err, "produce")
		for _, replica := range c.nodes {
			if got := len(c.readBatches(replica, fmt.Sprint("events-", partition))); got != 1 {
				t.Errorf("node %d has %d batches of partition %d", replica.id, got, partition)
			}
		}
	}
}
