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
		Long: `Show the quorum of the controllers (KRaft), which keeps the metadata, and change who
votes in it.`,
		Example: `  moldau quorum describe
  moldau quorum add 4
  moldau quorum remove 1`,
	}
	t := newNoun(env, cmd)
	cmd.AddCommand(t.newQuorumDescribe(), t.newQuorumAdd(), t.newQuorumRemove())
	return cmd
}

func (t *tool) newQuorumDescribe() *cobra.Command {
	return &cobra.Command{
		Use:     "describe",
		Aliases: []string{"desc", "show", "status"},
		Short:   "Show who leads, who votes, and how far the others are",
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

// quorum is the quorum of the controllers, in JSON.
type quorum struct {
	LeaderID      int32           `json:"leaderId"`
	LeaderEpoch   int32           `json:"leaderEpoch"`
	HighWatermark int64           `json:"highWatermark"`
	Replicas      []quorumReplica `json:"replicas"`
}

// quorumReplica is a node that has the metadata log, in JSON.
type quorumReplica struct {
	NodeID       int32      `json:"nodeId"`
	DirectoryID  *string    `json:"directoryId"`
	Voter        bool       `json:"voter"`
	LogEndOffset *int64     `json:"logEndOffset"`
	Lag          *int64     `json:"lag"`
	LastFetch    *string    `json:"lastFetch"`
	LastCaughtUp *string    `json:"lastCaughtUp"`
	Endpoints    []endpoint `json:"endpoints"`

	directoryID [16]byte
	lastFetch   int64
}

// endpoint is where a controller is reached, in JSON.
type endpoint struct {
	Listener string `json:"listener"`
	Host     string `json:"host"`
	Port     uint16 `json:"port"`
}

func (e endpoint) String() string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

func (r *quorumReplica) address() string {
	if len(r.Endpoints) == 0 {
		return ""
	}
	return r.Endpoints[0].String()
}

// silence is for how long a voter may not have fetched before it counts as gone.
const silence = 10 * time.Second

// silent are the voters that the leader does not hear of. The leader's own time of the last
// fetch is its clock.
func (q *quorum) silent() []int32 {
	now := int64(0)
	for _, r := range q.Replicas {
		if r.NodeID == q.LeaderID {
			now = r.lastFetch
		}
	}
	nodes := []int32{}
	for _, r := range q.Replicas {
		if r.Voter && now-r.lastFetch > silence.Milliseconds() {
			nodes = append(nodes, r.NodeID)
		}
	}
	return nodes
}

func (q *quorum) replica(node int32) *quorumReplica {
	if i := slices.IndexFunc(q.Replicas, func(r quorumReplica) bool { return r.NodeID == node }); i >= 0 {
		return &q.Replicas[i]
	}
	return nil
}

func (q *quorum) voters() []int32 {
	var nodes []int32
	for _, r := range q.Replicas {
		if r.Voter {
			nodes = append(nodes, r.NodeID)
		}
	}
	return nodes
}

// errNoController is what a cluster comes to that has lost the majority of its controllers.
var errNoController = errors.New("there is no active controller")

const (
	noControllerHint = "a majority of the controllers must run and reach each other; /readyz and the log of a node say which are missing.\n" +
		"Until then no leader is replaced, and brokers tell what they knew last"
	// electionTime is how long a quorum may say that it has no leader before that is believed.
	electionTime = 3 * time.Second
)

// readQuorum asks for the quorum, and waits out an election. The error is errNoController if
// that does not help, and kerr.UnsupportedVersion of a cluster without KRaft.
func (s *session) readQuorum(ctx context.Context) (*quorum, error) {
	asking, cancel := context.WithTimeout(ctx, silence) // A broker waits a minute for a controller.
	defer cancel()
	for began := time.Now(); ; {
		q, err := s.askQuorum(asking)
		leaderless := err == nil && q.LeaderID < 0 || errors.Is(err, context.DeadlineExceeded) ||
			errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.NotController) || errors.Is(err, kerr.RequestTimedOut)
		if !leaderless {
			return q, err
		}
		if time.Since(began) > electionTime {
			return nil, cmdline.WithHint(errNoController, noControllerHint)
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}

// watchController tells a person whose command takes long if there is no active controller, for
// which brokers wait a minute without a word.
func (s *session) watchController(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		if pause.For(ctx, electionTime) != nil {
			return
		}
		if _, err := s.readQuorum(ctx); errors.Is(err, errNoController) && ctx.Err() == nil {
			s.env.Notef("moldau: still waiting, and %v: %s", err, noControllerHint)
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

func (s *session) askQuorum(ctx context.Context) (*quorum, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	topic, partition := kmsg.NewDescribeQuorumRequestTopic(), kmsg.NewDescribeQuorumRequestTopicPartition()
	topic.Topic = kafka.ClusterMetadataTopic
	topic.Partitions = append(topic.Partitions, partition)
	req.Topics = append(req.Topics, topic)
	resp, err := askAny(ctx, s.client, req, (*kmsg.DescribeQuorumRequest).RequestWith)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, cmdline.KafkaError(err, pointee(resp.ErrorMessage))
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errors.New("the cluster tells nothing of its quorum")
	}
	p := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return nil, cmdline.KafkaError(err, pointee(p.ErrorMessage))
	}
	q := &quorum{LeaderID: p.LeaderID, LeaderEpoch: p.LeaderEpoch, HighWatermark: p.HighWatermark, Replicas: []quorumReplica{}}
	end := int64(0)
	for _, r := range slices.Concat(p.CurrentVoters, p.Observers) {
		if r.ReplicaID == p.LeaderID {
			end = r.LogEndOffset
		}
	}
	add := func(replicas []kmsg.DescribeQuorumResponseTopicPartitionReplicaState, voter bool) {
		for _, r := range replicas {
			replica := quorumReplica{
				NodeID: r.ReplicaID, DirectoryID: textOrNil(uuid(r.ReplicaDirectoryID)), Voter: voter, LogEndOffset: knownOrNil(r.LogEndOffset),
				LastFetch: textOrNil(human.Timestamp(r.LastFetchTimestamp)), LastCaughtUp: textOrNil(human.Timestamp(r.LastCaughtUpTimestamp)),
				Endpoints: []endpoint{}, directoryID: r.ReplicaDirectoryID, lastFetch: r.LastFetchTimestamp,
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
					replica.Endpoints = append(replica.Endpoints, endpoint{l.Name, l.Host, l.Port})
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
		facts.Add("Voters", ids(q.voters()))
		if silent := q.silent(); len(silent) > 0 {
			facts.Add("Silent voters", s.env.Bad(ids(silent)))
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
			table.Row(r.NodeID, role, r.address(), number(r.LogEndOffset), number(r.Lag), pointee(r.LastFetch), pointee(r.LastCaughtUp), pointee(r.DirectoryID))
		}
		return s.section(table)
	})
}

// nodeArgument reads the node.id of a controller.
func nodeArgument(arg string) (int32, error) {
	id, err := strconv.ParseInt(arg, 10, 32)
	if err != nil || id < 0 {
		return 0, cmdline.WithHint(cmdline.Usagef("%q is not the node.id of a controller", arg), "'moldau quorum describe' lists them")
	}
	return int32(id), nil
}

func (t *tool) newQuorumAdd() *cobra.Command {
	var add quorumAdd
	cmd := &cobra.Command{
		Use:   "add NODE",
		Short: "Make a controller a voter",
		Long: `Make a controller a voter. It has to run and to follow the quorum: format it with
'moldau format --no-initial-controllers' and start it.

Where it is reached the active controller is asked, at its own listener. If that cannot
be reached from here, say it with --endpoint.`,
		Example: `  moldau quorum add 4
  moldau quorum add 4 --endpoint CONTROLLER://four:9093`,
		Args: cmdline.Args(1, 1),
		RunE: t.run(add.run),
	}
	cmd.Flags().StringSliceVar(&add.endpoints, "endpoint", nil, "where other controllers reach it, as `LISTENER://host:port`")
	return cmd
}

type quorumAdd struct{ endpoints []string }

// changedVoter is what became of a controller, in JSON.
type changedVoter struct {
	NodeID      int32   `json:"nodeId"`
	DirectoryID string  `json:"directoryId"`
	Status      string  `json:"status"`
	Voters      []int32 `json:"voters"`
}

func (a *quorumAdd) run(ctx context.Context, s *session, args []string) error {
	node, err := nodeArgument(args[0])
	if err != nil {
		return err
	}
	q, err := s.readQuorum(ctx)
	if err != nil {
		return err
	}
	r := q.replica(node)
	switch {
	case r == nil:
		return cmdline.WithHint(fmt.Errorf("controller %d does not follow the quorum", node),
			"format it with 'moldau format --no-initial-controllers', with controller.quorum.bootstrap.servers naming the others, and start it")
	case r.Voter:
		return cmdline.WithHint(fmt.Errorf("controller %d is a voter already", node),
			"if its disk was replaced, the vote is still the old disk's: 'moldau quorum remove %d' comes first", node)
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
		return cmdline.KafkaError(fmt.Errorf("add controller %d: %w", node, err), pointee(resp.ErrorMessage))
	}
	return s.writeVoter(ctx, r, "added")
}

func (a *quorumAdd) read() ([]endpoint, error) {
	var endpoints []endpoint
	for _, text := range a.endpoints {
		listener, address, ok := strings.Cut(text, "://")
		host, port, found := config.ParseHostPort(address)
		if !ok || !found || listener == "" || host == "" {
			return nil, cmdline.Usagef("--endpoint %s: want LISTENER://host:port, such as CONTROLLER://four:9093", text)
		}
		endpoints = append(endpoints, endpoint{listener, host, uint16(port)})
	}
	return endpoints, nil
}

// controllerEndpoints asks the active controller where another one has said that it is reached.
// Brokers do not tell of controllers.
func (s *session) controllerEndpoints(ctx context.Context, q *quorum, node int32) ([]endpoint, error) {
	hint := func(err error) error {
		return cmdline.WithHint(err, "say where the others reach it: --endpoint CONTROLLER://host:port, as its listeners have it")
	}
	leader := q.replica(q.LeaderID)
	if leader == nil || len(leader.Endpoints) == 0 {
		return nil, hint(fmt.Errorf("the cluster does not say where controller %d is", node))
	}
	client, err := s.conn.Direct(leader.address())
	if err != nil {
		return nil, err
	}
	defer client.Close()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = 2 // Of controllers.
	answer, err := client.SeedBrokers()[0].Request(ctx, req)
	if err != nil {
		return nil, hint(fmt.Errorf("ask the active controller, at %s, where controller %d is: %w", leader.address(), node, err))
	}
	resp := answer.(*kmsg.DescribeClusterResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, hint(cmdline.KafkaError(err, pointee(resp.ErrorMessage)))
	}
	for _, c := range resp.Brokers {
		if c.NodeID == node {
			return []endpoint{{leader.Endpoints[0].Listener, c.Host, uint16(c.Port)}}, nil
		}
	}
	return nil, hint(fmt.Errorf("node %d has not registered as a controller", node))
}

func (t *tool) newQuorumRemove() *cobra.Command {
	var remove quorumRemove
	cmd := &cobra.Command{
		Use:     "remove NODE",
		Aliases: []string{"rm"},
		Short:   "Take a controller's vote away",
		Long: `Take a controller's vote away, before it is stopped for good: the others need a majority
of all voters, also of those that never come back. One with controller.quorum.auto.join.enable
takes its vote back as long as it runs: stop that one first.`,
		Example: `  moldau quorum remove 1`,
		Args:    cmdline.Args(1, 1),
		RunE:    t.run(remove.run),
	}
	remove.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type quorumRemove struct{ confirm *cmdline.Confirmation }

func (r *quorumRemove) run(ctx context.Context, s *session, args []string) error {
	node, err := nodeArgument(args[0])
	if err != nil {
		return err
	}
	q, err := s.readQuorum(ctx)
	if err != nil {
		return err
	}
	voter := q.replica(node)
	if voter == nil || !voter.Voter {
		return cmdline.WithHint(fmt.Errorf("controller %d is no voter", node), "the voters are %s", ids(q.voters()))
	}
	left := slices.DeleteFunc(q.voters(), func(id int32) bool { return id == node })
	if err := r.confirm.Ask(ctx, "Take the vote of controller %d away? %s left, of which %d may fail.", node, human.Count(len(left), "voter"), max(0, len(left)-1)/2); err != nil {
		return err
	}
	if voter.directoryID == [16]byte{} {
		return cmdline.WithHint(fmt.Errorf("remove controller %d: the voters are a fixed set, that of controller.quorum.voters", node),
			"a controller of it is replaced by one with the same node.id and address")
	}
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = node, voter.directoryID
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return cmdline.KafkaError(fmt.Errorf("remove controller %d: %w", node, err), pointee(resp.ErrorMessage))
	}
	return s.writeVoter(ctx, voter, "removed")
}

// writeVoter tells what became of a controller, and who votes now.
func (s *session) writeVoter(ctx context.Context, r *quorumReplica, status string) error {
	q, err := s.awaitQuorum(ctx)
	if err != nil {
		return err
	}
	result := changedVoter{NodeID: r.NodeID, DirectoryID: pointee(r.DirectoryID), Status: status, Voters: list(q.voters())}
	return s.out.Write(result, func() error {
		table := cmdline.NewTable(s.env, ">NODE", "STATUS", "VOTERS")
		table.Row(result.NodeID, s.status(result.Status), ids(result.Voters))
		return table.Write()
	})
}

// awaitQuorum reads the quorum when it has a leader: who removes that one has the others elect
// another.
func (s *session) awaitQuorum(ctx context.Context) (*quorum, error) {
	for deadline := s.env.Now().Add(settleTimeout); ; {
		q, err := s.readQuorum(ctx)
		if err == nil || s.env.Now().After(deadline) {
			return q, err
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}
