package liveness

import (
	"maps"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

const (
	timeout = 2 * time.Second
	round   = timeout / roundsPerTimeout
)

// scenario drives the detector of voter 1 in a cluster of three combined nodes, in which node 3 is silent.
type scenario struct {
	*Detector
	now  time.Time
	view View
	// witnesses lists the voters that confirm every suspicion, and talking lists the brokers that send messages.
	witnesses, talking []kafka.NodeID
	probes             []kafka.NodeID
	slow               []SlowResponse
}

func newScenario() *scenario {
	now := time.Unix(1_000_000, 0)
	return &scenario{
		Detector: NewDetector(1, timeout),
		now:      now,
		view: View{
			Leader:    1,
			Voters:    []kafka.NodeID{1, 2, 3},
			Brokers:   3,
			LastHeard: map[kafka.NodeID]time.Time{2: now, 3: now},
		},
		witnesses: []kafka.NodeID{2},
		talking:   []kafka.NodeID{2},
	}
}

// run calls Tick whenever it is due, but late by the given delay. It returns the first frozen brokers and the time it
// took to find them, or nil after the limit.
func (s *scenario) run(limit, delay time.Duration) ([]kafka.NodeID, time.Duration) {
	for began := s.now; s.now.Sub(began) < limit; {
		for _, id := range s.talking {
			s.view.LastHeard[id] = s.now
		}
		for _, voter := range s.witnesses {
			s.Reported(s.now, voter, slices.Collect(maps.Keys(s.view.LastHeard)))
		}
		decision := s.Tick(s.now, s.view)
		s.probes = append(s.probes, decision.Probe...)
		s.slow = append(s.slow, decision.Slow...)
		if len(decision.Frozen) > 0 {
			return decision.Frozen, s.now.Sub(began)
		}
		s.now = decision.Next.Add(delay)
	}
	return nil, limit
}

func TestWhichSilentBrokersAreFrozen(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(*scenario)
		delay   time.Duration
		want    []kafka.NodeID
	}{
		"the leader and a witness agree": {prepare: func(*scenario) {}, want: []kafka.NodeID{3}},
		"no witness":                     {prepare: func(s *scenario) { s.witnesses = nil }},
		"the witness is not a voter":     {prepare: func(s *scenario) { s.witnesses = []kafka.NodeID{4} }},
		"two of five voters": {prepare: func(s *scenario) {
			s.view.Voters = []kafka.NodeID{1, 2, 3, 4, 5}
		}},
		"the only voter needs no witness": {want: []kafka.NodeID{3}, prepare: func(s *scenario) {
			s.view.Voters, s.witnesses = []kafka.NodeID{1}, nil
		}},
		"a follower watches the leader": {want: []kafka.NodeID{3}, prepare: func(s *scenario) {
			s.view.Leader = 3
		}},
		"a follower ignores other brokers":  {prepare: func(s *scenario) { s.view.Leader = 2 }},
		"most brokers are silent":           {prepare: func(s *scenario) { s.talking = nil }},
		"the broker cannot be probed":       {prepare: func(s *scenario) { delete(s.view.LastHeard, 3) }},
		"this controller is scheduled late": {prepare: func(*scenario) {}, delay: 2 * round},
		"most brokers fall silent one after another": {prepare: func(s *scenario) {
			s.talking = nil
			s.view.LastHeard[2] = s.now.Add(silentRounds * round)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario()
			test.prepare(s)
			frozen, took := s.run(time.Minute, test.delay)
			if !slices.Equal(frozen, test.want) || frozen != nil && (took > timeout || took < timeout*3/4) {
				t.Errorf("got %v after %v, want %v shortly before %v", frozen, took, test.want, timeout)
			}
		})
	}
}

// After a network outage, each connection resumes at its own next TCP retransmission.
func TestLastBrokerToReturnFromAMassSilenceIsNotFrozen(t *testing.T) {
	s := newScenario()
	s.talking = nil
	s.run(2*timeout, 0)
	s.talking = []kafka.NodeID{2}
	if frozen, took := s.run(2*timeout, 0); frozen != nil {
		t.Fatalf("got %v, %v after the first broker has returned", frozen, took)
	}
	s.view.LastHeard[3] = s.now
	if frozen, _ := s.run(time.Minute, 0); !slices.Equal(frozen, []kafka.NodeID{3}) {
		t.Errorf("got %v after a later silence of only broker 3", frozen)
	}
}

