package api

import (
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/credentials"
	"moldau.dev/moldau/broker/internal/metadata"
)

func TestErrorThatQuotesALongUserNameIsTruncated(t *testing.T) {
	h := credentials.Handlers{Image: metadata.EmptyImage}
	user := kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: strings.Repeat("x", math.MaxInt16)}
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, want := range []*kerr.Error{kerr.ResourceNotFound, kerr.DuplicateResource} {
		req.Users = append(req.Users, user)
		resp, err := h.DescribeUserScramCredentials(t.Context(), nil, req)
		if err != nil {
			t.Fatal(err)
		}
		if r := resp.Results[0]; r.ErrorCode != want.Code || len(*r.ErrorMessage) != math.MaxInt16 {
			t.Errorf("got the code %d and a message of %d bytes, want %v", r.ErrorCode, len(*r.ErrorMessage), want)
		}
	}
}
