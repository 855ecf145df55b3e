package mirror

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func TestCopiedACLsCoverOnlyTheMirror(t *testing.T) {
	const topic, group = kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup
	on := func(resource kmsg.ACLResourceType, name string, pattern kmsg.ACLResourcePatternType) acl.Binding {
		return acl.Binding{Pattern: acl.Pattern{Type: resource, Name: name, PatternType: pattern}}
	}
	selects := func(name string) bool { return strings.HasPrefix(name, "o") }
	got := must.Get(narrowACLs([]acl.Binding{
		on(topic, "*", acl.Literal), on(topic, "or", acl.Prefixed), on(topic, "local", acl.Literal),
		on(topic, "other", acl.Literal), on(group, "*", acl.Literal),
		on(kmsg.ACLResourceTypeCluster, acl.ClusterName, acl.Literal),
	}, map[kmsg.ACLResourceType]*aclScope{
		topic: {selects: selects, names: []string{"offers", "orders"}}, group: {isWhole: true},
	}))(t)
	want := []acl.Binding{
		on(topic, "offers", acl.Literal), on(topic, "orders", acl.Literal), on(topic, "orders", acl.Literal),
		on(topic, "other", acl.Literal), on(group, "*", acl.Literal),
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestACLsAreCopiedInFullRoundsAndForNewTopics(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.opts.Config.Broker.HasAuthorizer = true
		c.addPair("a", "", "")
		var errorCode int16
		reads := 0
		onResponse(c.source, func(r *kmsg.DescribeACLsResponse) {
			reads++
			r.ErrorCode = errorCode
			r.Resources = []kmsg.DescribeACLsResponseResource{{
				ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: acl.Wildcard, ResourcePatternType: acl.Literal,
				ACLs: []kmsg.DescribeACLsResponseResourceACL{{
					Principal: "User:u", Host: acl.Wildcard, Operation: kmsg.ACLOperationRead,
					PermissionType: kmsg.ACLPermissionTypeAllow,
				}},
			}}
		})
		check := func(name string, isFull bool, want string) {
			t.Helper()
			problems := len(c.round(isFull).problems)
			var names []string
			for r := range c.image().ACLs() {
				names = append(names, r.Binding().Name)
			}
			slices.Sort(names)
			expect(t, name, fmt.Sprintf("%d reads, %d problems, %v", reads, problems, names), want)
		}
		check("not requested", true, "0 reads, 0 problems, []")
		c.define(func(m *metadata.Mirror) { m.Spec.ACLs = true })
		check("all topics", true, "1 reads, 0 problems, [*]")
		c.define(func(m *metadata.Mirror) {
			m.Spec.Topics = mirrortag.Filter{Include: []string{"."}, Exclude: []string{"x"}}
		})
		check("some topics", true, "2 reads, 0 problems, [a]")
		check("a short round", false, "2 reads, 0 problems, [a]")
		c.source.put("b", "")
		check("a new topic", false, "3 reads, 0 problems, [a b]")
		errorCode = kerr.ClusterAuthorizationFailed.Code
		check("no permission", true, "4 reads, 1 problems, [a b]")
	})
}
