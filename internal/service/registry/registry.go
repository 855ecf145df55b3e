package registry

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// registry is the schema registry service of one process.
type registry struct {
	host   *service.Host
	store  *store
	routes []route
	parsed schema.Cache[*schema.Schema]
	// writePool serializes this process's writes to _schemas, because concurrent writes would conflict and have to be
	// retried. cpuPool limits parsing and comparing schemas to half of the CPUs, and leaves the rest to the broker.
	writePool, cpuPool *fair.Pool
	// requestPool limits the number of calls that hold a decoded body, which may be a hundred times as large as its
	// text.
	requestPool *fair.Pool
	poller      sync.WaitGroup
}

const (
	// requestTimeout is longer than a leader failover, and shorter than service.Timeout.
	requestTimeout = 25 * time.Second
	// staleReadTimeout is how long a read waits for the leader before it falls back to the data in memory.
	staleReadTimeout = 2 * time.Second
	// maxWriteLockTime limits how long a request may parse and compare schemas while it holds the write lock.
	maxWriteLockTime = time.Second
	// pollInterval is the time between background reads of the topic. It limits how long this node serves an ID that
	// another node has permanently deleted.
	pollInterval = time.Second
	// parseCacheSize limits the source size of the cached schemas in bytes. The cache avoids parsing all earlier
	// versions of a subject again for each new version.
	parseCacheSize = 1 << 20
)

// Open starts the registry service for a host. It does not create the _schemas topic until the first write.
func Open(host *service.Host) (service.Handler, error) {
	client, err := host.NewClient(kgo.ClientID("moldau-registry"), kgo.RequestRetries(0))
	if err != nil {
		return nil, err
	}
	r := &registry{
		host: host, store: newStore(client, host.Logger), routes: routes(),
		parsed:    schema.Cache[*schema.Schema]{MaxSize: parseCacheSize},
		writePool: fair.NewPool(fair.Limit{Name: "registry writes", Size: 1}),
		cpuPool: fair.NewPool(fair.Limit{
			Name: "schema computations",
			Size: int64(max(1, runtime.GOMAXPROCS(0)/2)),
		}),
		requestPool: fair.NewPool(fair.Limit{Name: "schema requests", Size: maxDecodedRequests, Revocable: true}),
	}
	r.poller.Go(func() { r.poll(host.Context()) })
	return r, nil
}

func (r *registry) Close() {
	r.poller.Wait()
	r.store.client.Close()
}

func (r *registry) poll(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pollInterval):
		}
		if at := r.store.current.Load(); at == nil || at.exists || r.store.failing.Load() {
			// Ignore a failed background read of _schemas, because API requests will encounter the same error and
			// report it.
			_, _ = r.store.catchUp(ctx)
		}
	}
}

// outcome is the result of running a request handler on a snapshot of _schemas. The response is valid only if the
// records are appended directly after that snapshot.
type outcome struct {
	base     *snapshot
	response any
	records  []catalog.Record
	err      error
}

func (o outcome) isRead() bool { return o.err == nil && len(o.records) == 0 }

// execute runs a request against a sufficiently recent snapshot of the registry state, and appends any resulting
// records to _schemas.
func (r *registry) execute(c *call) (any, error) {
	known := r.store.current.Load()
	if known != nil && c.route.byID {
		if o := r.evaluate(c, known); o.isRead() && c.stable {
			return o.response, nil
		}
	}
	ctx, cancel := context.WithTimeout(c.ctx, requestTimeout)
	defer cancel()
	c.ctx = ctx
	shortCtx, cancel := context.WithTimeout(ctx, staleReadTimeout)
	defer cancel()
	at, err := r.store.catchUp(shortCtx)
	if err != nil {
		if known != nil {
			if o := r.evaluate(c, known); o.isRead() {
				return o.response, nil
			}
		}
		if at, err = r.store.catchUp(ctx); err != nil {
			return nil, readError(err)
		}
	}
	o := r.evaluate(c, at)
	if e, ok := errors.AsType[*catalog.Error](o.err); ok && e.Code == catalog.SchemaNotFound && c.route.byID {
		if at, err = r.store.catchUpConfirmed(ctx); err != nil {
			return nil, readError(err)
		}
		o = r.evaluate(c, at)
	}
	if o.err != nil || o.isRead() {
		return o.response, o.err
	}
	return r.write(c, o)
}

// write appends the records that a request handler has produced to _schemas. If another write was appended first, it
// runs the handler again on the new state.
func (r *registry) write(c *call, o outcome) (any, error) {
	if err := r.host.CheckWritable(); err != nil {
		return nil, err
	}
	for o.err == nil && !o.isRead() {
		o = r.writeExclusively(c, o)
		if !errors.Is(o.err, errBusy) || c.ctx.Err() != nil {
			break
		}
		// The request handler took too long under the write lock, so run it again without blocking other writes.
		o = r.evaluate(c, o.base)
	}
	return o.response, o.err
}

