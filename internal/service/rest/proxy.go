package rest

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"runtime"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/client/browse"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/service"
)

// patience bounds a request that is no stream, so that its error is still in time.
const patience = service.Timeout * 5 / 6

// maxPlainBody bounds in bytes a body without records: decoded it is thirty times as large, and each
// consumer instance keeps one.
const maxPlainBody = 256 << 10

// maxDescribing limits the requests that describe groups at once.
const maxDescribing = 16

// proxy is the REST proxy of a process.
type proxy struct {
	host      *service.Host
	mux       http.ServeMux
	browser   *browse.Browser
	parsed    serde.Cache
	encoders  *fair.Pool
	consumers consumers
	// describing limits concurrent descriptions of groups. A group's members decide how much memory that takes.
	describing *fair.Pool
}

// Open makes the REST proxy of a host.
func Open(host *service.Host) (service.Handler, error) {
	p := &proxy{host: host, browser: browse.New(host.Config.ReadBytesPerSecond)}
	p.encoders = fair.NewPool(fair.Limit{Name: "record encodings", Size: int64(max(1, runtime.GOMAXPROCS(0)/4))})
	p.consumers.slots = fair.NewPool(fair.Limit{Name: "consumer instances", Size: maxConsumers, Revocable: true})
	p.describing = fair.NewPool(fair.Limit{Name: "group descriptions", Size: maxDescribing, Revocable: true})
	methods := map[string][]string{}
	for _, route := range routes() {
		p.mux.HandleFunc(route.pattern, func(w http.ResponseWriter, r *http.Request) { p.serve(route, w, r) })
		method, path, _ := strings.Cut(route.pattern, " ")
		methods[path] = append(methods[path], method)
	}
	for path, allowed := range methods {
		p.mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Allow", strings.Join(allowed, ", "))
			service.WriteError(w, service.Errorf(http.StatusMethodNotAllowed, "This path takes %s, not %s", strings.Join(allowed, ", "), r.Method))
		})
	}
	p.mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		service.WriteError(w, service.Errorf(http.StatusNotFound, "The REST proxy has no such path: begin at /topics or /v3/clusters"))
	})
	return p, nil
}

// Close waits for the consumer instances, which end with the host's context.
func (p *proxy) Close() { p.consumers.running.Wait() }

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Confluent's overlooks slashes that are too many, and inside its broker it is under /kafka.
	path := "/" + strings.Join(strings.FieldsFunc(r.URL.EscapedPath(), func(c rune) bool { return c == '/' }), "/")
	if strings.HasPrefix(path, "/kafka/v3/") {
		path = strings.TrimPrefix(path, "/kafka")
	}
	r.URL = &url.URL{RawPath: path, RawQuery: r.URL.RawQuery}
	r.URL.Path, _ = url.PathUnescape(path) // It has been escaped.
	p.mux.ServeHTTP(w, r)
}

// call is one request.
type call struct {
	*proxy
	w  http.ResponseWriter
	r  *http.Request
	id *service.Identity
	// ctx ends after patience; streams use that of r.
	ctx       context.Context
	clusterID string
	// status is that of an answer with a body.
	status int
}

// object is a JSON object.
type object = map[string]any

// written is the answer of a handler that has sent its own.
type written struct{}

func (p *proxy) serve(route route, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	c := &call{proxy: p, w: w, r: r, id: service.Who(r), ctx: ctx, status: http.StatusOK}
	var answer any
	err := c.admit(route)
	if err == nil {
		answer, err = route.serve(c)
	}
	switch _, sent := answer.(written); {
	case err != nil:
		service.WriteError(w, c.explain(err))
	case answer == nil:
		w.WriteHeader(http.StatusNoContent)
	case !sent:
		service.WriteJSON(w, c.status, answer)
	}
}

