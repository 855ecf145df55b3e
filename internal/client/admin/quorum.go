package admin

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// Quorum describes the controller quorum. LeaderID is -1 if there is no active controller.
type Quorum struct {
	LeaderID      int32           `json:"leaderId"`
	LeaderEpoch   int32           `json:"leaderEpoch"`
	HighWatermark int64           `json:"highWatermark"`
	Replicas      []QuorumReplica `json:"replicas"`
}

// QuorumReplica describes a voter or an observer of the metadata log. Pointer fields are nil if the value is unknown.
type QuorumReplica struct {
	NodeID       int32      `json:"nodeId"`
	DirectoryID  *string    `json:"directoryId"`
	Voter        bool       `json:"voter"`
	LogEndOffset *int64     `json:"logEndOffset"`
	Lag          *int64     `json:"lag"`
	LastFetch    *string    `json:"lastFetch"`
	LastCaughtUp *string    `json:"lastCaughtUp"`
	Endpoints    []Endpoint `json:"endpoints"`

	directoryID [16]byte
	// lastFetch and lastCaughtUp are Unix milliseconds of the leader's clock, or -1.
	lastFetch, lastCaughtUp int64
}

// Endpoint is the address of a controller's listener.
type Endpoint struct {
	Listener string `json:"listener"`
	Host     string `json:"host"`
	Port     uint16 `json:"port"`
}

// String returns the endpoint's host:port.
func (e Endpoint) String() string { return kafka.HostPort(e.Host, e.Port) }

// Address returns the host:port of the replica's first endpoint, or "" if it has none.
func (r *QuorumReplica) Address() string {
	if len(r.Endpoints) == 0 {
		return ""
	}
	return r.Endpoints[0].String()
}

// voterTimeout is the time without a fetch after which UnresponsiveVoters reports a voter.
const voterTimeout = 10 * time.Second

// leaderTime returns the current time of the leader's clock in Unix milliseconds, so the local clock does not matter.
func (q *Quorum) leaderTime() int64 {
	if leader := q.Replica(q.LeaderID); leader != nil {
		return leader.lastFetch
	}
	return 0
}

// maxMetadataDelay is how long a broker may be behind the metadata log before the health check reports it.
const maxMetadataDelay = 5 * time.Second

// hasCurrentMetadata reports whether a node has fetched the whole metadata log, or had done so a moment ago.
func (q *Quorum) hasCurrentMetadata(node int32) bool {
	oldest := q.leaderTime() - maxMetadataDelay.Milliseconds()
	return slices.ContainsFunc(q.Replicas, func(r QuorumReplica) bool {
		return r.NodeID == node && (r.Lag != nil && *r.Lag == 0 || r.lastCaughtUp >= oldest)
	})
}

// UnresponsiveVoters returns the voters that have not fetched from the leader for ten seconds.
func (q *Quorum) UnresponsiveVoters() []int32 {
	now := q.leaderTime()
	nodes := []int32{}
	for _, r := range q.Replicas {
		if r.Voter && now-r.lastFetch > voterTimeout.Milliseconds() {
			nodes = append(nodes, r.NodeID)
		}
	}
	return nodes
}

// Replica returns the replica on the given node, or nil if there is none.
func (q *Quorum) Replica(node int32) *QuorumReplica {
	if i := slices.IndexFunc(q.Replicas, func(r QuorumReplica) bool { return r.NodeID == node }); i >= 0 {
		return &q.Replicas[i]
	}
	return nil
}

// Voters returns the node IDs of the voters.
func (q *Quorum) Voters() []int32 {
	var nodes []int32
	for _, r := range q.Replicas {
		if r.Voter {
			nodes = append(nodes, r.NodeID)
		}
	}
	return nodes
}

// ErrNoController indicates that the cluster has no active controller, usually because a majority of the controllers is
// down.
var ErrNoController = errors.New("there is no active controller")

const (
	noControllerHint = "a majority of the controllers must run and reach each other; /readyz and the log of a node " +
		"show which are missing.\n" + "Until then no leader is replaced, and brokers report their last known state"
	// electionTime is how long readQuorum waits for a leader election before it reports ErrNoController.
	electionTime = 3 * time.Second
)

