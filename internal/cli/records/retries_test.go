package records

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestRetryLoggerCapturesOnlyWhileEnabled(t *testing.T) {
	r := &retryLogger{}
	produced := []any{"broker", "1", "to", "orders[0{0=>1}, 1{retrying@-1,3(KAFKA_STORAGE_ERROR: Disk error.)}]"}
	r.Log(kgo.LogLevelDebug, "produced", produced...)
	if r.cause() != nil || r.Level() != kgo.LogLevelNone {
		t.Errorf("got cause %v at level %v while disabled, want none", r.cause(), r.Level())
	}
	r.setCapturing(true)
	r.Log(kgo.LogLevelDebug, "produced", produced...)
	if !errors.Is(r.cause(), kerr.KafkaStorageError) {
		t.Errorf("got cause %v, want KAFKA_STORAGE_ERROR", r.cause())
	}
	r.Log(kgo.LogLevelInfo, "produce request failed", "err", kerr.NotEnoughReplicas)
	r.Log(kgo.LogLevelDebug, "read Metadata", "err", nil)
	r.Log(kgo.LogLevelInfo, "producer ID failed due to a produce error",
		"id", 7, "err", errors.New("producer id needs reloading"))
	if !errors.Is(r.cause(), kerr.NotEnoughReplicas) {
		t.Errorf("got cause %v, want NOT_ENOUGH_REPLICAS", r.cause())
	}
	r.setCapturing(false)
	if r.cause() != nil {
		t.Errorf("got cause %v after disabling, want nil", r.cause())
	}
}
