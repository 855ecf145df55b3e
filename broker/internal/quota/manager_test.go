package quota

import (
	"log/slog"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/internal/base/bubble"
)

var alice = ClientOf("User:alice", "app")

// with runs a test in a time of its own, with one quota. It returns the log.
func with(t *testing.T, k Kind, value float64, test func(t *testing.T, m *Manager), entity ...metadata.QuotaEntity) string {
	var log strings.Builder
	bubble.Test(t, func(t *testing.T) {
		m := New(rate.Windows{}, rate.Windows{}, slog.New(slog.NewTextHandler(&log, nil)))
		if entity == nil {
			entity = []metadata.QuotaEntity{{Type: metadata.QuotaUser}, {Type: metadata.QuotaClientID}}
		}
		m.ledgers[k].set(rate.Bounds{m.ledgers[k].entityOf(&metadata.ClientQuota{Entity: entity}): value * k.unit()})
		test(t, m)
	})
	return log.String()
}

func waits(t *testing.T, got, want time.Duration) {
	t.Helper()
	if got != want {
		t.Errorf("waits %v, want %v", got, want)
	}
}

func TestProduce(t *testing.T) {
	log := with(t, Produce, 10_000, func(t *testing.T, m *Manager) {
		for _, want := range []time.Duration{0, 2 * time.Second, 8 * time.Second} { // As measured on Apache Kafka.
			waits(t, m.Produce(alice, 60_000), want)
		}
		waits(t, m.Produce(ClientOf("User:bob", "app"), 60_000), 0)
		if n := testing.AllocsPerRun(100, func() { m.Produce(alice, 1) }); n > 0 {
			t.Errorf("%v allocations", n)
		}
	})
	if strings.Count(log, "moldau quotas set --default-user --default-client-id producer_byte_rate=") != 1 {
		t.Errorf("not one line with the hint:\n%s", log)
	}
}

// However large its batches are, a consumer that waits as it is told gets about its quota.
func TestConsumersGetTheirQuota(t *testing.T) {
	for _, size := range []int{1000, 30_000, 100_000, 1_000_000} {
		with(t, Fetch, 10_000, func(t *testing.T, m *Manager) {
			got := 0
			for began := time.Now(); time.Since(began) < 1000*time.Second; {
				wait, withheld := m.Fetch(alice, size, 72)
				if time.Sleep(wait + time.Millisecond); !withheld {
					got += size
				}
			}
			if rate := got / 1000; rate < 5000 || rate > 12_500 {
				t.Errorf("fetches of %d bytes: %d a second", size, rate)
			}
		})
	}
}

func TestRequestTimeThrottlesForAWindowAtMost(t *testing.T) {
	with(t, Request, 10, func(t *testing.T, m *Manager) {
		waits(t, m.Request(alice, time.Second-timePerRequest, 0), 0)
		waits(t, m.Request(alice, 50*time.Millisecond-timePerRequest, 0), 500*time.Millisecond)
		waits(t, m.Request(alice, time.Hour, 0), time.Second)
	})
}

func TestMutationsAreRememberedUntilPaidFor(t *testing.T) {
	with(t, Mutation, 1, func(t *testing.T, m *Manager) {
		waits(t, m.TryMutate(alice, 15), 0)
		waits(t, m.TryMutate(alice, 1), 4*time.Second)
		waits(t, m.Mutate(alice, 1000), 1004*time.Second)
		time.Sleep(1000 * time.Second)
		m.Usage(Mutation) // It sweeps.
		waits(t, m.TryMutate(alice, 1), 4*time.Second)
		time.Sleep(4 * time.Second)
		waits(t, m.TryMutate(alice, 1), 0)
	})
}

func TestRefusedConnectionsDoNotCount(t *testing.T) {
	with(t, Connection, 2, func(t *testing.T, m *Manager) {
		for i := range 30 {
			waits(t, m.Connect(netip.IPv6Loopback()), time.Duration(i/20)*500*time.Millisecond)
			waits(t, m.Connect(netip.MustParseAddr("::2")), 0)
		}
	}, metadata.QuotaEntity{Type: metadata.QuotaIP, Name: new("0:0:0:0:0:0:0:1")})
}

func TestAccountsAreBoundedAndForgotten(t *testing.T) {
	with(t, Produce, 1000, func(t *testing.T, m *Manager) {
		var last time.Duration
		for i := range maxAccounts {
			last = m.Produce(rate.Client{User: "mallory", ClientID: strconv.Itoa(i)}, 1)
		}
		waits(t, last, 40*time.Second)
		waits(t, m.Produce(alice, 1), 0)
		for i := range maxAccounts {
			m.Produce(rate.Client{User: strconv.Itoa(i)}, 1)
		}
		for _, want := range []int{maxAccounts + 1, 0} {
			if all, _ := m.Usage(Produce); len(all) != want {
				t.Errorf("%d accounts, want %d", len(all), want)
			}
			time.Sleep(sweepInterval)
		}
	})
}
