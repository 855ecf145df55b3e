package service

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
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

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
)

// Cluster describes how the services and their users connect to a Kafka cluster.
type Cluster struct {
	// Brokers holds the bootstrap servers at which users reach the cluster. Error messages use it as the -b flag of
	// suggested commands.
	Brokers string
	// Protocol is the security protocol of Brokers.
	Protocol config.SecurityProtocol
	// ServiceOpts holds the Kafka client options that authenticate as the services themselves.
	ServiceOpts []kgo.Opt
	// UserOpts returns the options, without credentials, of a Kafka client that acts for a principal at an address. The
	// options are valid until ctx ends.
	UserOpts func(ctx context.Context, principal string, from netip.Addr) []kgo.Opt
	// PasswordVersion, if not nil, returns a value that changes whenever the user's password for a SASL mechanism is
	// set or deleted. It is called for each request and must not block. See Host.CredentialsChanged.
	PasswordVersion func(mechanism, user string) string
	// Mechanisms are the SASL mechanisms with which users may log in. If it is empty, users are anonymous unless
	// Authenticator knows them.
	Mechanisms []string
	// Authenticator is nil outside a broker.
	Authenticator Authenticator
	// SubjectClaim is the claim of a bearer token that holds the user name. The default is "sub".
	SubjectClaim string
	// Admit is an optional check of an HTTP client's IP address. It returns an *Error if a Kafka client at that address
	// could not connect to the cluster.
	Admit func(from netip.Addr) error
}

// Options configures a Host.
type Options struct {
	Config   config.HTTP
	Services Services
	Cluster  Cluster
	// Node is nil if the host runs outside a broker.
	Node *Node
	// TLS is the Server.TLSConfig of the ports, for services that also have ports of other protocols.
	TLS *tls.Config
	// HostNames are host names of this process that browsers may use, in addition to moldau.http.allowed.hosts.
	HostNames []string
	// MaxRequests limits the number of concurrent requests. The default is 1,024.
	MaxRequests int
	// RecheckInterval is the interval at which cached credentials are verified again. It bounds how long a revoked
	// credential is still accepted if Cluster.PasswordVersion does not report the change. It is also the minimum time
	// for which an unused Identity stays cached. The default is 30 seconds.
	RecheckInterval time.Duration
	// Stats, if not nil, counts the requests that were rejected or stopped at a limit.
	Stats *fair.Stats
	// Admission paces the background work of the services. It is nil outside a broker.
	Admission *admission.Controller
	// Logger receives the log of the host and its services. If it is nil, the log is discarded.
	Logger *slog.Logger
}

// Host serves the services of one process. Its methods are safe for concurrent use, and its
// fields do not change.
type Host struct {
	Config config.HTTP
	Logger *slog.Logger
	// Node is nil if the host runs outside a broker.
	Node *Node
	// TLS is nil unless the ports use TLS.
	TLS *tls.Config
	// Admission is nil outside a broker.
	Admission *admission.Controller

	cluster Cluster
	// services lists the HTTP services in the order of Options.Services.
	services []*lazyService
	// builtinRegistry is the built-in schema registry. Schema ID validation uses it even if moldau.registry.url sends
	// HTTP requests to an external registry.
	builtinRegistry *lazyService
	// starting tracks the goroutines that open eager services.
	starting   sync.WaitGroup
	guard      Guard
	identities identityCache
	sessions   sessions
	clusterID  atomic.Pointer[string]

	ctx  context.Context
	stop context.CancelFunc
	// serving is read-locked by every request, so that Close can wait for them.
	serving sync.RWMutex
	// requests limits the number of concurrent requests, and bodies limits the total bytes of large request bodies.
	requests, bodies *fair.Pool
	stats            *fair.Stats
}

// NewHost returns a host that has not opened any service yet. The caller must call Close.
func NewHost(o Options) *Host {
	h := &Host{
		Config: o.Config, Logger: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)), Node: o.Node, cluster: o.Cluster,
		guard: NewGuard(o.Config, o.HostNames), stats: o.Stats, TLS: o.TLS, Admission: o.Admission,
		requests: fair.NewPool(fair.Limit{Name: "requests", Size: int64(cmp.Or(o.MaxRequests, 1024)), Revocable: true}),
		bodies: fair.NewPool(fair.Limit{
			Name: "large request bodies", Size: largeBodies * o.Config.MaxRequestBytes, Revocable: true,
		}),
	}
	for _, field := range o.Config.MaskedFields {
		field.Topics += ".delayed" // A topic's masks also apply to its delay topic.
		h.Config.MaskedFields = append(slices.Clip(h.Config.MaskedFields), field)
	}
	for _, d := range o.Services {
		h.services = append(h.services, &lazyService{Definition: d})
	}
	h.builtinRegistry = h.find(Registry)
	if o.Config.RegistryURL != "" {
		external := Definition{Name: Registry, Path: "/registry", Open: openExternalRegistry}
		h.services = slices.DeleteFunc(h.services, func(s *lazyService) bool { return s == h.builtinRegistry })
		h.services = slices.Insert(h.services, 0, &lazyService{Definition: external})
	}
	logins := fair.NewPool(fair.Limit{Name: "logins", Size: maxLogins})
	h.identities = identityCache{host: h, logins: logins, recheck: cmp.Or(o.RecheckInterval, 30*time.Second)}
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

