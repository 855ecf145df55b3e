package liveness

import (
	"context"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// diagnosisInterval is the time between two diagnoses while there are symptoms. Each asks the nodes that are
	// involved for a new report.
	diagnosisInterval = 250 * time.Millisecond
	// reportLifetime is how long a report counts as evidence. It is long enough for a very slow node to renew it.
	reportLifetime = 3 * time.Second
)

// SetSampler supplies the reports of this controller's own node, which does not poll itself.
func (m *Monitor) SetSampler(s *Sampler) { atomicptr.Store(&m.sampler, s) }

// NotifySymptoms makes RunDiagnoses look at the reports. It does not block.
func (m *Monitor) NotifySymptoms() { signal(m.hasSymptoms) }

// RunDiagnoses passes the symptoms to the controller while it is active, until ctx is done. It sleeps while no node
// reports a symptom.
func (m *Monitor) RunDiagnoses(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.hasSymptoms:
		}
		// A standby controller keeps looking, because it may become active while the polls with symptoms wait.
		for m.diagnoseOnce(ctx) {
			if pause.For(ctx, diagnosisInterval) != nil {
				return nil //nolint:nilerr // The node is stopping.
			}
		}
	}
}

// diagnoseOnce reports whether any node has symptoms.
func (m *Monitor) diagnoseOnce(ctx context.Context) (hasSymptoms bool) {
	image := m.quorum.Metadata.Image()
	reports, involved := m.collectReports(image)
	if len(involved) == 0 || !m.quorum.IsActive() {
		return len(involved) > 0
	}
	m.mu.Lock()
	for id := range involved {
		m.probeLocked(id, probe{WantsReport: true, DemotedOffset: m.demotedOffsetLocked(image, id)})
	}
	m.mu.Unlock()
	diagnosis := diagnose(reports, imageStates{image})
	// Ignore the error, because the diagnosis is repeated. The timeout discards one that has become outdated.
	_, _ = m.quorum.Do(ctx, reportLifetime, func(c *controller.Core, now time.Time) controller.Result {
		return c.ApplyDiagnosis(now, diagnosis)
	})
	return true
}

// seenDemotion holds the metadata offset at which this controller has first seen the demotion with a start time.
type seenDemotion struct {
	started time.Time
	offset  kafka.Offset
}

// demotedOffsetLocked returns the value for probe.DemotedOffset. It stays the same during one demotion, so that a node
// which has applied its demotion may lag behind later metadata.
func (m *Monitor) demotedOffsetLocked(image *metadata.Image, id kafka.NodeID) kafka.Offset {
	d, isDemoted := image.Demotion(id)
	if !isDemoted {
		delete(m.demotions, id)
		return 0
	}
	if seen, ok := m.demotions[id]; !ok || !seen.started.Equal(d.Started) {
		m.demotions[id] = seenDemotion{started: d.Started, offset: image.Offset()}
	}
	return m.demotions[id].offset
}

// imageStates implements nodeStates.
type imageStates struct{ image *metadata.Image }

func (s imageStates) isActive(id kafka.NodeID) bool {
	b := s.image.Broker(id)
	return b != nil && b.IsActive()
}

func (s imageStates) isDemoted(id kafka.NodeID) bool { return s.image.IsDemoted(id) }

// collectReports returns the current reports, and the nodes that any waiting poll involves in a symptom. These include
// the brokers with which a symptom must be compared.
func (m *Monitor) collectReports(
	image *metadata.Image,
) (reports map[kafka.NodeID]*Report, involved map[kafka.NodeID]bool) {
	reports = map[kafka.NodeID]*Report{}
	involved = map[kafka.NodeID]bool{}
	add := func(id kafka.NodeID, r *Report, isCurrent bool) {
		if isCurrent {
			reports[id] = r
		}
		for _, s := range r.Symptoms {
			involved[id] = true
			involved[s.Node] = true
		}
		if slices.ContainsFunc(r.Symptoms, Symptom.needsWitnesses) {
			for _, b := range neighbors(id, image) {
				involved[b.ID] = true
			}
		}
	}
	m.mu.Lock()
	for id, p := range m.polls {
		if age := time.Since(p.arrived); p.report != nil && p.conn.IsOpen() && age <= maxPollWait {
			add(id, p.report, age <= reportLifetime)
		}
	}
	m.mu.Unlock()
	if s := atomicptr.Load(&m.sampler); s != nil && (involved[m.self] || len(s.Symptoms()) > 0) {
		add(m.self, s.Report(), true)
	}
	return reports, involved
}
