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

// noController is a controller that rejects every request.
type noController struct{ channel.Controller }

func (noController) Forward(context.Context, channel.Caller, kmsg.Request) (kmsg.Response, error) {
	return nil, kafka.Errorf(kerr.PolicyViolation, "no")
}

var rejectAll = request.Forward(noController{})

// singleOpAuthorizer is an authorizer that allows only one ACL operation. It records each operation on the cluster
// resource that is checked with the purpose Required.
type singleOpAuthorizer struct {
	operation kmsg.ACLOperation
	checked   []kmsg.ACLOperation
}

func (o *singleOpAuthorizer) Authorize(
	rc *request.Context, op kmsg.ACLOperation, resource request.Resource, purpose request.Purpose,
) bool {
	if resource == request.Cluster && purpose == request.Required && rc.Principal == request.Anonymous {
		o.checked = append(o.checked, op)
	}
	return op == o.operation
}

// An API that requires a permission on the cluster resource must reject clients without that permission before its
// handler runs.
func TestClusterPermissionIsCheckedBeforeHandler(t *testing.T) {
	table := Table(Handlers{Forward: rejectAll})
	for i := range table {
		api := &table[i]
		if api.Access == Unrestricted || api.Access == ByHandler {
			continue
		}
		api.Handle = rejectAll
		kind := Broker
		if api.Listeners&Broker == 0 {
			kind = Controller
		}
		for granted, want := range map[kmsg.ACLOperation]error{
			api.Access:            kerr.PolicyViolation,
			kmsg.ACLOperationRead: kerr.ClusterAuthorizationFailed,
		} {
			authorizer := &singleOpAuthorizer{operation: granted}
			var req kmsg.Request = new(protocol.RaftMessagesRequest)
			if api.Key.Int16() != protocol.RaftMessagesKey {
				req = kmsg.RequestForKey(api.Key.Int16())
			}
			fillLists(reflect.ValueOf(req).Elem())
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
			if err != nil || code != protocol.Code(want) || len(authorizer.checked) != 1 ||
				authorizer.checked[0] != api.Access {
				t.Errorf("%s with permission %v: got %+v, %v, want %v; checked operations: %v",
					protocol.KeyName(api.Key.Int16()), granted, resp, err, want, authorizer.checked)
			}
		}
	}
}

// fillLists adds one element to every list in a request, because some APIs report errors only per element.
func fillLists(v reflect.Value) {
	if v.Kind() != reflect.Struct || v.Type() == reflect.TypeFor[protocol.RaftMessagesRequest]() {
		return
	}
	for _, field := range v.Fields() {
		if field.Kind() == reflect.Slice {
			field.Set(reflect.MakeSlice(field.Type(), 1, 1))
			fillLists(field.Index(0))
		}
	}
}

// firstCode returns the outermost error code in a response.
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
