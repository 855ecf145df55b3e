package channel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// maxWaitingMessages and maxWaitingBytes limit the queue of outgoing Raft messages for one controller. Raft's flow
	// control stays below these limits unless the controller is unreachable.
	maxWaitingMessages = 1024
	maxWaitingBytes    = 32 << 20
	// raftRequestBytes is the maximum size of a request that carries more than one Raft message.
	raftRequestBytes = 1 << 20
)

// RaftOptions configures a RaftChannel.
type RaftOptions struct {
	NodeID kafka.NodeID
	// Endpoint is the address at which other controllers reach this controller.
	Endpoint quorum.Endpoint
	// Peers configures the connections to other controllers. If Peers.Address does not know a controller, the channel
	// uses the address that the controller has announced. A joining controller needs this, because it does not know the
	// voters yet.
	Peers peer.Options
	// SnapshotBytes is controller.quorum.fetch.snapshot.max.bytes.
	SnapshotBytes int
	Logger        *slog.Logger
}

// RaftChannel sends Raft messages to the other controllers and receives theirs. Messages to one controller arrive in
// order, except that appends use a separate connection. Appends may be large and must not delay heartbeats or
// elections.
type RaftChannel struct {
	o RaftOptions
	// Quorum receives the incoming messages. It must be set once, before the first message.
	Quorum *quorum.Quorum

	// configuredAddress is RaftOptions.Peers.Address, without the fallback to the addresses that controllers have
	// announced.
	configuredAddress func(kafka.NodeID) (string, bool)
	appends, others   raftLane
	snapshots         *peer.Client

	mu sync.Mutex // Guards the fields below.
	// announced holds the addresses that controllers have announced. lastErr holds the error of the last request to
	// each controller, or nil if it succeeded.
	announced map[kafka.NodeID]string
	lastErr   map[kafka.NodeID]error
}

var _ quorum.Transport = (*RaftChannel)(nil)

