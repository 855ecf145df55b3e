package kafkascripts

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFirstErrorSearchesNestedLists(t *testing.T) {
	resp := &kmsg.DeleteACLsResponse{Results: make([]kmsg.DeleteACLsResponseResult, 2)}
	if err := firstError(resp); err != nil {
		t.Errorf("got %v for a response without errors", err)
	}
	resp.Results[1].MatchingACLs = []kmsg.DeleteACLsResponseResultMatchingACL{
		{},
		{ErrorCode: kerr.InvalidRequest.Code, ErrorMessage: new("reason")},
		{ErrorCode: kerr.UnknownServerError.Code},
	}
	const want = "org.apache.kafka.common.errors.InvalidRequestException: reason"
	if err := firstError(resp); err == nil || javaString(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
