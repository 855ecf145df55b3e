package channel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// maxWaitingMessages and maxWaitingBytes bound what waits for one controller. Raft has no
	// more than that on its way unless the controller is lost.
	maxWaitingMessages = 1024
	maxWaitingBytes    = 32 << 20
	// raftRequestBytes is how much goes into one request, if it is more than one message.
	raftRequestBytes = 1 << 20
)

// RaftOptions say who this controller is and how it reaches the others.
type RaftOptions struct {
	NodeID kafka.NodeID
	// Endpoint is where the others reach this one.
	Endpoint quorum.Endpoint
	// Peers says how the others are reached. Where its Address knows none, the channel goes by
	// what a controller says of itself: one that joins does not know the voters.
	Peers peer.Options
	// SnapshotBytes is controller.quorum.fetch.snapshot.max.bytes.
	SnapshotBytes int
	Logger        *slog.Logger
}

// RaftChannel carries raft's messages to the other controllers and takes in theirs. What it
// is given for one of them arrives in order, with one exception: what is appended to the log may
// be large, and has a connection of its own, so that neither heartbeats nor elections wait for it.
type RaftChannel struct {
	o RaftOptions
	// Quorum is whom the messages are for. It is set once, before the first message.
	Quorum *quorum.Quorum

	// known is Peers.Address as it was given.
	known           func(kafka.NodeID) (string, bool)
	appends, others raftLane
	snapshots       *peer.Client

	mu sync.Mutex // Guards the fields below.
	// learned is where controllers say that they are, and lost why the last request
	// has not reached them.
	learned map[kafka.NodeID]string
	lost    map[kafka.NodeID]error
}

var _ quorum.Transport = (*RaftChannel)(nil)

// NewRaftChannel returns a channel that has no connection yet.
func NewRaftChannel(o RaftOptions) *RaftChannel {
	c := &RaftChannel{o: o, known: o.Peers.Address, learned: map[kafka.NodeID]string{}, lost: map[kafka.NodeID]error{}}
	c.o.Peers.Address = func(node kafka.NodeID) (string, bool) {
		if address, ok := c.known(node); ok {
			return address, true
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		address, ok := c.learned[node]
		return address, ok
	}
	c.snapshots = peer.New(c.o.Peers)
	for _, lane := range []*raftLane{&c.appends, &c.others} {
		*lane = raftLane{channel: c, client: peer.New(c.o.Peers), queues: map[kafka.NodeID]*raftQueue{}}
	}
	return c
}

// Close ends what is under way.
func (c *RaftChannel) Close() {
	for _, client := range []*peer.Client{c.appends.client, c.others.client, c.snapshots} {
		client.Close()
	}
}

// Send implements quorum.Transport.
func (c *RaftChannel) Send(to quorum.Voter, m *raftpb.Message) {
	if _, known := c.known(to.ID); !known && len(to.Endpoints) > 0 { // It is about to become a voter.
		c.learn(to.ID, to.Endpoints[0].Host, to.Endpoints[0].Port)
	}
	lane := &c.others
	if m.GetType() == raftpb.MsgApp {
		lane = &c.appends
	}
	if !lane.send(outgoing{to: to, message: wireMessage(m)}) {
		c.Quorum.ReportUnreachable(to)
	}
}

// outgoing is a message on its way.
type outgoing struct {
	to      quorum.Voter
	message protocol.RaftMessage
}

func (o *outgoing) size() (size int) {
	for _, b := range o.message.Batches {
		size += len(b)
	}
	return size
}

// raftLane is one of the ways to each of the others.
type raftLane struct {
	channel *RaftChannel
	client  *peer.Client

	mu     sync.Mutex // Guards queues and what is in them.
	queues map[kafka.NodeID]*raftQueue
}

// raftQueue is what waits for one controller while a request to it is under way.
type raftQueue struct {
	waiting []outgoing
	bytes   int
	sending bool
}

// send returns false if too much is waiting already.
func (l *raftLane) send(m outgoing) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.queues[m.to.ID]
	if q == nil {
		q = new(raftQueue)
		l.queues[m.to.ID] = q
	}
	if len(q.waiting) >= maxWaitingMessages || q.bytes >= maxWaitingBytes {
		return false
	}
	q.waiting = append(q.waiting, m)
	q.bytes += m.size()
	if !q.sending {
		l.sendNextLocked(m.to.ID, q)
	}
	return true
}

// sendNextLocked sends what has come together meanwhile.
func (l *raftLane) sendNextLocked(to kafka.NodeID, q *raftQueue) {
	n, size := 0, 0
	for n < len(q.waiting) && (n == 0 || size+q.waiting[n].size() <= raftRequestBytes) {
		size += q.waiting[n].size()
		n++
	}
	if q.sending = n > 0; !q.sending {
		return
	}
	batch := slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	q.bytes -= size
	o := &l.channel.o
	req := &protocol.RaftMessagesRequest{
		ClusterID: o.Peers.ClusterID, From: int32(o.NodeID), To: int32(to), Host: o.Endpoint.Host, Port: o.Endpoint.Port,
	}
	for i := range batch {
		req.Messages = append(req.Messages, batch[i].message)
	}
	err := l.client.Send(to, req, func(resp kmsg.Response, err error) {
		if err == nil {
			err = kerr.ErrorForCode(resp.(*protocol.RaftMessagesResponse).ErrorCode)
		}
		l.sent(to, q, batch, err)
	})
	if err != nil { // The channel is closed.
		q.waiting, q.bytes, q.sending = nil, 0, false
	}
}

