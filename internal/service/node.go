package service

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"runtime/debug"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/lake/source"
)

// LocalFilesDir is the directory that connectors may use by default if no other machine can reach the node. It is
// relative to the working directory, which itself may hold the node's data or the user's keys.
const LocalFilesDir = "connect-files"

// Node holds the functions that a broker offers to the services inside it, beyond the Kafka protocol.
type Node struct {
	ID        int32
	ClusterID string
	// AuditTopic is moldau.audit.topic, which is empty if the node writes no audit topic.
	AuditTopic string
	// Brokers returns the IDs of the unfenced brokers, including this one.
	Brokers func() []int32
	// Authorize reports whether the broker's authorizer allows an action.
	Authorize func(Action) bool
	// UserCreated returns the time at which a SCRAM user was created, in milliseconds since 1970, and reports whether
	// the user exists. The time is 0 if it is unknown.
	UserCreated func(name string) (createdMs int64, exists bool)
	// IsPlainUser reports whether the node's configuration lists a user for PLAIN.
	IsPlainUser func(name string) bool
	// Relay passes a message to Host.HandleRelayed on another broker, and returns the response. It uses the
	// inter-broker listener, so it needs no HTTP port and is as secure as other requests between brokers.
	Relay func(ctx context.Context, to int32, message []byte) ([]byte, error)
	// Tables describes the topics that have Iceberg tables. It is nil if the broker has no object store.
	Tables source.Broker
	// Clients returns the settings with which a child process connects like Host.NewClient. The caller owns the result.
	Clients func() access.Clients
	// AwaitTopic returns nil when a topic exists, or an error when ctx ends.
	AwaitTopic func(ctx context.Context, name string) error
	// IsLocalOnly is true if no other machine can reach a port of the node.
	IsLocalOnly bool
}

// Action is an operation that a user wants to perform on a resource.
type Action struct {
	Principal string
	Addr      netip.Addr
	Operation kmsg.ACLOperation
	Kind      kmsg.ACLResourceType
	Name      string
	// IsAnyName asks for the operation on at least one resource of the kind. Name is then ignored.
	IsAnyName bool
	// HTTPRequest is the method and path of the HTTP request that caused the action.
	HTTPRequest string
	// SkipLogging is true if a denial should not be logged.
	SkipLogging bool
}

// ACL returns the action in the form that an authorizer needs.
func (a Action) ACL() acl.Action {
	return acl.Action{
		Principal: a.Principal,
		Host:      a.Addr.Unmap().String(),
		Operation: a.Operation,
		Resource:  acl.Resource{Type: a.Kind, Name: a.Name, Any: a.IsAnyName},
	}
}

// LocalNode is the node ID that selects this process in Call and Forward.
const LocalNode int32 = -1

// call is an HTTP request from one service to another. Node.Relay sends it to other brokers as JSON.
type call struct {
	Service   Name        `json:"service"`
	Principal string      `json:"principal"`
	Addr      netip.Addr  `json:"addr"`
	Method    string      `json:"method"`
	Target    string      `json:"target"`
	Header    http.Header `json:"header"`
	Body      []byte      `json:"body"`
}

// BufferedResponse is a complete HTTP response in memory.
type BufferedResponse struct {
	Status int         `json:"status"`
	Header http.Header `json:"header"`
	Body   []byte      `json:"body"`
}

// Decode decodes the JSON body into v. If the status is 400 or higher, it returns an *Error instead.
func (a *BufferedResponse) Decode(v any) error {
	return httperror.DecodeResponse(a.Status, a.Body, v)
}

// Call sends a request to a service on behalf of id. node is LocalNode or, for a Relayable service, the ID of another
// broker. target is the path with the query, and body is JSON or nil. An error means that no response arrived, and that
// the request may still have taken effect.
func (h *Host) Call(
	ctx context.Context, id *Identity, node int32, service Name, method, target string, body []byte,
) (*BufferedResponse, error) {
	return h.send(ctx, id, node, call{
		Service: service,
		Method:  method,
		Target:  target,
		Header:  http.Header{"Content-Type": {"application/json"}},
		Body:    body,
	})
}

