package mirror

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/record"
)

// localEpoch is the leader epoch of the partition of newTask.
const localEpoch = 20

var compacted = map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "60000"}

// newTask returns the task of a real replica of the mirrored topic "a". Its log has one record for each of the epochs.
func newTask(t *testing.T, settings map[string]string, epochs ...kafka.LeaderEpoch) *task {
	state := &metadata.MirroredTopic{
		Mirror: "east", TopicID: replicatest.TopicID("a").String(), State: mirrortag.Mirroring,
	}
	records := metadata.EmptyImage().MirroredTopicRecords("a", state, nil)
	r := replicatest.Start(t).Create("a", settings, localEpoch, records...)
	for offset, epoch := range epochs {
		must.OK(t, r.AppendMirrored(batchAt(kafka.Offset(offset), epoch, "value"), localEpoch))
	}
	m := &mirror{name: "east", logger: slog.New(slog.DiscardHandler)}
	p := &partition{mirror: m, replica: r, tp: r.TopicPartition()}
	p.task = &task{
		partition: p, epoch: localEpoch, route: route{epoch: 9},
		worker: &worker{link: &link{mirror: m, definition: &metadata.Mirror{}}},
	}
	return p.task
}

// batchAt returns a batch with one record for each value. An empty value stands for a record that compaction has
// removed.
func batchAt(offset kafka.Offset, epoch kafka.LeaderEpoch, values ...string) record.Batch {
	options := record.NewOptions(offset)
	options.LeaderEpoch = epoch
	b := record.NewBuilder(options)
	for i, value := range values {
		if value != "" {
			b.AppendAt(offset+kafka.Offset(i), 1, []byte("key"), []byte(value))
		}
	}
	b.SetLastOffset(offset + kafka.Offset(len(values)) - 1)
	return b.Build()
}

// retried stands for an error that is not a halt.
const retried mirrortag.Halt = "retried"

// haltOf returns the halt that an error causes, retried for other errors, and "" for nil.
func haltOf(err error) mirrortag.Halt {
	if halted, ok := errors.AsType[*haltError](err); ok {
		return halted.halt
	} else if err != nil {
		return retried
	}
	return ""
}

// expect compares the printed forms of two values, so that a nil list equals an empty one.
func expect(t *testing.T, name string, got, want any) {
	t.Helper()
	if got, want := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); got != want {
		t.Errorf("%s: got %s, want %s", name, got, want)
	}
}

// expectError checks that an error matches another one, which may be nil.
func expectError(t *testing.T, name string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got the error %v, want %v", name, got, want)
	}
}

// errorOf returns the second result of a call.
func errorOf[T any](_ T, err error) error { return err }
