package metrics

import (
	"fmt"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/network"
)

// requestTimes holds the timings of a typical produce request with acks=all and two replicas.
var requestTimes = network.RequestTimes{
	Key:           0,
	Version:       13,
	RequestBytes:  1000,
	ResponseBytes: 60,
	Received:      time.Unix(1, 0),
	Handled:       time.Unix(1, 40e3),
	Responded:     time.Unix(1, 2e6),
	SendStarted:   time.Unix(1, 2e6+1e3),
	Sent:          time.Unix(1, 2e6+9e3),
}

func TestClientSoftwareSeriesAreBounded(t *testing.T) {
	software := map[network.ListenerSoftware]int{}
	total := 0
	for i := range 10 * maxSoftware {
		kind := network.ListenerSoftware{
			Listener:       fmt.Sprint(i % 2),
			ClientSoftware: network.ClientSoftware{Name: "n", Version: fmt.Sprint(i)},
		}
		software[kind] = i
		total += i
	}
	shown := mostCommonSoftware(software)
	if len(shown) != maxSoftware+2 {
		// Besides the maxSoftware most common clients, each of the two listeners has one "(others)" entry for the rest.
		t.Errorf("%d kinds", len(shown))
	}
	for _, kind := range shown {
		total -= software[kind]
	}
	if total != 0 {
		t.Errorf("%d connections are missing", total)
	}
	if software[shown[0]] != 10*maxSoftware-1 {
		t.Errorf("%v comes first, with %d", shown[0], software[shown[0]])
	}
}

func TestEveryConnectionCloseReasonIsCounted(t *testing.T) {
	var s ConnectionStats
	c := &network.Conn{Listener: "PLAINTEXT"}
	names := map[string]bool{"unknown": true}
	for reason := range network.NumCloseReasons {
		s.ConnectionOpened(c)
		s.ConnectionClosed(c, network.CloseReason(reason))
		if name := network.CloseReason(reason).String(); names[name] {
			t.Errorf("reason %d is called %q", reason, name)
		} else {
			names[name] = true
		}
	}
	if l := s.listeners["PLAINTEXT"]; l.closedTotal() != l.created {
		t.Errorf("%d of %d connections were closed", l.closedTotal(), l.created)
	}
}

func TestRequestPhaseTimesAddUpToTotal(t *testing.T) {
	var s RequestStats
	times := requestTimes
	times.Waited = 30 * time.Microsecond
	s.RequestDone(nil, times)
	a := s.sum(0)
	sum := 0.0
	for _, h := range []float64{
		a.local.Snapshot().Sum, a.remote.Snapshot().Sum, a.responseQueue.Snapshot().Sum, a.responseSend.Snapshot().Sum,
	} {
		sum += h
	}
	if total := a.total.Snapshot().Sum; sum < total-1e-9 || sum > total+1e-9 {
		t.Errorf("the phases take %v ms, all %v ms", sum, total)
	}
	if local := a.local.Snapshot().Sum; local < 0.00999 || local > 0.01001 {
		t.Errorf("local time %v ms", local)
	}
	// Requests with unknown API keys must not cause a panic.
	s.RequestDone(nil, network.RequestTimes{Key: 999})
	s.RequestDone(nil, network.RequestTimes{Key: -1})
}
