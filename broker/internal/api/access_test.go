package api

import (
	"context"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// noController refuses everything.
type noController struct{ channel.Controller }

func (noController) Forward(context.Context, channel.Caller, kmsg.Request) (kmsg.Response, error) {
	return nil, kafka.Errorf(kerr.PolicyViolation, "no")
}

var refuse = request.Forward(noController{})

// only allows one operation on the cluster, and writes down what it is asked.
type only struct {
	operation kmsg.ACLOperation
	asked     []kmsg.ACLOperation
}

func (o *only) Authorize(rc *request.Context, op kmsg.ACLOperation, resource request.Resource, purpose request.Purpose) bool {
	if resource == request.Cluster && purpose == request.Needed && rc.Principal == request.Anonymous {
		o.asked = append(o.asked, op)
	}
	return op == o.operation
}

// What concerns the whole cluster is served to those who have the right that the table
// names, and refused to all others before it reaches its handler.
func TestTheTableKeepsOutWhoHasNoRight(t *testing.T) {
	table := Table(Handlers{Forward: refuse})
	for i := range table {
		api := &table[i]
		if api.Access == Anybody || api.Access == ByHandler {
			continue
		}
		api.Handle = refuse
		kind := Broker
		if api.Listeners&Broker == 0 {
			kind = Controller
		}
		for right, want := range map[kmsg.ACLOperation]error{api.Access: kerr.PolicyViolation, kmsg.ACLOperationRead: kerr.ClusterAuthorizationFailed} {
			authorizer := &only{operation: right}
			var req kmsg.Request = new(protocol.RaftMessagesRequest)
			if api.Key.Int16() != protocol.RaftMessagesKey {
				req = kmsg.RequestForKey(api.Key.Int16())
			}
			nameOneOfEach(reflect.ValueOf(req).Elem())
			req.SetVersion(api.Max)
			server := NewServer(kind, table, ServerOptions{Node: request.Node{Authorizer: authorizer}})
			body, err := exchange(t, server, kmsg.NewRequestFormatter().AppendRequest(nil, req, 7))
			resp := req.ResponseKind()
			if err == nil && resp.IsFlexible() {
				body = body[1:]
			}
			if err == nil {
				err = resp.ReadFrom(body)
			}
			code := firstCode(reflect.ValueOf(resp).Elem())
			if err != nil || code != protocol.Code(want) || len(authorizer.asked) != 1 || authorizer.asked[0] != api.Access {
				t.Errorf("%s with the right to %v: %+v, %v, want %v; asked for %v", protocol.KeyName(api.Key.Int16()), right, resp, err, want, authorizer.asked)
			}
		}
	}
}

// nameOneOfEach returns every list of a request an element: some are refused thing by thing.
func nameOneOfEach(v reflect.Value) {
	if v.Kind() != reflect.Struct || v.Type() == reflect.TypeFor[protocol.RaftMessagesRequest]() {
		return
	}
	for _, field := range v.Fields() {
		if field.Kind() == reflect.Slice {
			field.Set(reflect.MakeSlice(field.Type(), 1, 1))
			nameOneOfEach(field.Index(0))
		}
	}
}

// firstCode returns the error code that stands highest in a response.
func firstCode(v reflect.Value) int16 {
	if code := v.FieldByName("ErrorCode"); code.IsValid() {
		return int16(code.Int())
	}
	for _, field := range v.Fields() {
		if field.Kind() == reflect.Slice && field.Len() > 0 {
			return firstCode(field.Index(0))
		}
	}
	return 0
}
