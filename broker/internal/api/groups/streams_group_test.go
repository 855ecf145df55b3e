package groups

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/channel"
)

// createAuthorizer allows only the CREATE operation, and only on the listed resources.
type createAuthorizer []request.Resource

func (m createAuthorizer) Authorize(
	_ *request.Context, op kmsg.ACLOperation, resource request.Resource, _ request.Purpose,
) bool {
	return op == kmsg.ACLOperationCreate && slices.Contains(m, resource)
}

func TestCreatingStreamsInternalTopicsRequiresPermissionForEveryTopic(t *testing.T) {
	for _, test := range []struct {
		allowed createAuthorizer
		want    bool
	}{
		{createAuthorizer{request.Cluster}, true},
		{createAuthorizer{request.Topic("a"), request.Topic("b")}, true},
		{createAuthorizer{request.Topic("a")}, false},
	} {
		created := false
		h := &Handlers{CreateTopicsAsync: func(channel.Caller, []kmsg.CreateTopicsRequestTopic) error {
			created = true
			return nil
		}}
		rc := &request.Context{}
		rc.Node.Authorizer = test.allowed
		problem := h.createInternalTopics(rc, []kmsg.CreateTopicsRequestTopic{{Topic: "a"}, {Topic: "b"}})
		if created != test.want || strings.Contains(problem, "may not create b") == test.want {
			t.Errorf("with CREATE on %v: got created=%v, status %q", test.allowed, created, problem)
		}
	}
}
