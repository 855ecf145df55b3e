package cmdline

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
)

// security holds the parsed security.*, ssl.* and sasl.* properties.
type security struct {
	protocol    string
	ssl         sslKeys
	credentials sasl.Mechanism
	// user is the name with which the client logs in. It is empty unless the mechanism uses a password.
	user string
	// authorization returns the SASL credentials as an HTTP Authorization header. It is nil without SASL.
	authorization func(context.Context) (string, error)
}

// librdkafkaNames maps librdkafka property names, which kcat users know, to the equivalent Java properties.
var librdkafkaNames = map[string]string{
	"ssl.ca.location":          "ssl.truststore.location",
	"ssl.certificate.location": "moldau.ssl.certificate.file",
	"ssl.key.location":         "moldau.ssl.key.file",
	"sasl.mechanisms":          "sasl.mechanism",
	"sasl.username":            asJAAS,
	"sasl.password":            asJAAS,
}

const asJAAS = `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="..." ` +
	`password="..."; (for PLAIN: plain.PlainLoginModule)`

// securityProperties returns security.protocol and the TLS properties.
func securityProperties() []Property {
	return append([]Property{
		{
			Name: "security.protocol",
			Doc:  "PLAINTEXT (default), SSL, SASL_PLAINTEXT or SASL_SSL",
			set: func(s *settings, value string) error {
				s.security.protocol = strings.ToUpper(value)
				if !slices.Contains([]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, s.security.protocol) {
					return errors.New("want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
				}
				return nil
			},
		},
	}, sslProperties()...)
}

// resolve loads the TLS configuration into s if the security protocol uses TLS.
func (p *security) resolve(s *settings) error {
	if strings.HasSuffix(p.protocol, "SSL") {
		var err error
		if s.tls, err = p.ssl.load(); err != nil {
			return err
		}
	} else if p.ssl.hasStores() {
		return WithHint(errors.New("ssl.* properties are set, but security.protocol does not use TLS"),
			"add -X security.protocol=SSL (or SASL_SSL)")
	}
	return nil
}

func (p *security) options() []kgo.Opt {
	if p.credentials == nil {
		return nil
	}
	return []kgo.Opt{kgo.SASL(p.credentials)}
}
