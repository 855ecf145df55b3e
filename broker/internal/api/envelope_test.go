package api

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// enveloped wraps a request as Apache Kafka's brokers do for the client cli at 127.0.0.1.
func enveloped(req kmsg.Request) *kmsg.EnvelopeRequest {
	e := kmsg.NewPtrEnvelopeRequest()
	e.RequestData = kmsg.NewRequestFormatter(kmsg.FormatterClientID("cli")).AppendRequest(nil, req, 42)[4:]
	e.RequestPrincipal = []byte("\x00\x00\x05User\x06alice\x00\x00")
	e.ClientHostAddress = []byte{127, 0, 0, 1}
	return e
}

func TestEnvelope(t *testing.T) {
	var asked request.Context
	answer := func(err error) *envelopes {
		serve := func(_ context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
			asked = *rc
			if err != nil {
				return rc.Refuse(req, err)
			}
			return req.ResponseKind()
		}
		return &envelopes{active: func() error { return nil }, table: []API{
			remote(kmsg.ElectLeaders, 0, 2, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, serve),
			remote(kmsg.JoinGroup, 0, 9, Broker, ByHandler, RequestTime, serve),
			row(kmsg.DescribeCluster, 0, 2, Broker|Controller, ByHandler, RequestTime, serve),
		}}
	}
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Version = 2
	join, describe := kmsg.NewPtrJoinGroupRequest(), kmsg.NewPtrDescribeClusterRequest()
	broken := enveloped(elect)
	broken.RequestData = broken.RequestData[:12]
	nobody := enveloped(elect)
	nobody.RequestPrincipal = []byte("\x00\x00\x05Us")
	nowhere := enveloped(elect)
	nowhere.ClientHostAddress = []byte{1, 2, 3}
	for name, test := range map[string]struct {
		req   *kmsg.EnvelopeRequest
		err   error // Of the request within.
		outer *kerr.Error
		inner *kerr.Error
	}{
		"served":                       {req: enveloped(elect)},
		"refused":                      {req: enveloped(elect), err: kerr.PolicyViolation, inner: kerr.PolicyViolation},
		"another controller is active": {req: enveloped(elect), err: kerr.NotController, outer: kerr.NotController},
		"what a broker answers itself": {req: enveloped(join), outer: kerr.InvalidRequest},
		"what is not forwarded":        {req: enveloped(describe), outer: kerr.InvalidRequest},
		"half a request":               {req: broken, outer: kerr.UnsupportedVersion},
		"half a principal":             {req: nobody, outer: kerr.PrincipalDeserializationFailure},
		"no address":                   {req: nowhere, outer: kerr.InvalidRequest},
	} {
		asked = request.Context{}
		rc := &request.Context{Principal: "User:broker", ClientHost: "/10.0.0.1", Listener: "CONTROLLER", FromController: true}
		resp := request.Answer(t.Context(), rc, answer(test.err).Envelope, test.req)
		if resp.ErrorCode != codeOf(test.outer) {
			t.Errorf("%s: %v, want %v", name, kerr.ErrorForCode(resp.ErrorCode), test.outer)
		}
		if test.outer != nil {
			continue
		}
		if asked.Principal != "User:alice" || asked.ClientHost != "/127.0.0.1" || asked.ClientID != "cli" || asked.Version != 2 || !asked.FromController {
			t.Errorf("%s: asked as %+v", name, asked)
		}
		within := elect.ResponseKind().(*kmsg.ElectLeadersResponse)
		if id, err := protocol.DecodeResponse(within, resp.ResponseData); err != nil || id != 42 || within.ErrorCode != codeOf(test.inner) {
			t.Errorf("%s: answer %d, %+v, %v", name, id, within, err)
		}
	}
}

func codeOf(err *kerr.Error) int16 {
	if err == nil {
		return 0
	}
	return err.Code
}
