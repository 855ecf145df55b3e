package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// ClusterStatus combines the health, quorum and nodes of a cluster. Quorum is nil if the cluster does not report it.
type ClusterStatus struct {
	ClusterID string               `json:"clusterId"`
	Health    *ClusterHealth       `json:"health"`
	Quorum    *Quorum              `json:"quorum"`
	Nodes     []Node               `json:"nodes"`
	Unhealthy []UnhealthyPartition `json:"unhealthyPartitions"`
}

// ClusterStatus checks the health of the cluster. An unhealthy cluster is not an error; see ClusterHealth.Err.
func (cl *Client) ClusterStatus(ctx context.Context) (_ *ClusterStatus, err error) {
	defer convertError(&err)
	o, err := cl.readOverview(ctx)
	if err != nil {
		return nil, err
	}
	status := cl.readStatus(ctx, o)
	return &status, nil
}

func (cl *Client) readStatus(ctx context.Context, o *overview) ClusterStatus {
	h := cl.readHealth(ctx, o, func() diskStatus {
		d := cl.readDisks(ctx, o)
		d.hasHiddenTopics = cl.hasHiddenTopics(ctx, o, d)
		return d
	})
	return ClusterStatus{
		ClusterID: o.ClusterID,
		Health:    h,
		Quorum:    o.Quorum,
		Nodes:     o.Nodes,
		Unhealthy: nonNil(h.unhealthy),
	}
}

// ClusterHealth is the result of a health check. Partitions are named as TOPIC-PARTITION.
type ClusterHealth struct {
	// Verdict is disproven if the check has found a fault. Otherwise it is unknown if Unchecked is not empty or
	// Restricted is true. Healthy is true if it is proven.
	Verdict    verdict.Verdict `json:"verdict"`
	Healthy    bool            `json:"healthy"`
	Controller *int32          `json:"activeController"`
	// Brokers lists the brokers that serve clients, and Fenced lists the fenced brokers.
	Brokers []int32 `json:"brokers"`
	Fenced  []int32 `json:"fencedBrokers"`
	// Unreachable lists the brokers that are not fenced but do not respond. Stale lists those whose metadata is out of
	// date. The other fields may come from such a broker, and are then out of date too.
	Unreachable []int32 `json:"unreachableBrokers"`
	Stale       []int32 `json:"staleBrokers"`
	// UnresponsiveVoters lists the controllers that have not recently fetched from the active controller.
	UnresponsiveVoters []int32 `json:"unresponsiveVoters"`
	// Demoted lists the demoted nodes. Symptoms describes the faults that nodes see and that have led to no demotion.
	Demoted  []operations.Demotion `json:"demotedNodes"`
	Symptoms []string              `json:"symptoms"`
	// Offline lists the partitions that have no leader, or whose leader's log is offline or being recovered.
	Offline         []string `json:"offline"`
	UnderReplicated []string `json:"underReplicated"`
	// UnderMinISR lists the under-replicated partitions that reject writes with acks=all.
	UnderMinISR []string `json:"underMinIsr"`
	// FullLogDirs lists the log directories that reject writes because the disk is full.
	FullLogDirs []FullLogDir `json:"fullLogDirs"`
	// Unchecked describes each part of the check that has failed, and why.
	Unchecked []string `json:"unchecked"`
	// Restricted is true if the check has left out the quorum, the disks or topics that the user may not describe.
	Restricted bool `json:"restricted"`

	leaderless bool // leaderless indicates that the controller quorum has no leader.
	unhealthy  []UnhealthyPartition
	moves      map[replicaKey]pendingMove
}

// UnhealthyPartition describes a partition that is offline or under-replicated.
type UnhealthyPartition struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"`
	Replicas  []int32 `json:"replicas"`
	ISR       []int32 `json:"isr"`
	State     string  `json:"state"`
	// WaitingFor lists the offline replicas that the controller waits for before it elects a leader, because they may
	// hold the only copy of acknowledged records. It is set only for a partition without a leader.
	WaitingFor []int32 `json:"waitingFor,omitempty"`

	// isRecovering is true if the broker of the leader is running, and the metadata lists its replica as offline.
	isRecovering bool
}

