package node

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

func TestDeadLetterWaitsForTheRepairOfItsRecord(t *testing.T) {
	t.Parallel()
	const inLength = 8
	c, _ := newScrubCluster(t, nil, "share.coordinator.state.topic.num.partitions=1")
	c.createTopic(c.client(), "dlq.workers", 1, map[string]*string{"errors.deadletterqueue.group.enable": new("true")})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
			{Name: "errors.deadletterqueue.topic.name", Value: new("dlq.workers")},
			{Name: "errors.deadletterqueue.copy.record.enable", Value: new("true")},
		},
	}}}
	resp, err := req.RequestWith(ctx, c.client())
	if err != nil || resp.Resources[0].ErrorCode != 0 {
		t.Fatal(err, resp)
	}
	leader := c.nodes[c.leaderOf("events")]
	must.Eventually(t, "the leader knows the group's settings", func() bool {
		return leader.shared.settings.Group("workers").DeadLetterQueueCopyRecordEnable
	})
	member := c.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("events"))
	acquired := member.PollFetches(ctx).Records()
	if len(acquired) == 0 {
		t.Fatal("the group has received no record")
	}
	leader.flipBit(kafka.Offset(acquired[0].Offset), inLength)
	acquired[0].Ack(kgo.AckReject)
	if err := member.FlushAcks(ctx); err != nil {
		t.Fatal(err)
	}
	letters := c.client(kgo.ConsumeTopics("dlq.workers")).PollFetches(ctx).Records()
	if len(letters) == 0 || string(letters[0].Value) != "value" {
		t.Errorf("the dead letters are %v, want a copy of the rejected record", letters)
	}
}
