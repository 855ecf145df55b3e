package records

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestRetriesHearOnlyWhileTheyListen(t *testing.T) {
	r := &retries{}
	produced := []any{"broker", "1", "to", "orders[0{0=>1}, 1{retrying@-1,3(KAFKA_STORAGE_ERROR: Disk error.)}]"}
	if r.Log(kgo.LogLevelDebug, "produced", produced...); r.cause() != nil || r.Level() != kgo.LogLevelNone {
		t.Errorf("heard %v at level %v without listening", r.cause(), r.Level())
	}
	r.listen(true)
	if r.Log(kgo.LogLevelDebug, "produced", produced...); !errors.Is(r.cause(), kerr.KafkaStorageError) {
		t.Errorf("heard %v", r.cause())
	}
	r.Log(kgo.LogLevelInfo, "produce request failed", "err", kerr.NotEnoughReplicas)
	r.Log(kgo.LogLevelDebug, "read Metadata", "err", nil)
	r.Log(kgo.LogLevelInfo, "producer ID failed due to a produce error", "id", 7, "err", errors.New("producer id needs reloading"))
	if !errors.Is(r.cause(), kerr.NotEnoughReplicas) {
		t.Errorf("heard %v", r.cause())
	}
	if r.listen(false); r.cause() != nil {
		t.Errorf("remembers %v", r.cause())
	}
}
