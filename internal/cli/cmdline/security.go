package cmdline

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// security is what the properties security.*, ssl.* and sasl.* say.
type security struct {
	protocol        string
	ssl             sslKeys
	mechanism, jaas string
	credentials     sasl.Mechanism
}

// securityProperties are those about TLS and SASL.
func securityProperties() []Property {
	text := func(field func(*security) *string) func(*settings, string) error {
		return func(s *settings, value string) error {
			*field(&s.security) = value
			return nil
		}
	}
	return append([]Property{
		{Name: "security.protocol", Doc: "PLAINTEXT (default), SSL, SASL_PLAINTEXT or SASL_SSL", set: func(s *settings, value string) error {
			s.security.protocol = strings.ToUpper(value)
			if !slices.Contains([]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, s.security.protocol) {
				return errors.New("want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
			}
			return nil
		}},
		{Name: "sasl.mechanism", Doc: "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512", set: text(func(s *security) *string { return &s.mechanism })},
		{Name: "sasl.jaas.config", Doc: `... required username="..." password="...";`, set: text(func(s *security) *string { return &s.jaas })},
	}, sslProperties()...)
}

// resolve makes of the properties what a connection needs.
func (p *security) resolve(s *settings) error {
	if strings.HasSuffix(p.protocol, "SSL") {
		var err error
		if s.tls, err = p.ssl.load(); err != nil {
			return err
		}
	} else if p.ssl.nameStores() {
		return WithHint(errors.New("there are properties ssl.*, but security.protocol does not use TLS"), "add -X security.protocol=SSL (or SASL_SSL)")
	}
	if strings.HasPrefix(p.protocol, "SASL") {
		return p.readCredentials()
	}
	if p.mechanism+p.jaas != "" {
		return WithHint(errors.New("there are properties sasl.*, but security.protocol does not use SASL"), "add -X security.protocol=SASL_SSL (or SASL_PLAINTEXT)")
	}
	return nil
}

// jaasOption finds username="..." and password="..." in a line for JAAS.
var jaasOption = regexp.MustCompile(`\b(username|password)\s*=\s*"((?:[^"\\]|\\.)*)"`)

func (p *security) readCredentials() error {
	var user, password string
	for _, m := range jaasOption.FindAllStringSubmatch(p.jaas, -1) {
		value := regexp.MustCompile(`\\(.)`).ReplaceAllString(m[2], "$1")
		if m[1] == "username" {
			user = value
		} else {
			password = value
		}
	}
	if user == "" {
		return WithHint(errors.New("sasl.jaas.config names no user"), `it has the form of Kafka's clients: org.apache.kafka.common.security.scram.ScramLoginModule required username="u" password="p";`)
	}
	switch p.mechanism {
	case "PLAIN":
		p.credentials = plain.Auth{User: user, Pass: password}.AsMechanism()
	case "SCRAM-SHA-256":
		p.credentials = scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		p.credentials = scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
	default:
		return fmt.Errorf("sasl.mechanism=%s: want PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512", p.mechanism)
	}
	return nil
}

func (p *security) options() []kgo.Opt {
	if p.credentials == nil {
		return nil
	}
	return []kgo.Opt{kgo.SASL(p.credentials)}
}
