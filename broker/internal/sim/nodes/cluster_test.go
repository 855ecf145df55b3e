//go:build synctests

package nodes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/test/harness/history"
)

// world holds what the clusters of one simulation run share. It is safe for concurrent use.
type world struct {
	t *testing.T
	// ctx is canceled when the simulation detects the first invariant violation.
	ctx     context.Context
	cancel  context.CancelFunc
	log     slog.Handler
	network *network
	running sync.WaitGroup
	// settling is a semaphore, because only one goroutine at a time may call synctest.Wait.
	settling chan struct{}
}

// newWorld must be called inside a synctest bubble.
func newWorld(t *testing.T, latency time.Duration) *world {
	t.Helper()
	var log bytes.Buffer
	w := &world{
		t: t, log: slog.NewTextHandler(&log, nil), network: newNetwork(latency), settling: make(chan struct{}, 1),
	}
	w.ctx, w.cancel = context.WithCancel(t.Context())
	t.Cleanup(func() {
		w.running.Wait()
		time.Sleep(time.Minute) // Let the sleeping goroutines of closed clients finish before the synctest bubble ends.
		if t.Failed() {
			t.Log(&log)
		}
	})
	return w
}

// settle returns when all other goroutines are blocked.
func (w *world) settle() {
	w.settling <- struct{}{}
	synctest.Wait()
	<-w.settling
}

// cluster holds the machines and the clients of one cluster. It is safe for concurrent use.
type cluster struct {
	*world
	layout
	logger *slog.Logger

	machines, brokers, controllers []*machine
	// clientHosts has two hosts, so that there can be clients on both sides of a network partition.
	clientHosts []*simnet.Host
	operator    *kgo.Client
	admin       *kadm.Client
	ledger      *history.Ledger
	// table and transactions are the histories of their workloads. A restored cluster inherits them, like the ledger.
	table        *history.Table
	transactions *history.Transactions
	// scheduled is the history of delayedRecords, which only one goroutine at a time uses.
	scheduled []scheduled
	// points maps the ID of each requested restore point to a value of type acknowledged.
	points sync.Map
	// bucket and catalog stay empty unless the layout has a tier.
	bucket  *bucket
	catalog *catalog
	// contentInvariant, if not nil, is an invariant that reads whole logs, and is therefore checked less often.
	contentInvariant atomic.Pointer[condition]
	// clockError is the offset, in nanoseconds, that producers add to record timestamps.
	clockError atomic.Int64
	// successes maps each client's name to the time of its last successful operation.
	successes sync.Map
	// discarding is set while a failback may remove committed records.
	discarding atomic.Bool
	// forbidsRetries is set while even a retriable error of a pipeliner is a violation.
	forbidsRetries atomic.Bool
	clientCount    atomic.Int64
}

// newCluster creates the machines but does not start the nodes. It must be called inside a synctest bubble.
func newCluster(t *testing.T, l layout) *cluster {
	t.Helper()
	return newWorld(t, l.latency).addCluster(l)
}

func (w *world) addCluster(l layout) *cluster {
	c := &cluster{
		layout:       l,
		world:        w,
		logger:       slog.New(w.log),
		ledger:       history.NewLedger(),
		table:        history.NewTable(compactedTopic, time.Second),
		transactions: history.NewTransactions(paymentsTopic, balancesTopic),
		bucket:       &bucket{Store: memstore.New(), faults: map[*storeFault]bool{}},
		catalog:      newCatalog(),
	}
	if l.name != "" {
		c.logger = c.logger.With("cluster", l.name)
	}
	c.logEvent("layout %+v", l)
	time.AfterFunc(15*time.Minute, func() { c.check(errors.New("no progress: the simulation run does not finish")) })
	for i, role := range l.roles {
		m := &machine{
			cluster:      c,
			id:           kafka.NodeID(i + 1),
			host:         c.network.add(fmt.Sprint(l.name, "node", i+1)),
			isBroker:     role != 'c',
			isController: role != 'b',
		}
		c.machines = append(c.machines, m)
		if m.isBroker {
			c.brokers = append(c.brokers, m)
		}
		if m.isController {
			c.controllers = append(c.controllers, m)
		}
	}
	for _, m := range c.machines {
		m.insertDisk()
	}
	c.clientHosts = []*simnet.Host{c.network.add(l.name + "client1"), c.network.add(l.name + "client2")}
	out, _ := c.network.boundaryLinks(c.clientHosts...)
	// Add latency to the client connections. Otherwise a client that retries in a tight loop would keep the
	// testing/synctest clock from advancing.
	c.network.delay(10*time.Millisecond, out...)
	c.operator = c.client(0)
	c.admin = kadm.NewClient(c.operator)
	c.running.Go(c.watchInvariants)
	return c
}

