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

// registry is the service of one process.
type registry struct {
	host   *service.Host
	store  *store
	routes []route
	parsed parseCache
	// writing keeps the writes of this process from fencing each other. working leaves half the
	// processors to the broker, whatever schemas come.
	writing, working *fair.Pool
	// deciding bounds the calls that hold a decoded body, which may be a hundred times as large as its text.
	deciding  *fair.Pool
	following sync.WaitGroup
}

const (
	// requestTimeout is longer than a failover takes, and shorter than service.Timeout.
	requestTimeout = 25 * time.Second
	// patience is how long a request waits for a leader if what is known will do.
	patience = 2 * time.Second
	// maxWriteTurn bounds how long a request may work on schemas while it keeps others from writing.
	maxWriteTurn = time.Second
	// followEvery bounds how long an id is still known after another node has deleted it for good.
	followEvery = time.Second
)

// Open returns the registry of a host. It creates nothing in the cluster before the first write.
func Open(host *service.Host) (service.Handler, error) {
	client, err := host.NewClient(kgo.ClientID("moldau-registry"), kgo.RequestRetries(0))
	if err != nil {
		return nil, err
	}
	r := &registry{
		host: host, store: newStore(client, host.Logger), routes: routes(),
		writing:  fair.NewPool(fair.Limit{Name: "registry writes", Size: 1}),
		working:  fair.NewPool(fair.Limit{Name: "schema computations", Size: int64(max(1, runtime.GOMAXPROCS(0)/2))}),
		deciding: fair.NewPool(fair.Limit{Name: "schema requests", Size: maxDeciding, Revocable: true}),
	}
	r.following.Go(func() { r.follow(host.Context()) })
	return r, nil
}

func (r *registry) Close() {
	r.following.Wait()
	r.store.client.Close()
}

func (r *registry) follow(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(followEvery):
		}
		if at := r.store.current.Load(); at == nil || at.exists || r.store.failing.Load() {
			_, _ = r.store.catchUp(ctx) // Requests meet the same error, and tell it.
		}
	}
}

// outcome is what a request would be answered on a snapshot, if its records came next.
type outcome struct {
	base     *snapshot
	response any
	records  []catalog.Record
	err      error
}

func (o outcome) isRead() bool { return o.err == nil && len(o.records) == 0 }

// execute answers a call on a snapshot that is as fresh as the answer needs.
func (r *registry) execute(c *call) (any, error) {
	known := r.store.current.Load()
	if known != nil && c.route.byID {
		if o := r.decide(c, known); o.isRead() && c.timeless {
			return o.response, nil
		}
	}
	ctx, cancel := context.WithTimeout(c.ctx, requestTimeout)
	defer cancel()
	c.ctx = ctx
	soon, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	at, err := r.store.catchUp(soon)
	if err != nil {
		if known != nil {
			if o := r.decide(c, known); o.isRead() {
				return o.response, nil
			}
		}
		if at, err = r.store.catchUp(ctx); err != nil {
			return nil, unreadable(err)
		}
	}
	o := r.decide(c, at)
	if e, ok := errors.AsType[*catalog.Error](o.err); ok && e.Code == catalog.SchemaNotFound && c.route.byID {
		if at, err = r.store.catchUpSurely(ctx); err != nil {
			return nil, unreadable(err)
		}
		o = r.decide(c, at)
	}
	if o.err != nil || o.isRead() {
		return o.response, o.err
	}
	return r.write(c, o)
}

// write appends the records of an outcome. If another write has come first, it decides again.
func (r *registry) write(c *call, o outcome) (any, error) {
	if err := r.host.Writable(); err != nil {
		return nil, err
	}
	for o.err == nil && !o.isRead() {
		if o = r.writeInTurn(c, o); !errors.Is(o.err, errBusy) || c.ctx.Err() != nil {
			break
		}
		o = r.decide(c, o.base) // Deciding takes long, so it is done while others can write.
	}
	return o.response, o.err
}

