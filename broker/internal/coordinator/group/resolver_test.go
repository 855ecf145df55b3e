package group_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/group/grouptest"
)

func TestSlowRegexDelaysOnlyItsOwnGroup(t *testing.T) {
	const topics, slow = 100, 20 * time.Millisecond
	options := grouptest.Options{
		Settings: []string{"group.coordinator.background.threads=1", "group.consumer.assignment.interval.ms=0"},
	}
	grouptest.Run(t, options, func(s *grouptest.Harness) {
		for i := range topics {
			s.EnsureTopic(fmt.Sprint("t", i), 1)
		}
		subscribe := func(id, regex string, perTopic time.Duration) (assigned int) {
			req := &kmsg.ConsumerGroupHeartbeatRequest{
				Version:              1,
				Group:                id,
				MemberID:             "m",
				SubscribedTopicRegex: &regex,
				Topics:               []kmsg.ConsumerGroupHeartbeatRequestTopic{},
			}
			resp := s.ConsumerGroupHeartbeat(s.T.Context(), group.Client{}, req, func() func(string) bool {
				return func(string) bool {
					time.Sleep(perTopic)
					return true
				}
			})
			s.Must(kerr.ErrorForCode(resp.ErrorCode))
			return len(resp.Assignment.Topics)
		}
		expect := func(id string, perTopic, within time.Duration) {
			subscribe(id, "t.*", perTopic)
			time.Sleep(within)
			if n := subscribe(id, "t.*", perTopic); n != topics {
				s.T.Errorf("group %s has %d topics after %v", id, n, within)
			}
		}
		for i := range 50 {
			subscribe("restless", fmt.Sprint("t.*|", i), slow)
		}
		expect("quick", 0, 2*slow)
		expect("slow", slow, 3*topics*slow)
		expect("restless", 0, slow)
	})
}