// Values of UnhealthyPartition.State, from most to least severe.
const (
	StateOffline         = "offline"
	StateUnderMinISR     = "under min ISR"
	StateUnderReplicated = "under-replicated"
)

// FullLogDir identifies a log directory whose disk is full.
type FullLogDir struct {
	Broker int32  `json:"broker"`
	Dir    string `json:"dir"`
}

// Err returns an error with a hint that lists the Problems, or nil if there are none. The health can still be unknown
// because of Restricted, which does not change if the check is repeated.
func (h *ClusterHealth) Err() error {
	if len(h.Problems()) == 0 {
		return nil
	}
	if !h.HasFault() {
		return withHint(errors.New("the health of the cluster is unknown: "+strings.Join(h.Unchecked, ", ")),
			"try again; if the error persists, check the load and the logs of the nodes")
	}
	hint := "start the nodes that are down, and check the logs of the others; " +
		"'moldau topics list --unhealthy' lists the affected topics"
	if h.leaderless {
		hint = noControllerHint
	} else if awaited := h.awaitedBrokers(); len(awaited) > 0 {
		hint = fmt.Sprintf(awaitedHint, joinIDs(awaited))
	} else if slices.ContainsFunc(h.unhealthy, func(p UnhealthyPartition) bool { return p.isRecovering }) {
		hint = "a new leader is still recovering its partition; if it waits for records from the object store, " +
			"'moldau store status' shows why"
	} else if len(h.FullLogDirs) > 0 {
		hint = "a broker with a full disk still serves reads, and accepts writes again as soon as there is space: " +
			"delete topics or records,\n" + "lower retention.ms or retention.bytes, or enlarge the disk"
	} else if len(h.Demoted) > 0 {
		hint = fmt.Sprintf(demotedHint, h.Demoted[0].NodeID)
	} else if len(h.Symptoms) > 0 {
		hint = "reduce the load, or repair the network or the disks; if one node is at fault, " +
			"run 'moldau cluster demote NODE';\nsee docs/operations/sick-brokers.md"
	} else if len(h.Stale) > 0 {
		hint = fmt.Sprintf("check the log of broker %s and its connection to the controllers", joinIDs(h.Stale))
	}
	return withHint(errors.New("the cluster is unhealthy: "+strings.Join(h.Problems(), ", ")), "%s", hint)
}

const demotedHint = "repair the node; an automatic demotion then ends after a waiting time, and\n" +
	"'moldau cluster demote --cancel %d' ends any demotion at once; see docs/operations/sick-brokers.md"

const awaitedHint = "partitions are waiting for broker %s, which may have the only copy of some records;\n" +
	"if it is up, its log shows why it cannot use them, for example because a disk is missing or was replaced;\n" +
	"bring it or its disk back, or accept the loss of these records with 'moldau partitions elect --unclean'"

// Problems returns a short description of each problem that the health check found, such as "2 partitions offline".
func (h *ClusterHealth) Problems() []string { return append(h.faults(), h.Unchecked...) }

// HasFault reports whether the check has found something wrong with the cluster, apart from Unchecked.
func (h *ClusterHealth) HasFault() bool { return len(h.faults()) > 0 }

func (h *ClusterHealth) faults() []string {
	var wrong []string
	if h.leaderless {
		wrong = append(wrong, ErrNoController.Error())
	}
	if len(h.Fenced) > 0 {
		wrong = append(wrong, human.Count(len(h.Fenced), "broker")+" fenced")
	}
	if len(h.Unreachable) > 0 {
		wrong = append(wrong, human.Count(len(h.Unreachable), "broker")+" unreachable")
	}
	if len(h.Stale) > 0 {
		wrong = append(wrong, human.Count(len(h.Stale), "broker")+" with stale metadata")
	}
	if len(h.UnresponsiveVoters) > 0 {
		wrong = append(wrong, human.Count(len(h.UnresponsiveVoters), "controller")+" silent")
	}
	for _, d := range h.Demoted {
		wrong = append(wrong, fmt.Sprintf("node %d is demoted (%s)", d.NodeID, d.Detail))
	}
	if len(h.Symptoms) > 0 {
		wrong = append(wrong, fmt.Sprintf("%s (%s)", human.Count(len(h.Symptoms), "symptom"), h.Symptoms[0]))
	}
	if len(h.Offline) > 0 {
		wrong = append(wrong, human.Count(len(h.Offline), "partition")+" offline")
	}
	if len(h.UnderReplicated) > 0 {
		under := human.Count(len(h.UnderReplicated), "partition") + " under-replicated"
		if len(h.UnderMinISR) > 0 {
			under += fmt.Sprintf(" (%d under min ISR)", len(h.UnderMinISR))
		}
		wrong = append(wrong, under)
	}
	for _, d := range h.FullLogDirs {
		wrong = append(wrong, fmt.Sprintf("the disk of %s on broker %d is full", d.Dir, d.Broker))
	}
	return wrong
}

