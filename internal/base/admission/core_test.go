package admission

import (
	"math"
	"slices"
	"testing"
	"time"
)

// machine runs a core in virtual time. Each worker has a CPU of its own, and pays after each millisecond of work.
type machine struct {
	core   core
	now    time.Time
	limits Limits
	// lateness returns the fraction of late requests for the share that background work has used in the last interval.
	// If it is nil, there are no producers.
	lateness func(used float64) float64
	workers  []worker
	// usedTicks counts the milliseconds of work since the last adjustment.
	usedTicks   int
	longestWait time.Duration
}

type worker struct {
	kind Kind
	// rest is the time for which the worker has nothing to do after each millisecond of work.
	rest             time.Duration
	paidAt, resumeAt time.Time
	// waited is the total of the worker's pauses.
	waited time.Duration
}

const testCPUs, testMinShare = 2, 0.1

func newMachine(lateness func(float64) float64, kinds ...Kind) *machine {
	m := &machine{
		core: newCore(), now: time.Unix(1e9, 0),
		limits: Limits{CPUs: testCPUs, MinShare: testMinShare}, lateness: lateness,
	}
	for _, k := range kinds {
		m.workers = append(m.workers, worker{kind: k, paidAt: m.now})
	}
	return m
}

func alwaysLate(float64) float64 { return 1 }

func neverLate(float64) float64 { return 0 }

// run returns the share of the CPUs that each kind uses during the given time.
func (m *machine) run(duration time.Duration) (shares [NumKinds]float64) {
	const tick = time.Millisecond
	for range duration / tick {
		m.now = m.now.Add(tick)
		if m.core.isAdjustmentDue(m.now) {
			var d delays
			if m.lateness != nil {
				used := float64(m.usedTicks) / float64(testCPUs*adjustInterval/tick)
				d = delays{observed: adjustInterval, late: time.Duration(m.lateness(used) * float64(adjustInterval))}
			}
			m.core.adjust(m.now, m.limits, d)
			m.usedTicks = 0
		}
		for i := range m.workers {
			if w := &m.workers[i]; m.now.After(w.resumeAt) {
				wait := m.core.charge(m.now, w.kind, tick, m.now.Sub(w.paidAt))
				w.paidAt, w.resumeAt = m.now.Add(wait), m.now.Add(wait+w.rest)
				shares[w.kind] += float64(tick) / float64(testCPUs*duration)
				w.waited += wait
				m.usedTicks++
				m.longestWait = max(m.longestWait, wait)
			}
		}
	}
	return shares
}

// expect lets the machine settle for the given time, and then checks the shares of some kinds.
func (m *machine) expect(t *testing.T, settle time.Duration, want map[Kind]float64) {
	t.Helper()
	m.run(settle)
	got := m.run(10 * time.Second)
	for k, share := range want {
		if math.Abs(got[k]-share) > share/20 {
			t.Errorf("%v has used %.4f of the CPUs, want %.4f", k, got[k], share)
		}
	}
}

func TestWorkYieldsToLateRequestsAndRecovers(t *testing.T) {
	m := newMachine(nil, SQL, SQL)
	m.expect(t, 0, map[Kind]float64{SQL: 1})
	m.lateness = neverLate
	m.expect(t, adjustInterval, map[Kind]float64{SQL: maxShare})
	m.lateness = alwaysLate
	m.expect(t, 3*adjustInterval, map[Kind]float64{SQL: testMinShare})
	m.lateness = neverLate
	m.expect(t, 6*time.Second, map[Kind]float64{SQL: maxShare})
	m.lateness = alwaysLate
	m.run(time.Second)
	m.lateness = nil
	m.expect(t, idleTime, map[Kind]float64{SQL: 1})
}

func TestShareSettlesWhereRequestsMeetTheTarget(t *testing.T) {
	const tolerable = 0.3
	m := newMachine(func(used float64) float64 { return lateTarget * used / tolerable }, Iceberg, Iceberg)
	m.expect(t, 10*time.Second, map[Kind]float64{Iceberg: tolerable})
}