// Forward passes a request to the same service on another broker, and writes its response to w. The caller may already
// have read the body. If Forward returns an error, it has written nothing, but the request may have taken effect.
func (h *Host) Forward(w http.ResponseWriter, r *http.Request, node int32) error {
	v := requestInfoOf(r.Context())
	c := call{Service: v.service, Method: r.Method, Target: r.URL.RequestURI(), Header: r.Header.Clone()}
	for _, name := range []string{"Authorization", "Proxy-Authorization", "Cookie"} {
		c.Header.Del(name)
	}
	if r.GetBody != nil {
		body, _ := r.GetBody()       // The body is buffered in memory, so GetBody cannot fail.
		c.Body, _ = io.ReadAll(body) // Reading from memory cannot fail.
	}
	resp, err := h.send(r.Context(), v.id, node, c)
	if err != nil {
		return err
	}
	maps.Copy(w.Header(), resp.Header)
	w.WriteHeader(resp.Status)
	_, _ = w.Write(resp.Body) // Ignore a write error, which means that the client has disconnected.
	return nil
}

func (h *Host) send(ctx context.Context, id *Identity, node int32, c call) (*BufferedResponse, error) {
	if node == LocalNode || h.Node == nil || node == h.Node.ID {
		return h.serveCall(ctx, id, c), nil
	}
	c.Principal, c.Addr = id.Principal, id.Addr
	message, err := json.Marshal(c)
	if err == nil {
		message, err = h.Node.Relay(ctx, node, message)
	}
	if err != nil {
		return nil, Errorf(50301, "Broker %d must handle this request but does not respond; try again: %v", node, err)
	}
	resp := new(BufferedResponse)
	return resp, json.Unmarshal(message, resp)
}

// HandleRelayed handles a message from Node.Relay on another broker. The caller must have checked that the sender is a
// broker, because the principal in the message is trusted, like that of an Envelope request (KIP-590).
func (h *Host) HandleRelayed(ctx context.Context, message []byte) (resp []byte, err error) {
	var c call
	if err := json.Unmarshal(message, &c); err != nil {
		return nil, err
	}
	if s := h.find(c.Service); s == nil || !s.Relayable {
		return nil, fmt.Errorf("requests of %.20q are not relayed", c.Service)
	}
	if err := h.enter(); err != nil {
		return nil, err
	}
	defer h.serving.RUnlock()
	defer func() { // Recover as net/http does, so that a panic in a service does not crash the broker.
		if panicValue := recover(); panicValue != nil {
			h.Logger.Error("A relayed request failed",
				"service", c.Service, "panic", panicValue, "stack", string(debug.Stack()))
			err = fmt.Errorf("%s: %v", c.Service, panicValue)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	ctx, revoke := context.WithCancelCause(ctx)
	defer revoke(nil)
	client := fair.Client{Principal: c.Principal, Addr: c.Addr, Revoke: revoke, Stats: h.stats}
	slot, err := h.requests.TryAcquire(client, 1)
	if err != nil {
		return nil, err
	}
	defer slot.Release()
	ctx = fair.NewContext(ctx, client)
	return json.Marshal(h.serveCall(ctx,
		&Identity{Principal: c.Principal, Addr: c.Addr, Forwarded: true, host: h, ctx: h.ctx}, c))
}

func (h *Host) serveCall(ctx context.Context, id *Identity, c call) *BufferedResponse {
	w := recorder{&BufferedResponse{Status: http.StatusOK, Header: http.Header{}}}
	r, err := http.NewRequestWithContext(ctx, c.Method, c.Target, bytes.NewReader(c.Body))
	if err == nil {
		maps.Copy(r.Header, c.Header)
		err = h.dispatch(c.Service, id, w, r)
	}
	if err != nil {
		WriteError(w, err)
	}
	return w.resp
}

// recorder is an http.ResponseWriter that writes to a BufferedResponse.
type recorder struct{ resp *BufferedResponse }

func (r recorder) Header() http.Header    { return r.resp.Header }
func (r recorder) WriteHeader(status int) { r.resp.Status = status }

func (r recorder) Write(p []byte) (int, error) {
	r.resp.Body = append(r.resp.Body, p...)
	return len(p), nil
}
