package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// anyLogDir leaves it to the broker, in a plan.
const anyLogDir = "any"

// logDirMove is the way of a replica between the log directories of a broker, in JSON.
type logDirMove struct {
	Broker int32  `json:"broker"`
	From   string `json:"from"`
	To     string `json:"to"`
}

// inLogDir names a broker with one of its log directories, for people.
func inLogDir(broker int32, dir string) string { return fmt.Sprintf("%d:%s", broker, dir) }

// replicaLogs are the logs of the brokers that tell of them.
type replicaLogs struct {
	dirs            kadm.DescribedAllLogDirs
	current, future map[place]kadm.DescribedLogDirPartition
}

func (s *session) readReplicaLogs(ctx context.Context) *replicaLogs {
	logs := &replicaLogs{current: map[place]kadm.DescribedLogDirPartition{}, future: map[place]kadm.DescribedLogDirPartition{}}
	logs.dirs, _ = s.admin.DescribeAllLogDirs(ctx, nil)
	logs.dirs.Each(func(dir kadm.DescribedLogDir) {
		dir.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			into := logs.current
			if p.IsFuture {
				into = logs.future
			}
			into[place{p.Topic, p.Partition, p.Broker}] = p
		})
	})
	return logs
}

// moveTo describes the move of a replica to a log directory.
func (l *replicaLogs) moveTo(at place, dir string) reassignment {
	size := l.current[at].Size
	return reassignment{
		Topic: at.topic, Partition: at.partition, Replicas: []int32{at.broker}, Adding: []int32{}, Removing: []int32{},
		LogDir: &logDirMove{Broker: at.broker, From: l.current[at].Dir, To: dir}, SizeBytes: &size, CopiedBytes: new(min(l.future[at].Size, size)),
	}
}

// moves lists those that are under way. One whose log is offline is not.
func (l *replicaLogs) moves() (all []reassignment) {
	for at, future := range l.future {
		if _, ok := l.current[at]; ok {
			all = append(all, l.moveTo(at, future.Dir))
		}
	}
	return all
}

// movesFor lists what it takes for the replicas of a partition to be in the log directories of the plan.
func (l *replicaLogs) movesFor(p *plannedPlace) (all []reassignment) {
	for i, dir := range p.LogDirs {
		at := place{p.Topic, p.Partition, p.Replicas[i]}
		if _, moving := l.future[at]; dir != anyLogDir && (moving || l.current[at].Dir != dir) {
			all = append(all, l.moveTo(at, dir))
		}
	}
	return all
}

// check tells of log directories in a plan that cannot be used.
func (l *replicaLogs) check(p *plannedPlace) error {
	for i, dir := range p.LogDirs {
		if d, ok := l.dirs[p.Replicas[i]][dir]; dir != anyLogDir && (!ok || d.Err != nil) {
			return cmdline.WithHint(fmt.Errorf("broker %d has no log directory %s in service", p.Replicas[i], dir), "'moldau cluster log-dirs' lists them")
		}
	}
	return nil
}

// alterLogDir asks a broker to have its replica of a partition in that log directory.
func (s *session) alterLogDir(ctx context.Context, m *reassignment, dir string) error {
	responses, err := s.admin.AlterBrokerReplicaLogDirs(ctx, m.LogDir.Broker, kadm.AlterReplicaLogDirsReq{dir: {m.Topic: {m.Partition: {}}}})
	if err != nil {
		return err
	}
	return responses[m.Topic][m.Partition].Err
}

// preferLogDirs tells brokers where to create the replicas that are to come, which spares them a copy.
func (s *session) preferLogDirs(ctx context.Context, p *plannedPlace) {
	for _, m := range p.logDirMoves {
		if !slices.Contains(p.Previous, m.LogDir.Broker) {
			_ = s.alterLogDir(ctx, &m, m.LogDir.To) // It has no replica yet; startLogDirMoves asks again.
		}
	}
}

// startLogDirMoves asks until the brokers have heard of their new replicas.
func (s *session) startLogDirMoves(ctx context.Context, p *plannedPlace) error {
	deadline := s.env.Now().Add(settleTimeout)
	for _, m := range p.logDirMoves {
		err := s.alterLogDir(ctx, &m, m.LogDir.To)
		for errors.Is(err, kerr.ReplicaNotAvailable) && s.env.Now().Before(deadline) && pause.For(ctx, pollInterval) == nil {
			err = s.alterLogDir(ctx, &m, m.LogDir.To)
		}
		if err != nil {
			return fmt.Errorf("to %s: %w", inLogDir(m.LogDir.Broker, m.LogDir.To), cmdline.KafkaError(err, ""))
		}
	}
	return nil
}