const minISR = "min.insync.replicas"

// readHealth evaluates the health of a cluster. In addition to the metadata in o, it reads min.insync.replicas of the
// under-replicated topics, and calls disks for the state of the log directories.
func (cl *Client) readHealth(ctx context.Context, o *overview, disks func() diskStatus) *ClusterHealth {
	o.MinISR = map[string]int{}
	var unhealthy []ConfigResource
	for _, d := range o.Topics {
		if healthOf(d).UnderReplicated > 0 {
			unhealthy = append(unhealthy, ConfigResource{kmsg.ConfigResourceTypeTopic, d.Topic})
		}
	}
	if len(unhealthy) > 0 {
		o.Moves = cl.readPendingMoves(ctx, o.Quorum)
		// Ignore errors. If the user may not read min.insync.replicas, no partition is reported as under min ISR.
		configs, _, _ := cl.describeConfigs(ctx, []string{minISR}, unhealthy...)
		for topic, entries := range configs {
			for _, e := range entries {
				if n, err := strconv.Atoi(orEmpty(e.Value)); err == nil && e.Key == minISR {
					o.MinISR[topic.Name] = n
				}
			}
		}
	}
	cl.readDemotions(ctx, o)
	h := o.evaluateHealth(disks(), cl.opts.Now())
	cl.readAwaitedReplicas(ctx, h)
	return h
}

// readDemotions sets o.Demotions, o.DemotionsErr and Node.Demoted, if the active controller can demote nodes.
func (cl *Client) readDemotions(ctx context.Context, o *overview) {
	if o.Quorum == nil || o.Quorum.LeaderID < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, electionTime)
	defer cancel()
	o.Demotions, o.DemotionsErr = cl.Demotions(ctx)
	if errors.Is(o.DemotionsErr, rpc.ErrUnsupported) {
		o.DemotionsErr = nil
	}
	if o.DemotionsErr != nil {
		return
	}
	for i := range o.Nodes {
		isNode := func(d operations.Demotion) bool { return d.NodeID == o.Nodes[i].NodeID }
		o.Nodes[i].Demoted = new(slices.ContainsFunc(o.Demotions.Demotions, isNode))
	}
}

// pendingMove describes a reassignment in progress.
type pendingMove struct {
	adding []int32
	// byBalancer is true if the new replicas do not raise the effective min.insync.replicas.
	byBalancer bool
}

// readPendingMoves returns the reassignments in progress. It returns nil if there is no active controller to ask.
func (cl *Client) readPendingMoves(ctx context.Context, quorum *Quorum) map[replicaKey]pendingMove {
	if quorum == nil || quorum.LeaderID < 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, electionTime)
	defer cancel()
	// Ignore errors. The new replicas then count as out of sync.
	all, _ := cl.readReassignments(ctx)
	if len(all) == 0 {
		return nil
	}
	moves := map[replicaKey]pendingMove{}
	for _, r := range all {
		moves[replicaKey{topic: r.Topic, partition: r.Partition}] = pendingMove{adding: r.Adding}
	}
	if status, err := cl.BalancerStatus(ctx); err == nil {
		for _, m := range status.Moves {
			key := replicaKey{topic: m.Topic, partition: m.Partition}
			moves[key] = pendingMove{adding: moves[key].adding, byBalancer: true}
		}
	}
	return moves
}

