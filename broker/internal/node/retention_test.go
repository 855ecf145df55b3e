package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
)

func TestUnsetRetentionIsCheckedAgainstTheBrokersHours(t *testing.T) {
	for hours, want := range map[string]string{"24": "[the new retention of 1d expires 1 offset]", "-1": "[]"} {
		n := startNode(t, "log.retention.hours="+hours)
		n.createTopic("a", 1, map[string]*string{"retention.ms": new("-1")})
		old := &kgo.Record{Topic: "a", Timestamp: time.Now().AddDate(0, -1, 0)}
		must.OK(t, n.client().ProduceSync(t.Context(), old).FirstErr())
		unset := []admin.ConfigChange{{Key: "retention.ms", Op: kmsg.IncrementalAlterConfigOpDelete}}
		got := admin.New(n.client(), admin.Options{}).ExpiringRecords(t.Context(), "a", unset)
		if fmt.Sprint(got) != want {
			t.Errorf("with log.retention.hours=%s: got %q, want %s", hours, got, want)
		}
	}
}
