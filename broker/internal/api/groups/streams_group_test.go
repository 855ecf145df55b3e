package groups

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/channel"
)

// mayCreate allows that, on these resources.
type mayCreate []request.Resource

func (m mayCreate) Authorize(_ *request.Context, op kmsg.ACLOperation, resource request.Resource, _ request.Purpose) bool {
	return op == kmsg.ACLOperationCreate && slices.Contains(m, resource)
}

func TestInternalTopicsAreCreatedOnlyForWhoMayCreateThemAll(t *testing.T) {
	for _, test := range []struct {
		rights mayCreate
		want   bool
	}{
		{mayCreate{request.Cluster}, true},
		{mayCreate{request.Topic("a"), request.Topic("b")}, true},
		{mayCreate{request.Topic("a")}, false},
	} {
		created := false
		h := &Handlers{RequestTopics: func(channel.Caller, []kmsg.CreateTopicsRequestTopic) error {
			created = true
			return nil
		}}
		rc := &request.Context{}
		rc.Node.Authorizer = test.rights
		if trouble := h.createFor(rc, []kmsg.CreateTopicsRequestTopic{{Topic: "a"}, {Topic: "b"}}); created != test.want || strings.Contains(trouble, "may not create b") == test.want {
			t.Errorf("with %v: created %v, and told %q", test.rights, created, trouble)
		}
	}
}