func startCluster(t *testing.T, l layout) *cluster {
	t.Helper()
	c := newCluster(t, l)
	c.boot(c.machines...)
	c.await(recovered...)
	return c
}

func (c *cluster) boot(machines ...*machine) {
	for _, m := range machines {
		c.running.Go(func() { m.supervise(c.ctx) })
	}
}

func (c *cluster) brokerAddresses() (addresses []string) {
	for _, m := range c.brokers {
		addresses = append(addresses, fmt.Sprintf("%v:9092", m))
	}
	return addresses
}

// client returns a client on the given client host. The client is closed when the cluster stops.
func (c *cluster) client(host int, opts ...kgo.Opt) *kgo.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return c.clientHosts[host].DialContext(ctx, network, address)
	}
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.WithContext(c.ctx), kgo.SeedBrokers(c.brokerAddresses()...), kgo.Dialer(dial), kgo.AlwaysRetryEOF(),
		kgo.DisableClientMetrics(), kgo.ClientID(c.nextClientID()),
		kgo.MetadataMinAge(250 * time.Millisecond), kgo.MetadataMaxAge(5 * time.Second),
		kgo.RequestTimeoutOverhead(2 * time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }), kgo.FetchMaxWait(time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProduceRequestTimeout(3 * time.Second),
		kgo.UnknownTopicRetries(-1),
	}, opts...)...)
	if err != nil {
		panic(err) // NewClient fails only for invalid options.
	}
	c.running.Go(func() {
		<-c.ctx.Done()
		cl.Close()
	})
	return cl
}

// logEvent writes a simulation event to the log that the nodes share.
func (c *cluster) logEvent(format string, args ...any) {
	c.logger.Info("SIMULATION", "event", fmt.Sprintf(format, args...))
}

// check reports a non-nil error as a violation and stops the simulation run.
func (c *cluster) check(err error) {
	if err != nil && c.ctx.Err() == nil {
		c.logEvent("violation")
		c.t.Errorf("violation: %v", err)
		c.cancel()
	}
}

// must reports a non-nil error as an invariant violation, and stops the test if any violation has occurred. Only the
// test's own goroutine may call it.
func (c *cluster) must(err error) {
	c.check(err)
	if c.ctx.Err() != nil {
		c.t.FailNow()
	}
}

// image returns the most recent metadata image of any node that is running and ready.
func (c *cluster) image() *metadata.Image {
	newest := metadata.EmptyImage()
	for _, m := range c.machines {
		if parts, serves := m.components(); serves && parts.Metadata.Image().Offset() > newest.Offset() {
			newest = parts.Metadata.Image()
		}
	}
	return newest
}

// leader returns the machine that leads a partition, which may be the metadata partition. It returns nil if there is no
// leader.
func (c *cluster) leader(topic string, partition int32) *machine {
	p := c.image().Partition(kafka.TopicPartition{Topic: topic, Partition: partition})
	if p != nil && p.Leader != kafka.NoNode {
		return c.machines[p.Leader-1]
	}
	for _, m := range c.controllers {
		if parts, serves := m.components(); serves && topic == kafka.ClusterMetadataTopic && parts.Quorum.IsActive() {
			return m
		}
	}
	return nil
}

// pause sleeps for the duration or until ctx is done, and reports whether ctx is still active.
func pause(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
	return ctx.Err() == nil
}
