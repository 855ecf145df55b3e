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

// Service names one of the three services.
type Service string

// The services.
const (
	Registry Service = "registry"
	REST     Service = "rest"
	Console  Service = "console"
)

// Handler is a service that has been opened. Close is called once, after its last request.
type Handler interface {
	http.Handler
	Close()
}

// Services open the services; one that is nil is not served. After an error the next request
// tries again.
type Services struct {
	Registry, REST, Console func(*Host) (Handler, error)
}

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

	cluster     Cluster
	services    map[Service]*sleeper
	ownRegistry *sleeper
	guard       Guard
	identities  identities
	sessions    sessions
	clusterID   atomic.Pointer[string]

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
	h.services = map[Service]*sleeper{Registry: {open: o.Services.Registry}, REST: {open: o.Services.REST}, Console: {open: o.Services.Console}}
	if h.ownRegistry = h.services[Registry]; o.Config.RegistryURL != "" {
		h.services[Registry] = &sleeper{open: openForeignRegistry}
	}
	logins := fair.NewPool(fair.Limit{Name: "logins", Size: maxLogins})
	h.identities = identities{host: h, logins: logins, recheck: cmp.Or(o.Recheck, 30*time.Second)}
	h.ctx, h.stop = context.WithCancel(context.Background())
	return h
}

// Close ends all requests, waits for them, and closes the services and their clients.
func (h *Host) Close() {
	h.stop()
	h.serving.Lock()
	defer h.serving.Unlock()
	for _, name := range []Service{Console, REST, Registry} {
		h.services[name].close()
	}
	h.ownRegistry.close()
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
func (h *Host) Serve(service Service, w http.ResponseWriter, r *http.Request) {
	first, _, nested := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if inner := Service(first); service == Console && nested && (inner == Registry || inner == REST) {
		http.StripPrefix("/"+first, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.Serve(inner, w, r) })).ServeHTTP(w, r)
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
func (h *Host) serve(service Service, w *response, r *http.Request, cancel context.CancelCauseFunc) error {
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
	if !isStream(service, r) {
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
	service Service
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

func (h *Host) dispatch(service Service, id *Identity, w http.ResponseWriter, r *http.Request) error {
	s := h.services[service]
	if s == nil || s.open == nil {
		return Errorf(http.StatusNotFound, "This process has no %s: 'moldau %[1]s' runs one", service)
	}
	handler, err := s.wake(h)
	if err != nil {
		return err
	}
	handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), visit{}, visit{id, service, r.Method + " " + r.URL.Path})))
	return nil
}

// sleeper is a service that is opened when it is first needed.
type sleeper struct {
	open    func(*Host) (Handler, error)
	awake   atomic.Pointer[Handler]
	opening sync.Mutex
}

func (s *sleeper) wake(h *Host) (Handler, error) {
	if handler := s.awake.Load(); handler != nil {
		return *handler, nil
	}
	s.opening.Lock()
	defer s.opening.Unlock()
	if handler := s.awake.Load(); handler != nil {
		return *handler, nil
	}
	if h.ctx.Err() != nil {
		return nil, ErrNotReady
	}
	handler, err := s.open(h)
	if err == nil {
		s.awake.Store(&handler)
	}
	return handler, err
}

func (s *sleeper) close() {
	s.opening.Lock()
	handler := s.awake.Swap(nil)
	s.opening.Unlock()
	if handler != nil {
		(*handler).Close()
	}
}

func remoteAddr(r *http.Request) netip.Addr { return parseAddr(r.RemoteAddr) }

func parseAddr(hostPort string) netip.Addr {
	addr, _ := netip.ParseAddrPort(hostPort) // Not every network has addresses.
	return addr.Addr().Unmap().WithZone("")
}
