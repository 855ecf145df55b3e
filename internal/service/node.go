package service

import (
	"bytes"
	"cmp"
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
)

// Node is what a broker gives to the services inside it beyond Kafka's protocol.
type Node struct {
	ID        int32
	ClusterID string
	// Brokers returns the ids of the brokers that are not fenced, this one included.
	Brokers func() []int32
	// Authorize asks the broker's authorizer.
	Authorize func(Action) bool
	// Relay has another broker's host answer a message, by Host.Relayed. It goes the way of all
	// requests between brokers: so that needs no HTTP port, and is as safe as they are.
	Relay func(ctx context.Context, to int32, message []byte) ([]byte, error)
}

// Action is what somebody wants to do to a resource.
type Action struct {
	Principal string
	Addr      netip.Addr
	Operation kmsg.ACLOperation
	Kind      kmsg.ACLResourceType
	Name      string
	// Via is the method and path of the request.
	Via string
	// Quiet says that a denial is not worth a line in a log.
	Quiet bool
}

// Here stands for this process where a node is asked for.
const Here int32 = -1

// call is a request that does not come by a port, and in JSON the message of Node.Relay.
type call struct {
	Service   Name        `json:"service"`
	Principal string      `json:"principal"`
	Addr      netip.Addr  `json:"addr"`
	Method    string      `json:"method"`
	Target    string      `json:"target"`
	Header    http.Header `json:"header"`
	Body      []byte      `json:"body"`
}

// Answer is a whole response.
type Answer struct {
	Status int         `json:"status"`
	Header http.Header `json:"header"`
	Body   []byte      `json:"body"`
}

// Decode reads the body into v, or gives the *Error that it holds.
func (a *Answer) Decode(v any) error {
	if a.Status < http.StatusBadRequest {
		return json.Unmarshal(a.Body, v)
	}
	var refusal Error
	if json.Unmarshal(a.Body, &refusal) != nil || refusal.Status() != a.Status {
		return Errorf(a.Status, "%s", cmp.Or(refusal.Message, http.StatusText(a.Status)))
	}
	return &refusal
}

// Call asks a service, Here or (only REST) on another broker, in somebody's name. target is path and query, and
// body JSON or nil. The error says that no answer came; the request may have had its effect.
func (h *Host) Call(ctx context.Context, id *Identity, node int32, service Name, method, target string, body []byte) (*Answer, error) {
	return h.send(ctx, id, node, call{Service: service, Method: method, Target: target, Header: http.Header{"Content-Type": {"application/json"}}, Body: body})
}

// Forward has the same service on another broker answer a request, whose body may have been read.
// After an error, which is as that of Call, nothing has been written.
func (h *Host) Forward(w http.ResponseWriter, r *http.Request, node int32) error {
	v := visitOf(r.Context())
	c := call{Service: v.service, Method: r.Method, Target: r.URL.RequestURI(), Header: r.Header.Clone()}
	for _, name := range []string{"Authorization", "Proxy-Authorization", "Cookie"} {
		c.Header.Del(name)
	}
	if r.GetBody != nil {
		body, _ := r.GetBody()       // It is in memory.
		c.Body, _ = io.ReadAll(body) // Likewise.
	}
	answer, err := h.send(r.Context(), v.id, node, c)
	if err != nil {
		return err
	}
	maps.Copy(w.Header(), answer.Header)
	w.WriteHeader(answer.Status)
	_, _ = w.Write(answer.Body) // Whoever asked is gone otherwise.
	return nil
}

func (h *Host) send(ctx context.Context, id *Identity, node int32, c call) (*Answer, error) {
	if node == Here || h.Node == nil || node == h.Node.ID {
		return h.answer(ctx, id, c), nil
	}
	c.Principal, c.Addr = id.Principal, id.Addr
	message, err := json.Marshal(c)
	if err == nil {
		message, err = h.Node.Relay(ctx, node, message)
	}
	if err != nil {
		return nil, Errorf(50301, "Broker %d has to answer this and does not; try again: %v", node, err)
	}
	answer := new(Answer)
	return answer, json.Unmarshal(message, answer)
}

// Relayed answers a message of Node.Relay. The caller has checked that it comes from a broker: the
// principal in it is believed, as that of an Envelope is (KIP-590).
func (h *Host) Relayed(ctx context.Context, message []byte) (answer []byte, err error) {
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
	defer func() { // As an HTTP server does: a fault of a service is none of the broker.
		if fault := recover(); fault != nil {
			h.Logger.Error("A relayed request failed", "service", c.Service, "panic", fault, "stack", string(debug.Stack()))
			err = fmt.Errorf("%s: %v", c.Service, fault)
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
	return json.Marshal(h.answer(ctx, &Identity{Principal: c.Principal, Addr: c.Addr, Forwarded: true, host: h, ctx: h.ctx}, c))
}

func (h *Host) answer(ctx context.Context, id *Identity, c call) *Answer {
	w := recorder{&Answer{Status: http.StatusOK, Header: http.Header{}}}
	r, err := http.NewRequestWithContext(ctx, c.Method, c.Target, bytes.NewReader(c.Body))
	if err == nil {
		maps.Copy(r.Header, c.Header)
		err = h.dispatch(c.Service, id, w, r)
	}
	if err != nil {
		WriteError(w, err)
	}
	return w.answer
}

// recorder is an http.ResponseWriter into an answer.
type recorder struct{ answer *Answer }

func (r recorder) Header() http.Header    { return r.answer.Header }
func (r recorder) WriteHeader(status int) { r.answer.Status = status }

func (r recorder) Write(p []byte) (int, error) {
	r.answer.Body = append(r.answer.Body, p...)
	return len(p), nil
}
