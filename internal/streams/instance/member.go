package instance

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/streams/description"
)

const (
	// maxHeartbeatInterval is shorter than the coordinator's default of 5 s, because each step of a rebalance waits for
	// a heartbeat. After a join or a new member epoch, the interval starts at minHeartbeatInterval and then doubles.
	// startupHeartbeatInterval limits it while the coordinator creates topics or waits for more members.
	maxHeartbeatInterval     = time.Second
	startupHeartbeatInterval = 100 * time.Millisecond
	minHeartbeatInterval     = 20 * time.Millisecond
	// stallTimeout is how long a thread may be blocked before it releases its tasks (max.poll.interval.ms).
	stallTimeout = 5 * time.Minute

	joinEpoch  = 0
	leaveEpoch = -1
)

// These are the status codes of a StreamsGroupHeartbeat response.
const (
	staleTopology int8 = iota
	missingSourceTopics
	incorrectlyPartitionedTopics
	missingInternalTopics
	shutdownApplication
	assignmentDelayed
)

type taskID struct {
	subtopology int
	partition   int32
}

// String returns the form that Kafka Streams uses, such as 0_3.
func (id taskID) String() string { return fmt.Sprintf("%d_%d", id.subtopology, id.partition) }

func compareTaskIDs(a, b taskID) int {
	return cmp.Or(cmp.Compare(a.subtopology, b.subtopology), cmp.Compare(a.partition, b.partition))
}

// role says what a member does with a task. A standby and a warm-up task only follow the changelogs.
type role int

const (
	active role = iota + 1
	standby
	warmup
)

type assignment map[taskID]role

// list returns the tasks of one role in the form of the protocol. The result is not nil.
func (a assignment) list(r role) []kmsg.TaskIDs {
	list := []kmsg.TaskIDs{}
	for _, id := range sorts.SortedKeysFunc(a, compareTaskIDs) {
		if a[id] != r {
			continue
		}
		if name := strconv.Itoa(id.subtopology); len(list) == 0 || list[len(list)-1].SubtopologyID != name {
			list = append(list, kmsg.TaskIDs{SubtopologyID: name})
		}
		last := &list[len(list)-1]
		last.Partitions = append(last.Partitions, id.partition)
	}
	return list
}

// descriptionTimeout limits the time for which sending the topology description delays the next heartbeat.
const descriptionTimeout = 2 * time.Second

// member is a session's membership in the streams group. Its own goroutine sends the heartbeats, so that a slow
// function or a long commit does not cost the thread its tasks.
//
// In Apache Kafka: StreamsMembershipManager, StreamsGroupHeartbeatRequestManager.
type member struct {
	thread  *thread
	cluster *cluster
	id      string
	epoch   atomic.Int32
	// assignments holds the latest assignment until the thread takes it.
	assignments chan assignment
	// wake requests a heartbeat before the interval has passed.
	wake chan struct{}

	// Only the goroutine of the heartbeats uses these fields.
	coordinator   *kgo.Broker
	interval      time.Duration
	endpointEpoch int32
	topologyEpoch int32
	// statusSince has the time at which each current status appeared. It is zero after the status has been logged.
	statusSince map[int8]time.Time

	mu     sync.Mutex
	report report
	// offered holds the active tasks of the assignments that the thread may not have applied yet. Heartbeats report
	// them as owned. Otherwise the coordinator could pass such a task to another member while the thread starts it.
	offered assignment
}

// report is what the thread tells the coordinator. Its maps are not modified.
type report struct {
	owned assignment
	// changelogEnds has the sum of the end offsets of the changelogs of each task that is being restored.
	changelogEnds map[taskID]int64
	time          time.Time
}

func newMember(t *thread, c *cluster) *member {
	return &member{
		thread: t, cluster: c, id: t.name, assignments: make(chan assignment, 1), wake: make(chan struct{}, 1),
		interval: maxHeartbeatInterval, endpointEpoch: -1, report: report{time: time.Now()}, offered: assignment{},
	}
}

// setReport replaces the report. If the tasks have changed, the coordinator hears of it at once. The thread must have
// applied every assignment that it has taken.
func (m *member) setReport(r report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !maps.Equal(m.report.owned, r.owned) {
		signal(m.wake)
	}
	m.report = r
	if len(m.assignments) == 0 {
		clear(m.offered)
	}
}

// currentReport returns the thread's report together with the offered tasks.
func (m *member) currentReport() report {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.report
	r.owned = assignment{}
	maps.Copy(r.owned, m.report.owned)
	maps.Copy(r.owned, m.offered)
	return r
}

// offer passes an assignment to the thread. It replaces an assignment that the thread has not taken.
func (m *member) offer(assigned assignment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, r := range assigned {
		if r == active {
			m.offered[id] = active
		}
	}
	select {
	case <-m.assignments:
	default:
	}
	m.assignments <- assigned
}

