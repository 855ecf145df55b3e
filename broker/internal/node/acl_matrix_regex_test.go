package node_test

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// checkRegularExpressions checks that a member with a regex subscription is assigned only the matching topics that it
// may describe. The files in testdata cannot express this check, because the effect appears in a later response.
func (n *aclNode) checkRegularExpressions() {
	want := map[string][]string{"everything": {"t1", "t2"}, "-topic:read": {"t1", "t2"}, "-topic=t1": {"t2"}}
	for _, u := range n.users {
		if want[u.label] == nil {
			continue
		}
		join := &kmsg.ConsumerGroupHeartbeatRequest{
			Version:              1,
			Group:                n.newName(),
			MemberID:             "m",
			SubscribedTopicRegex: new("t[12]"),
			Topics:               []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}
		n.retryAs(u.name, "broker", join, func(resp kmsg.Response) bool {
			assignment := resp.(*kmsg.ConsumerGroupHeartbeatResponse).Assignment
			return assignment != nil && len(assignment.Topics) > 0
		})
		var got []string
		described := n.retryUntilOK("broker", &kmsg.ConsumerGroupDescribeRequest{Groups: []string{join.Group}},
			"").(*kmsg.ConsumerGroupDescribeResponse)
		for _, t := range described.Groups[0].Members[0].Assignment.TopicPartitions {
			got = append(got, t.Topic)
		}
		slices.Sort(got)
		if !slices.Equal(got, want[u.label]) {
			n.t.Errorf("user %s: the regex subscription resolved to %v, want %v", u.label, got, want[u.label])
		}
	}
}
