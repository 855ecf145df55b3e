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

// withQuota runs a test in virtual time with a Manager that has one quota. It returns the Manager's log output.
func withQuota(
	t *testing.T, k Kind, value float64, test func(t *testing.T, m *Manager), entity ...metadata.QuotaEntity,
) string {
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

func wantThrottle(t *testing.T, got, want time.Duration) {
	t.Helper()
	if got != want {
		t.Errorf("got throttle time %v, want %v", got, want)
	}
}

func TestProduceThrottleTimesMatchKafka(t *testing.T) {
	log := withQuota(t, Produce, 10_000, func(t *testing.T, m *Manager) {
		for _, want := range []time.Duration{0, 2 * time.Second, 8 * time.Second} {
			// These throttle times were measured on Apache Kafka.
			wantThrottle(t, m.RecordProduce(alice, 60_000), want)
		}
		wantThrottle(t, m.RecordProduce(ClientOf("User:bob", "app"), 60_000), 0)
		if n := testing.AllocsPerRun(100, func() { m.RecordProduce(alice, 1) }); n > 0 {
			t.Errorf("%v allocations", n)
		}
	})
	if strings.Count(log, "moldau quotas set --default-user --default-client-id producer_byte_rate=") != 1 {
		t.Errorf("want exactly one log line with the hint, got:\n%s", log)
	}
}

// A consumer that respects the throttle time receives approximately its quota, regardless of the batch size.
func TestFetchThroughputMatchesQuota(t *testing.T) {
	for _, size := range []int{1000, 30_000, 100_000, 1_000_000} {
		withQuota(t, Fetch, 10_000, func(t *testing.T, m *Manager) {
			got := 0
			for began := time.Now(); time.Since(began) < 1000*time.Second; {
				wait, withheld := m.RecordFetch(alice, size, 72)
				time.Sleep(wait + time.Millisecond)
				if !withheld {
					got += size
				}
			}
			if rate := got / 1000; rate < 5000 || rate > 12_500 {
				t.Errorf("fetches of %d bytes: %d a second", size, rate)
			}
		})
	}
}

// A throttled client pauses, so its usage expires. A scrape must still see the throttle time.
func TestUsageShowsThrottleTimeAfterQuotaWindowsHaveExpired(t *testing.T) {
	withQuota(t, Produce, 10_000, func(t *testing.T, m *Manager) {
		m.RecordProduce(alice, 1)
		time.Sleep(sweepInterval - time.Second)
		wait := m.RecordProduce(alice, 300_000)
		time.Sleep(wait)
		all, _ := m.Usage(Produce)
		if len(all) != 1 || all[0].Used != 0 || all[0].ThrottleTime.Round(time.Millisecond) != wait {
			t.Errorf("got %+v, want no usage and the throttle time %v", all, wait)
		}
		time.Sleep(sweepInterval)
		if all, _ := m.Usage(Produce); len(all) > 0 {
			t.Errorf("got %+v for a client that has been idle for a minute", all)
		}
	})
}

func TestRequestThrottleTimeIsCappedAtOneWindow(t *testing.T) {
	withQuota(t, Request, 10, func(t *testing.T, m *Manager) {
		wantThrottle(t, m.RecordRequest(alice, time.Second-timePerRequest, 0, 0), 0)
		wantThrottle(t, m.RecordRequest(alice, 50*time.Millisecond-timePerRequest, 0, 0), 500*time.Millisecond)
		wantThrottle(t, m.RecordRequest(alice, time.Hour, 0, 0), time.Second)
	})
}

func TestRequestQuotaDoesNotCountLongerThrottleOfAnotherQuota(t *testing.T) {
	withQuota(t, Request, 10, func(t *testing.T, m *Manager) {
		wantThrottle(t, m.RecordRequest(alice, time.Hour, 0, time.Minute), time.Minute)
		wantThrottle(t, m.RecordRequest(alice, time.Hour, 0, time.Millisecond), time.Second)
		_, total := m.Usage(Request)
		wantThrottle(t, total, time.Second)
	})
}

func TestControllerMutationThrottleTimeIsNotCappedByQuotaWindows(t *testing.T) {
	withQuota(t, Mutation, 1, func(t *testing.T, m *Manager) {
		wantThrottle(t, m.TryRecordMutation(alice, 15), 0)
		wantThrottle(t, m.TryRecordMutation(alice, 1), 4*time.Second)
		wantThrottle(t, m.RecordMutation(alice, 1000), 1004*time.Second)
		time.Sleep(1000 * time.Second)
		// Manager.Usage removes the quota state of idle clients. It must keep the state of a client whose token bucket
		// is still negative.
		m.Usage(Mutation)
		wantThrottle(t, m.TryRecordMutation(alice, 1), 4*time.Second)
		time.Sleep(4 * time.Second)
		wantThrottle(t, m.TryRecordMutation(alice, 1), 0)
	})
}

func TestRejectedConnectionsDoNotCountTowardQuota(t *testing.T) {
	withQuota(t, Connection, 2, func(t *testing.T, m *Manager) {
		for i := range 30 {
			wantThrottle(t, m.RecordConnection(netip.IPv6Loopback()), time.Duration(i/20)*500*time.Millisecond)
			wantThrottle(t, m.RecordConnection(netip.MustParseAddr("::2")), 0)
		}
	}, metadata.QuotaEntity{Type: metadata.QuotaIP, Name: new("0:0:0:0:0:0:0:1")})
}

func TestRejectedConnectionIsHeldForHalfASecond(t *testing.T) {
	withQuota(t, Connection, 100, func(t *testing.T, m *Manager) {
		for range 1000 {
			m.RecordConnection(netip.IPv6Loopback())
		}
		wantThrottle(t, m.RecordConnection(netip.IPv6Loopback()), 500*time.Millisecond)
	}, metadata.QuotaEntity{Type: metadata.QuotaIP})
}

func TestPerClientUsageRecordsAreBoundedAndExpire(t *testing.T) {
	withQuota(t, Produce, 1000, func(t *testing.T, m *Manager) {
		var last time.Duration
		for i := range maxAccounts {
			last = m.RecordProduce(rate.Client{User: "mallory", ClientID: strconv.Itoa(i)}, 1)
		}
		wantThrottle(t, last, 40*time.Second)
		wantThrottle(t, m.RecordProduce(alice, 1), 0)
		for i := range maxAccounts {
			m.RecordProduce(rate.Client{User: strconv.Itoa(i)}, 1)
		}
		for _, want := range []int{maxAccounts + 1, 0} {
			if all, _ := m.Usage(Produce); len(all) != want {
				t.Errorf("%d accounts, want %d", len(all), want)
			}
			time.Sleep(sweepInterval)
		}
	})
}
