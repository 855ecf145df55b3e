package topics

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
)

type onlyDescribe struct{}

func (onlyDescribe) Authorize(_ *request.Context, op kmsg.ACLOperation, _ request.Resource, _ request.Purpose) bool {
	return op == kmsg.ACLOperationDescribe
}

func TestUnauthorizedDeleteOfUnknownTopicIsNotForwarded(t *testing.T) {
	h := &Handlers{
		Image: metadata.EmptyImage,
		Forward: func(_ context.Context, _ *request.Context, req kmsg.Request) kmsg.Response {
			if req := req.(*kmsg.DeleteTopicsRequest); len(req.Topics)+len(req.TopicNames) > 0 {
				t.Errorf("unauthorized topics were forwarded to the controller: %+v", req)
			}
			return req.ResponseKind()
		},
	}
	resp, err := h.DeleteTopics(t.Context(), &request.Context{Node: request.Node{Authorizer: onlyDescribe{}}},
		&kmsg.DeleteTopicsRequest{
			TopicNames: []string{"a"},
			Topics:     []kmsg.DeleteTopicsRequestTopic{{Topic: new("b")}, {TopicID: [16]byte{1}}},
		})
	if err != nil || len(resp.Topics) != 3 {
		t.Errorf("%+v, %v", resp, err)
	}
}
