//go:build e2e

package console

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
)

func TestConsoleWalkthroughOfAMirror(t *testing.T) {
	for _, user := range [][3]string{{"mouse", "light", "1280"}, {"keyboard", "dark", "320"}} {
		t.Run(user[0], func(t *testing.T) {
			source, target := start(t, "transaction.state.log.num.partitions=1"), start(t)
			source.runCommands("topics create orders clicks taken", "produce orders tea",
				"groups reset billing -t orders --to-latest -y")
			// The mirror cannot take over this topic, and reports it as a problem.
			target.runCommands("topics create taken", "produce taken local")
			writer := source.connect(kgo.TransactionalID("open"), kgo.TransactionTimeout(15*time.Minute))
			must.OK(t, writer.BeginTransaction())
			must.OK(t, writer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
			target.runBrowserScript("mirrors.js", "http://"+target.http+"/", user[0], user[1], user[2], *pictures,
				source.kafka)
		})
	}
}
