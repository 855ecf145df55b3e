package service

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl"
)

// ClientProperties returns a properties file for a user's Kafka client. USER, PASSWORD and the names of files are
// placeholders.
func (h *Host) ClientProperties() string { return h.cluster.clientProperties() }

func (c Cluster) clientProperties() string {
	lines := []string{"bootstrap.servers=" + c.Brokers, "security.protocol=" + c.Protocol.String()}
	if c.Protocol.TLS() {
		lines = append(lines, "ssl.truststore.type=PEM", "ssl.truststore.location=ca.pem")
	}
	login := func(mechanism, module string) []string {
		return []string{
			"sasl.mechanism=" + mechanism,
			"sasl.jaas.config=org.apache.kafka.common.security." + module +
				` required username="USER" password="PASSWORD";`,
		}
	}
	switch {
	case c.Protocol == config.SSL:
		lines = append(lines, "ssl.keystore.type=PEM", "ssl.keystore.location=user.pem")
	case slices.Contains(c.Mechanisms, "SCRAM-SHA-512"):
		lines = append(lines, login("SCRAM-SHA-512", "scram.ScramLoginModule")...)
	case slices.Contains(c.Mechanisms, "SCRAM-SHA-256"):
		lines = append(lines, login("SCRAM-SHA-256", "scram.ScramLoginModule")...)
	case slices.Contains(c.Mechanisms, sasl.Plain):
		lines = append(lines, login(sasl.Plain, "plain.PlainLoginModule")...)
	case len(c.Mechanisms) > 0:
		lines = append(lines, "sasl.mechanism="+c.Mechanisms[0], "# Add the login settings of this mechanism.")
	}
	return strings.Join(lines, "\n")
}
