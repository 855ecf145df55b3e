package cmdline

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/extension/servicetag"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// find returns the endpoint of the service for the Kafka cluster that the command connects to.
//   - It trusts a URL from the command line, or from the properties file that also sets the bootstrap servers.
//   - It rejects a URL from any other source if that service reports a different Kafka cluster ID.
//   - If no URL is configured, it asks the brokers.
func (r *Service) find(ctx context.Context, s *settings) (*endpoint, error) {
	named, origin := r.namedURL()
	e := &endpoint{base: baseURL(named)}
	_, brokers := r.conn.brokerList()
	together := origin == fromFile && brokers == fromFile
	if named != "" && (origin == fromCommandLine || together || brokers == fromDefault) {
		return e, nil
	}
	search, err := r.newSearch(ctx)
	if err != nil {
		return nil, err
	}
	defer search.client.Close()
	if named == "" {
		return search.run(ctx)
	}
	// Fail only if the service reports a different cluster ID. Ignore other errors: some services report no
	// ID, and a connection error is reported more clearly by the next request.
	if err := r.verify(ctx, s, e, search.cluster.Cluster); errors.Is(err, errOtherCluster) {
		namedBy := "$" + r.variable
		if origin == fromFile {
			namedBy, _ = r.conn.configFile()
		}
		err = fmt.Errorf("the %s that %s names does not serve %s: %w", r.title, namedBy, r.conn.address(), err)
		return nil, WithHint(err, "name the %s with --%s to skip this check", r.title, r.flagName)
	}
	return e, nil
}

// ConsoleURL returns the URL of a broker's console that this machine can reach.
func (c *Connection) ConsoleURL(ctx context.Context) (string, error) {
	search, err := (&Service{conn: c, title: "console", name: "console", isPublic: true}).newSearch(ctx)
	if err != nil {
		return "", err
	}
	defer search.client.Close()
	// The console reports no cluster ID. checkWithoutLogin has already rejected the console of another cluster.
	search.clusterID = func(ctx context.Context, send registryclient.Transport) (string, error) {
		return search.cluster.Cluster, send(ctx, http.MethodGet, "/session", nil, nil)
	}
	e, err := search.run(ctx)
	if err != nil {
		return "", err
	}
	return e.base, nil
}

const (
	// attemptDelay is how long a search waits for a broker or a URL before it also tries the next one. A node that is
	// down, or a firewall that drops packets, then costs this time instead of a timeout.
	attemptDelay = time.Second
	// maxForeignBrokers is the number of brokers without a directory after which a search asks no others.
	maxForeignBrokers = 3
	// maxReportedFailures limits the lines in the error of a search.
	maxReportedFailures = 4
)

// search is one attempt to discover a service. It asks the brokers for their URLs, and accepts the first service that
// reports the ID of the cluster. A port may belong to another cluster, for example if a container's port is mapped.
type search struct {
	*Service
	settings *settings
	client   *kgo.Client
	cluster  kadm.Metadata

	hasGuessed     atomic.Bool
	foreignBrokers atomic.Int32

	mu sync.Mutex // mu guards the fields below.
	// rejection is the error of a service that has refused the login or the user. causes lists the other responses of
	// services and brokers, and unreachable the errors of those that have not responded.
	rejection           error
	causes, unreachable []error
	// stop ends the search.
	stop context.CancelFunc
}

// newSearch connects to the cluster. The caller must close the client of the result.
func (r *Service) newSearch(ctx context.Context) (*search, error) {
	client, err := r.conn.Client(ctx)
	if err != nil {
		return nil, err
	}
	cluster, err := kadm.NewClient(client).BrokerMetadata(ctx)
	if err != nil {
		client.Close()
		return nil, r.conn.Explain(err)
	}
	return &search{Service: r, settings: r.conn.resolved, client: client, cluster: cluster}, nil
}

func (s *search) run(ctx context.Context) (*endpoint, error) {
	var seeds, others []kadm.BrokerDetail
	for _, b := range s.cluster.Brokers {
		if s.settings.hasBrokerAt(b.Host) {
			seeds = append(seeds, b)
		} else {
			others = append(others, b)
		}
	}
	searching, stop := context.WithCancel(ctx)
	defer stop()
	s.stop = stop
	switch e := firstOf(searching, append(seeds, others...), s.askBroker); {
	case e != nil:
		return e, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case s.rejection != nil:
		return nil, s.rejection
	}
	failures := slices.Concat(s.causes, s.unreachable)
	err := fmt.Errorf("found no %s of the cluster at %s:\n%w", s.title, s.conn.address(),
		errors.Join(failures[:min(len(failures), maxReportedFailures)]...))
	if s.flagName == "" {
		return nil, err
	}
	return nil, WithHint(err, "name the %s with --%s, or with %surl in the properties file",
		s.title, s.flagName, s.prefix)
}