// replicationState returns StateUnderMinISR, StateUnderReplicated or "" for a partition that has a leader. As in
// Kafka's metrics, a replica that a move is still copying does not make its partition under-replicated.
func (o *overview) replicationState(topic string, p kadm.PartitionDetail) string {
	move := o.Moves[replicaKey{topic: topic, partition: p.Partition}]
	required := len(p.Replicas)
	if move.byBalancer {
		required -= len(move.adding)
	}
	isMissing := func(id int32) bool { return !slices.Contains(p.ISR, id) && !slices.Contains(move.adding, id) }
	switch {
	case len(p.ISR) < min(o.MinISR[topic], required): // The brokers also cap the setting at the number of replicas.
		return StateUnderMinISR
	case slices.ContainsFunc(p.Replicas, isMissing):
		return StateUnderReplicated
	default:
		return ""
	}
}

func (o *overview) evaluateHealth(d diskStatus, now time.Time) *ClusterHealth {
	h := &ClusterHealth{
		Brokers:            []int32{},
		Fenced:             []int32{},
		Unreachable:        []int32{},
		Stale:              []int32{},
		Unchecked:          []string{},
		UnresponsiveVoters: []int32{},
		Offline:            []string{},
		UnderReplicated:    []string{},
		UnderMinISR:        []string{},
		FullLogDirs:        nonNil(d.full),
		Demoted:            nonNil(o.Demotions.Demotions),
		Symptoms:           nonNil(o.Demotions.Symptoms),
		moves:              o.Moves,
	}
	o.evaluateNodes(h)
	o.evaluateGaps(h, d)
	for _, t := range o.Topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			state := o.replicationState(t.Topic, p)
			if isOffline(p) || d.offline[replicaKey{t.Topic, p.Partition, p.Leader}] {
				state = StateOffline
			}
			if state == "" {
				continue
			}
			name := fmt.Sprintf("%s-%d", t.Topic, p.Partition)
			if state == StateOffline {
				h.Offline = append(h.Offline, name)
			} else {
				h.UnderReplicated = append(h.UnderReplicated, name)
			}
			if state == StateUnderMinISR {
				h.UnderMinISR = append(h.UnderMinISR, name)
			}
			h.unhealthy = append(h.unhealthy, UnhealthyPartition{
				Topic: t.Topic, Partition: p.Partition, Leader: p.Leader, State: state,
				Replicas: nonNil(p.Replicas), ISR: nonNil(p.ISR),
				isRecovering: isOffline(p) && slices.Contains(h.Brokers, p.Leader),
			})
		}
	}
	switch {
	case h.HasFault():
		h.Verdict = verdict.Disprove(now, "%s", strings.Join(h.faults(), ", "))
	case len(h.Unchecked) > 0:
		h.Verdict = verdict.Unknownf("%s", strings.Join(h.Unchecked, ", "))
	case h.Restricted:
		h.Verdict = verdict.Unknownf("a complete check needs Describe on the cluster and on all topics")
	default:
		h.Verdict, h.Healthy = verdict.Prove(now), true
	}
	return h
}

// evaluateNodes sets the fields of h that describe the brokers and the controllers.
func (o *overview) evaluateNodes(h *ClusterHealth) {
	// A cluster that does not report its quorum, such as one that uses ZooKeeper, is assumed to have a controller.
	h.leaderless = o.Quorum != nil && o.Quorum.LeaderID < 0
	if o.Quorum != nil && !h.leaderless {
		h.Controller, h.UnresponsiveVoters = &o.Quorum.LeaderID, o.Quorum.UnresponsiveVoters()
	}
	for _, n := range o.Nodes {
		switch {
		case !n.Broker:
			continue
		case n.Fenced:
			h.Fenced = append(h.Fenced, n.NodeID)
			continue
		case n.Unreachable:
			h.Unreachable = append(h.Unreachable, n.NodeID)
		case h.Controller != nil && !o.Quorum.hasCurrentMetadata(n.NodeID):
			// Only the quorum comes from the active controller. A broker that is cut off from it never learns that it
			// is fenced, and goes on describing a healthy cluster.
			h.Stale = append(h.Stale, n.NodeID)
		}
		h.Brokers = append(h.Brokers, n.NodeID)
	}
}

