package examples

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/examples/queue/reminders/schedule"
	"moldau.dev/moldau/moldautest"
)

func TestOnlyTheRemainingReminderIsDeliveredAndRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := moldautest.Start(t, moldautest.WithVirtualNetwork(),
			moldautest.WithTopic("jobs", 1, "moldau.queue.enable=true"),
			moldautest.WithTopic("jobs.delayed", 1, "moldau.delay.target=jobs"))
		req := kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
			Configs: []kmsg.AlterConfigsRequestResourceConfig{
				{Name: "share.auto.offset.reset", Value: new("earliest")},
				{Name: "moldau.share.retry.backoff.ms", Value: new("1000")},
			},
		}}}
		if resp, err := req.RequestWith(t.Context(), b.Client()); err != nil || resp.Resources[0].ErrorCode != 0 {
			t.Fatal(resp, err)
		}
		var out strings.Builder
		err := schedule.Run(t.Context(), &out, kgo.SeedBrokers(b.Addr()), kgo.Dialer(b.DialContext))
		if want := "remind bob, delivery 1\nremind bob, delivery 2\n"; err != nil || out.String() != want {
			t.Errorf("error: %v; got output\n%swant\n%s", err, &out, want)
		}
	})
}