// writeExclusively appends the records in o to _schemas while holding this process's write lock. If _schemas has
// changed since the records were computed, it runs the request handler again. The request fails with errBusy if it ends
// before it gets the lock, or if the handler takes longer than maxWriteLockTime.
func (r *registry) writeExclusively(c *call, o outcome) outcome {
	lease, err := r.writePool.Acquire(c.ctx, 1)
	if err != nil {
		return outcome{base: o.base, err: errBusy}
	}
	defer lease.Release()
	for {
		at, err := r.store.catchUp(c.ctx)
		if err != nil {
			return outcome{err: readError(err)}
		}
		if at.state != o.base.state {
			o = r.evaluateAsWriter(c, at)
			if o.err != nil || o.isRead() {
				return o
			}
		}
		appended, err := r.store.append(c.ctx, at, o.records)
		if err != nil {
			err = storeError(catalog.TimedOut, "has not confirmed the write, which may still take effect", err)
			return outcome{err: err}
		}
		if appended {
			shortCtx, cancel := context.WithTimeout(c.ctx, staleReadTimeout)
			defer cancel()
			// Read _schemas up to the new records, so that this node immediately stops serving a schema that was just
			// deleted. The write is durable even if this read fails.
			_, _ = r.store.tryCatchUp(shortCtx)
			return o
		}
	}
}

// maxDecodedRequests limits the number of concurrent requests that hold a decoded body.
const maxDecodedRequests = 8

var errBusy = catalog.Errorf(catalog.TimedOut,
	"The registry is busy with other schemas, or this subject has too many versions to compare with: try again")

// evaluate runs a request's handler against a snapshot of the registry state. The request waits for its turn in cpuPool
// before decoding its body, and again before parsing each schema. One expensive request therefore cannot delay other
// users for long. The request fails with errBusy if it is canceled or times out while it waits.
func (r *registry) evaluate(c *call, at *snapshot) outcome {
	var requestLease, cpuLease *fair.Lease
	defer func() {
		cpuLease.Release()
		requestLease.Release()
	}()
	return r.run(c, at, func() (err error) {
		cpuLease.Release()
		if requestLease == nil {
			requestLease, err = r.requestPool.Acquire(c.ctx, 1)
		}
		if err == nil {
			cpuLease, err = r.cpuPool.Acquire(c.ctx, 1)
		}
		return err
	})
}

// evaluateAsWriter is like evaluate, for a request that holds the registry's write lock. It fails with errBusy if it
// would have to decode or parse a schema after maxWriteLockTime has passed.
//
// It does not wait for the CPU and memory limits. Waiting behind other users' requests would block all other writes,
// and could time out on every attempt.
func (r *registry) evaluateAsWriter(c *call, at *snapshot) outcome {
	shortCtx, cancel := context.WithTimeout(c.ctx, maxWriteLockTime)
	defer cancel()
	return r.run(c, at, shortCtx.Err)
}

// run runs a request handler on a snapshot of _schemas. It calls beginStep before each expensive step, such as parsing
// a schema. Once beginStep has failed, all later steps are skipped and the request fails with errBusy.
func (r *registry) run(c *call, at *snapshot, beginStep func() error) outcome {
	timedOut := false
	c.beginStep = func() error {
		timedOut = timedOut || beginStep() != nil
		if timedOut {
			return errBusy
		}
		return nil
	}
	c.view = &catalog.View{State: at.state, Parse: func(source schema.Source) (*schema.Schema, error) {
		if err := c.beginStep(); err != nil {
			return nil, err
		}
		return r.parsed.Get(source, schema.Parse)
	}}
	resp, err := c.dispatch()
	if timedOut {
		err = errBusy
	}
	return outcome{at, resp, c.view.Records(), err}
}

func readError(err error) error { return storeError(catalog.StoreFailed, "cannot be read", err) }

func storeError(code int, problem string, err error) error {
	if _, ok := errors.AsType[*catalog.Error](err); ok {
		return err
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return catalog.Errorf(catalog.StoreFailed, "The registry is not authorized to use the topic %s: "+
			"add its principal (in a broker, the inter-broker principal) to super.users, "+
			"or run: moldau acls allow NAME create,read,write,describe-configs --topic %[1]s -b BROKER",
			kafka.SchemasTopic)
	}
	return catalog.Errorf(code, "The topic %s %s; try again, %s: %v",
		kafka.SchemasTopic, problem, service.HealthHint, err)
}
