package mirror

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/acl"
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
