package service

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka/config"
)

// Cluster is the way to a Kafka cluster.
type Cluster struct {
	// Brokers is the value of -b with which a user's shell reaches the cluster, for the commands that errors suggest.
	Brokers string
	// Own are the options of a client with the rights of the services themselves.
	Own []kgo.Opt
	// User returns the options of a client without credentials that acts for a principal at an address. The options
	// are valid until ctx ends.
	User func(ctx context.Context, principal string, from netip.Addr) []kgo.Opt
	// PasswordVersion, if not nil, returns a value that changes whenever the user's password for a SASL mechanism is
	// set or deleted. It is called for each request and must not block. See also Host.PasswordsChanged.
	PasswordVersion func(mechanism, user string) string
	// Mechanisms are those of SASL by which users may log in. Without any nobody logs in.
	Mechanisms []string
	// SubjectClaim is the claim of a token that names its user; by default sub.
	SubjectClaim string
	// Admit, if not nil, gives an *Error for an address from which the cluster could not be
	// used without HTTP.
	Admit func(from netip.Addr) error
}

// Options are what a host is made of.
type Options struct {
	Config   config.HTTP
	Services Services
	Cluster  Cluster
	// Node is nil outside a broker.
	Node *Node
	// Names are host names of this process that browsers may use, beside the configured ones.
	Names []string
	// MaxRequests bounds the requests that are served at once; by default 1,024.
	MaxRequests int
	// Recheck is how long a revoked credential may still be accepted if Cluster.PasswordVersion does not show the
	// revocation, and how long an unused identity is kept at least; by default 30 s.
	Recheck time.Duration
	// Stats, if not nil, counts the requests that were rejected or stopped at a limit.
	Stats *fair.Stats
	// Logger is nil to discard.
	Logger *slog.Logger
}

// Host serves the services of one process. Its methods are safe for concurrent use, and its
// fields do not change.
type Host struct {
	Config config.HTTP
	Logger *slog.Logger
	// Node is nil outside a broker.
	Node *Node

	cluster Cluster
	// services is in the order of Options.Services.
	services []*lazyService
	// builtinRegistry is the registry of Options.Services, even if an external registry replaces it in services.
	builtinRegistry *lazyService
	// starting tracks the goroutines that open eager services.
	starting   sync.WaitGroup
	guard      Guard
	identities identities
	sessions   sessions
	clusterID  atomic.Pointer[string]

	ctx  context.Context
	stop context.CancelFunc
	// serving is read-locked by every request, so that Close can wait for them.
	serving sync.RWMutex
	// requests has a unit for each request that is served, bodies one for each byte of large bodies.
	requests, bodies *fair.Pool
	stats            *fair.Stats
}

// NewHost returns a host whose services sleep.
func NewHost(o Options) *Host {
	h := &Host{
		Config: o.Config, Logger: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)), Node: o.Node, cluster: o.Cluster,
		guard: NewGuard(o.Config, o.Names), stats: o.Stats,
		requests: fair.NewPool(fair.Limit{Name: "requests", Size: int64(cmp.Or(o.MaxRequests, 1024)), Revocable: true}),
		bodies: fair.NewPool(fair.Limit{
			Name: "large request bodies", Size: largeBodies * o.Config.MaxRequestBytes, Revocable: true,
		}),
	}
	for _, d := range o.Services {
		h.services = append(h.services, &lazyService{Definition: d})
	}
	h.builtinRegistry = h.find(Registry)
	if o.Config.RegistryURL != "" {
		external := Definition{Name: Registry, Path: "/registry", Open: openForeignRegistry}
		h.services = slices.DeleteFunc(h.services, func(s *lazyService) bool { return s == h.builtinRegistry })
		h.services = slices.Insert(h.services, 0, &lazyService{Definition: external})
	}
	logins := fair.NewPool(fair.Limit{Name: "logins", Size: maxLogins})
	h.identities = identities{host: h, logins: logins, recheck: cmp.Or(o.Recheck, 30*time.Second)}
	h.ctx, h.stop = context.WithCancel(context.Background())
	return h
}

