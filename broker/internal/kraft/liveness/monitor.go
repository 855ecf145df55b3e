package liveness

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// Monitor holds the polls of the nodes on a controller. It runs the Detector and the diagnoses. It is safe for
// concurrent use.
type Monitor struct {
	self    kafka.NodeID
	quorum  *quorum.Quorum
	inbound *channel.Inbound
	logger  *slog.Logger

	wake    chan struct{} // Makes Run call Detector.Tick. Its capacity is 1.
	stopped chan struct{} // Closed when Run returns.
	fenced  atomic.Int64
	// hasSymptoms wakes RunDiagnoses. Its capacity is 1.
	hasSymptoms chan struct{}
	sampler     atomicptr.Of[Sampler]
	// fencesFrozen is false if only the session timeout applies.
	fencesFrozen bool

	mu        sync.Mutex // Guards the fields below. The lock of inbound may be acquired while it is held.
	detector  *Detector
	polls     map[kafka.NodeID]*latestPoll
	demotions map[kafka.NodeID]seenDemotion
}

// latestPoll describes the latest poll of one node.
type latestPoll struct {
	conn        channel.InboundConn
	brokerEpoch kafka.BrokerEpoch
	arrived     time.Time
	report      *Report
	// response has capacity 1, so that a probe never blocks. Only the first probe reaches the node.
	response chan probe
}

// verdict names a frozen broker, and the time at which it was found to be frozen.
type verdict struct {
	broker      kafka.NodeID
	brokerEpoch kafka.BrokerEpoch
	at          time.Time
}

// NewMonitor returns the Monitor of the controller self. timeout is moldau.failure.detection.timeout.ms. If it is
// 0, the Monitor fences no broker.
func NewMonitor(
	self kafka.NodeID, timeout time.Duration, q *quorum.Quorum, inbound *channel.Inbound, logger *slog.Logger,
) *Monitor {
	return &Monitor{
		self:         self,
		hasSymptoms:  make(chan struct{}, 1),
		fencesFrozen: timeout > 0,
		quorum:       q,
		inbound:      inbound,
		logger:       logger,
		wake:         make(chan struct{}, 1),
		stopped:      make(chan struct{}),
		detector:     NewDetector(self, timeout),
		polls:        map[kafka.NodeID]*latestPoll{},
		demotions:    map[kafka.NodeID]seenDemotion{},
	}
}

// Poll handles an authorized poll that has arrived on conn. It blocks until this controller probes the sender, for at
// most maxPollWait.
func (m *Monitor) Poll(
	ctx context.Context, conn channel.InboundConn, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	p, ok := extension.GetJSON[poll](&req.UnknownTags, extension.LivenessTag, maxPayloadBytes)
	if !ok {
		return nil, kafka.Errorf(kerr.InvalidRequest, "The liveness poll in the heartbeat is malformed.")
	}
	timer := time.NewTimer(maxPollWait)
	defer timer.Stop()
	var payload probe
	select {
	case payload = <-m.record(conn, p):
	case <-timer.C:
	case <-m.stopped:
		payload.Stopping = true
	case <-ctx.Done():
		payload.Stopping = true
	}
	resp := req.ResponseKind().(*kmsg.BrokerHeartbeatResponse)
	extension.PutJSON(&resp.UnknownTags, extension.LivenessTag, payload)
	return resp, nil
}

// record stores a poll, and returns the channel that receives its response.
func (m *Monitor) record(conn channel.InboundConn, p poll) <-chan probe {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.polls) == 0 || len(p.Unresponsive) > 0 {
		m.wakeUp()
	}
	if p.Report != nil && len(p.Report.Symptoms) > 0 {
		m.NotifySymptoms()
	}
	latest := &latestPoll{
		conn: conn, brokerEpoch: p.BrokerEpoch, arrived: time.Now(), report: p.Report, response: make(chan probe, 1),
	}
	if earlier := m.polls[p.Node]; earlier != nil && earlier.conn != conn {
		m.probeLocked(p.Node, probe{}) // The node has abandoned that poll.
	}
	m.polls[p.Node] = latest
	m.detector.Reported(latest.arrived, p.Node, p.Unresponsive)
	return latest.response
}