// evaluateGaps sets the fields of h that tell what the check could not read.
func (o *overview) evaluateGaps(h *ClusterHealth, d diskStatus) {
	add := func(key kmsg.Key, what string, err error) {
		switch err := toError(err); {
		case err == nil, o.Unsupported[key]:
		case errors.Is(err, ErrUnauthorized):
			h.Restricted = true
		default:
			h.Unchecked = append(h.Unchecked, fmt.Sprintf("%s could not be read (%v)", what, err))
		}
	}
	h.Restricted = d.hasHiddenTopics
	add(kmsg.DescribeCluster, "the fenced brokers", o.FencedErr)
	add(kmsg.DescribeQuorum, "the quorum", o.QuorumErr)
	add(kmsg.ListPartitionReassignments, "the demoted nodes", o.DemotionsErr)
	if failed := sorts.SortedKeys(d.errs); len(failed) > 0 {
		what := fmt.Sprint("the disks of broker ", failed[0])
		if len(failed) > 1 {
			what += " and " + human.Count(len(failed)-1, "other broker")
		}
		add(kmsg.DescribeLogDirs, what, d.errs[failed[0]])
	}
}

// readAwaitedReplicas sets WaitingFor of each leaderless partition to the offline replicas that must restart before the
// controller can elect a leader. Clusters older than Kafka 3.8 do not report these replicas.
func (cl *Client) readAwaitedReplicas(ctx context.Context, h *ClusterHealth) {
	var topics []kmsg.DescribeTopicPartitionsRequestTopic
	leaderless := map[replicaKey]*UnhealthyPartition{}
	for i := range h.unhealthy {
		if p := &h.unhealthy[i]; p.Leader < 0 {
			leaderless[replicaKey{topic: p.Topic, partition: p.Partition}] = p
			if n := len(topics); n == 0 || topics[n-1].Topic != p.Topic {
				topics = append(topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: p.Topic})
			}
		}
	}
	// The request for each page repeats all its topics, so a single request for all of them would take quadratic time.
	const topicsPerRequest = 500
	for chunk := range slices.Chunk(topics, topicsPerRequest) {
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		req.Topics = chunk
		for {
			resp, err := requestAnyBroker(ctx, cl.kgo, req, (*kmsg.DescribeTopicPartitionsRequest).RequestWith)
			if err != nil {
				return
			}
			for _, t := range resp.Topics {
				for _, described := range t.Partitions {
					if p := leaderless[replicaKey{topic: orEmpty(t.Topic), partition: described.Partition}]; p != nil {
						p.WaitingFor = h.awaitedReplicas(&described)
					}
				}
			}
			next := resp.NextCursor
			if next == nil {
				break
			}
			req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: next.Topic, Partition: next.Partition}
		}
	}
}

// awaitedReplicas returns the offline replicas of p that must come back online before the controller can elect a
// leader. It considers only replicas on registered brokers that are in the ELR or the last known ELR (KIP-966). If any
// of these replicas are on fenced brokers, it returns only those. Otherwise it returns the ones on running brokers.
func (h *ClusterHealth) awaitedReplicas(p *kmsg.DescribeTopicPartitionsResponseTopicPartition) []int32 {
	candidates := slices.Concat(p.EligibleLeaderReplicas, p.LastKnownELR)
	among := func(brokers []int32) []int32 {
		return slices.DeleteFunc(slices.Clone(p.OfflineReplicas), func(id int32) bool {
			return !slices.Contains(candidates, id) || !slices.Contains(brokers, id)
		})
	}
	if fenced := among(h.Fenced); len(fenced) > 0 {
		return fenced
	}
	return among(h.Brokers)
}

// awaitedBrokers returns the brokers whose replicas must come back online before the leaderless partitions can elect a
// leader.
func (h *ClusterHealth) awaitedBrokers() (brokers []int32) {
	for _, p := range h.unhealthy {
		brokers = append(brokers, p.WaitingFor...)
	}
	sorts.Sort(brokers)
	return slices.Compact(brokers)
}

// replicaKey identifies the replica of a partition on a broker. Maps that are keyed by partition leave broker at zero.
type replicaKey struct {
	topic             string
	partition, broker int32
}
