package mirror

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
)

func TestLinkStartsWithTheLanesThatItsDistanceNeeds(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		roundTrip time.Duration
		brokers   int
		throttle  int64
		want      int
	}{
		"another zone":      {2 * ms, 3, 0, 1},
		"a near region":     {10 * ms, 3, 0, 4},
		"another continent": {200 * ms, 3, 0, maxLanes},
		"many brokers":      {200 * ms, 20, 0, 2},
		"very many brokers": {200 * ms, 100, 0, 1},
		"a throttle":        {50 * ms, 3, 3e6, 2},
	} {
		var l lanes
		l.start(test.roundTrip, test.brokers, test.throttle)
		l.start(time.Hour, 1, 0)
		expect(t, name, l.count, test.want)
	}
}

func TestLanesFollowTheBandwidth(t *testing.T) {
	for name, test := range map[string]struct {
		batchSize int
		bandwidth float64
		want      int
	}{
		"a wide link":                     {1e6, 1e9, maxLanes},
		"a narrow link and small batches": {16e3, 4e6, maxLanes},
		"a narrow link and large batches": {1e6, 4e6, 4},
		"a very narrow link":              {1e6, 0.1e6, 1},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := &worker{link: new(link), maxBytes: minFetchBytes}
			l := &w.link.lanes
			l.start(50*time.Millisecond, 1, 0)
			fetch := func(bandwidth float64) {
				for range 100 {
					size, sent := max(w.maxBytes, test.batchSize), time.Now()
					time.Sleep(time.Duration(float64(size) / min(4e6, bandwidth/float64(l.count)) * 1e9))
					w.adapt(size, sent, time.Since(sent))
				}
			}
			fetch(test.bandwidth)
			expect(t, name, l.count, test.want)
			time.Sleep(maxHold)
			fetch(1e9)
			expect(t, name+", after an upgrade of the network", l.count, maxLanes)
		})
	}
}

// setLanes changes the number of lanes. The link applies it in its next check.
func (c *cluster) setLanes(count int) {
	c.east.lanes.mu.Lock()
	defer c.east.lanes.mu.Unlock()
	c.east.lanes.count = count
	c.east.lanes.limit = count
}

func TestLinkMeasuresItsDistance(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.network.SetLatency(25 * time.Millisecond)
		c.addPair("t", "", "a")
		c.copyFor(2)
		expect(t, "lanes and end", []any{c.east.lanes.limit, c.statusOf("t").End}, []any{maxLanes, 1})
	})
}

func TestLinkCopiesEachRecordOnceWhileItsLanesChange(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const topics = 8
		for i := range topics {
			c.addPair(fmt.Sprint("t", i), "", "a")
		}
		records := "a"
		for step, count := range []int{1, 4, 2, 1} {
			c.setLanes(count)
			records += " b"
			for i := range topics {
				c.source.put(fmt.Sprint("t", i), records)
			}
			c.copyFor(3)
			expect(t, "workers", len(c.east.workers), count)
			for i := range topics {
				p := c.statusOf(fmt.Sprint("t", i))
				expect(t, "end and error", []any{p.End, p.Error}, []any{step + 2, ""})
			}
		}
	})
}

func TestLanesChangeWithoutALookup(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.setLanes(4)
		for i := range 8 {
			c.addPair(fmt.Sprint("t", i), "", "a")
		}
		c.copyFor(1)
		c.source.mute(kmsg.Metadata)
		c.setLanes(1)
		c.copyFor(0)
		expect(t, "workers", len(c.east.workers), 1)
	})
}

func TestThrottleHoldsWhileTheLanesChange(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.define(func(m *metadata.Mirror) { m.Spec.ThrottleBytesPerSecond = 1 })
		c.source.edit(func() { c.source.hasShortFetches = true })
		c.addPair("t", "", "a b c d e")
		for _, count := range []int{1, 2, 4, 8, maxLanes} {
			c.setLanes(count)
			c.copyFor(2)
			expect(t, "end", c.statusOf("t").End, 1)
		}
	})
}

func TestLanesWaitLongerAfterEachDoublingThatWasUndone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var l lanes
		l.start(time.Second, 1, 0)
		var waits []time.Duration
		for range 8 {
			time.Sleep(silenceLimit)
			l.halve(time.Now())
			began := time.Now()
			for !l.double(time.Now()) {
				time.Sleep(time.Second)
			}
			waits = append(waits, time.Since(began))
		}
		expect(t, "waits", fmt.Sprint(waits), "[30s 1m0s 2m0s 4m0s 8m0s 16m0s 30m0s 30m0s]")
	})
}

