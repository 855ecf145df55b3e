package streams

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// delayTimer ends the initial rebalance delay.
const delayTimer = common.FirstCustomTimer + 8

// Group is the coordinator's state for one streams group. It is not safe for concurrent use.
type Group struct {
	common.Base[*member, tasks, *current]
	metadata *groupMetadata
	topology *topology
	// claims counts the members that run each active task or use each task's state directory. A count exceeds one only
	// while a compacted log is being replayed.
	claims map[claim]int

	// The remaining fields exist only in memory and are not stored in the log.
	reports       map[string]*offsetReport
	endpointCache map[string]cachedEndpoint
	// inInitialDelay is set while the group waits for the initial rebalance delay to pass.
	inInitialDelay bool
	// shutdownBy is the member that requested a shutdown of the application.
	shutdownBy string
	// endpointEpoch is the version of the interactive query endpoint information that members receive. endpointsMoved
	// is set when that information has changed, so that the next heartbeat increments endpointEpoch.
	endpointEpoch  int32
	endpointsMoved bool
	// nextDescriptionRequest is the earliest time at which a member may be asked for the topology description.
	nextDescriptionRequest time.Time
}

// topology is the group's Topology with the data derived from it.
type topology struct {
	Topology
	description Description
	stored      bool
	// required lists the topics that must exist. inputs maps a subtopology to its input topics, and readers maps an
	// input topic to its subtopology.
	required []string
	inputs   map[string][]string
	readers  map[string]string
	// earlierReaders holds the readers of the replaced topologies that members still ran when this one was stored, by
	// topology epoch. After a failover it lacks the topologies that log compaction has removed.
	earlierReaders map[int32]map[string]string
	// layout caches the task counts and required internal topics. hash is the hash of the topic metadata from which
	// they were computed.
	layout *layout
	hash   int64
}

func newGroup(k *common.Kind, id string, env *common.Env) common.Group {
	return &Group{
		Base: common.NewBase[*member, tasks, *current](k, id, env), metadata: newGroupMetadata(), topology: &topology{},
		claims: map[claim]int{}, reports: map[string]*offsetReport{}, endpointCache: map[string]cachedEndpoint{},
	}
}

// Replay implements common.Group.
func (g *Group) Replay(r common.Record) {
	switch j := g.Env.Journal; r.Type {
	case metadataType:
		coordinator.Assign(j, &g.metadata, r.Value.(*groupMetadata))
		g.ReplayEpoch(g.metadata.Epoch, g.metadata.MetadataHash)
	case topologyType:
		t := &topology{inputs: map[string][]string{}, readers: map[string]string{}}
		if v, ok := r.Value.(*storedTopology); ok {
			t.Topology = v.Topology
			t.description = v.Description
			t.stored = true
		}
		for _, s := range t.Subtopologies {
			t.required = append(t.required, names(s.StateChangelogTopics)...)
			t.inputs[s.SubtopologyID] = inputs(&s)
			for _, topic := range t.inputs[s.SubtopologyID] {
				t.required = append(t.required, topic)
				t.readers[topic] = s.SubtopologyID
			}
		}
		t.earlierReaders = map[int32]map[string]string{}
		for _, m := range g.Members {
			t.earlierReaders[m.TopologyEpoch] = g.topology.readersAt(m.TopologyEpoch)
		}
		g.ReplaySubscription(g.topology.required, t.required)
		coordinator.Assign(j, &g.topology, t)
	case memberType, currentType:
		for c := range g.claimsOf(r.Name) {
			common.AddToCounter(j, g.claims, c, -1)
		}
		g.Base.Replay(r)
		for c := range g.claimsOf(r.Name) {
			common.AddToCounter(j, g.claims, c, 1)
		}
	default:
		g.Base.Replay(r)
	}
}

// Loaded implements common.Group.
func (g *Group) Loaded(now time.Time) {
	for _, id := range g.MemberIDs() {
		g.SetTimer(common.SessionTimer, id, now, g.sessionTimeout(id))
		if g.current(id).State == unrevoked {
			g.awaitRevocation(now, id)
		}
	}
	// Derive the epoch of the interactive query endpoint information from the clock. Restarting at 0 could repeat an
	// epoch that members received from the previous coordinator.
	g.endpointEpoch = int32(now.UnixMilli() % (1 << 30))
	g.RecordStateChange(now, g.State(), "its coordinator has moved")
}

