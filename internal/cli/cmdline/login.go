package cmdline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl"
)

// loginProperties returns the SASL client properties. Most of them are also broker configuration keys.
func loginProperties() []Property {
	properties := []Property{
		{Name: "sasl.mechanism", Doc: sasl.Mechanisms},
		{Name: "sasl.jaas.config", Doc: `... required username="..." password="...";`},
	}
	for _, k := range config.BrokerKeys().Keys() {
		for _, prefix := range []string{
			"login.", "client.", "kerberos.service.", "kerberos.ticket.", "kerberos.kinit.", "kerberos.min.",
			"oauthbearer.token.", "oauthbearer.client.", "oauthbearer.scope", "oauthbearer.sub.",
			"oauthbearer.assertion.", "oauthbearer.jwt.",
		} {
			if strings.HasPrefix(k.Name, "sasl."+prefix) {
				doc := strings.NewReplacer("this node", "this client").
					Replace(strings.ToLower(k.Doc[:1]) + strings.TrimSuffix(k.Doc[1:], "."))
				if k.UnsupportedReason() != "" {
					doc = "has no effect"
				}
				properties = append(properties, Property{Name: k.Name, Doc: doc})
			}
		}
	}
	return properties
}

// login returns the SASL client for the properties, or nil if the protocol does not use SASL. Like Kafka's tools, it
// looks for a JAAS file and krb5.conf in $KAFKA_OPTS.
func (p *security) login(properties map[string]string, env *Env) (sasl.Client, error) {
	own := map[string]string{}
	for name, value := range properties {
		if strings.HasPrefix(name, "sasl.") {
			own[name] = value
		}
	}
	if !strings.HasPrefix(strings.ToUpper(properties["security.protocol"]), "SASL") {
		if own["sasl.mechanism"]+own["sasl.jaas.config"] != "" {
			return nil, WithHint(errors.New("sasl.* properties are set, but security.protocol does not use SASL"),
				"add -X security.protocol=SASL_SSL (or SASL_PLAINTEXT)")
		}
		return nil, nil
	}
	if file := env.Getenv("KRB5_CONFIG"); file != "" {
		own["moldau.sasl.kerberos.conf"] = file
	}
	settings, err := config.ClientSASL(own, env.Getenv("KAFKA_OPTS"))
	if err != nil {
		return nil, err
	}
	settings.Kerberos.TicketCache = env.Getenv("KRB5CCNAME")
	options := sasl.Options{SASL: settings, Mechanism: cmp.Or(own["sasl.mechanism"], sasl.GSSAPI)}
	p.authorization = func(ctx context.Context) (string, error) { return sasl.Authorization(ctx, options) }
	p.user = options.Username()
	client, err := sasl.OpenClient(options)
	if err != nil && own["sasl.mechanism"] == "" {
		return nil, WithHint(fmt.Errorf("sasl.mechanism defaults to GSSAPI: %w", err), "set sasl.mechanism to %s",
			sasl.Mechanisms)
	}
	return client, err
}
