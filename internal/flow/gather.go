package flow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/client/doctor"
	connectapi "moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/planstore"
)

const (
	defaultTimeout = 10 * time.Second
	// maxPlanReads is the number of stored plans that are read at the same time.
	maxPlanReads = 8
)

// Cluster is the part of admin.Client that Gather uses.
type Cluster interface {
	ClusterPermissions(context.Context) (may func(kmsg.ACLOperation) bool, _ error)
	ListTopics(context.Context, admin.ListTopicsRequest) ([]admin.TopicSummary, error)
	ListReaders(ctx context.Context, topics ...string) ([]admin.Reader, error)
	ListWriters(ctx context.Context, topics ...string) (map[string][]historytag.Writer, error)
	ListDelayTopics(ctx context.Context, names ...string) ([]admin.DelayTopic, error)
	ListTables(context.Context) ([]admin.Table, error)
}

// Sources holds the clients that Gather uses. They have the permissions of one user.
type Sources struct {
	Cluster Cluster
	// Plan is the method of the Client in package streams/admin.
	Plan func(ctx context.Context, g *client.Group, topics map[string]bool) (*plan.Plan, error)
	// Connect is a Connect worker, and SQL the SQL service. Gather sends them one request at a time.
	Connect, SQL doctor.Service
	// Topics, if not empty, restricts the result to what Graph.Usage needs for these topics.
	Topics []string
	// Timeout limits the wait for the brokers, and then that for each service. The default is 10 seconds.
	Timeout time.Duration
}

// facts holds everything that a Graph is made of.
type facts struct {
	now time.Time
	// topics holds the topics that the user may describe.
	topics  map[string]bool
	readers []admin.Reader
	writers map[string][]historytag.Writer
	// hasAllWriters is true if every broker has reported its writers.
	hasAllWriters bool
	tables        []admin.Table
	delays        []admin.DelayTopic
	// plans holds the plans of streams groups by group.
	plans map[string]*plan.Plan
	// connectors is nil unless a worker has responded.
	connectors map[string]connector
	queries    []query
	unknown    []Gap
}

// connector holds a worker's JSON for a connector. Info is nil if the user may not read the settings, and Explain is
// nil for a Java worker.
type connector struct {
	connectapi.Expanded
	// activeTopics holds the topics that the connector has used (KIP-558).
	activeTopics []string
}

// query holds the SQL service's JSON for a query.
type query struct {
	ID      string
	Sinks   []string
	Type    string `json:"queryType"`
	Group   string `json:"consumerGroupId"`
	Details struct {
		State, Error, WaitingFor              string
		NextGroup, SinkTopic, DeadLetterTopic string
		SourceTopics                          []string
		EarlierSkips                          admin.Skips
	} `json:"moldau"`
}

// Gather returns the data flow as the user sees it. It fails only if the topics cannot be listed, or if ctx ends.
func Gather(ctx context.Context, sources Sources, now time.Time) (*Graph, error) {
	g := &gatherer{Sources: sources}
	g.now = now
	g.Timeout = cmp.Or(g.Timeout, defaultTimeout)
	if err := g.askBrokers(ctx); err != nil {
		return nil, err
	}
	g.askServices(ctx)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return assemble(&g.facts), nil
}

// gatherer holds the state of one call of Gather. Each of its goroutines fills different fields of facts.
type gatherer struct {
	Sources
	// isRestricted is true if the user may not describe the cluster. The brokers then list only some of the groups.
	isRestricted, mayReadSettings bool

	mu sync.Mutex // mu guards facts.unknown and facts.plans.
	facts
}

var (
	errRestricted = errors.New("the user lacks the Describe permission on the cluster")
	errNoSettings = errors.New("the user lacks the DescribeConfigs permission on the cluster")
	errNoAccess   = errors.New("the service does not run in this process, so run 'moldau flow' to include it")

	errUnnamedWorker = errors.New("name a worker with the flag --connect of the command line")
)

func (g *gatherer) askBrokers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, g.Timeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		var err error
		g.readers, err = g.Cluster.ListReaders(ctx, g.Topics...)
		g.miss("groups and applications", err)
	})
	wg.Go(func() {
		var err error
		g.tables, err = g.Cluster.ListTables(ctx)
		if !errors.Is(err, rpc.ErrUnsupported) { // Such a broker has no tables.
			g.miss("tables", err)
		}
	})
	wg.Go(func() {
		var err error
		g.delays, err = g.Cluster.ListDelayTopics(ctx)
		g.miss("delay topics", err)
	})
	wg.Go(func() { g.readWriters(ctx) })
	topics, err := g.Cluster.ListTopics(ctx, admin.ListTopicsRequest{Internal: true, MetadataOnly: true})
	g.topics = make(map[string]bool, len(topics))
	for _, t := range topics {
		g.topics[t.Topic] = true
	}
	if err != nil {
		cancel()
	}
	return err
}

func (g *gatherer) readWriters(ctx context.Context) {
	// If the permissions are unknown, the requests are tried.
	may, err := g.Cluster.ClusterPermissions(ctx)
	g.isRestricted = err == nil && !may(kmsg.ACLOperationDescribe)
	g.mayReadSettings = err != nil || may(kmsg.ACLOperationDescribeConfigs)
	if g.isRestricted {
		g.miss("producers, connectors, and the groups and queries of other users", errRestricted)
		return
	}
	g.writers, err = g.Cluster.ListWriters(ctx, g.Topics...)
	g.hasAllWriters = err == nil
	g.miss("producers", err)
}

