//go:build e2e

package platform

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
)

// startTiering moves the records of orders and stock to the store within seconds, and compacts those of stock. Readers
// that fall behind then read from the store.
func startTiering(p *platform) {
	const offload = "-c segment.ms=8000 -c local.retention.ms=1000"
	p.cluster.command("topics alter %s %s", topicOf("orders"), offload)
	p.cluster.command("topics alter %s %s -c cleanup.policy=compact -c min.cleanable.dirty.ratio=0.01",
		topicOf("stock"), offload)
	p.addStatus("tiered storage", func(ctx context.Context) error {
		_, err := p.cluster.tryCommand(ctx, "store check --verify", "")
		return errors.Join(err, p.checkOffloaded(ctx, "orders"), p.checkOffloaded(ctx, "stock"))
	})
}

// checkOffloaded returns an error if all records of a table are still on disk, so that the test has proved nothing.
func (p *platform) checkOffloaded(ctx context.Context, table string) error {
	starts, err := kadm.NewClient(p.cluster.admin).ListLocalLogStartOffsets(ctx, topicOf(table))
	for _, start := range starts[topicOf(table)] {
		if start.Offset > 0 {
			return nil
		}
	}
	return errors.Join(err, fmt.Errorf("no record of %s has left the disks", table))
}