// askBroker returns a working endpoint of one broker, or nil.
func (s *search) askBroker(ctx context.Context, b kadm.BrokerDetail) *endpoint {
	if s.foreignBrokers.Load() >= maxForeignBrokers {
		return nil
	}
	directory, err := servicetag.Describe(ctx, s.client.Broker(int(b.NodeID)))
	listed := directory.Services[s.name]
	switch {
	case errors.Is(err, servicetag.ErrUnsupported):
		if s.foreignBrokers.Add(1) == 1 && s.DefaultPort == "" {
			s.record(&s.causes, err)
		}
	case err != nil:
		s.record(&s.unreachable, fmt.Errorf("broker %d: %w", b.NodeID, err))
	case listed.Problem != "":
		s.record(&s.causes, errors.New(listed.Problem))
	}
	var candidates []*endpoint
	for _, base := range listed.URLs {
		broker := net.JoinHostPort(b.Host, fmt.Sprint(b.Port))
		candidates = append(candidates, &endpoint{base: base, broker: broker, pins: directory.Certificates})
	}
	if candidates == nil && s.DefaultPort != "" && !s.hasGuessed.Swap(true) {
		// The service may run in a separate process, as it always does with Apache Kafka.
		for _, seed := range s.settings.seeds {
			base := baseURL(net.JoinHostPort(hostOf(seed), s.DefaultPort))
			if !slices.ContainsFunc(candidates, func(e *endpoint) bool { return e.base == base }) {
				candidates = append(candidates, &endpoint{base: base})
			}
		}
	}
	return firstOf(ctx, candidates, s.try)
}

// try returns e if it belongs to the cluster, and nil otherwise.
func (s *search) try(ctx context.Context, e *endpoint) *endpoint {
	err := s.verify(ctx, s.settings, e, s.cluster.Cluster)
	status := registryclient.StatusOf(err)
	switch {
	case err == nil:
		return e
	case status == http.StatusUnauthorized, status == http.StatusForbidden, errors.Is(err, servicetag.ErrUnsupported):
		s.mu.Lock()
		defer s.mu.Unlock()
		s.rejection = fmt.Errorf("the %s at %s has rejected the request: %w", s.title, e.base, err)
		if e.broker != "" {
			s.stop() // The other brokers would respond alike.
		}
	case errors.As(err, new(*net.OpError)), errors.Is(err, context.DeadlineExceeded):
		if cause, ok := errors.AsType[*net.OpError](err); ok {
			err = cause.Err
		}
		s.record(&s.unreachable, fmt.Errorf("%s: %w", e.base, err))
	default:
		s.record(&s.causes, fmt.Errorf("%s: %w", e.base, err))
	}
	return nil
}

func (s *search) record(list *[]error, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*list = append(*list, err)
}

// firstOf returns the first result of try that is not nil. It starts with the next candidate when an attempt has
// failed, or after attemptDelay. It cancels the remaining attempts, and waits for them.
func firstOf[T any](ctx context.Context, candidates []T, try func(context.Context, T) *endpoint) *endpoint {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan *endpoint, len(candidates))
	for started, ended := 0, 0; ended < len(candidates) && ctx.Err() == nil; {
		var next <-chan time.Time
		if started < len(candidates) {
			candidate := candidates[started]
			attempts.Go(func() { results <- try(ctx, candidate) })
			started++
			next = time.After(attemptDelay)
		}
		select {
		case e := <-results:
			if e != nil {
				return e
			}
			ended++
		case <-next:
		}
	}
	return nil
}

var errOtherCluster = errors.New("it belongs to another cluster")

// verify checks that the service at an endpoint belongs to the Kafka cluster with the given ID. The error
// wraps errOtherCluster if the service reports a different cluster ID.
func (r *Service) verify(ctx context.Context, s *settings, e *endpoint, clusterID string) error {
	ctx, cancel := context.WithTimeout(ctx, s.dialTimeout)
	defer cancel()
	if err := r.checkWithoutLogin(ctx, s, e, clusterID); err != nil {
		return err
	}
	id, err := r.clusterID(ctx, r.transport(s, e))
	switch {
	case err != nil:
		return err
	case id == "":
		return errors.New("it does not report which cluster it belongs to")
	case id != clusterID:
		return fmt.Errorf("%w (ID %s, not %s)", errOtherCluster, id, clusterID)
	}
	return nil
}

// checkWithoutLogin keeps credentials from a service of another cluster, such as a local node on the port that a broker
// behind a tunnel has named. It returns nil for a service that does not know servicetag.ClusterHeader.
func (r *Service) checkWithoutLogin(ctx context.Context, s *settings, e *endpoint, clusterID string) error {
	err := registryclient.HTTP{URL: e.base, Do: func(req *http.Request) (*http.Response, error) {
		client, err := s.httpClient(r.prefix, e, req.URL.Hostname())
		if err != nil {
			return nil, err
		}
		req.URL.User = nil
		req.Header.Set(servicetag.ClusterHeader, clusterID)
		return client.Do(req)
	}}.Send(ctx, http.MethodGet, "/", nil, nil)
	switch status := registryclient.StatusOf(err); {
	case status == http.StatusMisdirectedRequest:
		return errOtherCluster
	case status == http.StatusServiceUnavailable, errors.As(err, new(*url.Error)):
		return err
	}
	return nil
}

// baseURL adds http:// to an address that has no scheme, and removes a trailing slash.
func baseURL(address string) string {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	return strings.TrimSuffix(address, "/")
}