func (c *call) admit(route route) (err error) {
	ofInstance := c.r.PathValue("instance") != ""
	if c.id.Forwarded && !ofInstance {
		return service.Errorf(http.StatusBadRequest, "Only requests for consumer instances are relayed")
	}
	// A poll moves an instance on, and commits.
	if err := c.host.Writable(); err != nil && (ofInstance || !strings.HasPrefix(route.pattern, http.MethodGet)) {
		return err
	}
	if ofInstance && c.r.Method == http.MethodHead {
		return service.Errorf(http.StatusMethodNotAllowed, "A consumer instance takes no HEAD, which would lose its records: use GET")
	}
	if c.r.ContentLength > maxPlainBody && !route.produces() {
		return service.Errorf(http.StatusRequestEntityTooLarge, "A request without records has at most %d bytes: send less at once", maxPlainBody)
	}
	// The cluster checks this permission too, but only after filters and schemas have been compiled and records have
	// been encoded. A search by key may be served from the index without asking the cluster at all.
	if op, ok := route.recordOperation(); ok {
		if err := c.id.Authorize(c.ctx, kmsg.ACLResourceTypeTopic, c.r.PathValue("topic"), op); err != nil {
			return err
		}
	}
	if !strings.HasPrefix(c.r.URL.Path, "/v3/") {
		return c.negotiate()
	}
	if c.clusterID, err = c.host.ClusterID(c.ctx); err != nil {
		return err
	}
	if named := c.r.PathValue("cluster"); named != "" && named != "-" && named != c.clusterID {
		return service.Errorf(http.StatusNotFound, "Cluster %s cannot be found: this is %s, for which - stands as well", named, c.clusterID)
	}
	return nil
}

// compute runs work whose cost depends on a client's schema or filter, on the proxy's share of the CPUs. It returns an
// error, and does not run work, if the client has left or the request's time is up.
func (c *call) compute(work func()) error {
	turn, err := c.encoders.Acquire(c.ctx, 1)
	if err != nil {
		return err
	}
	defer turn.Release()
	work()
	return nil
}

// explain returns the errors of reading their codes.
func (c *call) explain(err error) *service.Error {
	switch read, isRead := errors.AsType[*browse.PartitionError](err); {
	case errors.Is(err, browse.ErrCursor), errors.Is(err, serde.ErrBudget):
		err = service.Errorf(http.StatusBadRequest, "%v", err)
	case isRead:
		err = c.onTopic(err, read.Topic, kmsg.ACLOperationRead)
	}
	return service.AsError(service.Cause(c.r.Context(), err))
}

func (c *call) onTopic(err error, topic string, op kmsg.ACLOperation) error {
	return c.id.Explain(err, kmsg.ACLResourceTypeTopic, topic, op)
}

func (c *call) onGroup(err error, op kmsg.ACLOperation) error {
	return c.id.Explain(err, kmsg.ACLResourceTypeGroup, c.r.PathValue("group"), op)
}

func (c *call) onCluster(err error, op kmsg.ACLOperation) error {
	return c.id.Explain(err, kmsg.ACLResourceTypeCluster, service.ClusterName, op)
}

func (c *call) admin() *kadm.Client { return kadm.NewClient(c.id.Client()) }

// schemas is the registry as a user sees it.
func (p *proxy) schemas(ctx context.Context, id *service.Identity) *serde.Schemas {
	return serde.NewSchemas(ctx, &p.parsed, func(ctx context.Context, method, target string, body []byte, out any) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		answer, err := p.host.Call(ctx, id, service.Here, service.Registry, method, target, body)
		if err != nil {
			return err
		}
		return answer.Decode(out)
	})
}

// refusal is the error of a response's code, with the broker's own words if it has any.
func refusal(code int16, message *string) error {
	if code != 0 && message != nil && *message != "" {
		return kafka.Errorf(kerr.TypedErrorForCode(code), "%s", *message)
	}
	return kerr.ErrorForCode(code)
}

// parameters reads a query. Its first error stays.
type parameters struct {
	url.Values
	err error
}

func (c *call) parameters() *parameters {
	var p parameters
	var err error
	if p.Values, err = url.ParseQuery(c.r.URL.RawQuery); err != nil { // A filter that is overlooked would let all pass.
		p.err = service.Errorf(http.StatusBadRequest, "The query is not percent-encoded: %v", err)
	}
	return &p
}

func (p *parameters) check(name string, err error) {
	if err != nil && p.err == nil {
		p.err = service.Errorf(http.StatusBadRequest, "The parameter %s is wrong: %v", name, err)
	}
}

// number gives otherwise for a parameter that is absent or negative.
func (p *parameters) number(name string, otherwise int) int {
	n, err := strconv.Atoi(p.Get(name))
	if err != nil && p.Get(name) != "" {
		p.check(name, errors.New("want a whole number"))
	}
	if err != nil || n < 0 {
		return otherwise
	}
	return min(n, 1<<31-1)
}

// choice returns one of the choices, by default the first.
func (p *parameters) choice(name string, choices ...string) string {
	for _, choice := range choices {
		if p.Get(name) == "" || strings.EqualFold(p.Get(name), choice) {
			return choice
		}
	}
	p.check(name, errors.New("want one of "+strings.Join(choices, ", ")))
	return ""
}

func (p *parameters) flag(name string) bool { return p.choice(name, "false", "true") == "true" }
