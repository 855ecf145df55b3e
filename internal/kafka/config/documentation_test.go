package config

import (
	"strings"
	"testing"

	"moldau.dev/moldau/test/harness/docgen"
)

//go:generate go test -run TestConfigReferenceIsCurrent -update .

func TestConfigReferenceIsCurrent(t *testing.T) {
	var page strings.Builder
	page.WriteString("# Configuration keys\n\n" +
		"This page lists every configuration key. `make generate` creates it from `internal/kafka/config`.\n\n" +
		"Moldau reads Apache Kafka's configuration files unchanged. " +
		"Setting a key of an unsupported feature is an error\n" +
		"if security or data depend on the feature. Other unsupported keys and unknown keys cause a warning.\n\n" +
		"*Update mode* shows how a broker key can be changed:\n\n" +
		"- `read-only`: the change requires a restart.\n" +
		"- `per-broker`: the key can be updated dynamically for one broker.\n" +
		"- `cluster-wide`: the key can be updated dynamically for one broker or as a default for all brokers.\n")
	for _, section := range []struct {
		title string
		def   *Def
	}{
		{"Broker", BrokerKeys()},
		{"Broker, keys that Kafka does not have", MoldauKeys()},
		{"Broker, replication throttles (dynamic only)", DynamicQuotaKeys()},
		{"Topic", TopicKeys()},
		{"Group", GroupKeys()},
		{"Client metrics", ClientMetricsKeys()},
	} {
		page.WriteString("\n## " + section.title + "\n\n" + section.def.Markdown())
	}
	docgen.Page(t, "docs/reference/settings.md", page.String())
}

func TestEveryKeyIsDocumented(t *testing.T) {
	for _, def := range []*Def{
		BrokerKeys(), MoldauKeys(), DynamicQuotaKeys(), TopicKeys(), GroupKeys(), ClientMetricsKeys(),
	} {
		for _, k := range def.Keys() {
			if !k.Internal && !strings.HasSuffix(k.Doc, ".") {
				t.Errorf("%s: the documentation %q does not end with a period", k.Name, k.Doc)
			}
		}
	}
}