func (g *Group) current(id string) *current {
	if c := g.Current[id]; c != nil {
		return c
	}
	return newCurrent()
}

func (g *Group) layout() *layout {
	if t := g.topology; t.layout == nil || t.hash != g.Hash() {
		partitions := map[string]int32{}
		for _, name := range t.required {
			if topic := g.Env.Image.Topic(name); topic != nil {
				partitions[name] = int32(topic.NumPartitions())
			}
		}
		t.layout = newLayout(&t.Topology, partitions)
		t.hash = g.Hash()
	}
	return g.topology.layout
}

// maybeBumpEpoch bumps the group epoch if reason is not empty, or if the topics or the configuration have changed.
func (g *Group) maybeBumpEpoch(now time.Time, reason string) {
	config, next := g.Config(), *g.metadata
	next.MetadataHash = g.Hash()
	next.ValidatedTopologyEpoch = noTopologyEpoch
	if g.layout().notReady == nil {
		next.ValidatedTopologyEpoch = g.topology.Epoch
	}
	next.AssignmentConfigs = map[string]string{"num.standby.replicas": strconv.Itoa(config.StreamsNumStandbyReplicas)}
	if tags := config.StreamsRackAwareAssignmentTags; len(tags) > 0 {
		next.AssignmentConfigs["rack.aware.assignment.tags"] = strings.Join(tags, ",")
	}
	switch {
	case reason != "":
	case next.MetadataHash != g.MetadataHash || next.ValidatedTopologyEpoch != g.metadata.ValidatedTopologyEpoch:
		reason = "its topics have changed"
	case !maps.Equal(next.AssignmentConfigs, g.metadata.AssignmentConfigs):
		reason = "its configuration has changed"
	default:
		return
	}
	g.bumpEpoch(now, next, reason)
}

func (g *Group) bumpEpoch(now time.Time, next groupMetadata, reason string) {
	next.Epoch = g.Epoch + 1
	g.Write(metadataType, "", &next)
	g.RecordStateChange(now, g.State(), reason)
}

// assign computes a new target assignment if the current one is outdated. If the computation is delayed, it returns a
// status with the reason.
func (g *Group) assign(now time.Time) (delayed *Status) {
	config := g.Config()
	switch {
	case g.inInitialDelay:
		return status(AssignmentDelayed, "Assignment delayed due to the configured initial rebalance delay.")
	case g.Epoch <= g.AssignmentEpoch:
		return nil
	case !g.IsAssignmentDue(now, config.StreamsAssignmentInterval):
		return status(AssignmentDelayed, "Assignment delayed due to the configured assignment interval.")
	}
	var workers []*worker
	processes, gets := map[string]*process{}, map[string]tasks{}
	for _, id := range g.MemberIDs() {
		m := g.Members[id]
		if processes[m.ProcessID] == nil {
			processes[m.ProcessID] = &process{}
		}
		w := &worker{
			process:  processes[m.ProcessID],
			stale:    g.isStale(id),
			rank:     m.ClientTags[extension.RankClientTag],
			previous: g.Targets[id],
			running:  g.current(id).Assigned,
			assigned: tasks{},
			report:   g.reports[id],
		}
		w.process.members++
		for _, tag := range config.StreamsRackAwareAssignmentTags {
			w.zones = append(w.zones, m.ClientTags[tag])
		}
		workers = append(workers, w)
		gets[id] = w.assigned
	}
	a := assign(workers, g.layout(), config.StreamsNumStandbyReplicas)
	if budget := g.maxWarmups(); budget > 0 && len(a.workers) > 0 {
		a.delayMovesForWarmup(g.layout(), budget, func(w *worker, t task) bool {
			return g.isCaughtUp(now, w.report, t)
		})
	}
	g.WriteTarget(now, func(id string) tasks { return gets[id] }, maps.Equal)
	return nil
}

