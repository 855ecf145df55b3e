package client

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestDeniedRecordGetsTheHintAboutDelayTargets(t *testing.T) {
	err := ExplainProduceError(kerr.TopicAuthorizationFailed)
	if hint, _ := Hint(err); hint != DelayTargetHint || !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("got %v with the hint %q", err, hint)
	}
}
