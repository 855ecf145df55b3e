package records

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// A retriable fetch error that persists is printed once. It fails a command that reads up to fixed end offsets. A
// command that follows the topic keeps retrying.
func TestReaderRetriesTransientErrors(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		env := cmdline.NewEnv(strings.NewReader(""), io.Discard, &stderr)
		r := &reader{env: env, retryTimeout: 30 * time.Second}
		offline := kgo.Fetches{{
			Topics: []kgo.FetchTopic{{Topic: "t", Partitions: []kgo.FetchPartition{{Err: kerr.KafkaStorageError}}}},
		}}
		for range 600 {
			if err := r.fatalError(offline); err != nil || !r.retriable.backOff {
				t.Fatalf("unbounded reader: got %v, want nil and a back-off", err)
			}
			time.Sleep(retryBackoff)
		}
		got := stderr.String()
		if strings.Count(got, "consume t-0: the broker cannot read the records") != 1 ||
			!strings.Contains(got, "moldau store status") ||
			!strings.Contains(got, "; trying again\n") || !strings.Contains(got, "moldau log repair") {
			t.Errorf("standard error has %q", got)
		}
		r.bounded = true
		if err := r.fatalError(offline); !errors.Is(err, kerr.KafkaStorageError) {
			t.Errorf("bounded reader: got %v, want KAFKA_STORAGE_ERROR", err)
		}
		r.retriable = errorTracker{}
		offline[0].Topics[0].Partitions[0].Err = kerr.CorruptMessage
		if err := r.fatalError(offline); !errors.Is(err, kerr.CorruptMessage) {
			t.Errorf("got %v, want CORRUPT_MESSAGE to be fatal", err)
		} else if !strings.Contains(err.Error(), "object store") {
			t.Errorf("%q blames only the disk", err)
		}
	})
}