// DescribeQuorum describes the controller quorum, and waits for an election in progress. It fails with
// ErrNoController if no leader is elected, and with kerr.UnsupportedVersion for a cluster without KRaft.
func (cl *Client) DescribeQuorum(ctx context.Context) (_ *Quorum, err error) {
	defer convertError(&err)
	return cl.readQuorum(ctx)
}

// WatchController starts a background check that warns the user if the cluster has no active controller. Without the
// warning, an operation would appear to hang, because brokers hold its request for a minute. The check runs after three
// seconds. Calling stop cancels it and waits for it to end.
func (cl *Client) WatchController(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if pause.For(ctx, electionTime) != nil {
			return
		}
		if _, err := cl.readQuorum(ctx); errors.Is(err, ErrNoController) && ctx.Err() == nil {
			cl.warnf("still waiting, and %v: %s", err, noControllerHint)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// readQuorum describes the quorum, and waits for an election in progress. It returns ErrNoController if no leader is
// elected, and kerr.UnsupportedVersion for a cluster without KRaft.
func (cl *Client) readQuorum(ctx context.Context) (*Quorum, error) {
	// Set a timeout. Without an active controller, a broker takes a minute to respond to DescribeQuorum.
	requestCtx, cancel := context.WithTimeout(ctx, voterTimeout)
	defer cancel()
	for began := time.Now(); ; {
		q, err := cl.requestQuorum(requestCtx)
		leaderless := err == nil && q.LeaderID < 0 || errors.Is(err, context.DeadlineExceeded) ||
			errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.NotController) ||
			errors.Is(err, kerr.RequestTimedOut)
		if !leaderless {
			return q, err
		}
		if time.Since(began) > electionTime {
			return nil, withHint(ErrNoController, noControllerHint)
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}

func (cl *Client) requestQuorum(ctx context.Context) (*Quorum, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	topic := kmsg.NewDescribeQuorumRequestTopic()
	partition := kmsg.NewDescribeQuorumRequestTopicPartition()
	topic.Topic = kafka.ClusterMetadataTopic
	topic.Partitions = append(topic.Partitions, partition)
	req.Topics = append(req.Topics, topic)
	resp, err := requestAnyBroker(ctx, cl.kgo, req, (*kmsg.DescribeQuorumRequest).RequestWith)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, client.ExplainError(err, orEmpty(resp.ErrorMessage))
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errors.New("the cluster did not describe its quorum")
	}
	p := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return nil, client.ExplainError(err, orEmpty(p.ErrorMessage))
	}
	q := &Quorum{
		LeaderID:      p.LeaderID,
		LeaderEpoch:   p.LeaderEpoch,
		HighWatermark: p.HighWatermark,
		Replicas:      []QuorumReplica{},
	}
	end := int64(0)
	for _, r := range slices.Concat(p.CurrentVoters, p.Observers) {
		if r.ReplicaID == p.LeaderID {
			end = r.LogEndOffset
		}
	}
	add := func(replicas []kmsg.DescribeQuorumResponseTopicPartitionReplicaState, voter bool) {
		for _, r := range replicas {
			replica := QuorumReplica{
				NodeID:       r.ReplicaID,
				DirectoryID:  textOrNil(uuid(r.ReplicaDirectoryID)),
				Voter:        voter,
				LogEndOffset: knownOrNil(r.LogEndOffset),
				LastFetch:    textOrNil(human.Timestamp(r.LastFetchTimestamp)),
				LastCaughtUp: textOrNil(human.Timestamp(r.LastCaughtUpTimestamp)),
				Endpoints:    []Endpoint{},
				directoryID:  r.ReplicaDirectoryID,
				lastFetch:    r.LastFetchTimestamp,
				lastCaughtUp: r.LastCaughtUpTimestamp,
			}
			if r.LogEndOffset >= 0 {
				lag := max(0, end-r.LogEndOffset)
				replica.Lag = &lag
			}
			for _, n := range resp.Nodes {
				if n.NodeID != r.ReplicaID {
					continue
				}
				for _, l := range n.Listeners {
					replica.Endpoints = append(replica.Endpoints, Endpoint{l.Name, l.Host, l.Port})
				}
			}
			q.Replicas = append(q.Replicas, replica)
		}
	}
	add(p.CurrentVoters, true)
	add(p.Observers, false)
	return q, nil
}
