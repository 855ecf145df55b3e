package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/base/diskwatch"
	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// sampleInterval is how often a node samples its disks and its followers. Durations are counted in samples, so that a
// pause of the node's own process is not blamed on a disk or on another node.
const sampleInterval = 500 * time.Millisecond

const (
	// stallTime is how long a disk or a follower must make no progress to have a symptom.
	stallTime = 3 * time.Second
	// longStallTime is the time after which load no longer explains a stall.
	longStallTime = 10 * time.Second

	// lostStoreTime is how long the object store must have been unreachable.
	lostStoreTime = 5 * time.Second

	// A follower is slow if its round trip is at least minSlowRoundTrip, and slowFactor times both that of the other
	// followers and its own usual one.
	minSlowRoundTrip = 20 * time.Millisecond
	slowFactor       = 10
	// A broker is starved if its timers are late by minStarvedDelay, although it uses less than maxStarvedCPUs.
	minStarvedDelay = 50 * time.Millisecond
	maxStarvedCPUs  = 0.1
	// These constants belong to slowness.
	slowTime     = 5 * time.Second
	fastPenalty  = 2
	minSlowScore = 3
	maxSlowScore = 10
	// A follower's usual round trip moves toward each new one by one part in usualRise or usualFall. It falls faster,
	// because the first samples after a start are often slow.
	usualRise = 64
	usualFall = 4

	// maxSymptoms limits the symptoms of one report.
	maxSymptoms = 32
)

// Symptom is one measurement which suggests that a node is sick. It does not say who is at fault: a follower that has
// stopped fetching may be unable to reach its leader.
type Symptom struct {
	Cause operations.Cause `json:"cause"`
	// Node is the node that was measured.
	Node kafka.NodeID `json:"node"`
	// Subject is the path of a directory or the name of a listener. It is empty for the other causes.
	Subject string `json:"subject,omitempty"`
	// Age is how long the symptom has lasted at least.
	Age time.Duration `json:"age"`
	// RoundTrip and PeerRoundTrip are those of a slow follower and of the other followers.
	RoundTrip     time.Duration `json:"roundTrip,omitempty"`
	PeerRoundTrip time.Duration `json:"peerRoundTrip,omitempty"`
	// Delay is how late the timers of a starved broker are.
	Delay time.Duration `json:"delay,omitempty"`
}

// Describe returns a sentence without a final period. observer is the node that has measured the symptom.
func (s Symptom) Describe(observer kafka.NodeID) string {
	age := s.Age.Round(100 * time.Millisecond)
	switch s.Cause {
	case operations.CauseDisk:
		return fmt.Sprintf("a disk operation in %s on node %d has not finished for %v", s.Subject, s.Node, age)
	case operations.CauseReplication:
		return fmt.Sprintf("broker %d has not fetched from broker %d for %v", s.Node, observer, age)
	case operations.CauseListener:
		return fmt.Sprintf("broker %d has been unable to connect to the listener %s of broker %d for %v",
			observer, s.Subject, s.Node, age)
	case operations.CauseSlow:
		return fmt.Sprintf("broker %d needs %v to replicate from broker %d, and the other followers need %v",
			s.Node, s.RoundTrip.Round(time.Millisecond), observer, s.PeerRoundTrip.Round(10*time.Microsecond))
	case operations.CauseCPU:
		return fmt.Sprintf("broker %d waits %v for a CPU, although it uses almost no CPU time",
			s.Node, s.Delay.Round(time.Millisecond))
	case operations.CauseStore:
		return fmt.Sprintf("broker %d has been unable to reach the object store for %v", s.Node, age)
	default:
		return fmt.Sprintf("node %d reports the symptom %q of node %d", observer, s.Cause, s.Node)
	}
}

// isOwn reports whether only the affected node itself can measure the symptom.
func (s Symptom) isOwn() bool { return s.Cause == operations.CauseDisk || s.needsWitnesses() }

// needsWitnesses reports whether a node's own symptom counts only if other brokers are free of it.
func (s Symptom) needsWitnesses() bool {
	return s.Cause == operations.CauseCPU || s.Cause == operations.CauseStore
}

func compareSymptoms(a, b Symptom) int {
	return cmp.Or(cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Subject, b.Subject))
}

// diskSymptoms returns a symptom for each directory of the node self whose disk hangs. A disk that still completes
// writes is more likely busy, and gets longStallTime.
func diskSymptoms(self kafka.NodeID, samples []diskwatch.Sample) (symptoms []Symptom) {
	for _, s := range samples {
		age := time.Duration(max(s.Probe, s.OldestWrite)) * sampleInterval
		withoutProgress := time.Duration(min(s.Probe, s.SinceWrite)) * sampleInterval
		if withoutProgress >= stallTime || age >= longStallTime {
			symptoms = append(symptoms, Symptom{Cause: operations.CauseDisk, Node: self, Subject: s.Path, Age: age})
		}
	}
	return symptoms
}

// slowness decides whether most samples have been slow for slowTime. A slow sample adds one to a score, and another
// sample subtracts fastPenalty. The zero value is ready to use.
type slowness struct {
	// score has been above 0 since the sample with the number since.
	score, since int
}

func (s *slowness) add(sample int, isSlow bool) {
	if !isSlow {
		s.score = max(s.score-fastPenalty, 0)
		return
	}
	if s.score == 0 {
		s.since = sample
	}
	s.score = min(s.score+1, maxSlowScore)
}

// age returns for how long the samples have been slow, and reports whether that is a symptom.
func (s *slowness) age(sample int) (_ time.Duration, isSymptom bool) {
	age := time.Duration(sample-s.since) * sampleInterval
	return age, s.score >= minSlowScore && age >= slowTime
}