// Start opens the eager services in the background and returns at once. Call it once, when the cluster accepts
// clients, and before Close.
func (h *Host) Start() {
	for _, s := range h.services {
		if s.Eager {
			h.starting.Go(func() { s.openEagerly(h) })
		}
	}
}

// find returns the service with the given name, or nil if the host has none.
func (h *Host) find(name Name) *lazyService {
	for _, s := range h.services {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// mountedAt returns the service that the main port serves for a URL path, or nil if the path belongs to the console.
func (h *Host) mountedAt(path string) *lazyService {
	for _, s := range h.services {
		if s.Path != "" && strings.HasPrefix(path, s.Path+"/") {
			return s
		}
	}
	return nil
}

// mountKey is the context key of the Definition.Path under which a request arrived on the main port.
type mountKey struct{}

// Close ends all requests, waits for them, and closes the services and their clients.
func (h *Host) Close() {
	h.stop()
	h.serving.Lock()
	defer h.serving.Unlock()
	h.starting.Wait()
	for _, s := range slices.Backward(h.services) {
		s.close()
	}
	if h.builtinRegistry != nil {
		h.builtinRegistry.close()
	}
	h.identities.watchers.Wait()
}

// Context ends when the host closes.
func (h *Host) Context() context.Context { return h.ctx }

// NewClient makes a client with the rights of the services themselves, which are not for what
// users ask. The caller closes it.
func (h *Host) NewClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(slices.Concat(clientDefaults(), h.cluster.Own, opts)...)
}

// Software and SoftwareVersion are how the clients introduce themselves; the first is their client id, too.
const (
	Software        = "moldau-http"
	SoftwareVersion = "1"
)

func clientDefaults() []kgo.Opt {
	return []kgo.Opt{
		kgo.ClientID(Software), kgo.SoftwareNameAndVersion(Software, SoftwareVersion), kgo.DisableClientMetrics(),
		// The next request acts on what the last one has changed.
		kgo.MetadataMinAge(10 * time.Millisecond),
	}
}

// ClusterID returns the id of the cluster, for which a host outside a broker has to ask once.
func (h *Host) ClusterID(ctx context.Context) (string, error) {
	if h.Node != nil {
		return h.Node.ClusterID, nil
	}
	if id := h.clusterID.Load(); id != nil {
		return *id, nil
	}
	client, err := h.NewClient()
	if err != nil {
		return "", err
	}
	defer client.Close()
	resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, client)
	if err != nil || resp.ClusterID == nil {
		return "", err
	}
	h.clusterID.Store(resp.ClusterID)
	return *resp.ClusterID, nil
}

// Writable returns the refusal of a change if the host is read-only.
func (h *Host) Writable() error {
	if h.Config.ReadOnly {
		return Errorf(40302, "Nothing can be changed over HTTP here, since moldau.http.read.only is set: use the moldau command or a Kafka client")
	}
	return nil
}

// Serve answers a request that has come to the port of a service. That of the console also has
// the two others, under /registry/ and /rest/, and /session.
//
// The context that a service gets ends when the client disconnects, when Timeout passes (except for a Stream), when
// the credentials become invalid, when a pool revokes one of the request's leases, and when the host closes. It
// carries a fair.Client, so every fair.Pool of a service is divided by principal and address, and is counted in Stats.
func (h *Host) Serve(service Name, w http.ResponseWriter, r *http.Request) {
	if inner := h.mountedAt(r.URL.Path); inner != nil && service == Console {
		serveInner := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.Serve(inner.Name, w, r) })
		r = r.WithContext(context.WithValue(r.Context(), mountKey{}, inner.Path))
		http.StripPrefix(inner.Path, serveInner).ServeHTTP(w, r)
		return
	}
	if err := h.enter(); err != nil {
		w.Header().Set("Connection", "close")
		WriteError(w, err)
		return
	}
	defer h.serving.RUnlock()
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	defer context.AfterFunc(h.ctx, func() { cancel(nil) })()
	resp := &response{ResponseWriter: w, ctx: ctx, timeout: time.AfterFunc(Timeout, func() { cancel(errTimeout) })}
	defer resp.timeout.Stop()
	resp.unread.Store(r.ContentLength != 0)
	defer during(ctx, resp.interrupt)()
	ctx = fair.NewContext(ctx, fair.Client{Addr: remoteAddr(r), Revoke: cancel, Stats: h.stats})
	if err := h.serve(service, resp, r.WithContext(ctx), cancel); err != nil {
		if AsError(err).Status() == http.StatusUnauthorized && !fromBrowser(r) { // A browser would open a dialog of its own.
			w.Header().Set("WWW-Authenticate", `Basic realm="Kafka", charset="UTF-8"`)
		}
		WriteError(resp, err)
	}
}

