package admin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func newQuorum(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quorum",
		Short: "Show the controllers' quorum, add and remove controllers",
		Long:  "Show the controller quorum (KRaft), which stores the metadata, and change its voters.",
		Example: `  moldau quorum describe
  moldau quorum add 4
  moldau quorum remove 1`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newQuorumDescribe(), t.newQuorumAdd(), t.newQuorumRemove())
	return cmd
}

func (t *commandGroup) newQuorumDescribe() *cobra.Command {
	return &cobra.Command{
		Use:     "describe",
		Aliases: []string{"desc", "show", "status"},
		Short:   "Show the leader, the voters and the lag of each node",
		Long: `Show the quorum of the controllers: the leader with its epoch, the high watermark of
the metadata log, and how far every voter and observer is behind.

An observer is a node that follows the metadata and does not vote: a broker, or a
controller that was not added yet.`,
		Example: `  moldau quorum describe
  moldau quorum describe -o json | jq '.replicas[] | select(.lag > 0)'`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(quorumDescribe),
	}
}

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
	lastFetch   int64
}

// Endpoint is the address of a controller's listener.
type Endpoint struct {
	Listener string `json:"listener"`
	Host     string `json:"host"`
	Port     uint16 `json:"port"`
}

func (e Endpoint) String() string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

// Address returns the host:port of the replica's first endpoint, or "" if it has none.
func (r *QuorumReplica) Address() string {
	if len(r.Endpoints) == 0 {
		return ""
	}
	return r.Endpoints[0].String()
}

// voterTimeout is the time without a fetch after which a voter counts as silent.
const voterTimeout = 10 * time.Second

// SilentVoters returns the voters that have not fetched from the leader for ten seconds. The leader's own last fetch
// time serves as the current time, so the local clock does not matter.
func (q *Quorum) SilentVoters() []int32 {
	now := int64(0)
	for _, r := range q.Replicas {
		if r.NodeID == q.LeaderID {
			now = r.lastFetch
		}
	}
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
	noControllerHint = "a majority of the controllers must run and reach each other; /readyz and the log of a node show which are missing.\n" + "Until then no leader is replaced, and brokers report their last known state"
	// electionTime is how long readQuorum waits for a leader election before it reports ErrNoController.
	electionTime = 3 * time.Second
)

