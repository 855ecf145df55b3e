package api

import (
	"context"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/protocol"
)

// noController refuses everything.
type noController struct{ peer.Controller }

func (noController) Forward(context.Context, peer.Caller, kmsg.Request) (kmsg.Response, error) {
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
			if alter, ok := req.(*kmsg.AlterReplicaLogDirsRequest); ok { // It is refused partition by partition.
				alter.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Partitions: []int32{0}}}}}
			}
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
			refused := reflect.ValueOf(resp).Elem()
			if alter, ok := resp.(*kmsg.AlterReplicaLogDirsResponse); ok {
				refused = reflect.ValueOf(alter.Topics[0].Partitions[0])
			}
			code := int16(refused.FieldByName("ErrorCode").Int())
			if err != nil || code != protocol.Code(want) || len(authorizer.asked) != 1 || authorizer.asked[0] != api.Access {
				t.Errorf("%s with the right to %v: %+v, %v, want %v; asked for %v", protocol.KeyName(api.Key.Int16()), right, resp, err, want, authorizer.asked)
			}
		}
	}
}