// limitedListener closes new connections while limit connections are open, like max.connections.per.ip. A limit of 0
// means none.
type limitedListener struct {
	net.Listener
	limit, open atomic.Int64
}

type countedConn struct {
	net.Conn
	release func()
}

func (c countedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		counted := countedConn{conn, sync.OnceFunc(func() { l.open.Add(-1) })}
		if open, limit := l.open.Add(1), l.limit.Load(); limit == 0 || open <= limit {
			return counted, nil
		}
		_ = counted.Close()
	}
}

func TestLinkCopiesAllPartitionsIfTheSourceLimitsItsConnections(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.listener.limit.Store(5)
		c.network.SetLatency(25 * time.Millisecond)
		const topics = 16
		for i := range topics {
			c.addPair(fmt.Sprint("t", i), "", "a")
		}
		c.copyFor(10)
		for i := range topics {
			p := c.statusOf(fmt.Sprint("t", i))
			expect(t, "end and error", []any{p.End, p.Error}, []any{1, ""})
		}
	})
}

func TestOnlyWorkersWithABacklogShareTheThrottle(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const rate = 8
		c.define(func(m *metadata.Mirror) { m.Spec.ThrottleBytesPerSecond = rate })
		c.source.edit(func() { c.source.hasShortFetches = true })
		c.setLanes(maxLanes)
		c.addPair("busy", "", "a b c")
		for i := range 8 {
			c.addPair(fmt.Sprint("idle", i), "", "")
		}
		c.copyFor(2)
		limits := []int{c.east.limitFetch(rate, true), c.east.limitFetch(rate, false)}
		expect(t, "limits with and without a backlog", limits, []int{rate/2 + 1, 1})
		c.copyFor(60)
		expect(t, "end and busy workers", []any{c.statusOf("busy").End, c.east.numBehind.Load()}, []any{3, 0})
	})
}

func TestThrottleIsReachedOverADistantLink(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		// A batch takes one second of the throttle, and its round trip takes almost as long.
		c.define(func(m *metadata.Mirror) { m.Spec.ThrottleBytesPerSecond = 70 })
		c.source.edit(func() { c.source.hasShortFetches = true })
		c.addPair("t", "", strings.Repeat("a ", 100))
		c.copyFor(2)
		c.network.SetLatency(400 * time.Millisecond)
		c.copyFor(2)
		before := c.statusOf("t").End
		time.Sleep(30 * time.Second)
		// The first and the last batch may be in flight.
		if batches := c.statusOf("t").End - before; batches < 29 || batches > 31 {
			t.Errorf("copied %d batches in 30 s, want one per second", batches)
		}
	})
}

func TestCommandSucceedsAfterTheLinkHasClosedItsLanes(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.setLanes(4)
		for i := range 8 {
			c.addPair(fmt.Sprint("t", i), "", "a")
		}
		describe := func() error {
			done := make(chan error)
			go func() {
				_, err := c.readTopology(t.Context(), &c.east.definition.Spec, nil)
				done <- err
			}()
			c.copyFor(10)
			return <-done
		}
		c.copyFor(1)
		c.listener.limit.Store(c.listener.open.Load())
		must.OK(t, describe())
		c.listener.limit.Store(c.listener.open.Load())
		if err := describe(); err == nil || !strings.Contains(err.Error(), "max.connections.per.ip") {
			t.Errorf("without a lane to close: got %v", err)
		}
	})
}

func TestLinkHalvesItsLanesWhileSlowResponsesArrive(t *testing.T) {
	for name, test := range map[string]struct {
		isReceiving bool
		want        int
	}{"a slow network": {true, 1}, "a source that hangs": {false, 4}} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.setLanes(4)
			for i := range 8 {
				c.addPair(fmt.Sprint("t", i), "", "a")
			}
			c.copyFor(1)
			c.source.mute(kmsg.Fetch, kmsg.Metadata, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.ApiVersions)
			for began := time.Now(); time.Since(began) < 20*time.Second; c.copyFor(0) {
				time.Sleep(linkInterval)
				c.east.source.hasReceived.Store(test.isReceiving)
			}
			expect(t, name, c.east.lanes.count, test.want)
		})
	}
}