// NewRaftChannel returns a channel that has no connection yet.
func NewRaftChannel(o RaftOptions) *RaftChannel {
	c := &RaftChannel{
		o:                 o,
		configuredAddress: o.Peers.Address,
		announced:         map[kafka.NodeID]string{},
		lastErr:           map[kafka.NodeID]error{},
	}
	c.o.Peers.Address = func(node kafka.NodeID) (string, bool) {
		if address, ok := c.configuredAddress(node); ok {
			return address, true
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		address, ok := c.announced[node]
		return address, ok
	}
	c.snapshots = peer.New(c.o.Peers)
	for _, lane := range []*raftLane{&c.appends, &c.others} {
		*lane = raftLane{channel: c, client: peer.New(c.o.Peers), queues: map[kafka.NodeID]*raftQueue{}}
	}
	return c
}

// Close fails all outstanding requests and closes the connections.
func (c *RaftChannel) Close() {
	for _, client := range []*peer.Client{c.appends.client, c.others.client, c.snapshots} {
		client.Close()
	}
}

// Send implements quorum.Transport.
func (c *RaftChannel) Send(to quorum.Voter, m *raftpb.Message) {
	_, known := c.configuredAddress(to.ID)
	if !known && len(to.Endpoints) > 0 {
		// A controller that is being added as a voter has no known address yet, so use the endpoint in its voter entry.
		c.setAnnounced(to.ID, to.Endpoints[0].Host, to.Endpoints[0].Port)
	}
	lane := &c.others
	if m.GetType() == raftpb.MsgApp {
		lane = &c.appends
	}
	if !lane.send(outgoingMessage{to: to, message: toWireMessage(m)}) {
		c.Quorum.ReportUnreachable(to)
	}
}

// outgoingMessage is a queued Raft message and its recipient.
type outgoingMessage struct {
	to      quorum.Voter
	message protocol.RaftMessage
}

func (o *outgoingMessage) size() (size int) {
	for _, b := range o.message.Batches {
		size += len(b)
	}
	return size
}

// raftLane sends Raft messages to the other controllers in order, with one connection and one queue per controller.
type raftLane struct {
	channel *RaftChannel
	client  *peer.Client

	mu     sync.Mutex // Guards queues and the messages in them.
	queues map[kafka.NodeID]*raftQueue
}

// raftQueue holds the messages for one controller while a request to it is in flight.
type raftQueue struct {
	waiting []outgoingMessage
	bytes   int
	sending bool
}

// send queues a Raft message for another controller. It returns false if that controller's queue is full.
func (l *raftLane) send(m outgoingMessage) bool {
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

// sendNextLocked sends the next batch of queued messages, if there are any.
func (l *raftLane) sendNextLocked(to kafka.NodeID, q *raftQueue) {
	n, size := 0, 0
	for n < len(q.waiting) && (n == 0 || size+q.waiting[n].size() <= raftRequestBytes) {
		size += q.waiting[n].size()
		n++
	}
	q.sending = n > 0
	if !q.sending {
		return
	}
	batch := slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	q.bytes -= size
	o := &l.channel.o
	req := &protocol.RaftMessagesRequest{
		ClusterID: o.Peers.ClusterID,
		From:      int32(o.NodeID),
		To:        int32(to),
		Host:      o.Endpoint.Host,
		Port:      o.Endpoint.Port,
	}
	for i := range batch {
		req.Messages = append(req.Messages, batch[i].message)
	}
	err := l.client.Send(to, req, func(resp kmsg.Response, err error) {
		if err == nil {
			err = kerr.ErrorForCode(resp.(*protocol.RaftMessagesResponse).ErrorCode)
		}
		l.onResponse(to, q, batch, err)
	})
	if err != nil { // The request cannot be sent because the RaftChannel has been closed.
		q.waiting = nil
		q.bytes = 0
		q.sending = false
	}
}

// onResponse records whether a request to another controller succeeded, and sends the next batch of Raft messages to
// that controller.
func (l *raftLane) onResponse(to kafka.NodeID, q *raftQueue, batch []outgoingMessage, err error) {
	if err != nil {
		for i := range batch {
			if i == 0 || batch[i].to.DirectoryID != batch[i-1].to.DirectoryID {
				l.channel.Quorum.ReportUnreachable(batch[i].to)
			}
		}
	}
	l.channel.recordResult(to, err)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sendNextLocked(to, q)
}

// recordResult stores the outcome of a request, and logs when a controller becomes unreachable or reachable.
func (c *RaftChannel) recordResult(node kafka.NodeID, err error) {
	if errors.Is(err, kerr.InconsistentClusterID) {
		err = fmt.Errorf("it belongs to another cluster than this node, whose cluster ID is %s: "+
			"check its address and the cluster IDs with which both nodes were formatted", c.o.Peers.ClusterID)
	}
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		err = errors.New("it denies this node the permission CLUSTER_ACTION on the cluster: " +
			"add this node's principal to super.users on all controllers")
	}
	lost := err != nil
	c.mu.Lock()
	before := c.lastErr[node] != nil
	c.lastErr[node] = err
	c.mu.Unlock()
	switch {
	case lost == before || errors.Is(err, peer.ErrDisconnected):
	case lost:
		c.o.Logger.Warn("A controller of the quorum cannot be reached", "node", int32(node), "error", err)
	default:
		c.o.Logger.Info("A controller of the quorum is reachable again", "node", int32(node))
	}
}

// DescribeVoters returns a diagnostic text with the address of each voter and its last connection error.
func (c *RaftChannel) DescribeVoters(voters []quorum.Voter) string {
	if len(voters) == 0 {
		return "no voters are known yet, so this node queries controller.quorum.bootstrap.servers"
	}
	own := kafka.HostPort(c.o.Endpoint.Host, c.o.Endpoint.Port)
	var parts []string
	for _, v := range voters {
		at, _ := c.configuredAddress(v.ID)
		c.mu.Lock()
		err := c.lastErr[v.ID]
		c.mu.Unlock()
		text := fmt.Sprintf("%d@%s", v.ID, at)
		switch {
		case v.ID == c.o.NodeID && at != own:
			text += ": this voter has the ID of this node, but this node's address is " + own +
				" (check the address and node.id)"
		case v.ID == c.o.NodeID:
			text += ": this node"
		case err != nil:
			text += ": " + err.Error()
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}

// Receive passes the messages from another controller to the quorum. Raft trusts its input, so Receive rejects requests
// that are addressed to another cluster or node, and messages that a voter would never send.
func (c *RaftChannel) Receive(req *protocol.RaftMessagesRequest) error {
	if err := c.Quorum.CheckCluster(&req.ClusterID); err != nil {
		return err
	}
	if kafka.NodeID(req.To) != c.o.NodeID || req.From == req.To || req.From < 0 {
		return kafka.Errorf(kerr.InvalidRequest,
			"This controller is node %d, but received a request for node %d from node %d.",
			c.o.NodeID, req.To, req.From)
	}
	messages := make([]*raftpb.Message, 0, len(req.Messages))
	for i := range req.Messages {
		m, err := fromWireMessage(&req.Messages[i])
		if err == nil && quorum.Sender(m) != kafka.NodeID(req.From) {
			err = errors.New("its sender is another node than the sender of the request")
		}
		if err != nil {
			return kafka.Errorf(kerr.InvalidRequest, "Message %d from node %d is not a valid Raft message: %v.",
				i, req.From, err)
		}
		messages = append(messages, m)
	}
	c.setAnnounced(kafka.NodeID(req.From), req.Host, req.Port)
	for _, m := range messages {
		c.Quorum.Step(m)
	}
	return nil
}

// AnnouncedAddresses returns the addresses that other controllers have announced in their messages.
func (c *RaftChannel) AnnouncedAddresses() map[kafka.NodeID]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.announced)
}

// maxAnnounced is the maximum number of controller addresses that a RaftChannel remembers from incoming Raft messages.
const maxAnnounced = 100

func (c *RaftChannel) setAnnounced(node kafka.NodeID, host string, port uint16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.announced[node]; known || len(c.announced) < maxAnnounced {
		c.announced[node] = kafka.HostPort(host, port)
	}
}

func toWireMessage(m *raftpb.Message) protocol.RaftMessage {
	w := protocol.RaftMessage{
		Type:       int8(m.GetType()),
		From:       m.GetFrom(),
		To:         m.GetTo(),
		Term:       int32(m.GetTerm()),
		LogTerm:    int32(m.GetLogTerm()),
		Index:      m.GetIndex(),
		Commit:     m.GetCommit(),
		Reject:     m.GetReject(),
		RejectHint: m.GetRejectHint(),
		Context:    m.GetContext(),
	}
	if s := m.GetSnapshot(); m.GetType() == raftpb.MsgSnap {
		w.Snapshot = s.GetData()
		w.Index = s.GetMetadata().GetIndex()
		w.LogTerm = int32(s.GetMetadata().GetTerm())
	}
	for _, e := range m.GetEntries() {
		w.Batches = append(w.Batches, e.GetData())
	}
	return w
}

// voterMessageTypes lists the message types that voters send to each other.
var voterMessageTypes = []raftpb.MessageType{
	raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
	raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgSnap, raftpb.MsgTimeoutNow,
	raftpb.MsgTransferLeader,
}

// fromWireMessage validates and converts a message received from the network. The result does not alias w.
func fromWireMessage(w *protocol.RaftMessage) (*raftpb.Message, error) {
	kind := raftpb.MessageType(w.Type)
	switch {
	case !slices.Contains(voterMessageTypes, kind):
		return nil, fmt.Errorf("unexpected type %d", w.Type)
	case w.Term <= 0 || w.LogTerm < 0:
		return nil, fmt.Errorf("invalid epochs %d and %d", w.Term, w.LogTerm)
	case len(w.Batches) > 0 && kind != raftpb.MsgApp:
		return nil, fmt.Errorf("%v must not have entries", kind)
	}
	m := &raftpb.Message{
		Type:       kind.Enum(),
		From:       new(w.From),
		To:         new(w.To),
		Term:       new(uint64(w.Term)),
		LogTerm:    new(uint64(w.LogTerm)),
		Index:      new(w.Index),
		Commit:     new(w.Commit),
		Reject:     new(w.Reject),
		RejectHint: new(w.RejectHint),
		Context:    slices.Clone(w.Context),
	}
	if kind == raftpb.MsgSnap {
		m.Snapshot = &raftpb.Snapshot{
			Data:     slices.Clone(w.Snapshot),
			Metadata: &raftpb.SnapshotMetadata{Index: m.Index, Term: m.LogTerm, ConfState: &raftpb.ConfState{}},
		}
		m.Index = nil
		m.LogTerm = nil
	}
	epoch := kafka.LeaderEpoch(w.LogTerm)
	for _, data := range w.Batches {
		b := record.Batch(slices.Clone(data))
		if err := b.Check(); err != nil {
			return nil, err
		}
		if b.LeaderEpoch() < epoch || b.LeaderEpoch() > kafka.LeaderEpoch(w.Term) {
			return nil, fmt.Errorf("a batch of epoch %d follows epoch %d in a message of epoch %d",
				b.LeaderEpoch(), epoch, w.Term)
		}
		epoch = b.LeaderEpoch()
		m.Entries = append(m.Entries, &raftpb.Entry{Data: b})
	}
	return m, nil
}

// FetchSnapshot implements quorum.Transport with Kafka's FetchSnapshot API.
func (c *RaftChannel) FetchSnapshot(
	ctx context.Context, from quorum.Voter, id snapshot.ID, position int64, w io.Writer,
) error {
	for {
		partition := kmsg.NewFetchSnapshotRequestTopicPartition()
		// Request the snapshot without a leader epoch, because a controller that is joining the quorum knows none yet.
		partition.CurrentLeaderEpoch = int32(kafka.NoLeaderEpoch)
		partition.Position = position
		partition.SnapshotID.EndOffset = int64(id.Offset)
		partition.SnapshotID.Epoch = int32(id.Epoch)
		topic := kmsg.NewFetchSnapshotRequestTopic()
		topic.Topic = kafka.ClusterMetadataTopic
		topic.Partitions = append(topic.Partitions, partition)
		req := kmsg.NewPtrFetchSnapshotRequest()
		req.Version = req.MaxVersion()
		req.ClusterID = &c.o.Peers.ClusterID
		req.ReplicaID = int32(c.o.NodeID)
		req.MaxBytes = int32(c.o.SnapshotBytes)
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
		position += int64(len(part.Bytes))
		if position >= part.Size {
			return nil
		}
	}
}

func snapshotPart(resp *kmsg.FetchSnapshotResponse, position int64) (*kmsg.FetchSnapshotResponseTopicPartition, error) {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errors.New("the response does not contain exactly one partition")
	}
	part := &resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(part.ErrorCode); err != nil {
		return nil, err
	}
	endsEarly := len(part.Bytes) == 0 && position < part.Size
	if part.Position != position || endsEarly {
		return nil, fmt.Errorf("received %d bytes at position %d of %d, but requested position %d",
			len(part.Bytes), part.Position, part.Size, position)
	}
	return part, nil
}
