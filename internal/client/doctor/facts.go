package doctor

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// operationsTimeout limits the wait for the active controller and for the results of the scrub. Without an active
// controller, a broker would hold the requests for a minute. The requests get more time while the inventory
// of a large cluster is still being read.
const operationsTimeout = 10 * time.Second

// Facts holds everything that the checks look at.
type Facts struct {
	admin.Inventory
	Now           time.Time
	Damaged       Result[[]admin.DamagedReplica]
	Moves         Result[[]admin.Reassignment]
	Balancer      Result[*operations.BalancerStatus]
	Decommissions Result[[]operations.Decommission]
	Store         Result[admin.StoreStatus]
	Mirrors       Result[[]mirrortag.Mirror]
	Tables        Result[[]admin.Table]
	Delays        Result[[]admin.DelayTopic]
	Connectors    Result[map[string]Connector]
	Queries       Result[[]Query]
	Groups        Result[[]Group]
}

// Group holds the records that a group has missed or skipped.
type Group struct {
	Name string
	// IsShare and Deleted are the fields of admin.GroupOffsets.
	IsShare bool
	Deleted map[string]int64
	// Skips is empty unless the group belongs to a Go application or a SQL query.
	admin.Skips
}

// Sources provides access to the parts of the platform that are built on top of the brokers.
type Sources struct {
	// Connect is a Connect worker, and SQL the SQL service.
	Connect, SQL Service
	// CountSkips decodes the counts that streams applications commit with their offsets. It is a field because the
	// packages for streams depend on those for clients.
	CountSkips func(kadm.OffsetResponses) admin.Skips
	// Skip names the checks that will not run, so that Gather can leave out their slow requests.
	Skip []string
}

// Service is the REST API of one of the cluster's services. The zero value stands for no access to the service.
type Service struct {
	Send registryclient.Transport
	// IsNamed is true if the user has given the service's address, so that it is known to exist.
	IsNamed bool
}

// IsExpected reports whether the user has named the service, or the cluster has a topic with the given prefix. Without
// its topic the service has no work, so the doctor does not spend time searching for it.
func (s Service) IsExpected(topics []admin.TopicInventory, prefix string) bool {
	return s.IsNamed ||
		slices.ContainsFunc(topics, func(t admin.TopicInventory) bool { return strings.HasPrefix(t.Name, prefix) })
}

var errNoAccess = errors.New("the service does not run in this process, so run 'moldau doctor' to check it")

func (s Service) send(ctx context.Context, method, target string, body []byte, out any) error {
	if s.Send == nil {
		return errNoAccess
	}
	ctx, cancel := context.WithTimeout(ctx, operationsTimeout)
	defer cancel()
	err := s.Send(ctx, method, target, body, out)
	if registryclient.StatusOf(err) == http.StatusForbidden {
		return admin.ErrUnauthorized
	}
	return err
}

// Result is the outcome of one request. After a partial failure it has both a value and an error.
type Result[T any] struct {
	Value T
	Err   error
}

// Cluster is the part of admin.Client that Gather uses.
type Cluster interface {
	CheckClusterPermission(context.Context, kmsg.ACLOperation) error
	Inventory(context.Context) (*admin.Inventory, error)
	ListGroupOffsets(context.Context) ([]admin.GroupOffsets, error)
	BalancerStatus(context.Context) (*operations.BalancerStatus, error)
	Decommissions(context.Context) ([]operations.Decommission, error)
	ListMoves(context.Context) ([]admin.Reassignment, error)
	DamagedReplicas(context.Context) ([]admin.DamagedReplica, error)
	StoreStatus(ctx context.Context, topics []string) (admin.StoreStatus, error)
	ListDelayTopics(ctx context.Context, names ...string) ([]admin.DelayTopic, error)
	ListMirrors(context.Context) ([]mirrortag.Mirror, error)
	ListTables(context.Context) ([]admin.Table, error)
}

// Gather reads the facts as the user of cl. It changes nothing. It fails only if the cluster's metadata cannot be read,
// or if ctx ends.
func Gather(ctx context.Context, cl Cluster, sources Sources, now time.Time) (*Facts, error) {
	facts := &Facts{Now: now}
	began := time.Now()
	requests, cancel := context.WithCancel(ctx)
	defer cancel()
	denied := cl.CheckClusterPermission(ctx, kmsg.ACLOperationDescribe)
	var wg sync.WaitGroup
	wg.Go(func() { facts.Damaged = read(requests, denied, cl.DamagedReplicas) })
	wg.Go(func() { facts.Moves = read(requests, denied, cl.ListMoves) })
	wg.Go(func() { facts.Balancer = read(requests, denied, cl.BalancerStatus) })
	wg.Go(func() { facts.Decommissions = read(requests, denied, cl.Decommissions) })
	wg.Go(func() {
		facts.Store = read(requests, denied, func(ctx context.Context) (admin.StoreStatus, error) {
			return cl.StoreStatus(ctx, nil)
		})
	})
	wg.Go(func() { facts.Mirrors = read(requests, nil, cl.ListMirrors) })
	wg.Go(func() { facts.Tables = read(requests, nil, cl.ListTables) })
	wg.Go(func() { facts.Delays.Value, facts.Delays.Err = cl.ListDelayTopics(requests) })
	if !slices.Contains(sources.Skip, skipsCheck) {
		wg.Go(func() { facts.Groups = readGroups(requests, cl, sources) })
	}
	inventory, err := cl.Inventory(ctx)
	if err != nil {
		cancel()
	}
	deadline := time.AfterFunc(operationsTimeout-time.Since(began), cancel)
	defer deadline.Stop()
	if err == nil && sources.Connect.IsExpected(inventory.Topics, kafka.ConnectConfigTopic) {
		facts.Connectors = read(ctx, nil, sources.Connect.Connectors)
	}
	needsQueries := !slices.Contains(sources.Skip, queriesCheck)
	if err == nil && needsQueries && sources.SQL.IsExpected(inventory.Topics, kafka.SQLPrefix) {
		facts.Queries = read(ctx, nil, sources.SQL.queries)
	}
	wg.Wait()
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	facts.Inventory = *inventory
	return facts, nil
}

func readGroups(ctx context.Context, cl Cluster, sources Sources) Result[[]Group] {
	all, err := cl.ListGroupOffsets(ctx)
	groups := make([]Group, len(all))
	for i, g := range all {
		groups[i] = Group{Name: g.Group, IsShare: g.IsShare, Deleted: g.Deleted, Skips: sources.CountSkips(g.Offsets)}
	}
	return Result[[]Group]{groups, err}
}

// read calls request, unless the user is known to lack the permission.
func read[T any](ctx context.Context, denied error, request func(context.Context) (T, error)) Result[T] {
	if denied != nil {
		return Result[T]{Err: denied}
	}
	value, err := request(ctx)
	return Result[T]{value, err}
}
