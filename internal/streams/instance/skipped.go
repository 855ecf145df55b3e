package instance

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/task"
)

// Failed implements task.Host.
func (t *ownedTask) Failed(failure *task.RecordError) {
	t.metrics.dropped.Inc()
	t.metrics.failed.Inc()
	t.session.config.Counters.CountFailure(failure)
	t.countSkipped(task.FailureReason(failure), 1)
	if topic := t.session.config.Task.OnError.DeadLetterTopic; topic != "" {
		t.session.warn("A record failed and was sent to the dead-letter topic", "error", failure, "topic", topic)
	} else {
		t.session.warn("A record failed and was skipped", "error", failure)
	}
}

// Dropped implements task.Host.
func (t *ownedTask) Dropped(operator *plan.Node, reason task.DropReason, input *kgo.Record) {
	if reason == task.Overtaken {
		return // A newer result replaces this one, so nothing is lost.
	}
	t.countSkipped(reason, 1)
	if reason == task.NoPartner {
		return // Kafka Streams and ksqlDB do not count such a record as dropped.
	}
	t.metrics.dropped.Inc()
	if counters := t.session.config.Counters; reason.IsLate() {
		counters.late.Add(1)
	} else {
		counters.dropped.Add(1)
	}
	args := []any{"operator", operator.Label(), "reason", string(reason), "task", t.id.String()}
	if input != nil {
		args = append(args, "topic", input.Topic, "offset", input.Offset)
	}
	if reason == task.LateAfterIdle {
		args = append(args, "hint", "raise the idle timeout above the longest pause of the producers, or set it to 0")
	}
	t.session.warn("An operator ignored a record", args...)
}

func (t *ownedTask) countSkipped(reason task.DropReason, n int64) {
	t.session.metrics.skippedOf(t.metrics, reason).Add(float64(n))
	t.session.config.Counters.countSkipped(reason, n)
}

// countDeleted counts the offsets between the committed ones and those at which the task starts.
func (t *ownedTask) countDeleted() {
	for topic, start := range t.starts {
		if next := t.committed[topic].Next; next >= 0 && next < start.Next {
			t.task.CountSkipped(task.Deleted, start.Next-next)
			t.countSkipped(task.Deleted, start.Next-next)
		}
	}
}