func TestOneStallTakesAtMostHalfOfTheShare(t *testing.T) {
	m := newMachine(alwaysLate)
	m.run(adjustInterval + time.Millisecond)
	if m.core.share != maxShare/2 {
		t.Errorf("the share is %v", m.core.share)
	}
}

func TestKindsShareTheMinimumEquallyRegardlessOfTheirWorkers(t *testing.T) {
	m, want := newMachine(alwaysLate, SQL, SQL, SQL, SQL, SQL), map[Kind]float64{}
	for k := range NumKinds {
		m.workers = append(m.workers, worker{kind: k, paidAt: m.now})
		want[k] = testMinShare / float64(NumKinds)
	}
	m.expect(t, time.Second, want)
}

func TestKindThatNeedsLittleLeavesTheRestToOthers(t *testing.T) {
	m := newMachine(alwaysLate, Scrub, Upload, Iceberg)
	m.workers[0].rest = 49 * time.Millisecond
	m.expect(t, time.Second, map[Kind]float64{Scrub: 0.01, Upload: 0.045, Iceberg: 0.045})
}

func TestNoWorkerWaitsLongerThanMaxWait(t *testing.T) {
	m := newMachine(alwaysLate, Connect)
	m.run(time.Second)
	m.core.charge(m.now, Connect, time.Hour, time.Hour)
	m.expect(t, maxDebt+2*MaxWait, map[Kind]float64{Connect: testMinShare})
	if m.longestWait != MaxWait {
		t.Errorf("the longest wait was %v", m.longestWait)
	}
}

func TestUrgentKindDoesNotPause(t *testing.T) {
	m := newMachine(alwaysLate, Upload, SQL)
	m.limits.IsUrgent[Upload] = true
	m.expect(t, time.Second, map[Kind]float64{Upload: 1.0 / testCPUs, SQL: testMinShare})
}

func TestMinimumOfAllCPUsDisablesThePauses(t *testing.T) {
	m := newMachine(alwaysLate, Iceberg, SQL)
	m.limits.MinShare = 1
	m.expect(t, time.Second, map[Kind]float64{Iceberg: 1.0 / testCPUs, SQL: 1.0 / testCPUs})
}

func TestLightWorkerDoesNotWaitForABusyOne(t *testing.T) {
	m := newMachine(alwaysLate, Connect, Connect)
	m.workers[0].rest = 99 * time.Millisecond
	m.expect(t, time.Second, map[Kind]float64{Connect: testMinShare})
	if waited := m.workers[0].waited; waited > 0 {
		t.Errorf("the light worker has waited for %v", waited)
	}
}

func TestManyLightWorkersStayWithinTheShare(t *testing.T) {
	m := newMachine(alwaysLate, slices.Repeat([]Kind{Connect}, 50)...)
	for i := range m.workers {
		m.workers[i].rest = 49 * time.Millisecond
	}
	m.expect(t, 2*time.Second, map[Kind]float64{Connect: testMinShare})
}

func TestOnlyLastingPausesAtTheMinimumCountAsHeldBack(t *testing.T) {
	m := newMachine(neverLate, SQL, SQL, Scrub)
	m.workers[2].rest = time.Second
	for _, step := range []struct {
		lateness func(float64) float64
		duration time.Duration
		want     bool
	}{
		{neverLate, recentTime, false},
		{alwaysLate, time.Minute, false},
		{alwaysLate, recentTime, true},
		{nil, recentTime, false},
	} {
		m.lateness = step.lateness
		m.run(step.duration)
		if sql, scrub := m.core.isHeldBack(m.now, SQL), m.core.isHeldBack(m.now, Scrub); sql != step.want || scrub {
			t.Errorf("at %v, SQL is held back: %t, and the scrub: %t", m.now, sql, scrub)
		}
	}
}
