package restart

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// CatchUp tracks whether a node has been in sync once since its start. It never reverts, because a node that falls
// behind later still serves the partitions that it leads. The caller sets the exported fields and does not change them
// afterwards. The methods are safe for concurrent use.
type CatchUp struct {
	NodeID kafka.NodeID
	// Timeout is moldau.readiness.catch.up.timeout.ms.
	Timeout time.Duration
	Image   func() *metadata.Image
	// HasMetadata reports whether an image contains all metadata that was committed before the node started. It is nil
	// on a broker, which does not finish its start without that metadata.
	HasMetadata func(*metadata.Image) bool
	// DamagedLogs returns the partitions that cannot catch up, because their local log is offline. It is nil on a node
	// without the broker role.
	DamagedLogs func() map[kafka.TopicPartition]bool
	Logger      *slog.Logger

	done atomic.Bool

	mu sync.Mutex // Guards lagging.
	// lagging holds the partitions that the last scan of the metadata has found, less those that have caught up since.
	lagging []kafka.TopicPartition
}

// Check returns nil if the node has caught up or the timeout has passed. Otherwise the error says what is missing.
func (c *CatchUp) Check() error {
	if c.Timeout == 0 || c.done.Load() {
		return nil
	}
	image := c.Image()
	if c.HasMetadata != nil && !c.HasMetadata(image) {
		return errors.New("this controller has not caught up with the metadata log yet")
	}
	if err := c.checkReplicas(image); err != nil {
		return err
	}
	c.done.Store(true)
	return nil
}

// checkReplicas returns an error if a replica is not in sync. A scan reads all partitions of the cluster, so it is
// repeated only when all partitions from the previous one have caught up.
func (c *CatchUp) checkReplicas(image *metadata.Image) error {
	if c.DamagedLogs == nil || image.IsDemoted(c.NodeID) { // The leaders keep a demoted broker out of the ISRs.
		return nil
	}
	damaged, b := c.DamagedLogs(), image.Broker(c.NodeID)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lagging = slices.DeleteFunc(c.lagging, func(tp kafka.TopicPartition) bool {
		p := image.Partition(tp)
		return damaged[tp] || b == nil || p == nil || !p.IsLagging(b)
	})
	if len(c.lagging) == 0 {
		c.lagging = slices.DeleteFunc(slices.Collect(image.LaggingReplicas(c.NodeID)),
			func(tp kafka.TopicPartition) bool { return damaged[tp] })
	}
	switch n := len(c.lagging); n {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("1 partition is not in sync yet: %v", c.lagging[0])
	default:
		return fmt.Errorf("%d partitions are not in sync yet, such as %v", n, c.lagging[0])
	}
}

// Run logs the progress until the node has caught up, and ends the catch-up when the timeout has passed. It always
// returns nil.
func (c *CatchUp) Run(ctx context.Context) error {
	began := time.Now()
	nextLog := began.Add(logInterval)
	err := c.Check()
	if err == nil {
		return nil
	}
	for ; err != nil; err = c.Check() {
		switch now := time.Now(); {
		case now.Sub(began) >= c.Timeout:
			c.done.Store(true)
			c.Logger.Warn("The node reports that it is ready although it has not caught up", "error", err,
				"hint", "check that it can reach the other nodes; if it only needs more time, raise "+
					"moldau.readiness.catch.up.timeout.ms")
			return nil
		case !now.Before(nextLog):
			nextLog = now.Add(logInterval)
			c.Logger.Info("The node is catching up", "reason", err)
		}
		if pause.For(ctx, c.checkInterval()) != nil {
			return nil //nolint:nilerr // The node is stopping.
		}
	}
	c.Logger.Info("The node has caught up", "took", time.Since(began).Round(time.Millisecond).String())
	return nil
}

// checkInterval returns the time until the next check of Run. It grows with the cost of a check, which would otherwise
// take CPU time from a broker that has thousands of replicas to catch up.
func (c *CatchUp) checkInterval() time.Duration {
	const intervalPerPartition = 200 * time.Microsecond
	c.mu.Lock()
	defer c.mu.Unlock()
	return min(max(pollInterval, time.Duration(len(c.lagging))*intervalPerPartition), logInterval)
}
