package records

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestDeniedProducerIsToldToGetWriteOnTheTopic(t *testing.T) {
	for _, code := range []error{kerr.ClusterAuthorizationFailed, kerr.TopicAuthorizationFailed} {
		err := new(sender).rejectionLocked(1, &kgo.Record{Topic: "orders"}, code)
		if hint := hintOf(err); !strings.Contains(err.Error(), "Write permission on the topic") ||
			!strings.HasSuffix(hint, "write --topic orders") {
			t.Errorf("%v: got %q with the hint %q", code, err, hint)
		}
	}
}
