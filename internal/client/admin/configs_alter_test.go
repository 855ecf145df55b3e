package admin

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/client"
)

func TestRejectedListenerChangeHasHint(t *testing.T) {
	t.Parallel()
	for message, want := range map[string]string{
		"Cannot update these configs dynamically: [advertised.listeners]":          "moldau.advertised.listeners",
		"Cannot update these configs dynamically: [log.dirs]":                      "",
		"No security protocol defined for listener OUT":                            "listener.security.protocol.map",
		"Configs cannot be updated dynamically for existing listener OUT":          "add it again",
		"must only contain values appearing in the 'listeners' configuration":      "already has",
		"Advertised listeners '[PLAINTEXT]' must be a subset of listeners '[OUT]'": "already has",
	} {
		hint, ok := client.Hint(addListenerHint(client.ExplainError(kerr.InvalidRequest, message), message))
		if ok != (want != "") || !strings.Contains(hint, want) {
			t.Errorf("%s: the hint is %q, want %q", message, hint, want)
		}
	}
}