// join joins the group with a topology. If the group still has this member ID, the member gets its tasks back.
func (m *member) join(ctx context.Context, topology *kmsg.StreamsGroupHeartbeatRequestTopology) error {
	req := m.newRequest(joinEpoch, report{})
	req.Topology, req.ProcessID = topology, new(m.thread.db.ProcessID())
	req.RebalanceTimeoutMillis = int32(stallTimeout.Milliseconds())
	req.UserEndpoint = m.thread.queries.endpoint
	req.ClientTags = m.clientTags()
	m.topologyEpoch = topology.Epoch
	var resp *kmsg.StreamsGroupHeartbeatResponse
	timeout, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := retryTransient(timeout, func() (err error) {
		resp, err = m.send(timeout, req)
		return err
	})
	switch {
	case errors.Is(err, kerr.FencedMemberEpoch):
		m.leave(ctx) // Older versions of Kafka do not let a known member join again.
	case err == nil:
		return m.handle(ctx, resp)
	}
	return fmt.Errorf("join group %s: %w", m.cluster.group, err)
}

// clientTags returns the member's requests for features of Moldau's coordinator.
func (m *member) clientTags() (tags []kmsg.StreamsGroupHeartbeatRequestClientTag) {
	add := func(key, value string) {
		tags = append(tags, kmsg.StreamsGroupHeartbeatRequestClientTag{Key: key, Value: value})
	}
	add(extension.WarmupClientTag, "true")
	if timeout := m.thread.config.SessionTimeout; timeout > 0 {
		add(extension.SessionTimeoutClientTag, strconv.FormatInt(timeout.Milliseconds(), 10))
	}
	if m.thread.config.Managed {
		// The member ID has the application and the process, so this is rendezvous hashing.
		hash := sha256.Sum256([]byte(m.id))
		add(extension.RankClientTag, hex.EncodeToString(hash[:4]))
	}
	return tags
}

// run sends heartbeats until ctx ends or the membership is lost. It always returns an error.
func (m *member) run(ctx context.Context) error {
	// Apache Kafka sends an assignment only once, so a lost response may have been the only one that had it.
	mayHaveMissed := false
	for {
		select {
		case <-time.After(m.interval):
		case <-m.wake:
		case <-ctx.Done():
			return ctx.Err()
		}
		report := m.currentReport()
		if time.Since(report.time) > stallTimeout {
			m.leave(ctx)
			m.thread.logger.Error("A blocked thread has released its tasks", "blocked", stallTimeout,
				"hint", "look for a function that does not return")
			return errors.New("the thread was blocked for too long")
		}
		resp, err := m.send(ctx, m.newRequest(m.epoch.Load(), report))
		switch _, isCode := errors.AsType[*kerr.Error](err); {
		case err == nil && mayHaveMissed && resp.ActiveTasks == nil:
			return errors.New("the response to a heartbeat was lost, and may have had a new assignment")
		case err == nil:
			mayHaveMissed = false
			if err := m.handle(ctx, resp); err != nil {
				return err
			}
		case ctx.Err() != nil || isFatal(err) || isCode && !isTransient(err):
			return fmt.Errorf("heartbeat: %w", err)
		default:
			mayHaveMissed = mayHaveMissed || !isCode
			m.interval = min(2*m.interval, maxHeartbeatInterval)
			m.thread.warn("A heartbeat failed and will be retried", "error", err)
		}
	}
}

// leave leaves the group if the coordinator can be reached. Otherwise the member is removed after its session timeout.
func (m *member) leave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_ = retryTransient(ctx, func() error {
		_, err := m.send(ctx, m.newRequest(leaveEpoch, report{}))
		return err
	})
}

func (m *member) newRequest(epoch int32, r report) *kmsg.StreamsGroupHeartbeatRequest {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = m.cluster.group, m.id, epoch
	req.EndpointInformationEpoch, req.RebalanceTimeoutMillis = m.endpointEpoch, -1
	req.ActiveTasks = r.owned.list(active)
	req.StandbyTasks, req.WarmupTasks = r.owned.list(standby), r.owned.list(warmup)
	if m.thread.deployment.heartbeatVersion >= 1 { // Kafka 4.2 and 4.3 reject these fields.
		req.TaskOffsets, req.TaskEndOffsets = listOffsets(m.thread.taskOffsets()), listOffsets(r.changelogEnds)
	}
	return req
}

func listOffsets(offsets map[taskID]int64) []kmsg.TaskOffset {
	list := []kmsg.TaskOffset{}
	for id, offset := range offsets {
		list = append(list,
			kmsg.TaskOffset{SubtopologyID: strconv.Itoa(id.subtopology), Partition: id.partition, Offset: offset})
	}
	return list
}

