package credentials

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/scram"
)

// checkLogin rejects token requests from anonymous clients and from clients that authenticated with a delegation token.
// Otherwise a token could be used to extend its own lifetime indefinitely.
func checkLogin(rc *request.Context) error {
	if rc.TokenAuthenticated || rc.Principal == request.Anonymous {
		return kerr.DelegationTokenRequestNotAllowed
	}
	return nil
}

func userResource(principal string) request.Resource {
	return request.Resource{Type: kmsg.ACLResourceTypeUser, Name: principal}
}

// CreateDelegationToken creates a token. The client needs the CREATE_TOKENS permission only if the owner is another
// user.
func (h *Handlers) CreateDelegationToken(ctx context.Context, rc *request.Context, generic kmsg.Request) kmsg.Response {
	req := generic.(*kmsg.CreateDelegationTokenRequest)
	owner, resp := controller.TokenOwner(req, rc.Principal)
	err := checkLogin(rc)
	if err == nil && owner != rc.Principal {
		err = rc.Authorize(kmsg.ACLOperationCreateTokens, userResource(owner))
	}
	if err == nil && !rc.OnControllerListener {
		err = controller.CheckRenewers(req)
	}
	if err == nil {
		return h.Forward(ctx, rc, req)
	}
	resp.ErrorCode = protocol.Code(err)
	resp.IssueTimestamp = -1
	resp.ExpiryTimestamp = -1
	resp.MaxTimestamp = -1
	return resp
}

// RenewDelegationToken forwards the request to the controller, which checks that the client may renew the token.
func (h *Handlers) RenewDelegationToken(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
	if err := checkLogin(rc); err != nil {
		return &kmsg.RenewDelegationTokenResponse{
			Version:         req.GetVersion(),
			ErrorCode:       protocol.Code(err),
			ExpiryTimestamp: -1,
		}
	}
	return h.Forward(ctx, rc, req)
}

// ExpireDelegationToken forwards the request to the controller, which checks that the client may expire the token.
func (h *Handlers) ExpireDelegationToken(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
	if err := checkLogin(rc); err != nil {
		return &kmsg.ExpireDelegationTokenResponse{
			Version:         req.GetVersion(),
			ErrorCode:       protocol.Code(err),
			ExpiryTimestamp: -1,
		}
	}
	return h.Forward(ctx, rc, req)
}

// DescribeDelegationToken returns tokens, including their HMACs. A client sees a token if it is the owner, requester or
// a renewer, or if an ACL allows it. If req.Owners is not null, the result is limited to tokens whose owner, requester
// or renewers include one of those principals.
func (h *Handlers) DescribeDelegationToken(
	_ context.Context, rc *request.Context, req *kmsg.DescribeDelegationTokenRequest,
) (*kmsg.DescribeDelegationTokenResponse, error) {
	if err := checkLogin(rc); err != nil {
		return nil, err
	}
	if h.TokenKey == "" {
		return nil, kerr.DelegationTokenAuthDisabled
	}
	named := map[string]bool{}
	for _, o := range req.Owners {
		named[o.PrincipalType+":"+o.PrincipalName] = true
	}
	resp := req.ResponseKind().(*kmsg.DescribeDelegationTokenResponse)
	for t := range h.Image().DelegationTokens() {
		parties := append([]string{t.Owner, t.Requester}, t.Renewers...)
		if req.Owners != nil && !slices.ContainsFunc(parties, func(p string) bool { return named[p] }) {
			continue
		}
		if slices.Contains(parties, rc.Principal) ||
			rc.Allows(kmsg.ACLOperationDescribe, request.Resource{
				Type: kmsg.ACLResourceTypeDelegationToken,
				Name: t.TokenID,
			}) ||
			rc.Allows(kmsg.ACLOperationDescribeTokens, userResource(t.Owner)) {
			resp.TokenDetails = append(resp.TokenDetails, h.describe(t))
		}
	}
	return resp, nil
}

func (h *Handlers) describe(t *metadata.DelegationTokenRecord) kmsg.DescribeDelegationTokenResponseTokenDetail {
	d := kmsg.DescribeDelegationTokenResponseTokenDetail{
		TokenID: t.TokenID, HMAC: scram.TokenHMAC(h.TokenKey, t.TokenID),
		IssueTimestamp: t.IssueTimestamp, ExpiryTimestamp: t.ExpirationTimestamp, MaxTimestamp: t.MaxTimestamp,
		Renewers: make([]kmsg.DescribeDelegationTokenResponseTokenDetailRenewer, len(t.Renewers)),
	}
	d.PrincipalType, d.PrincipalName, _ = strings.Cut(t.Owner, ":")
	d.TokenRequesterPrincipalType, d.TokenRequesterPrincipalName, _ = strings.Cut(t.Requester, ":")
	for i, renewer := range t.Renewers {
		d.Renewers[i].PrincipalType, d.Renewers[i].PrincipalName, _ = strings.Cut(renewer, ":")
	}
	return d
}
