package console

import (
	"context"
	"errors"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

const noMirrorsNotice notice = "This cluster does not support mirrors, because it runs Apache Kafka or an older " +
	"Moldau.\nIt can be the source of a mirror. Open the console of the cluster that receives the records."

// mirrorStatus is the status of a mirror, with hints whose commands name this cluster.
type mirrorStatus struct {
	mirrortag.Mirror
	Halted []haltedPartition `json:"halted"`
}

type haltedPartition struct {
	Topic     string         `json:"topic"`
	Partition int32          `json:"partition"`
	Reason    mirrortag.Halt `json:"reason"`
	Error     string         `json:"error"`
	Hint      string         `json:"hint"`
}

// newMirrorStatus takes a mirror that lists only its halted partitions.
func newMirrorStatus(c *call, m mirrortag.Mirror) mirrorStatus {
	status := mirrorStatus{m, []haltedPartition{}}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			hint := client.RewriteCommands(p.Halt.Hint(m.Spec.Name, t.Name), withBrokers(c.id))
			status.Halted = append(status.Halted, haltedPartition{t.Name, p.Partition, p.Halt, p.Error, hint})
		}
	}
	for i, problem := range m.Sync.Problems {
		status.Sync.Problems[i].Hint = client.RewriteCommands(problem.Hint, withBrokers(c.id))
	}
	return status
}

func listMirrors(ctx context.Context, c *call) (any, error) {
	mirrors, err := c.admin.ListMirrors(ctx)
	if errors.Is(err, rpc.ErrUnsupported) {
		return noMirrorsNotice, nil
	}
	statuses := make([]mirrorStatus, len(mirrors))
	for i, m := range mirrors {
		statuses[i] = newMirrorStatus(c, m)
	}
	return listResult(statuses, err)
}

func describeMirror(ctx context.Context, c *call) (any, error) {
	m, err := c.admin.DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: mirrortag.Selection{Mirror: c.args[0]}})
	if err != nil {
		return nil, err
	}
	return newMirrorStatus(c, *m), nil
}

func reportMirror(ctx context.Context, c *call) (any, error) {
	return objectResult(c.admin.ReportMirror(ctx, mirrortag.Selection{Mirror: c.args[0]}))
}