// readQuorum describes the quorum, and waits for an election in progress. It returns ErrNoController if no leader is
// elected, and kerr.UnsupportedVersion for a cluster without KRaft.
func (s *session) readQuorum(ctx context.Context) (*Quorum, error) {
	requestCtx, cancel := context.WithTimeout(ctx, voterTimeout) // Without a controller, a broker would hold the request for a minute.
	defer cancel()
	for began := time.Now(); ; {
		q, err := s.requestQuorum(requestCtx)
		leaderless := err == nil && q.LeaderID < 0 || errors.Is(err, context.DeadlineExceeded) ||
			errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.NotController) || errors.Is(err, kerr.RequestTimedOut)
		if !leaderless {
			return q, err
		}
		if time.Since(began) > electionTime {
			return nil, cmdline.WithHint(ErrNoController, noControllerHint)
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}

// WatchController checks in the background whether the cluster has an active controller, and reports a warning if not.
// The check starts after three seconds, so it affects only slow operations. It is useful because brokers silently hold
// a request for a minute while they wait for a controller. stop ends the check and waits for it.
func (s *session) WatchController(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if pause.For(ctx, electionTime) != nil {
			return
		}
		if _, err := s.readQuorum(ctx); errors.Is(err, ErrNoController) && ctx.Err() == nil {
			s.env.Notef("still waiting, and %v: %s", err, noControllerHint)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (s *session) requestQuorum(ctx context.Context) (*Quorum, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	topic, partition := kmsg.NewDescribeQuorumRequestTopic(), kmsg.NewDescribeQuorumRequestTopicPartition()
	topic.Topic = kafka.ClusterMetadataTopic
	topic.Partitions = append(topic.Partitions, partition)
	req.Topics = append(req.Topics, topic)
	resp, err := requestAnyBroker(ctx, s.client, req, (*kmsg.DescribeQuorumRequest).RequestWith)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, cmdline.KafkaError(err, orEmpty(resp.ErrorMessage))
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errors.New("the cluster did not describe its quorum")
	}
	p := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return nil, cmdline.KafkaError(err, orEmpty(p.ErrorMessage))
	}
	q := &Quorum{LeaderID: p.LeaderID, LeaderEpoch: p.LeaderEpoch, HighWatermark: p.HighWatermark, Replicas: []QuorumReplica{}}
	end := int64(0)
	for _, r := range slices.Concat(p.CurrentVoters, p.Observers) {
		if r.ReplicaID == p.LeaderID {
			end = r.LogEndOffset
		}
	}
	add := func(replicas []kmsg.DescribeQuorumResponseTopicPartitionReplicaState, voter bool) {
		for _, r := range replicas {
			replica := QuorumReplica{
				NodeID: r.ReplicaID, DirectoryID: textOrNil(uuid(r.ReplicaDirectoryID)), Voter: voter, LogEndOffset: knownOrNil(r.LogEndOffset),
				LastFetch: textOrNil(human.Timestamp(r.LastFetchTimestamp)), LastCaughtUp: textOrNil(human.Timestamp(r.LastCaughtUpTimestamp)),
				Endpoints: []Endpoint{}, directoryID: r.ReplicaDirectoryID, lastFetch: r.LastFetchTimestamp,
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

func quorumDescribe(ctx context.Context, s *session, _ []string) error {
	q, err := s.readQuorum(ctx)
	if err != nil {
		return err
	}
	return s.out.Write(q, func() error {
		facts := cmdline.NewFacts(s.env)
		facts.Add("Leader", q.LeaderID)
		facts.Add("Leader epoch", q.LeaderEpoch)
		facts.Add("High watermark", q.HighWatermark)
		facts.Add("Voters", joinIDs(q.Voters()))
		if silent := q.SilentVoters(); len(silent) > 0 {
			facts.Add("Silent voters", s.env.Bad(joinIDs(silent)))
		}
		if err := facts.Write(); err != nil {
			return err
		}
		table := cmdline.NewTable(s.env, ">NODE", "ROLE", "ADDRESS", ">LOG-END", ">LAG", "LAST-FETCH", "LAST-CAUGHT-UP", "DIRECTORY")
		for _, r := range q.Replicas {
			role := "observer"
			switch {
			case r.NodeID == q.LeaderID:
				role = s.env.Good("leader")
			case r.Voter:
				role = "voter"
			}
			table.Row(r.NodeID, role, r.Address(), number(r.LogEndOffset), number(r.Lag), orEmpty(r.LastFetch), orEmpty(r.LastCaughtUp), orEmpty(r.DirectoryID))
		}
		return s.section(table)
	})
}

// parseNodeID parses a command argument as a node.id.
func parseNodeID(arg string) (int32, error) {
	id, err := strconv.ParseInt(arg, 10, 32)
	if err != nil || id < 0 {
		return 0, cmdline.WithHint(cmdline.Usagef("%q is not the node.id of a controller", arg), "'moldau quorum describe' lists them")
	}
	return int32(id), nil
}

func (t *commandGroup) newQuorumAdd() *cobra.Command {
	var add quorumAdd
	cmd := &cobra.Command{
		Use:   "add NODE",
		Short: "Make a controller a voter",
		Long:  "Make a controller a voter. The controller must be running and following the quorum:\nformat it with 'moldau format --no-initial-controllers' and start it.\n\nThe command gets the controller's address from the active controller, through the\ncontroller listener. If that listener is not reachable from here, use --endpoint.",
		Example: `  moldau quorum add 4
  moldau quorum add 4 --endpoint CONTROLLER://four:9093`,
		Args: cmdline.Args(1, 1),
		RunE: t.run(add.run),
	}
	cmd.Flags().StringSliceVar(&add.endpoints, "endpoint", nil, "where other controllers reach it, as `LISTENER://host:port`")
	return cmd
}

type quorumAdd struct{ endpoints []string }

// VoterChange is the outcome of adding or removing a voter. Voters lists the voters after the change.
type VoterChange struct {
	NodeID      int32   `json:"nodeId"`
	DirectoryID string  `json:"directoryId"`
	Status      string  `json:"status"`
	Voters      []int32 `json:"voters"`
}

func (a *quorumAdd) run(ctx context.Context, s *session, args []string) error {
	node, err := parseNodeID(args[0])
	if err != nil {
		return err
	}
	q, err := s.readQuorum(ctx)
	if err != nil {
		return err
	}
	r := q.Replica(node)
	switch {
	case r == nil:
		return cmdline.WithHint(fmt.Errorf("controller %d does not follow the quorum", node),
			"format it with 'moldau format --no-initial-controllers', with controller.quorum.bootstrap.servers naming the others, and start it")
	case r.Voter:
		return cmdline.WithHint(fmt.Errorf("controller %d is a voter already", node),
			"if its disk was replaced, the vote still belongs to the old disk: run 'moldau quorum remove %d' first", node)
	}
	endpoints, err := a.read()
	if err == nil && len(endpoints) == 0 {
		endpoints, err = s.controllerEndpoints(ctx, q, node)
	}
	if err != nil {
		return err
	}
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = node, r.directoryID
	for _, e := range endpoints {
		req.Listeners = append(req.Listeners, kmsg.AddRaftVoterRequestListener{Name: e.Listener, Host: e.Host, Port: e.Port})
	}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return cmdline.KafkaError(fmt.Errorf("add controller %d: %w", node, err), orEmpty(resp.ErrorMessage))
	}
	return s.writeVoter(ctx, r, "added")
}

func (a *quorumAdd) read() ([]Endpoint, error) {
	var endpoints []Endpoint
	for _, text := range a.endpoints {
		listener, address, ok := strings.Cut(text, "://")
		host, port, found := config.ParseHostPort(address)
		if !ok || !found || listener == "" || host == "" {
			return nil, cmdline.Usagef("--endpoint %s: want LISTENER://host:port, such as CONTROLLER://four:9093", text)
		}
		endpoints = append(endpoints, Endpoint{listener, host, uint16(port)})
	}
	return endpoints, nil
}

// controllerEndpoints requests the registered endpoint of a controller from the active controller. Brokers do not
// report the endpoints of controllers.
func (s *session) controllerEndpoints(ctx context.Context, q *Quorum, node int32) ([]Endpoint, error) {
	hint := func(err error) error {
		return cmdline.WithHint(err, "give its address with --endpoint CONTROLLER://host:port, as in its listeners setting")
	}
	leader := q.Replica(q.LeaderID)
	if leader == nil || len(leader.Endpoints) == 0 {
		return nil, hint(fmt.Errorf("the cluster does not report the address of controller %d", node))
	}
	client, err := s.conn.Direct(leader.Address())
	if err != nil {
		return nil, err
	}
	defer client.Close()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = 2 // Type 2 requests the controllers instead of the brokers.
	raw, err := client.SeedBrokers()[0].Request(ctx, req)
	if err != nil {
		return nil, hint(fmt.Errorf("query the active controller at %s for the address of controller %d: %w", leader.Address(), node, err))
	}
	resp := raw.(*kmsg.DescribeClusterResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, hint(cmdline.KafkaError(err, orEmpty(resp.ErrorMessage)))
	}
	for _, c := range resp.Brokers {
		if c.NodeID == node {
			return []Endpoint{{leader.Endpoints[0].Listener, c.Host, uint16(c.Port)}}, nil
		}
	}
	return nil, hint(fmt.Errorf("node %d has not registered as a controller", node))
}

func (t *commandGroup) newQuorumRemove() *cobra.Command {
	var remove quorumRemove
	cmd := &cobra.Command{
		Use:     "remove NODE",
		Aliases: []string{"rm"},
		Short:   "Remove a controller from the voters",
		Long:    "Remove a controller from the voters before it is decommissioned. The quorum needs a\nmajority of all voters, including those that never return. A running controller with\ncontroller.quorum.auto.join.enable adds itself again, so stop such a controller first.",
		Example: `  moldau quorum remove 1`,
		Args:    cmdline.Args(1, 1),
		RunE:    t.run(remove.run),
	}
	remove.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type quorumRemove struct{ confirm *cmdline.Confirmation }

func (r *quorumRemove) run(ctx context.Context, s *session, args []string) error {
	node, err := parseNodeID(args[0])
	if err != nil {
		return err
	}
	q, err := s.readQuorum(ctx)
	if err != nil {
		return err
	}
	voter := q.Replica(node)
	if voter == nil || !voter.Voter {
		return cmdline.WithHint(fmt.Errorf("controller %d is not a voter", node), "the voters are %s", joinIDs(q.Voters()))
	}
	left := slices.DeleteFunc(q.Voters(), func(id int32) bool { return id == node })
	if err := r.confirm.Ask(ctx, "Remove controller %d from the voters? %s left, of which %d may fail.", node, human.Count(len(left), "voter"), max(0, len(left)-1)/2); err != nil {
		return err
	}
	if voter.directoryID == [16]byte{} {
		return cmdline.WithHint(fmt.Errorf("remove controller %d: the voters are a fixed set, that of controller.quorum.voters", node),
			"to replace such a controller, start one with the same node.id and address")
	}
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = node, voter.directoryID
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return cmdline.KafkaError(fmt.Errorf("remove controller %d: %w", node, err), orEmpty(resp.ErrorMessage))
	}
	return s.writeVoter(ctx, voter, "removed")
}

// writeVoter prints the outcome of a voter change and the current voters.
func (s *session) writeVoter(ctx context.Context, r *QuorumReplica, status string) error {
	q, err := s.awaitQuorum(ctx)
	if err != nil {
		return err
	}
	result := VoterChange{NodeID: r.NodeID, DirectoryID: orEmpty(r.DirectoryID), Status: status, Voters: nonNil(q.Voters())}
	return s.out.Write(result, func() error {
		table := cmdline.NewTable(s.env, ">NODE", "STATUS", "VOTERS")
		table.Row(result.NodeID, s.status(result.Status), joinIDs(result.Voters))
		return table.Write()
	})
}

// awaitQuorum describes the quorum once it has a leader. Removing the current leader causes an election.
func (s *session) awaitQuorum(ctx context.Context) (*Quorum, error) {
	for deadline := s.env.Now().Add(propagationTimeout); ; {
		q, err := s.readQuorum(ctx)
		if err == nil || s.env.Now().After(deadline) {
			return q, err
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}