// Expire implements common.Group.
func (g *Group) Expire(now time.Time, key coordinator.TimerKey) {
	switch id := key.Member; {
	case key.Kind == delayTimer && g.inInitialDelay:
		// The initial rebalance delay is over, so compute the first assignment. If it cannot be stored, the next
		// heartbeat tries again and reports the error to its member.
		g.inInitialDelay = false
		if g.Size() > 0 {
			g.maybeBumpEpoch(now, "")
			g.assign(now)
		}
	case g.Members[id] == nil:
	case key.Kind == common.SessionTimer:
		g.Env.Logger.Info("Removed a member whose session has expired", "group", g.ID, "member", id)
		g.remove(now, id, observed.SessionExpired)
	case key.Kind == common.RebalanceTimer && len(g.current(id).PendingRevocation) > 0:
		g.Env.Logger.Info("Removed a member that did not revoke its tasks within max.poll.interval.ms",
			"group", g.ID, "member", id)
		g.remove(now, id, observed.RebalanceTimedOut)
	}
}

func (g *Group) remove(now time.Time, id string, event observed.Kind) {
	g.recordEvent(now, event, id)
	g.endpointsMoved = g.endpointsMoved || g.Members[id].UserEndpoint != nil
	g.WriteRemoval(id)
	g.pruneSoftState()
	g.bumpEpoch(now, *g.metadata, "a member "+string(event))
	g.SyncEpochIfEmpty()
}

// pruneSoftState drops the in-memory task offsets and cached endpoints of members that have left, were replaced, or
// could not be stored.
func (g *Group) pruneSoftState() {
	maps.DeleteFunc(g.reports, func(id string, _ *offsetReport) bool { return g.Members[id] == nil })
	maps.DeleteFunc(g.endpointCache, func(id string, _ cachedEndpoint) bool { return g.Members[id] == nil })
}

func (g *Group) recordEvent(now time.Time, event observed.Kind, id string) {
	g.History.Record(now, event, observed.NewClient(g.Members[id].ClientID, g.Members[id].ClientHost), "")
}

// State implements common.Group.
func (g *Group) State() string {
	switch {
	case g.Size() == 0:
		return "Empty"
	case g.metadata.ValidatedTopologyEpoch != g.topology.Epoch:
		return "NotReady"
	case g.Epoch > g.AssignmentEpoch:
		return "Assigning"
	}
	for id := range g.Members {
		if !g.current(id).isStableAt(g.AssignmentEpoch) {
			return "Reconciling"
		}
	}
	return "Stable"
}

// Subscribed implements common.Group. It considers only input topics, not changelogs. It returns false for an empty
// group, although the topology is still stored.
func (g *Group) Subscribed(topic string) bool {
	_, read := g.topology.readers[topic]
	return read && g.Size() > 0
}

// Observe implements common.Group.
func (g *Group) Observe(now time.Time) observed.Group {
	o := g.Base.Observe(now)
	o.Topics = slices.DeleteFunc(slices.Clone(o.Topics), func(topic string) bool { return !g.Subscribed(topic) })
	return o
}

// ValidateCommit implements common.Group. It accepts an older member epoch for tasks that the member has owned since
// that epoch. A transaction therefore does not fail if a heartbeat bumps the epoch while its offset commit is in
// flight.
func (g *Group) ValidateCommit(commit common.Commit) error {
	_, err := g.Member(commit.MemberID)
	c := g.current(commit.MemberID)
	switch {
	case err != nil:
		return err
	case !commit.Transactional && commit.Version < 9:
		return kafka.Errorf(kerr.UnsupportedVersion,
			"Members of a streams group need OffsetCommit of version 9 or later.")
	case commit.MemberEpoch == c.MemberEpoch:
		return nil
	case commit.MemberEpoch > c.MemberEpoch:
		return kerr.StaleMemberEpoch
	}
	for topic, p := range commit.Partitions {
		t, read := g.taskReading(commit.MemberID, topic, p.Index)
		if since, runs := c.AssignmentEpochs[t]; !read || !runs || commit.MemberEpoch < since {
			return kerr.StaleMemberEpoch
		}
	}
	return nil
}

// ValidateFetch implements common.Group.
func (g *Group) ValidateFetch(memberID string, memberEpoch int32) error {
	_, err := g.Member(memberID)
	if err == nil && memberEpoch != g.current(memberID).MemberEpoch {
		return kerr.StaleMemberEpoch
	}
	return err
}

// Tombstones implements common.Group.
func (g *Group) Tombstones() []common.Record { return g.TombstonesWith(metadataType, topologyType) }
