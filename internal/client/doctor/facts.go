package doctor

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// operationsTimeout limits the wait for the active controller and for the results of the scrub. Without an active
// controller, a broker would hold the requests for a minute.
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
	Tables        Result[[]admin.Table]
	Connectors    Result[map[string]Connector]
}

// Result is the outcome of one request. After a partial failure it has both a value and an error.
type Result[T any] struct {
	Value T
	Err   error
}

// Gather reads the facts as the user of cl. It changes nothing. It fails only if the cluster's metadata cannot be read,
// or if ctx ends.
func Gather(ctx context.Context, cl *admin.Client, worker Worker, now time.Time) (*Facts, error) {
	facts := &Facts{Now: now}
	requests, cancel := context.WithTimeout(ctx, operationsTimeout)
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
	wg.Go(func() { facts.Tables = read(requests, nil, cl.ListTables) })
	inventory, err := cl.Inventory(ctx)
	if err != nil {
		cancel()
	} else if worker.isExpected(inventory.Topics) {
		facts.Connectors = read(ctx, nil, worker.connectors)
	}
	wg.Wait()
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	facts.Inventory = *inventory
	return facts, nil
}

// read calls request, unless the user is known to lack the permission.
func read[T any](ctx context.Context, denied error, request func(context.Context) (T, error)) Result[T] {
	if denied != nil {
		return Result[T]{Err: denied}
	}
	value, err := request(ctx)
	return Result[T]{value, err}
}
