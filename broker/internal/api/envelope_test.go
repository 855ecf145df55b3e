package api

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// wrapInEnvelope wraps a request in an Envelope, as an Apache Kafka broker does for the client "cli" at 127.0.0.1.
func wrapInEnvelope(req kmsg.Request) *kmsg.EnvelopeRequest {
	e := kmsg.NewPtrEnvelopeRequest()
	e.RequestData = kmsg.NewRequestFormatter(kmsg.FormatterClientID("cli")).AppendRequest(nil, req, 42)[4:]
	e.RequestPrincipal = []byte("\x00\x00\x05User\x06alice\x00\x00")
	e.ClientHostAddress = []byte{127, 0, 0, 1}
	return e
}

func TestEnvelopeServesOnlyValidForwardedRequests(t *testing.T) {
	var gotContext request.Context
	newHandler := func(err error) *envelopeHandler {
		serve := func(_ context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
			gotContext = *rc
			if err != nil {
				return rc.Reject(req, err)
			}
			return req.ResponseKind()
		}
		return &envelopeHandler{checkActive: func() error { return nil }, table: []API{
			remoteAPI(kmsg.ElectLeaders, 0, 2, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, serve),
			remoteAPI(kmsg.JoinGroup, 0, 9, Broker, ByHandler, RequestTime, serve),
			localAPI(kmsg.DescribeCluster, 0, 2, Broker|Controller, ByHandler, RequestTime, serve),
		}}
	}
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Version = 2
	join := kmsg.NewPtrJoinGroupRequest()
	describe := kmsg.NewPtrDescribeClusterRequest()
	broken := wrapInEnvelope(elect)
	broken.RequestData = broken.RequestData[:12]
	badPrincipal := wrapInEnvelope(elect)
	badPrincipal.RequestPrincipal = []byte("\x00\x00\x05Us")
	badAddress := wrapInEnvelope(elect)
	badAddress.ClientHostAddress = []byte{1, 2, 3}
	for name, test := range map[string]struct {
		req   *kmsg.EnvelopeRequest
		err   error // err is the error that the handler of the inner request returns.
		outer *kerr.Error
		inner *kerr.Error
	}{
		"served": {req: wrapInEnvelope(elect)},
		"rejected": {
			req:   wrapInEnvelope(elect),
			err:   kerr.PolicyViolation,
			inner: kerr.PolicyViolation,
		},
		"another controller is active": {
			req:   wrapInEnvelope(elect),
			err:   kerr.NotController,
			outer: kerr.NotController,
		},
		"broker-only API":              {req: wrapInEnvelope(join), outer: kerr.InvalidRequest},
		"API that cannot be forwarded": {req: wrapInEnvelope(describe), outer: kerr.InvalidRequest},
		"truncated request":            {req: broken, outer: kerr.UnsupportedVersion},
		"truncated principal":          {req: badPrincipal, outer: kerr.PrincipalDeserializationFailure},
		"invalid address":              {req: badAddress, outer: kerr.InvalidRequest},
	} {
		gotContext = request.Context{}
		rc := &request.Context{
			Principal:            "User:broker",
			ClientHost:           "/10.0.0.1",
			Listener:             "CONTROLLER",
			OnControllerListener: true,
		}
		resp := request.Serve(t.Context(), rc, newHandler(test.err).Envelope, test.req)
		if resp.ErrorCode != codeOf(test.outer) {
			t.Errorf("%s: got %v, want %v", name, kerr.ErrorForCode(resp.ErrorCode), test.outer)
		}
		if test.outer != nil {
			continue
		}
		if gotContext.Principal != "User:alice" || gotContext.ClientHost != "/127.0.0.1" ||
			gotContext.ClientID != "cli" || gotContext.Version != 2 || !gotContext.OnControllerListener {
			t.Errorf("%s: unexpected request context %+v", name, gotContext)
		}
		inner := elect.ResponseKind().(*kmsg.ElectLeadersResponse)
		id, err := protocol.DecodeResponse(inner, resp.ResponseData)
		if err != nil || id != 42 || inner.ErrorCode != codeOf(test.inner) {
			t.Errorf("%s: got correlation ID %d, response %+v, error %v", name, id, inner, err)
		}
	}
}

func codeOf(err *kerr.Error) int16 {
	if err == nil {
		return 0
	}
	return err.Code
}