// send sends one heartbeat without retries. The error includes that of the response.
func (m *member) send(
	ctx context.Context, req *kmsg.StreamsGroupHeartbeatRequest,
) (resp *kmsg.StreamsGroupHeartbeatResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if m.coordinator == nil {
		if m.coordinator, err = m.cluster.findCoordinator(ctx); err != nil {
			return nil, err
		}
	}
	if resp, err = req.RequestWith(ctx, m.coordinator); err == nil {
		err = client.ExplainCode(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		m.coordinator = nil
	}
	return resp, err
}

// sendDescription sends the topology description, which only tools use (KIP-1331). It does not retry, because the
// coordinator asks again if it has no description.
func (m *member) sendDescription(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, descriptionTimeout)
	defer cancel()
	resp, err := (&kmsg.StreamsGroupTopologyDescriptionUpdateRequest{
		Group: m.cluster.group, MemberID: m.id, TopologyEpoch: m.topologyEpoch,
		TopologyDescription: description.FromPlan(m.thread.topology.Plan),
	}).RequestWith(ctx, m.coordinator)
	if err == nil {
		err = client.ExplainCode(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		m.thread.logger.Info("The topology description was not stored", "error", err)
	}
}

func (m *member) handle(ctx context.Context, resp *kmsg.StreamsGroupHeartbeatResponse) error {
	if resp.TopologyDescriptionRequired {
		defer m.sendDescription(ctx) // The thread gets its assignment first.
	}
	if m.epoch.Swap(resp.MemberEpoch) != resp.MemberEpoch {
		m.interval = minHeartbeatInterval / 2
	}
	m.endpointEpoch = resp.EndpointInformationEpoch
	// In a process with many sessions, heartbeats are the main cost of an idle one.
	limit := max(maxHeartbeatInterval, m.thread.scheduler.idleInterval()/2)
	m.interval = min(2*m.interval, time.Duration(resp.HeartbeatIntervalMillis)*time.Millisecond, limit)
	if resp.PartitionsByUserEndpoint != nil {
		m.thread.queries.setOwners(resp.PartitionsByUserEndpoint)
	}
	if err := m.handleStatuses(resp.Status); err != nil || resp.ActiveTasks == nil {
		return err
	}
	assigned := assignment{}
	lists := map[role][]kmsg.TaskIDs{active: resp.ActiveTasks, standby: resp.StandbyTasks, warmup: resp.WarmupTasks}
	for r, list := range lists {
		for _, ids := range list {
			subtopology, err := strconv.Atoi(ids.SubtopologyID)
			if err != nil || subtopology < 0 || subtopology >= len(m.thread.topology.Subtopologies) {
				return fmt.Errorf("the coordinator assigned the unknown subtopology %q", ids.SubtopologyID)
			}
			for _, partition := range ids.Partitions {
				assigned[taskID{subtopology, partition}] = r
			}
		}
	}
	m.offer(assigned)
	return nil
}

// isStale reports whether the last response said that the group has a later topology epoch.
func (m *member) isStale() bool {
	_, stale := m.statusSince[staleTopology]
	return stale
}

// handleStatuses logs the statuses that need the user's attention, and fails if the application must stop.
func (m *member) handleStatuses(statuses []kmsg.StreamsGroupHeartbeatResponseStatus) error {
	current := map[int8]time.Time{}
	var problem error
	for _, s := range statuses {
		since, known := m.statusSince[s.StatusCode]
		if !known {
			since = time.Now()
		}
		isRoutine := false
		switch s.StatusCode {
		case incorrectlyPartitionedTopics:
			return fatal(client.WithHint(fmt.Errorf("%w: %s", ErrTopicsMismatch,
				strings.TrimSuffix(s.StatusDetail, ".")),
				"the inputs of a join need the same number of partitions, so repartition one of them; "+
					"if you have added partitions to an input, keep the old count of a repartition topic "+
					"with the option Partitions, or discard all state with 'moldau streams reset %s'", m.cluster.group))
		case shutdownApplication:
			return fatal(fmt.Errorf("the group is shutting down: %s", s.StatusDetail))
		case missingSourceTopics:
			// The coordinator may hear of a new topic later than the client that has created it.
			isRoutine = !since.IsZero() && time.Since(since) < maxHeartbeatInterval
		case assignmentDelayed, missingInternalTopics:
			isRoutine = !since.IsZero() && time.Since(since) < 2*requestTimeout
		}
		switch {
		case isRoutine:
			m.interval = min(m.interval, startupHeartbeatInterval)
		case s.StatusCode == missingSourceTopics:
			problem = fmt.Errorf("%w: %s", ErrMissingSource, s.StatusDetail)
		default:
			problem = errors.New(s.StatusDetail)
		}
		if !isRoutine && !since.IsZero() {
			since = time.Time{}
			m.thread.logger.Warn("The group's coordinator reports a problem", "problem", s.StatusDetail)
		}
		current[s.StatusCode] = since
	}
	m.statusSince = current
	m.thread.groupStatus.Store(&Status{
		Ready: len(statuses) == 0, Problem: problem, isOnlyStale: len(statuses) == 1 && m.isStale(),
	})
	return nil
}
