package groups

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/metadata"
)

func regexJoin() *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Version:              1,
		Group:                "g",
		MemberID:             "a",
		SubscribedTopicRegex: new("."),
		Topics:               []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
}

func enableConsumerGroups(h *Handlers) {
	_, im := coordinatortest.ApplyRecords(h.Image(), &metadata.FeatureLevelRecord{
		Name:  metadata.FeatureGroupVersion,
		Level: 1,
	})
	h.Image = func() *metadata.Image { return im }
}

func TestConsumerGroupsAreRejectedIfFeatureIsDisabled(t *testing.T) {
	serve(t, func(ctx context.Context, h *Handlers) {
		for _, want := range []int16{kerr.UnsupportedVersion.Code, 0} {
			req := regexJoin()
			// Leave the member ID empty, because the coordinator assigns it in version 0 of ConsumerGroupHeartbeat.
			req.Version, req.MemberID = 0, ""
			joined := call(ctx, h.ConsumerGroupHeartbeat, req)
			g := call(ctx, h.ConsumerGroupDescribe, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{"g"}}).Groups[0]
			if joined.ErrorCode != want || joined.ErrorMessage != nil || g.ErrorCode != want ||
				want == 0 && (*joined.MemberID == "" || g.Members[0].MemberID != *joined.MemberID) {
				t.Errorf("%+v and %+v, want error %d", joined, g, want)
			}
			enableConsumerGroups(h)
		}
	})
}

// topicSwitch is an authorizer that allows access to topics only while it is set to true, and always allows everything
// else.
type topicSwitch struct{ atomic.Bool }

func (s *topicSwitch) Authorize(_ *request.Context, _ kmsg.ACLOperation, r request.Resource, _ request.Purpose) bool {
	return r.Type != kmsg.ACLResourceTypeTopic || s.Load()
}

func TestRegexSubscriptionMatchesOnlyAuthorizedTopics(t *testing.T) {
	serve(t, func(ctx context.Context, h *Handlers) {
		enableConsumerGroups(h)
		var authorizer topicSwitch
		for _, allowed := range []bool{false, true, false} {
			authorizer.Store(allowed)
			var resp *kmsg.ConsumerGroupHeartbeatResponse
			for range 22 { // Send heartbeats for longer than group.consumer.regex.refresh.interval.ms.
				resp = request.Serve(ctx, &request.Context{Node: request.Node{Authorizer: &authorizer}},
					h.ConsumerGroupHeartbeat, regexJoin())
				time.Sleep(30 * time.Second)
			}
			if resp.ErrorCode != 0 || (len(resp.Assignment.Topics) == 1) != allowed {
				t.Errorf("allowed %t: error %d, %+v", allowed, resp.ErrorCode, resp.Assignment)
			}
		}
	})
}