// sent takes note of what became of a request, and sends the next one.
func (l *raftLane) sent(to kafka.NodeID, q *raftQueue, batch []outgoing, err error) {
	if err != nil {
		for i := range batch {
			if i == 0 || batch[i].to.DirectoryID != batch[i-1].to.DirectoryID {
				l.channel.Quorum.ReportUnreachable(batch[i].to)
			}
		}
	}
	l.channel.note(to, err)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sendNextLocked(to, q)
}

// note tells the log when a controller is lost, and when it is back.
func (c *RaftChannel) note(node kafka.NodeID, err error) {
	if errors.Is(err, kerr.InconsistentClusterID) {
		err = fmt.Errorf("it is of another cluster than this node, whose cluster id is %s: the address is wrong, or one of the two was formatted with a wrong id", c.o.Peers.ClusterID)
	}
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		err = errors.New("it denies this node the permission CLUSTER_ACTION on the cluster: " +
			"add this node's principal to super.users on all controllers")
	}
	lost := err != nil
	c.mu.Lock()
	before := c.lost[node] != nil
	c.lost[node] = err
	c.mu.Unlock()
	switch {
	case lost == before || errors.Is(err, peer.ErrDisconnected):
	case lost:
		c.o.Logger.Warn("A controller of the quorum cannot be reached", "node", int32(node), "error", err)
	default:
		c.o.Logger.Info("The controller of the quorum is reached again", "node", int32(node))
	}
}

// Describe says of each voter where it is looked for, and what is known to be in the way.
func (c *RaftChannel) Describe(voters []quorum.Voter) string {
	if len(voters) == 0 {
		return "this node knows none yet, and asks controller.quorum.bootstrap.servers"
	}
	own := net.JoinHostPort(c.o.Endpoint.Host, strconv.Itoa(int(c.o.Endpoint.Port)))
	var said []string
	for _, v := range voters {
		at, _ := c.known(v.ID)
		c.mu.Lock()
		err := c.lost[v.ID]
		c.mu.Unlock()
		text := fmt.Sprintf("%d@%s", v.ID, at)
		switch {
		case v.ID == c.o.NodeID && at != own:
			text += ": that has to be this node, which is at " + own + ", or its node.id is wrong"
		case v.ID == c.o.NodeID:
			text += ": this node"
		case err != nil:
			text += ": " + err.Error()
		}
		said = append(said, text)
	}
	return strings.Join(said, "; ")
}

// Receive takes in what another controller has sent. It refuses what is not meant for this
// one, and messages that no voter sends: raft trusts those that it gets.
func (c *RaftChannel) Receive(req *protocol.RaftMessagesRequest) error {
	if err := c.Quorum.CheckCluster(&req.ClusterID); err != nil {
		return err
	}
	if kafka.NodeID(req.To) != c.o.NodeID || req.From == req.To || req.From < 0 {
		return kafka.Errorf(kerr.InvalidRequest, "This controller is node %d, and was taken for node %d by node %d.", c.o.NodeID, req.To, req.From)
	}
	messages := make([]*raftpb.Message, 0, len(req.Messages))
	for i := range req.Messages {
		m, err := raftMessage(&req.Messages[i])
		if err == nil && quorum.Sender(m) != kafka.NodeID(req.From) {
			err = errors.New("it is from another node than the request")
		}
		if err != nil {
			return kafka.Errorf(kerr.InvalidRequest, "Message %d of node %d is none of raft's: %v.", i, req.From, err)
		}
		messages = append(messages, m)
	}
	c.learn(kafka.NodeID(req.From), req.Host, req.Port)
	for _, m := range messages {
		c.Quorum.Step(m)
	}
	return nil
}

// Announced returns the addresses that other controllers have given for themselves in their messages.
func (c *RaftChannel) Announced() map[kafka.NodeID]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.learned)
}

// maxLearned bounds the addresses that controllers have told of themselves.
const maxLearned = 100

func (c *RaftChannel) learn(node kafka.NodeID, host string, port uint16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.learned[node]; known || len(c.learned) < maxLearned {
		c.learned[node] = net.JoinHostPort(host, strconv.Itoa(int(port)))
	}
}