// writeInTurn is write while this process starts no other write. The outcome has errBusy if the request has ended, or
// if deciding again takes longer than maxWriteTurn.
func (r *registry) writeInTurn(c *call, o outcome) outcome {
	writing, err := r.writing.Acquire(c.ctx, 1)
	if err != nil {
		return outcome{base: o.base, err: errBusy}
	}
	defer writing.Release()
	for {
		at, err := r.store.catchUp(c.ctx)
		if err != nil {
			return outcome{err: unreadable(err)}
		}
		if at.State != o.base.State {
			if o = r.decideAsWriter(c, at); o.err != nil || o.isRead() {
				return o
			}
		}
		appended, err := r.store.append(c.ctx, at, o.records)
		if err != nil {
			err = storeError(catalog.TimedOut, "has not confirmed the write, which may yet take effect", err)
			return outcome{err: err}
		}
		if appended {
			soon, cancel := context.WithTimeout(c.ctx, patience)
			defer cancel()
			_, _ = r.store.round(soon) // So that an id that is deleted is gone here at once. The write holds either way.
			return o
		}
	}
}

// maxDeciding is the size of registry.deciding.
const maxDeciding = 8

var errBusy = catalog.Errorf(catalog.TimedOut, "The registry is busy with other schemas, or this one has too many versions to compare with: try again")

// decide runs the handler of a call on a snapshot. The call queues for a turn to work before it decodes its body and
// again before each schema that it parses, so other principals wait for one such step and not for the whole call.
// The outcome has errBusy if the request ends before the last of these steps begins.
func (r *registry) decide(c *call, at *snapshot) outcome {
	var deciding, working *fair.Lease
	defer func() {
		working.Release()
		deciding.Release()
	}()
	return r.run(c, at, func() (err error) {
		if working.Release(); deciding == nil {
			deciding, err = r.deciding.Acquire(c.ctx, 1)
		}
		if err == nil {
			working, err = r.working.Acquire(c.ctx, 1)
		}
		return err
	})
}

// decideAsWriter is decide for the call that holds registry.writing. The outcome has errBusy if a step would begin
// after maxWriteTurn. The call does not queue for the other pools: the steps of other principals would use up its
// time on every attempt, while all writes wait.
func (r *registry) decideAsWriter(c *call, at *snapshot) outcome {
	brief, cancel := context.WithTimeout(c.ctx, maxWriteTurn)
	defer cancel()
	return r.run(c, at, brief.Err)
}

// run runs the handler of a call on a snapshot, and calls beginStep before each step of work. Once that has failed,
// no further step begins and the outcome has errBusy.
func (r *registry) run(c *call, at *snapshot, beginStep func() error) outcome {
	late := false
	c.work = func() error {
		if late = late || beginStep() != nil; late {
			return errBusy
		}
		return nil
	}
	c.View = &catalog.View{State: at.State, Parse: func(source schema.Source) (*schema.Schema, error) {
		if err := c.work(); err != nil {
			return nil, err
		}
		return r.parsed.parse(source, schema.Parse)
	}}
	answer, err := c.answer()
	if late {
		err = errBusy
	}
	return outcome{at, answer, c.Records(), err}
}

func unreadable(err error) error { return storeError(catalog.StoreFailed, "cannot be read", err) }

func storeError(code int, what string, err error) error {
	if _, ok := errors.AsType[*catalog.Error](err); ok {
		return err
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return catalog.Errorf(catalog.StoreFailed, "The registry itself may not use the topic %s: add its principal, in a broker that of the listener between brokers, to super.users, "+
			"or: moldau acls allow NAME create,read,write,describe-configs --topic %[1]s -b BROKER", kafka.SchemasTopic)
	}
	return catalog.Errorf(code, "The topic %s %s; try again, %s: %v", kafka.SchemasTopic, what, service.HealthHint, err)
}