// during calls fn if ctx ends before end is called. When end returns, fn does not run.
func during(ctx context.Context, fn func()) (end func()) {
	var running sync.WaitGroup
	running.Add(1)
	stop := context.AfterFunc(ctx, func() {
		defer running.Done()
		fn()
	})
	return func() {
		if !stop() {
			running.Wait()
		}
	}
}

// enter read-locks serving, unless the host is closing.
func (h *Host) enter() error {
	if !h.serving.TryRLock() {
		return ErrNotReady
	}
	if h.ctx.Err() != nil {
		h.serving.RUnlock()
		return ErrNotReady
	}
	return nil
}

// serve takes a unit of requests only after the login and after the body has arrived. Until then the request holds
// only its connection, which the Server may close, so a stalled sender cannot keep other requests out.
func (h *Host) serve(service Name, w *response, r *http.Request, cancel context.CancelCauseFunc) error {
	if answered, err := h.guard.check(service, w, r); answered || err != nil {
		return err
	}
	if h.cluster.Admit != nil {
		if err := h.cluster.Admit(remoteAddr(r)); err != nil {
			return err
		}
	}
	isSession := service == Console && strings.HasPrefix(r.URL.Path+"/", "/session/")
	var id *Identity
	if !isSession {
		var err error
		id, err = h.identify(r)
		switch {
		case err == nil:
			defer id.Release()
			defer h.bindToLogin(id, w, r, func() { cancel(nil) })()
			r = r.WithContext(fair.NewContext(r.Context(), id.FairClient(cancel)))
		case service != Console || r.Method != http.MethodGet || AsError(err).Status() != http.StatusUnauthorized:
			return err
		}
	}
	if id == nil {
		r.Body = http.MaxBytesReader(w.ResponseWriter, r.Body, maxLoginBody)
	}
	if s := h.find(service); s == nil || s.IsStream == nil || !s.IsStream(r) {
		release, err := h.bufferBody(r)
		if err != nil {
			return err
		}
		defer release()
		w.unread.Store(false)
	}
	slot, err := h.requests.TryAcquire(fair.FromContext(r.Context()), 1)
	if err != nil {
		return err
	}
	defer slot.Release()
	defer pinConn(r.Context())()
	if isSession {
		return h.serveSession(w, r)
	}
	return h.dispatch(service, id, w, r)
}

// visit is what the context of a request tells.
type visit struct {
	id      *Identity
	service Name
	// request is method and path, for the audit trail.
	request string
}

func visitOf(ctx context.Context) visit {
	v, _ := ctx.Value(visit{}).(visit)
	return v
}

// Who tells who has sent a request. Only the console gets nil: for a GET of somebody who has yet
// to log in.
func Who(r *http.Request) *Identity { return visitOf(r.Context()).id }

func (h *Host) dispatch(service Name, id *Identity, w http.ResponseWriter, r *http.Request) error {
	s := h.find(service)
	if s == nil {
		return Errorf(http.StatusNotFound, "This process has no %s: 'moldau %[1]s' runs one", service)
	}
	handler, err := s.handler(h)
	if err != nil {
		return err
	}
	handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), visit{}, visit{id, service, r.Method + " " + r.URL.Path})))
	return nil
}

func remoteAddr(r *http.Request) netip.Addr { return parseAddr(r.RemoteAddr) }

func parseAddr(hostPort string) netip.Addr {
	addr, _ := netip.ParseAddrPort(hostPort) // Not every network has addresses.
	return addr.Addr().Unmap().WithZone("")
}
