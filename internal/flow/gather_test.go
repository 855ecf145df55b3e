package flow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/doctor"
)

func TestOnlyServicesThatAreInUseAreAsked(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(*gatherer)
		want    string
	}{
		"unused": {func(*gatherer) {}, ""},
		"SQL": {
			func(g *gatherer) { g.topics["_moldau-sql-default-definitions"] = true },
			"/ksql Unknown SQL queries: it is down.",
		},
		"SQL with hidden topics": {
			func(g *gatherer) { g.read(soldGroup, client.ClassicGroup, 0) },
			"/ksql Unknown SQL queries: it is down.",
		},
		"Java worker that is not named": {
			func(g *gatherer) {
				g.Connect.IsNamed = false
				g.read("workers", client.ClassicGroup, 0).ProtocolType = "connect"
			},
			"Unknown connectors of Java workers: name a worker with the flag --connect of the command line.",
		},
		"Java worker": {
			func(g *gatherer) { g.read("workers", client.ClassicGroup, 0).ProtocolType = "connect" },
			"/connectors?expand=status&expand=explain /connectors/in%2F1/topics Unknown settings of connectors: " +
				errNoSettings.Error() + ". Unknown connectors: topics of connector in/1: it is down.",
		},
	} {
		var events []string
		service := doctor.Service{IsNamed: true}
		service.Send = func(_ context.Context, _, target string, _ []byte, out any) error {
			events = append(events, target)
			if strings.HasPrefix(target, "/connectors?") {
				return json.Unmarshal([]byte(`{"in/1": {}}`), out)
			}
			return errors.New("it is down")
		}
		g := &gatherer{Sources: Sources{Connect: service, SQL: service, Timeout: time.Hour}, facts: *newFacts()}
		test.prepare(g)
		g.askServices(t.Context())
		for _, gap := range g.unknown {
			events = append(events, fmt.Sprint(gap))
		}
		if got := strings.Join(events, " "); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
