//go:build e2e

package cluster

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/security/ssl"
)

var security = flag.String("security", "",
	"security `protocol` of all listeners: SSL (mutual TLS) or SASL_SSL; empty for PLAINTEXT")

const login = `org.apache.kafka.common.security.plain.PlainLoginModule required username="%s" password="secret" ` +
	`user_node="secret" user_client="secret";`

// securitySettings holds the node and client settings for the -security flag. The zero value means PLAINTEXT.
type securitySettings struct {
	nodes   map[*node][]string
	options []kgo.Opt
	// environ holds the environment variables that configure the non-Go client programs. Each value has one setting per
	// line.
	environ []string
}

// secure creates certificates with "moldau certs", as an operator would, and returns the matching settings.
func (c *cluster) secure() (s securitySettings) {
	if *security == "" {
		return s
	}
	dir := c.t.TempDir()
	trust, client := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "client.pem")
	shared := []string{
		"listener.security.protocol.map=PLAINTEXT:" + *security + ",CONTROLLER:" + *security,
		"inter.broker.listener.name=PLAINTEXT", "ssl.truststore.location=" + trust,
	}
	keys := map[string]string{"ssl.truststore.location": trust}
	java := []string{"security.protocol=" + *security, "ssl.truststore.type=PEM", "ssl.truststore.location=" + trust}
	librdkafka := []string{java[0], "ssl.ca.location=" + trust}
	if *security == "SSL" {
		run(c.t, *binary, "certs", "client", "client", "--dir", dir)
		shared = append(shared, "ssl.client.auth=required")
		keys["ssl.keystore.location"] = client
		java = append(java, "ssl.keystore.type=PEM", "ssl.keystore.location="+client)
		librdkafka = append(librdkafka, "ssl.key.location="+client, "ssl.certificate.location="+client)
	} else {
		jaas := ".plain.sasl.jaas.config=" + fmt.Sprintf(login, "node")
		shared = append(shared, "sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
			"sasl.mechanism.controller.protocol=PLAIN",
			"listener.name.plaintext"+jaas, "listener.name.controller"+jaas)
		java = append(java, "sasl.mechanism=PLAIN", "sasl.jaas.config="+fmt.Sprintf(login, "client"))
		librdkafka = append(librdkafka, "sasl.mechanism=PLAIN", "sasl.username=client", "sasl.password=secret")
		s.options = []kgo.Opt{kgo.SASL(plain.Auth{User: "client", Pass: "secret"}.AsMechanism())}
	}
	s.nodes = map[*node][]string{}
	for _, n := range c.nodes {
		name := fmt.Sprint("node", n.id)
		run(c.t, *binary, "certs", "node", name, n.ip, "--dir", dir)
		s.nodes[n] = append([]string{"ssl.keystore.location=" + filepath.Join(dir, name+".pem")}, shared...)
	}
	context, err := ssl.Load(func(key string) string { return keys[key] })
	must.OK(c.t, err)
	s.options = append(s.options, kgo.DialTLSConfig(context.Client()))
	s.environ = []string{
		"JAVA_SETTINGS=" + strings.Join(java, "\n"), "LIBRDKAFKA_SETTINGS=" + strings.Join(librdkafka, "\n"),
	}
	return s
}