func TestHealthyBrokersAreNotProbed(t *testing.T) {
	s := newScenario()
	for range 100 {
		s.now = s.now.Add(500 * time.Millisecond) // This is the interval of the metadata fetches.
		if decision := s.Tick(s.now, s.view); len(decision.Probe)+len(decision.Ask) > 0 {
			t.Fatalf("got %+v", decision)
		}
		s.view.LastHeard[2], s.view.LastHeard[3] = s.now, s.now
	}
}

func TestLateResponseEndsTheSuspicionAndIsReported(t *testing.T) {
	s := newScenario()
	if frozen, _ := s.run(timeout*3/4, 0); frozen != nil {
		t.Fatalf("got %v before the timeout", frozen)
	}
	s.view.LastHeard[3] = s.now
	if frozen, took := s.run(time.Minute, 0); took < timeout*3/4 {
		t.Errorf("got %v only %v after the response", frozen, took)
	}
	if want := []SlowResponse{{Broker: 3, Delay: 900 * time.Millisecond}}; !slices.Equal(s.slow, want) {
		t.Errorf("got the slow responses %v, want %v", s.slow, want)
	}
	if want := []kafka.NodeID{3, 3}; !slices.Equal(s.probes, want) {
		t.Errorf("got the probes %v, want %v", s.probes, want)
	}
}

func TestPauseOfTheControllerDoesNotCountAgainstABroker(t *testing.T) {
	s := newScenario()
	s.run(timeout/2, 0)
	s.now = s.now.Add(time.Hour)
	if frozen, took := s.run(time.Minute, 0); took < timeout/3 {
		t.Errorf("got %v only %v after the pause", frozen, took)
	}
}

func TestOldReportOfAWitnessExpires(t *testing.T) {
	s := newScenario()
	s.run(timeout/2, 0)
	s.witnesses = nil
	if frozen, _ := s.run(time.Minute, 0); frozen != nil {
		t.Errorf("got %v", frozen)
	}
}

func TestSuspicionOfTheLeaderSurvivesTheElection(t *testing.T) {
	s := newScenario()
	for _, leader := range []kafka.NodeID{3, kafka.NoNode} {
		s.view.Leader = leader
		s.run(timeout/3, 0)
	}
	s.view.Leader = 1
	if frozen, took := s.run(time.Minute, 0); took > timeout/3 {
		t.Errorf("got %v only %v after the election", frozen, took)
	}
}

func TestWitnessProbesOnlyWhileItIsAsked(t *testing.T) {
	s := newScenario()
	s.view.Leader = 2
	for range roundsPerTimeout {
		s.now = s.now.Add(round)
		s.view.LastHeard[2] = s.now
		s.Asked(s.now, []kafka.NodeID{3})
		if decision := s.Tick(s.now, s.view); len(decision.Ask) > 0 {
			t.Fatalf("the witness has passed on the question: %+v", decision)
		}
	}
	if got := s.Unresponsive(); !slices.Equal(got, []kafka.NodeID{3}) {
		t.Errorf("got %v as unresponsive", got)
	}
	s.witnesses = nil
	s.run(timeout, 0)
	if got := s.Unresponsive(); got != nil {
		t.Errorf("still got %v as unresponsive", got)
	}
}

// A voter's report causes a Tick. If that Tick asked again, the two voters would spin until the clock advances.
func TestRepeatedTickAtTheSameTimeDoesNotAskAgain(t *testing.T) {
	now := time.Unix(1000, 0)
	d := NewDetector(1, 2*time.Second)
	view := View{
		Leader:    1,
		Voters:    []kafka.NodeID{1, 2, 3},
		Brokers:   3,
		LastHeard: map[kafka.NodeID]time.Time{2: now, 3: now.Add(-time.Second)},
	}
	if first, second := d.Tick(now, view).Ask, d.Tick(now, view).Ask; len(first) != 1 || len(second) != 0 {
		t.Errorf("the ticks ask about %v and %v, want [3] and []", first, second)
	}
}