func wireMessage(m *raftpb.Message) protocol.RaftMessage {
	w := protocol.RaftMessage{
		Type: int8(m.GetType()), From: m.GetFrom(), To: m.GetTo(), Term: int32(m.GetTerm()), LogTerm: int32(m.GetLogTerm()),
		Index: m.GetIndex(), Commit: m.GetCommit(), Reject: m.GetReject(), RejectHint: m.GetRejectHint(), Context: m.GetContext(),
	}
	if s := m.GetSnapshot(); m.GetType() == raftpb.MsgSnap {
		w.Snapshot, w.Index, w.LogTerm = s.GetData(), s.GetMetadata().GetIndex(), int32(s.GetMetadata().GetTerm())
	}
	for _, e := range m.GetEntries() {
		w.Batches = append(w.Batches, e.GetData())
	}
	return w
}

// fromVoters are the messages that voters send each other.
var fromVoters = []raftpb.MessageType{
	raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
	raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgSnap, raftpb.MsgTimeoutNow,
	raftpb.MsgTransferLeader,
}

// raftMessage returns a message that has come over the network. It keeps nothing of w's memory.
func raftMessage(w *protocol.RaftMessage) (*raftpb.Message, error) {
	kind := raftpb.MessageType(w.Type)
	switch {
	case !slices.Contains(fromVoters, kind):
		return nil, fmt.Errorf("type %d", w.Type)
	case w.Term <= 0 || w.LogTerm < 0:
		return nil, fmt.Errorf("epochs %d and %d", w.Term, w.LogTerm)
	case len(w.Batches) > 0 && kind != raftpb.MsgApp:
		return nil, fmt.Errorf("%v with entries", kind)
	}
	m := &raftpb.Message{
		Type: kind.Enum(), From: new(w.From), To: new(w.To), Term: new(uint64(w.Term)), LogTerm: new(uint64(w.LogTerm)),
		Index: new(w.Index), Commit: new(w.Commit), Reject: new(w.Reject), RejectHint: new(w.RejectHint), Context: slices.Clone(w.Context),
	}
	if kind == raftpb.MsgSnap {
		m.Snapshot = &raftpb.Snapshot{
			Data:     slices.Clone(w.Snapshot),
			Metadata: &raftpb.SnapshotMetadata{Index: m.Index, Term: m.LogTerm, ConfState: &raftpb.ConfState{}},
		}
		m.Index, m.LogTerm = nil, nil
	}
	epoch := kafka.LeaderEpoch(w.LogTerm)
	for _, data := range w.Batches {
		b := record.Batch(slices.Clone(data))
		if err := b.Check(); err != nil {
			return nil, err
		}
		if b.LeaderEpoch() < epoch || b.LeaderEpoch() > kafka.LeaderEpoch(w.Term) {
			return nil, fmt.Errorf("a batch of epoch %d after epoch %d in epoch %d", b.LeaderEpoch(), epoch, w.Term)
		}
		epoch = b.LeaderEpoch()
		m.Entries = append(m.Entries, &raftpb.Entry{Data: b})
	}
	return m, nil
}

// FetchSnapshot implements quorum.Transport, by Kafka's own API.
func (c *RaftChannel) FetchSnapshot(ctx context.Context, from quorum.Voter, id snapshot.ID, w io.Writer) error {
	for position := int64(0); ; {
		partition := kmsg.NewFetchSnapshotRequestTopicPartition()
		partition.CurrentLeaderEpoch, partition.Position = int32(kafka.NoLeaderEpoch), position // One that joins knows no epoch yet.
		partition.SnapshotID.EndOffset, partition.SnapshotID.Epoch = int64(id.Offset), int32(id.Epoch)
		topic := kmsg.NewFetchSnapshotRequestTopic()
		topic.Topic, topic.Partitions = kafka.ClusterMetadataTopic, append(topic.Partitions, partition)
		req := kmsg.NewPtrFetchSnapshotRequest()
		req.Version, req.ClusterID, req.ReplicaID, req.MaxBytes = req.MaxVersion(), &c.o.Peers.ClusterID, int32(c.o.NodeID), int32(c.o.SnapshotBytes)
		req.Topics = append(req.Topics, topic)
		resp, err := c.snapshots.Do(ctx, from.ID, req)
		if err != nil {
			return err
		}
		part, err := snapshotPart(resp.(*kmsg.FetchSnapshotResponse), position)
		if err != nil {
			return fmt.Errorf("fetch snapshot %s from node %d: %w", id.Name(), from.ID, err)
		}
		if _, err := w.Write(part.Bytes); err != nil {
			return err
		}
		if position += int64(len(part.Bytes)); position >= part.Size {
			return nil
		}
	}
}

func snapshotPart(resp *kmsg.FetchSnapshotResponse, position int64) (*kmsg.FetchSnapshotResponseTopicPartition, error) {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errors.New("the answer is not about one partition")
	}
	part := &resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(part.ErrorCode); err != nil {
		return nil, err
	}
	if part.Position != position || len(part.Bytes) == 0 && position < part.Size {
		return nil, fmt.Errorf("%d bytes at %d of %d, instead of those at %d", len(part.Bytes), part.Position, part.Size, position)
	}
	return part, nil
}