// loadHistory measures the node's load, and finds out whether its process is starved. It is a deterministic state
// machine. The zero value is ready to use.
type loadHistory struct {
	// recent holds the last loadSamples+1 samples at most, and count is the number of all samples.
	recent []loadSample
	count  int
	slowness
}

// loadSamples is the number of samples over which the load is measured.
const loadSamples = 6

type loadSample struct {
	at time.Time
	// used is the CPU time of the process since its start, and delay is how late the sample was taken.
	used, delay time.Duration
	// clientBytes is the number of bytes that clients have produced and fetched since the start.
	clientBytes int64
}

// advance adds one sample of the node self, and returns the current symptoms.
func (h *loadHistory) advance(self kafka.NodeID, latest loadSample) []Symptom {
	h.count++
	h.recent = append(h.recent[max(len(h.recent)-loadSamples, 0):], latest)
	h.add(h.count, latest.delay >= minStarvedDelay && h.means().CPUs < maxStarvedCPUs)
	if age, isStarved := h.age(h.count); isStarved {
		return []Symptom{{Cause: operations.CauseCPU, Node: self, Age: age, Delay: h.means().Delay}}
	}
	return nil
}

// means returns a report that has only the means of the recent samples.
func (h *loadHistory) means() Report {
	first, last := h.recent[0], h.recent[len(h.recent)-1]
	seconds := max(last.at.Sub(first.at), sampleInterval).Seconds()
	var delays time.Duration
	for _, s := range h.recent {
		delays += s.delay
	}
	return Report{
		CPUs:    (last.used - first.used).Seconds() / seconds,
		Traffic: float64(last.clientBytes-first.clientBytes) / seconds,
		Delay:   delays / time.Duration(len(h.recent)),
	}
}

// followerHistory finds the stalled and the slow followers of one leader. It is a deterministic state machine. The zero
// value is ready to use.
type followerHistory struct {
	// sample counts the calls of advance.
	sample    int
	followers map[kafka.NodeID]*followerState
}

type followerState struct {
	// stalled counts the consecutive samples in which the follower was stalled.
	stalled int
	// roundTrip is the latest one, from the sample measuredIn. usual is a moving average that omits slow round trips.
	roundTrip, usual time.Duration
	measuredIn       int
	slowness
	// slowRoundTrip is the latest slow round trip, and peerRoundTrip the value with which it was compared.
	slowRoundTrip, peerRoundTrip time.Duration
}

// advance adds one sample of the followers, and returns the current symptoms in no particular order.
func (h *followerHistory) advance(samples []loadreport.Follower) (symptoms []Symptom) {
	h.sample++
	if h.followers == nil {
		h.followers = map[kafka.NodeID]*followerState{}
	}
	isStalled := map[kafka.NodeID]bool{}
	for _, s := range samples {
		if h.followers[s.ID] == nil {
			h.followers[s.ID] = &followerState{}
		}
		isStalled[s.ID] = s.IsStalled
		if f := h.followers[s.ID]; s.RoundTrip > 0 {
			f.roundTrip = s.RoundTrip
			f.measuredIn = h.sample
		}
	}
	recent := h.recentRoundTrips()
	for id, f := range h.followers {
		f.stalled++
		if !isStalled[id] {
			f.stalled = 0
		}
		if age := time.Duration(f.stalled) * sampleInterval; age >= stallTime {
			symptoms = append(symptoms, Symptom{Cause: operations.CauseReplication, Node: id, Age: age})
		}
		if f.measuredIn == h.sample {
			f.compare(h.sample, medianWithout(recent, f.roundTrip))
		} else if !h.isRecent(f) {
			f.slowness = slowness{}
		}
		if age, isSlow := f.age(h.sample); isSlow {
			symptoms = append(symptoms, Symptom{
				Cause: operations.CauseSlow, Node: id, Age: age,
				RoundTrip: f.slowRoundTrip, PeerRoundTrip: f.peerRoundTrip,
			})
		}
	}
	return symptoms
}

func (h *followerHistory) isRecent(f *followerState) bool {
	return f.roundTrip > 0 && time.Duration(h.sample-f.measuredIn)*sampleInterval <= slowTime
}

// recentRoundTrips returns the latest round trip of each follower that has had one within slowTime, in ascending order.
func (h *followerHistory) recentRoundTrips() (recent []time.Duration) {
	for _, f := range h.followers {
		if h.isRecent(f) {
			recent = append(recent, f.roundTrip)
		}
	}
	sorts.Sort(recent)
	return recent
}

// medianWithout returns the median of the sorted values other than one occurrence of own, or 0 if there are none.
func medianWithout(sorted []time.Duration, own time.Duration) time.Duration {
	if len(sorted) < 2 {
		return 0
	}
	middle := (len(sorted) - 1) / 2
	if i, _ := slices.BinarySearch(sorted, own); i <= middle {
		middle++
	}
	return sorted[middle]
}

// compare judges the follower's latest round trip. peers is that of the other followers, or 0 if it is unknown. The
// comparison with the usual round trip spares a follower in a distant data center.
func (f *followerState) compare(sample int, peers time.Duration) {
	f.usual = cmp.Or(f.usual, f.roundTrip)
	isSlow := peers > 0 && f.roundTrip >= max(minSlowRoundTrip, slowFactor*peers, slowFactor*f.usual)
	f.add(sample, isSlow)
	if isSlow {
		f.slowRoundTrip = f.roundTrip
		f.peerRoundTrip = peers
		return
	}
	if change := f.roundTrip - f.usual; change > 0 {
		f.usual += change / usualRise
	} else {
		f.usual += change / usualFall
	}
}
