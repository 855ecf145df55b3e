package liveness

import (
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// A Detector measures time in rounds. With the default timeout of 2 s, a round lasts 100 ms.
const (
	// silentRounds is how long a broker may be silent before it is probed. It is just above the intervals of the Raft
	// heartbeats (400 ms) and of the metadata fetches (500 ms), so that a healthy cluster needs no probes.
	silentRounds = 6
	// probeRounds is how long a probe may wait for its response.
	probeRounds = 12
	// reportRounds is how long it takes to collect the reports of the other voters, and how long a report is valid.
	reportRounds = 2

	roundsPerTimeout = silentRounds + probeRounds + reportRounds
	minRound         = 10 * time.Millisecond
)

// Detector decides which brokers are frozen, as seen from one voter. It is a deterministic state machine and is not
// safe for concurrent use.
//
// The quorum leader watches all brokers. A follower watches the leader, so that it already has its result if it wins
// the next election. A watched broker passes through these states, and any message from it ends the suspicion:
//
//	suspected     It has been silent for silentRounds. This voter probes it, and asks the other voters to do so too.
//	unresponsive  The probe has had no response for probeRounds. This voter reports that to the voters that ask.
//	frozen        A majority of the voters, including this one, find it unresponsive.
type Detector struct {
	self  kafka.NodeID
	round time.Duration

	suspicions map[kafka.NodeID]*suspicion
	// askedAt holds the time at which another voter last asked this voter to probe a broker.
	askedAt map[kafka.NodeID]time.Time
}

// suspicion is the state of a broker that has not responded to a probe yet.
type suspicion struct {
	since time.Time
	// rounds counts the rounds since the probe that have ended on time. roundEnd is the end of the current round.
	rounds   int
	roundEnd time.Time
	// excused is true if most brokers have been silent together with this one. It then never becomes unresponsive.
	excused bool
	// reportedAt holds, for each other voter, the time of its last report that the broker is unresponsive.
	reportedAt map[kafka.NodeID]time.Time
}

// View is what a voter knows about the cluster at one moment.
type View struct {
	// Leader is the quorum leader, or kafka.NoNode during an election.
	Leader kafka.NodeID
	Voters []kafka.NodeID
	// Brokers is the number of unfenced brokers.
	Brokers int
	// LastHeard holds the time of the last message from each unfenced broker that this voter can probe.
	LastHeard map[kafka.NodeID]time.Time
}

// Decision is the result of Detector.Tick. Its lists are sorted.
type Decision struct {
	// Probe lists the brokers to probe now.
	Probe []kafka.NodeID
	// Ask lists the brokers that the other voters should probe and report on.
	Ask []kafka.NodeID
	// Frozen lists the brokers to fence. Tick repeats a broker until it responds or leaves the view.
	Frozen []kafka.NodeID
	// Slow lists the brokers that have responded to a probe, but only after a third or more of the permitted time.
	Slow []SlowResponse
	// Next is the latest time for the next call of Tick. Calling it earlier is harmless.
	Next time.Time
}

// SlowResponse describes a probe that a broker has responded to late.
type SlowResponse struct {
	Broker kafka.NodeID
	Delay  time.Duration
}

// NewDetector returns the Detector of the voter self. It reports a frozen broker within timeout of the broker's last
// message.
func NewDetector(self kafka.NodeID, timeout time.Duration) *Detector {
	return &Detector{
		self:       self,
		round:      max(timeout/roundsPerTimeout, minRound),
		suspicions: map[kafka.NodeID]*suspicion{},
		askedAt:    map[kafka.NodeID]time.Time{},
	}
}

// Tick advances the suspicions to now.
func (d *Detector) Tick(now time.Time, view View) Decision {
	maxSilence := silentRounds * d.round
	maps.DeleteFunc(d.askedAt, func(_ kafka.NodeID, at time.Time) bool { return now.Sub(at) > maxSilence })
	decision := Decision{Slow: d.endSuspicions(view), Next: now.Add(maxSilence)}
	for _, id := range sorts.SortedKeys(view.LastHeard) {
		if !d.watches(id, view) {
			continue
		}
		due := view.LastHeard[id].Add(maxSilence)
		s := d.suspicions[id]
		isNew := s == nil && !now.Before(due)
		if isNew {
			s = &suspicion{since: now, roundEnd: now.Add(d.round), reportedAt: map[kafka.NodeID]time.Time{}}
			d.suspicions[id] = s
			decision.Probe = append(decision.Probe, id)
		}
		if s != nil {
			// Do not pass on the question of another voter, or two voters would keep each other asking.
			if (isNew || s.endRound(now, d.round)) && d.expectsMessages(id, view) {
				decision.Ask = append(decision.Ask, id)
			}
			due = s.roundEnd
		}
		if due.Before(decision.Next) {
			decision.Next = due
		}
	}
	d.excuseMassSilence(view)
	decision.Frozen = d.frozen(now, view)
	return decision
}

// endSuspicions forgets the brokers that have responded or are no longer watched. It returns the slow responses.
func (d *Detector) endSuspicions(view View) (slow []SlowResponse) {
	for _, id := range sorts.SortedKeys(d.suspicions) {
		s := d.suspicions[id]
		heard, probed := view.LastHeard[id]
		responded := probed && !heard.Before(s.since)
		if responded && s.rounds >= probeRounds/3 {
			slow = append(slow, SlowResponse{Broker: id, Delay: heard.Sub(s.since)})
		}
		if responded || !probed || !d.watches(id, view) {
			delete(d.suspicions, id)
		}
	}
	return slow
}

// watches reports whether this voter probes the broker when it is silent.
func (d *Detector) watches(id kafka.NodeID, view View) bool {
	_, asked := d.askedAt[id]
	return asked || d.expectsMessages(id, view)
}

// expectsMessages reports whether this voter must notice the broker's failure without being asked. During an election
// that applies to all brokers, because this voter may become the leader.
func (d *Detector) expectsMessages(id kafka.NodeID, view View) bool {
	return view.Leader == d.self || view.Leader == id || view.Leader == kafka.NoNode
}

// endRound starts the next round if the current one is over, and reports whether it was. A round that ends more than a
// round late does not count. This controller was paused or overloaded then, and may not have read the response yet.
func (s *suspicion) endRound(now time.Time, round time.Duration) bool {
	late := now.Sub(s.roundEnd)
	if late < 0 {
		return false
	}
	if late <= round {
		s.rounds++
	}
	s.roundEnd = now.Add(round)
	return true
}

// excuseMassSilence marks all suspected brokers as excused if most brokers are silent, because the network is then the
// likely cause. Only the session timeout fences an excused broker. A broker stays excused until it responds: when an
// outage ends, the brokers respond one after another, and the last one must not be fenced.
func (d *Detector) excuseMassSilence(view View) {
	// Brokers that fall silent together become suspects up to silentRounds apart. The shorter threshold counts the last
	// of them by the time the first one reaches probeRounds.
	if silent := d.suspectedFor(probeRounds - silentRounds); 2*len(silent) > view.Brokers {
		for _, s := range d.suspicions {
			s.excused = true
		}
	}
}

// frozen returns the brokers that a majority of the voters find unresponsive.
func (d *Detector) frozen(now time.Time, view View) []kafka.NodeID {
	return slices.DeleteFunc(d.Unresponsive(), func(id kafka.NodeID) bool {
		witnesses := 0
		for _, voter := range view.Voters {
			at, reported := d.suspicions[id].reportedAt[voter]
			hasRecentReport := reported && now.Sub(at) <= reportRounds*d.round
			if voter == d.self || hasRecentReport {
				witnesses++
			}
		}
		return 2*witnesses <= len(view.Voters)
	})
}

// Unresponsive returns the brokers that have not responded to this voter's probe in time, as of the last Tick.
func (d *Detector) Unresponsive() []kafka.NodeID {
	isExcused := func(id kafka.NodeID) bool { return d.suspicions[id].excused }
	return slices.DeleteFunc(d.suspectedFor(probeRounds), isExcused)
}

func (d *Detector) suspectedFor(rounds int) []kafka.NodeID {
	var ids []kafka.NodeID
	for id, s := range d.suspicions {
		if s.rounds >= rounds {
			ids = append(ids, id)
		}
	}
	sorts.Sort(ids)
	return ids
}

// Asked records that another voter suspects these brokers. The caller should call Tick soon.
func (d *Detector) Asked(now time.Time, suspects []kafka.NodeID) {
	for _, id := range suspects {
		d.askedAt[id] = now
	}
}

// Reported records which brokers another voter finds unresponsive. The report replaces that voter's previous one. The
// caller should call Tick soon.
func (d *Detector) Reported(now time.Time, voter kafka.NodeID, unresponsive []kafka.NodeID) {
	for id, s := range d.suspicions {
		if slices.Contains(unresponsive, id) {
			s.reportedAt[voter] = now
		} else {
			delete(s.reportedAt, voter)
		}
	}
}