// Close cancels all requests, waits for them, and closes the services and their clients.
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

// WriteMetrics writes the metrics of the open services that implement MetricsWriter.
func (h *Host) WriteMetrics(w io.Writer) error {
	for _, s := range h.services {
		if handler := s.opened.Load(); handler != nil {
			if m, ok := (*handler).(MetricsWriter); ok {
				if err := m.WriteMetrics(w); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Guard returns the host's protection against browsers, for handlers that need no login.
func (h *Host) Guard() Guard { return h.guard }

// Context returns a context that ends when the host closes.
func (h *Host) Context() context.Context { return h.ctx }

// NewClient returns a Kafka client with the credentials of the services themselves. Never use it to act on behalf of a
// user; use Identity.NewClient for that. The caller must close the client.
func (h *Host) NewClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(slices.Concat(clientDefaults(), h.cluster.ServiceOpts, opts)...)
}

// ServiceOptions returns the options with which NewClient connects and logs in.
func (h *Host) ServiceOptions() []kgo.Opt { return slices.Clip(h.cluster.ServiceOpts) }

// SuggestCommand adds -b to a command line that a user may copy, so that the command cannot act on another cluster.
// If ctx belongs to a request, the address is that for the request's user.
func (h *Host) SuggestCommand(ctx context.Context, command string) string {
	if id := IdentityFrom(ctx); id != nil {
		return id.SuggestCommand(command)
	}
	return command + " -b " + acl.Quote(h.cluster.Brokers)
}

// Software and SoftwareVersion are the name and version that the host's Kafka clients report (KIP-511). Software is
// also their client ID.
const (
	Software        = "moldau-http"
	SoftwareVersion = version.Number
)

func clientDefaults() []kgo.Opt {
	return []kgo.Opt{
		kgo.ClientID(Software), kgo.SoftwareNameAndVersion(Software, SoftwareVersion), kgo.DisableClientMetrics(),
		// Refresh metadata quickly, because an HTTP request often depends on a change that the previous request made.
		kgo.MetadataMinAge(10 * time.Millisecond),
	}
}

// ClusterID returns the ID of the cluster. Outside a broker, the first successful call sends a Metadata request.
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

// CheckWritable returns an error with the status 403 if moldau.http.read.only is set, and nil otherwise.
func (h *Host) CheckWritable() error {
	if h.Config.ReadOnly {
		return Errorf(40302,
			"Changes over HTTP are disabled by moldau.http.read.only: use the moldau command or a Kafka client")
	}
	return nil
}

// Serve handles a request that has arrived at the port of the named service. The console's port also serves /session,
// and each other service under its Definition.Path.
//
// The request's context is canceled in these cases:
//   - The client disconnects.
//   - Timeout passes, unless the response is a Stream.
//   - The credentials become invalid.
//   - A fair.Pool revokes a resource that the request holds.
//   - The Host closes.
//
// The context carries a fair.Client. Each fair.Pool uses it to share its capacity among principals and addresses, and
// to update Stats.
func (h *Host) Serve(service Name, w http.ResponseWriter, r *http.Request) {
	if inner := h.mountedAt(r.URL.Path); inner != nil && service == Console {
		serveInner := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.Serve(inner.Name, w, r) })
		r = r.WithContext(context.WithValue(r.Context(), mountKey{}, inner.Path))
		http.StripPrefix(inner.Path, serveInner).ServeHTTP(w, r)
		return
	}
	var errorBody func(*Error) any
	if s := h.find(service); s != nil {
		errorBody = s.ErrorBody
	}
	if err := h.enter(); err != nil {
		w.Header().Set("Connection", "close")
		writeError(w, err, errorBody)
		return
	}
	defer h.serving.RUnlock()
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	defer context.AfterFunc(h.ctx, func() { cancel(nil) })()
	resp := &response{
		ResponseWriter: w, ctx: ctx, errorBody: errorBody, isHTTP2: r.ProtoMajor == 2,
		timeout: time.AfterFunc(Timeout, func() { cancel(errTimeout) }),
	}
	defer resp.timeout.Stop()
	resp.bodyUnread.Store(r.ContentLength != 0)
	defer afterFuncSync(ctx, resp.interrupt)()
	ctx = fair.NewContext(ctx, fair.Client{Addr: remoteAddr(r), Revoke: cancel, Stats: h.stats})
	if err := h.serve(service, resp, r.WithContext(ctx), cancel); err != nil {
		if AsError(err).Status() == http.StatusUnauthorized && !isFromBrowser(r) {
			// Do not send WWW-Authenticate to a browser, because it would open its own login dialog.
			w.Header().Set("WWW-Authenticate", `Basic realm="Kafka", charset="UTF-8"`)
		}
		WriteError(resp, err)
	}
}

// afterFuncSync is like context.AfterFunc, except that end also waits for fn if fn has already started.
func afterFuncSync(ctx context.Context, fn func()) (end func()) {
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

// enter registers a request in progress by read-locking h.serving. It returns ErrNotReady if the host is closing.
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

// serve authenticates a request and passes it to its service. The request counts toward the limit on concurrent
// requests only after it is authenticated and its body has arrived. A stalled client therefore holds only a connection,
// which the Server may close, and cannot block other requests.
func (h *Host) serve(service Name, w *response, r *http.Request, cancel context.CancelCauseFunc) error {
	if responded, err := h.guard.check(service, w, r); responded || err != nil {
		return err
	}
	if expected := r.Header.Get(servicetag.ClusterHeader); expected != "" {
		return h.confirmCluster(r.Context(), expected)
	}
	if h.cluster.Admit != nil {
		if err := h.cluster.Admit(remoteAddr(r)); err != nil {
			return err
		}
	}
	isSession := service == Console && strings.HasPrefix(r.URL.Path+"/", "/session/")
	s := h.find(service)
	isToken := s != nil && s.TokenPath != "" && r.Method == http.MethodPost && r.URL.Path == s.TokenPath
	var id *Identity
	if !isSession && !isToken {
		var err error
		id, err = h.identify(service, r)
		switch {
		case err == nil:
			defer id.Release()
			defer h.bindToLogin(service, id, w, r, func() { cancel(nil) })()
			r = r.WithContext(fair.NewContext(r.Context(), id.FairClient(cancel)))
		case service != Console || r.Method != http.MethodGet || AsError(err).Status() != http.StatusUnauthorized:
			return err
		}
	}
	if id == nil {
		r.Body = http.MaxBytesReader(w.ResponseWriter, r.Body, maxLoginBody)
	}
	if s == nil || s.IsStream == nil || !s.IsStream(r) {
		release, err := h.bufferBody(r)
		if err != nil {
			return err
		}
		defer release()
		w.bodyUnread.Store(false)
	}
	slot, err := h.requests.TryAcquire(fair.FromContext(r.Context()), 1)
	if err != nil {
		return err
	}
	defer slot.Release()
	defer pinConn(r.Context())()
	switch {
	case isSession:
		return h.serveSession(w, r)
	case isToken:
		return h.serveToken(service, w, r)
	}
	return h.dispatch(service, id, w, r)
}

// confirmCluster returns the error for a request with servicetag.ClusterHeader. The request needs no login, so the
// error does not reveal the cluster's ID.
func (h *Host) confirmCluster(ctx context.Context, expected string) error {
	// Outside a broker, ClusterID may open a connection, as a login does.
	slot, err := h.identities.logins.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer slot.Release()
	switch id, err := h.ClusterID(ctx); {
	case err != nil:
		return Errorf(50301, "This service cannot reach its cluster: try again later")
	case id != expected:
		return Errorf(http.StatusMisdirectedRequest, "This service belongs to another cluster")
	}
	return nil
}

// requestInfo describes an HTTP request and its user. It is stored in the request's context, with the zero requestInfo
// as the key.
type requestInfo struct {
	id      *Identity
	service Name
	// request is the HTTP method and path, for the audit log.
	request string
}

func requestInfoOf(ctx context.Context) requestInfo {
	v, _ := ctx.Value(requestInfo{}).(requestInfo)
	return v
}

// IdentityOf returns the identity that has sent a request. The result is nil only in the console, for a GET request
// from a user who has not logged in yet.
func IdentityOf(r *http.Request) *Identity { return IdentityFrom(r.Context()) }

// IdentityFrom is like IdentityOf, for the context of a request.
func IdentityFrom(ctx context.Context) *Identity { return requestInfoOf(ctx).id }

func (h *Host) dispatch(service Name, id *Identity, w http.ResponseWriter, r *http.Request) error {
	s := h.find(service)
	if s == nil {
		return Errorf(http.StatusNotFound, "This process does not serve %s: 'moldau %[1]s' runs that service", service)
	}
	handler, err := s.handler(h)
	if err != nil {
		return err
	}
	handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), requestInfo{}, requestInfo{
		id, service, r.Method + " " + r.URL.Path,
	})))
	return nil
}

func remoteAddr(r *http.Request) netip.Addr { return parseAddr(r.RemoteAddr) }

func parseAddr(hostPort string) netip.Addr {
	// Ignore the error and return the zero address, because connections on an in-memory network have no IP address.
	addr, _ := netip.ParseAddrPort(hostPort)
	return addr.Addr().Unmap().WithZone("")
}
