//go:build e2e

package platform

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
)

// twoPhaseSettings turn on two-phase commit, whose request versions Kafka has not released yet.
const twoPhaseSettings = `
unstable.api.versions.enable=true
transaction.two.phase.commit.enable=true
`

// commitAfterCrash follows docs/guides/two-phase-commit.md. It prepares a transaction, kills the cluster, and then
// commits the transaction. Its record must appear once.
func commitAfterCrash(p *platform) {
	const topic = "payments"
	c, id := p.cluster, fmt.Sprint("payment-", p.random.Uint64())
	c.createTopic(topic)
	p.await("the open transaction", func(ctx context.Context) error {
		producer := c.connect(kgo.TransactionalID(id)) // It aborts the transaction of an earlier attempt.
		defer producer.Close()
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		return producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: []byte(id)}).FirstErr()
	})
	prepared := strings.TrimSpace(string(c.command("transactions prepare %s --yes", id)))
	killCluster(p)
	c.command("transactions commit %s %s --yes", id, prepared)

	p.await("the record of the prepared transaction", func(ctx context.Context) error {
		copies := 0
		err := client.ScanTopic(ctx, c.admin, topic, func(r *kgo.Record) error {
			if string(r.Key) == id {
				copies++
			}
			return nil
		})
		if err == nil && copies != 1 {
			return fmt.Errorf("%s has it %d times", topic, copies)
		}
		return err
	})
}
