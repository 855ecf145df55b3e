package mirror

import (
	"context"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
)

// heartbeater is the task of MirrorHeartbeatConnector.
type heartbeater struct {
	config *connect.Config
	emit   schedule
}

func newHeartbeater(config *connect.Config) (connect.Source, error) {
	for _, key := range []string{"source.cluster.alias", "target.cluster.alias"} {
		if err := checkLengths(config.String(key)); err != nil {
			return nil, &connect.SettingError{Name: key, Err: err}
		}
	}
	return &heartbeater{config: config, emit: newSchedule(config, "emit.heartbeats")}, nil
}

// Check implements connect.Checker.
func (h *heartbeater) Check(context.Context) error { return checkConnection(h.config, "target") }

func (h *heartbeater) Open(ctx context.Context, task *connect.SourceTask) error {
	if task.IsDryRun || h.emit.interval == 0 {
		return nil
	}
	to, err := openCluster(h.config, "target", task.Cluster)
	defer to.close()
	if err != nil {
		return err
	}
	return to.ensureInternalTopic(ctx, heartbeatsTopic, "heartbeats.topic.replication.factor")
}

func (h *heartbeater) Poll(ctx context.Context) (connect.Batch, error) {
	for !h.emit.take(time.Now()) {
		if err := pause.For(ctx, h.emit.wait(time.Now())); err != nil {
			return connect.Batch{}, err
		}
	}
	key, value := encodeHeartbeat(
		h.config.String("source.cluster.alias"), h.config.String("target.cluster.alias"), time.Now().UnixMilli())
	return connect.Batch{Records: []connect.Record{internalRecord(heartbeatsTopic, key, value)}}, nil
}

func (h *heartbeater) Close() error { return nil }
