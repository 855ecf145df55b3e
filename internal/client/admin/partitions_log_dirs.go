package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
)

// AnyLogDir is the log directory in a reassignment plan that lets the broker choose the directory.
const AnyLogDir = "any"

// LogDirMove is the move of a replica between two log directories of one broker.
type LogDirMove struct {
	Broker int32  `json:"broker"`
	From   string `json:"from"`
	To     string `json:"to"`
}

// inLogDir formats a broker and one of its log directories as BROKER:DIR.
func inLogDir(broker int32, dir string) string { return fmt.Sprintf("%d:%s", broker, dir) }

// replicaLogs holds the current and future logs of all brokers that responded to DescribeLogDirs.
type replicaLogs struct {
	dirs            kadm.DescribedAllLogDirs
	current, future map[replicaKey]kadm.DescribedLogDirPartition
}

func (cl *Client) readReplicaLogs(ctx context.Context) *replicaLogs {
	logs := &replicaLogs{
		current: map[replicaKey]kadm.DescribedLogDirPartition{},
		future:  map[replicaKey]kadm.DescribedLogDirPartition{},
	}
	logs.dirs, _ = cl.kadm.DescribeAllLogDirs(ctx, nil)
	logs.dirs.Each(func(dir kadm.DescribedLogDir) {
		dir.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			into := logs.current
			if p.IsFuture {
				into = logs.future
			}
			into[replicaKey{p.Topic, p.Partition, p.Broker}] = p
		})
	})
	return logs
}

// moveTo describes the move of a replica to a log directory.
func (l *replicaLogs) moveTo(at replicaKey, dir string) Reassignment {
	size := l.current[at].Size
	return Reassignment{
		Topic:       at.topic,
		Partition:   at.partition,
		Replicas:    []int32{at.broker},
		Adding:      []int32{},
		Removing:    []int32{},
		LogDir:      &LogDirMove{Broker: at.broker, From: l.current[at].Dir, To: dir},
		SizeBytes:   &size,
		CopiedBytes: new(min(l.future[at].Size, size)),
	}
}

// moves returns the replicas that are being moved between log directories. It skips replicas whose source directory is
// offline.
func (l *replicaLogs) moves() (all []Reassignment) {
	for at, future := range l.future {
		if _, ok := l.current[at]; ok {
			all = append(all, l.moveTo(at, future.Dir))
		}
	}
	return all
}

// movesFor returns the moves between log directories that are needed to put each replica of p into its directory in
// p.LogDirs.
func (l *replicaLogs) movesFor(p *PlannedMove) (all []Reassignment) {
	for i, dir := range p.LogDirs {
		at := replicaKey{p.Topic, p.Partition, p.Replicas[i]}
		if _, moving := l.future[at]; dir != AnyLogDir && (moving || l.current[at].Dir != dir) {
			all = append(all, l.moveTo(at, dir))
		}
	}
	return all
}

// check returns an error if the plan names a log directory that is unknown or offline.
func (l *replicaLogs) check(p *PlannedMove) error {
	for i, dir := range p.LogDirs {
		if d, ok := l.dirs[p.Replicas[i]][dir]; dir != AnyLogDir && (!ok || d.Err != nil) {
			return withHint(fmt.Errorf("broker %d has no log directory %s in service", p.Replicas[i], dir),
				"'moldau cluster log-dirs' lists them")
		}
	}
	return nil
}

// alterLogDir requests that a broker keep its replica of a partition in the log directory dir.
func (cl *Client) alterLogDir(ctx context.Context, m *Reassignment, dir string) error {
	responses, err := cl.kadm.AlterBrokerReplicaLogDirs(ctx, m.LogDir.Broker,
		kadm.AlterReplicaLogDirsReq{dir: {m.Topic: {m.Partition: {}}}})
	if err != nil {
		return err
	}
	return responses[m.Topic][m.Partition].Err
}

// preferLogDirs tells brokers in which log directory to create their new replicas, so that the data need not be moved
// between directories after the reassignment.
func (cl *Client) preferLogDirs(ctx context.Context, p *PlannedMove) {
	for _, m := range p.logDirMoves {
		if !slices.Contains(p.Previous, m.LogDir.Broker) {
			// The replica does not exist on this broker yet, so AlterReplicaLogDirs fails, but the broker remembers the
			// directory. startLogDirMoves sends the request again later.
			_ = cl.alterLogDir(ctx, &m, m.LogDir.To)
		}
	}
}

// startLogDirMoves starts moving the replicas of a partition to their target log directories. It retries on
// REPLICA_NOT_AVAILABLE, because a broker may not have created its new replica yet.
func (cl *Client) startLogDirMoves(ctx context.Context, p *PlannedMove) error {
	deadline := cl.opts.Now().Add(propagationTimeout)
	for _, m := range p.logDirMoves {
		err := cl.alterLogDir(ctx, &m, m.LogDir.To)
		for errors.Is(err, kerr.ReplicaNotAvailable) && cl.opts.Now().Before(deadline) &&
			pause.For(ctx, pollInterval) == nil {
			err = cl.alterLogDir(ctx, &m, m.LogDir.To)
		}
		if err != nil {
			return fmt.Errorf("to %s: %w", inLogDir(m.LogDir.Broker, m.LogDir.To), client.ExplainError(err, ""))
		}
	}
	return nil
}
