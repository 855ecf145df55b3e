package acls

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// checkRegularExpressions has no row in the matrix, since it shows in a later answer: a member
// is assigned only those matching topics that it may describe.
func (n *node) checkRegularExpressions() {
	want := map[string][]string{"everything": {"t1", "t2"}, "-topic:read": {"t1", "t2"}, "-topic=t1": {"t2"}}
	for _, u := range n.users {
		if want[u.has] == nil {
			continue
		}
		join := &kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: n.newName(), MemberID: "m", SubscribedTopicRegex: new("t[12]"), Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}
		n.repeat(u.name, "broker", join, func(resp kmsg.Response) bool {
			assignment := resp.(*kmsg.ConsumerGroupHeartbeatResponse).Assignment
			return assignment != nil && len(assignment.Topics) > 0
		})
		var got []string
		described := n.until("broker", &kmsg.ConsumerGroupDescribeRequest{Groups: []string{join.Group}}, "").(*kmsg.ConsumerGroupDescribeResponse)
		for _, t := range described.Groups[0].Members[0].Assignment.TopicPartitions {
			got = append(got, t.Topic)
		}
		if slices.Sort(got); !slices.Equal(got, want[u.has]) {
			n.t.Errorf("the regular expression of %s stands for %v, want %v", u.has, got, want[u.has])
		}
	}
}
