package credentials

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/scram"
)

// DescribeUserScramCredentials returns the SCRAM mechanisms and iteration counts of the requested users, or of all
// users if none is requested.
func (h *Handlers) DescribeUserScramCredentials(
	_ context.Context, _ *request.Context, req *kmsg.DescribeUserSCRAMCredentialsRequest,
) (*kmsg.DescribeUserSCRAMCredentialsResponse, error) {
	image, named := h.Image(), map[string]int{}
	for _, user := range req.Users {
		named[user.Name]++
	}
	if len(named) == 0 {
		for c := range image.ScramCredentials() {
			named[c.Name] = 1
		}
	}
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	resp.ErrorMessage = new("")
	for _, user := range sorts.SortedKeys(named) {
		result := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: user}
		for _, m := range scram.Mechanisms() {
			if c := image.ScramCredential(int8(m), user); c != nil && named[user] == 1 {
				result.CredentialInfos = append(result.CredentialInfos,
					kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
						Mechanism:  c.Mechanism,
						Iterations: c.Iterations,
					})
			}
		}
		var err error
		switch {
		case named[user] > 1:
			err = kafka.Errorf(kerr.DuplicateResource,
				"Cannot describe SCRAM credentials for the same user twice in a single request: %s", user)
		case result.CredentialInfos == nil:
			err = kafka.Errorf(kerr.ResourceNotFound,
				"Attempt to describe a user credential that does not exist: %s", user)
		}
		result.ErrorCode = protocol.Code(err)
		result.ErrorMessage = cmp.Or(protocol.Message(err), new(""))
		resp.Results = append(resp.Results, result)
	}
	return resp, nil
}