func (g *gatherer) askServices(ctx context.Context) {
	ask := func(what string, read func(context.Context) error) {
		ctx, cancel := context.WithTimeout(ctx, g.Timeout)
		defer cancel()
		g.miss(what, read(ctx))
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { ask("outputs of applications", g.readPlans) })
	// The services have their own principals, so a restricted user may use a service without seeing its topics.
	workers := g.workerGroups(javaWorkers, ownWorkers)
	if !g.Connect.IsNamed && g.hasAllWriters && workers > 0 && g.workerGroups(ownWorkers) == 0 {
		// These brokers would direct the request to their own worker, which knows none of the connectors.
		g.miss("connectors of Java workers", errUnnamedWorker)
		workers = 0
	}
	usesConnect := workers > 0 || g.topics[kafka.ConnectConfigTopic]
	mustAskConnect := usesConnect
	if g.isRestricted {
		mustAskConnect = g.Connect.IsNamed
	}
	if mustAskConnect {
		ask("connectors", g.readConnectors)
	}
	switch {
	case g.isRestricted && g.SQL.IsNamed, g.usesSQL():
		ask("SQL queries", g.readQueries)
	}
}

// These are the protocol types of the groups of Connect workers.
const javaWorkers, ownWorkers = "connect", "moldau-connect"

// workerGroups returns the number of Connect clusters of these types that have running workers.
func (f *facts) workerGroups(types ...string) (n int) {
	for _, r := range f.readers {
		if slices.Contains(types, r.ProtocolType) && r.State != "Empty" {
			n++
		}
	}
	return n
}

func (f *facts) usesSQL() bool {
	isSQL := func(name string) bool { return strings.HasPrefix(name, kafka.SQLPrefix) }
	return slices.ContainsFunc(slices.Collect(maps.Keys(f.topics)), isSQL) ||
		slices.ContainsFunc(f.readers, func(r admin.Reader) bool { return isSQL(r.Group.Group) })
}

func (g *gatherer) readConnectors(ctx context.Context) error {
	target := "/connectors?expand=status&expand=explain"
	if g.mayReadSettings {
		target += "&expand=info"
	}
	var all map[string]connector
	if err := send(ctx, g.Connect, http.MethodGet, target, nil, &all); err != nil {
		return err
	}
	g.connectors = all
	if !g.mayReadSettings && len(all) > 0 {
		g.miss("settings of connectors", errNoSettings)
	}
	for name, c := range all {
		if c.isSink() && c.Info != nil {
			continue // The settings and the group have the current topics.
		}
		var used map[string]connectapi.ActiveTopics
		err := send(ctx, g.Connect, http.MethodGet, "/connectors/"+url.PathEscape(name)+"/topics", nil, &used)
		if err != nil && registryclient.StatusOf(err) != http.StatusNotFound {
			return fmt.Errorf("topics of connector %s: %w", name, err)
		}
		c.activeTopics = used[name].Topics
		all[name] = c
	}
	if n := g.workerGroups(javaWorkers, ownWorkers); n > 1 {
		return fmt.Errorf("%d Connect clusters use these brokers, and only one was asked", n)
	}
	return nil
}

func (g *gatherer) readQueries(ctx context.Context) error {
	var results []struct{ QueryDescriptions []query }
	err := send(ctx, g.SQL, http.MethodPost, "/ksql", []byte(`{"ksql": "SHOW QUERIES EXTENDED;"}`), &results)
	if len(results) > 0 {
		g.queries = results[0].QueryDescriptions
	}
	return err
}

func send(ctx context.Context, s doctor.Service, method, target string, body []byte, out any) error {
	if s.Send == nil {
		return errNoAccess
	}
	return s.Send(ctx, method, target, body, out)
}

func (g *gatherer) readPlans(ctx context.Context) error {
	g.plans = map[string]*plan.Plan{}
	var reads errgroup.Group
	reads.SetLimit(maxPlanReads)
	for _, r := range g.readers {
		name := r.Group.Group
		if r.Type != client.StreamsGroup && (r.State != "Empty" || !g.topics[planstore.Topic(name)]) {
			continue
		}
		reads.Go(func() error {
			p, err := g.Plan(ctx, r.Group, g.topics)
			g.mu.Lock()
			defer g.mu.Unlock()
			g.plans[name] = p
			if err != nil && r.Type == client.StreamsGroup {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		})
	}
	return reads.Wait()
}

// miss records that a part of the flow is unknown, unless err is nil.
func (g *gatherer) miss(what string, err error) {
	if err == nil {
		return
	}
	var more string
	if multi, ok := errors.AsType[*admin.MultiError](err); ok && len(multi.Errs) > 1 {
		more = fmt.Sprintf(" (and %d more)", len(multi.Errs)-1)
	}
	reason := strings.TrimRight(firstLine(err.Error()), ":.") + more
	if errors.Is(err, context.DeadlineExceeded) {
		reason = fmt.Sprintf("there was no response within %v", g.Timeout)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unknown = append(g.unknown, Gap{what, reason})
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}