// witness starts to probe the brokers that another voter suspects. It returns the brokers that are unresponsive.
func (m *Monitor) witness(suspects []kafka.NodeID) []kafka.NodeID {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(suspects) > 0 {
		m.detector.Asked(time.Now(), suspects)
		m.wakeUp()
	}
	return m.detector.Unresponsive()
}

func (m *Monitor) wakeUp() {
	if m.fencesFrozen {
		signal(m.wake)
	}
}

func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// Run probes silent brokers and fences frozen ones until ctx is done. It must be called at most once.
func (m *Monitor) Run(ctx context.Context) error {
	defer close(m.stopped)
	// Fencing waits for the disks of the quorum, so it runs on its own goroutine and cannot delay the probes.
	verdicts := make(chan []verdict)
	var fencing sync.WaitGroup
	defer fencing.Wait()
	defer close(verdicts)
	fencing.Go(func() {
		for frozen := range verdicts {
			for _, v := range frozen {
				m.fence(ctx, v)
			}
		}
	})
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.wake:
		case <-due:
		}
		decision, polled := m.tick(verdicts)
		due = nil
		if polled {
			due = time.After(time.Until(decision.Next))
		}
		for _, late := range decision.Slow {
			m.logger.Warn("A broker has responded to a probe late", "broker", int32(late.Broker),
				"delay", late.Delay.Round(time.Millisecond).String(),
				"hint", "a longer pause fences the broker; check it for CPU throttling, swapping and packet loss")
		}
	}
}

// tick runs the detector and carries out its decision. polled is false if no node polls this controller.
func (m *Monitor) tick(verdicts chan<- []verdict) (_ Decision, polled bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	view := m.viewLocked()
	decision := m.detector.Tick(now, view)
	if len(decision.Ask) > 0 {
		for _, voter := range view.Voters {
			m.probeLocked(voter, probe{Suspects: decision.Ask})
		}
	}
	for _, id := range decision.Probe {
		m.probeLocked(id, probe{})
	}
	if len(decision.Frozen) > 0 && m.quorum.IsActive() {
		var frozen []verdict
		for _, id := range decision.Frozen {
			frozen = append(frozen, verdict{broker: id, brokerEpoch: m.polls[id].brokerEpoch, at: now})
		}
		select {
		case verdicts <- frozen:
		default: // Another broker is being fenced. The next tick repeats the verdicts.
		}
	}
	return decision, len(m.polls) > 0
}

// viewLocked returns the detector's input. It forgets the polls whose connection has been closed, because a probe
// cannot reach their senders.
func (m *Monitor) viewLocked() View {
	view := View{LastHeard: map[kafka.NodeID]time.Time{}}
	view.Leader, _ = m.quorum.Leader()
	for _, voter := range m.quorum.Voters() {
		view.Voters = append(view.Voters, voter.ID)
	}
	for id, p := range m.polls {
		if !p.conn.IsOpen() {
			delete(m.polls, id)
		}
	}
	requests := m.inbound.LastRequests()
	for b := range m.quorum.Metadata.Image().Brokers() {
		if b.Fenced {
			continue
		}
		view.Brokers++
		if p := m.polls[b.ID]; p != nil && p.brokerEpoch == b.Epoch {
			view.LastHeard[b.ID] = slices.MaxFunc([]time.Time{p.arrived, requests[b.ID]}, time.Time.Compare)
		}
	}
	return view
}

func (m *Monitor) probeLocked(node kafka.NodeID, payload probe) {
	if p := m.polls[node]; p != nil {
		select {
		case p.response <- payload:
		default:
		}
	}
}

// fence fences a frozen broker, unless the broker has responded while the operation was queued.
func (m *Monitor) fence(ctx context.Context, v verdict) {
	// Ignore the error. The detector repeats its verdict, on this controller or on the next active one.
	_, _ = m.quorum.Do(ctx, 0, func(c *controller.Core, _ time.Time) controller.Result {
		m.mu.Lock()
		heard, probed := m.viewLocked().LastHeard[v.broker]
		m.mu.Unlock()
		if !probed || !heard.Before(v.at) {
			return controller.Result{}
		}
		result := c.FenceFrozen(v.broker, v.brokerEpoch)
		if len(result.Records) > 0 {
			m.fenced.Add(1)
		}
		return result
	})
}

// Fenced returns the number of times that this controller has fenced a frozen broker.
func (m *Monitor) Fenced() int64 { return m.fenced.Load() }
