package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/properties"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

const (
	// sourceTimeout limits a request to the source, except for the fetches of a worker.
	sourceTimeout = 5 * time.Second
	// maxSourceResponse is the maximum size of a response in bytes. It must exceed the largest batch.
	maxSourceResponse = 128 << 20
	// maxSourceBrokers limits the connections to a source.
	maxSourceBrokers = 1000
	// maxWitnesses limits the in-sync replicas that are asked to confirm a leader.
	maxWitnesses = 9
	// lastFetchByName is the last version of Fetch that needs no topic IDs.
	lastFetchByName = 12
)

// source holds the connections to the source of a mirror. They are opened by the first request.
type source struct {
	// client sends the requests that any broker or a group coordinator serves.
	client *kgo.Client
	// fetches and lookups send requests to partition leaders. A lookup must not wait behind a long poll.
	// Each lane has its own client.
	fetches [maxLanes]*peer.Client
	lookups *peer.Client
	// addresses maps the ID of each broker to its address. describe sets it.
	addresses atomic.Pointer[map[kafka.NodeID]string]
	// hasReceived is set whenever bytes arrive. hasMadeRoom is set if a refused connection has made the mirror's link
	// close some of its own.
	hasReceived, hasMadeRoom atomic.Bool

	mu sync.Mutex
	// fastestDial is the least time in which a TCP connection was opened, or 0 before the first one.
	fastestDial time.Duration
}

func (s *Service) openSource(spec *mirrortag.Spec) (*source, error) {
	security, err := properties.ParseSecurity(spec.Source, properties.Access{Files: s.opts.Files})
	if err != nil {
		return nil, err
	}
	src := new(source)
	observed := src.observe(s.opts.Dial, func() {
		if s.onRefusal(spec.Name) {
			src.hasMadeRoom.Store(true)
		}
	})
	dial, id := security.DialerOver(observed, sourceTimeout), "moldau-mirror-"+spec.Name
	src.client, err = kgo.NewClient(append(security.LoginOptions(), kgo.Dialer(dial), kgo.ClientID(id),
		kgo.SeedBrokers(properties.Seeds(spec.Source["bootstrap.servers"])...), kgo.DisableClientMetrics(),
		kgo.RequestRetries(2), kgo.RequestTimeoutOverhead(sourceTimeout))...)
	if err != nil {
		return nil, err
	}
	options := peer.Options{
		ClientID: id, Dial: dial, SASL: security.SASL, MaxResponseBytes: maxSourceResponse,
		Address: func(node kafka.NodeID) (string, bool) {
			address, ok := (*src.addresses.Load())[node]
			return address, ok
		},
	}
	for lane := range src.fetches {
		src.fetches[lane] = peer.New(options)
	}
	options.RequestTimeout = sourceTimeout
	src.lookups = peer.New(options)
	return src, nil
}

// onRefusal calls link.onRefusal for a mirror, even if a command had opened the connection, and returns its result.
func (s *Service) onRefusal(name string) bool {
	m := s.mirror(name)
	if m == nil {
		return false
	}
	l := m.link.Load()
	return l != nil && l.onRefusal()
}

// observe returns a dialer that updates fastestDial, and whose connections call onRefusal.
func (s *source) observe(dial client.Dial, onRefusal func()) client.Dial {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		began := time.Now()
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		took := time.Since(began)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.fastestDial = min(cmp.Or(s.fastestDial, took), took)
		return &observedConn{Conn: conn, source: s, onRefusal: onRefusal}, nil
	}
}

// observedConn calls onRefusal if the other side closes it before sending anything. That is how a broker enforces
// max.connections.per.ip.
type observedConn struct {
	net.Conn
	source    *source
	onRefusal func()
	hasRead   atomic.Bool
}

func (c *observedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.hasRead.Swap(true) && n == 0 && isClosedByPeer(err) {
		c.onRefusal()
	}
	if n > 0 {
		c.source.hasReceived.Store(true)
	}
	return n, err
}

func (c *observedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if isClosedByPeer(err) && !c.hasRead.Load() {
		c.onRefusal()
	}
	return n, err
}

func isClosedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// roundTrip estimates the round-trip time to the source. Unlike a request, a dial does not depend on the source's load.
func (s *source) roundTrip() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fastestDial
}

func (s *source) close() {
	for _, lane := range s.fetches {
		lane.Close()
	}
	s.lookups.Close()
	s.client.Close()
}

// topology is the metadata of the source.
type topology struct {
	clusterID string
	topics    map[string]*sourceTopic
}

type sourceTopic struct {
	id         kafka.UUID
	err        error
	replicas   int
	partitions []route
	isrs       [][]kafka.NodeID
	// isReadOnly is true if the source runs Moldau, and mirrors the topic itself.
	isReadOnly bool
}

// route tells where to fetch a partition. Old sources have the zero topic ID and kafka.NoLeaderEpoch.
type route struct {
	topicID kafka.UUID
	leader  kafka.NodeID
	epoch   kafka.LeaderEpoch
}

// describe returns the metadata of the given topics, or of all topics if the list is nil.
func (s *source) describe(ctx context.Context, topics []string) (*topology, error) {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout+time.Second)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	req.UnknownTags.Set(extension.StoreTag, nil)
	if topics != nil {
		req.Topics = make([]kmsg.MetadataRequestTopic, len(topics))
	}
	for i := range topics {
		req.Topics[i].Topic = &topics[i]
	}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil && s.hasMadeRoom.Swap(false) && pause.For(ctx, 2*linkInterval) == nil {
		resp, err = req.RequestWith(ctx, s.client)
	}
	if isClosedByPeer(err) {
		return nil, errors.New("cannot reach the source, which has closed the connection and may have reached " +
			"max.connections.per.ip")
	} else if err != nil {
		return nil, fmt.Errorf("cannot reach the source: %w", err)
	}
	if len(resp.Brokers) > maxSourceBrokers {
		return nil, fmt.Errorf("cannot use a source with more than %d brokers", maxSourceBrokers)
	}
	addresses := map[kafka.NodeID]string{}
	for _, b := range resp.Brokers {
		addresses[kafka.NodeID(b.NodeID)] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	s.addresses.Store(&addresses)
	t := &topology{clusterID: *cmp.Or(resp.ClusterID, new(string)), topics: map[string]*sourceTopic{}}
	for _, described := range resp.Topics {
		if described.Topic != nil && described.ErrorCode != kerr.UnknownTopicOrPartition.Code {
			t.topics[*described.Topic] = newSourceTopic(&described)
		}
	}
	return t, nil
}

func newSourceTopic(described *kmsg.MetadataResponseTopic) *sourceTopic {
	t := &sourceTopic{
		id: described.TopicID, err: kerr.ErrorForCode(described.ErrorCode),
		partitions: make([]route, len(described.Partitions)), isrs: make([][]kafka.NodeID, len(described.Partitions)),
		isReadOnly: extension.Has(&described.UnknownTags, extension.StoreTag),
	}
	for _, p := range described.Partitions {
		if p.Partition < 0 || int(p.Partition) >= len(t.partitions) {
			t.err = fmt.Errorf("the source describes partition %d of %d", p.Partition, len(t.partitions))
			break
		}
		t.partitions[p.Partition] = route{t.id, kafka.NodeID(p.Leader), kafka.LeaderEpoch(p.LeaderEpoch)}
		for _, id := range p.ISR[:min(len(p.ISR), maxWitnesses)] {
			t.isrs[p.Partition] = append(t.isrs[p.Partition], kafka.NodeID(id))
		}
		t.replicas = min(cmp.Or(t.replicas, len(p.Replicas)), len(p.Replicas)) // A reassignment adds replicas.
	}
	return t
}

// isRecreated reports whether the topic is known to be another one than that with the given ID.
func (t *sourceTopic) isRecreated(id string) bool {
	return !t.id.IsZero() && id != (kafka.UUID{}).String() && id != t.id.String()
}

// haltError is a reason not to copy a partition until an operator acts.
type haltError struct {
	halt    mirrortag.Halt
	message string
}

func (e *haltError) Error() string { return e.message }

func halt(reason mirrortag.Halt, format string, args ...any) error {
	return &haltError{reason, fmt.Sprintf(format, args...)}
}

func (t *topology) checkCluster(m *metadata.Mirror) error {
	if t.clusterID == m.SourceClusterID {
		return nil
	}
	return halt(mirrortag.OtherCluster, "the source was restored or replaced: its cluster ID is %s instead of %s",
		t.clusterID, m.SourceClusterID)
}

// checkOrigin returns a halt if the mirror has accepted another cluster as its source, but the topic has not.
func checkOrigin(m *metadata.Mirror, topic metadata.MirroredTopic) error {
	if !m.FollowsFormerSource(topic) {
		return nil
	}
	return halt(mirrortag.OtherCluster, "the source was restored or replaced, and the topic has not been compared "+
		"with the cluster %s", m.SourceClusterID)
}

// locate sets the route and the in-sync replicas of a probe, or its error. sourceID is the ID of its topic.
func (t *topology) locate(p *probe, sourceID string) *probe {
	p.route, p.err = t.route(p.tp, sourceID)
	if p.err == nil {
		topic := t.topics[p.tp.Topic]
		p.isr = topic.isrs[p.tp.Partition]
		hasShrunkToLeader := len(p.isr) == 1 && topic.replicas > 1
		p.hasDoubt = hasShrunkToLeader || p.route.epoch < 0
	}
	return p
}

// route returns the source's leader of a partition of the topic with the given ID.
func (t *topology) route(tp kafka.TopicPartition, sourceID string) (route, error) {
	switch topic := t.topics[tp.Topic]; {
	case topic == nil:
		return route{}, halt(mirrortag.Deleted, "the source no longer has the topic")
	case topic.err != nil:
		return route{}, fmt.Errorf("the source does not describe the topic: %w", topic.err)
	case topic.isRecreated(sourceID):
		return route{}, halt(mirrortag.Recreated,
			"the source's topic was deleted and created again: its ID is %v instead of %s", topic.id, sourceID)
	case int(tp.Partition) >= len(topic.partitions):
		return route{}, halt(mirrortag.Deleted, "the source's topic has only %d partitions", len(topic.partitions))
	case topic.partitions[tp.Partition].leader < 0:
		return route{}, errors.New("the partition has no leader in the source")
	default:
		return topic.partitions[tp.Partition], nil
	}
}

// fetchKey identifies a partition in a Fetch response, which has either the name or the ID of its topic.
type fetchKey struct {
	topic     string
	topicID   kafka.UUID
	partition int32
}

// fetchIndex finds the partitions of a Fetch response.
type fetchIndex[T any] map[fetchKey]T

func keysOf(tp kafka.TopicPartition, r route) [2]fetchKey {
	return [...]fetchKey{{topic: tp.Topic, partition: tp.Partition}, {topicID: r.topicID, partition: tp.Partition}}
}

func (x fetchIndex[T]) put(tp kafka.TopicPartition, r route, value T) {
	for _, key := range keysOf(tp, r) {
		x[key] = value
	}
}

// each calls visit for the known partitions of a response.
func (x fetchIndex[T]) each(resp *kmsg.FetchResponse, visit func(T, *kmsg.FetchResponseTopicPartition)) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if value, ok := x[fetchKey{t.Topic, t.TopicID, t.Partitions[i].Partition}]; ok {
				visit(value, &t.Partitions[i])
			}
		}
	}
}

// newFetch returns a consumer's Fetch request without partitions and without a session.
func newFetch(maxBytes int) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(kafka.NoNode)
	req.SessionEpoch = -1
	req.MinBytes = 1
	req.MaxBytes = int32(maxBytes)
	req.MaxWaitMillis = int32(fetchWait.Milliseconds())
	return req
}

// addToFetch adds a partition to a request, and returns its entry.
func addToFetch(
	req *kmsg.FetchRequest, tp kafka.TopicPartition, r route, offset kafka.Offset, maxBytes int,
) *kmsg.FetchRequestTopicPartition {
	if r.topicID.IsZero() {
		req.Version = lastFetchByName
	}
	if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != tp.Topic {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: tp.Topic, TopicID: r.topicID})
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = tp.Partition
	p.CurrentLeaderEpoch = int32(r.epoch)
	p.FetchOffset = int64(offset)
	p.PartitionMaxBytes = int32(maxBytes)
	t := &req.Topics[len(req.Topics)-1]
	t.Partitions = append(t.Partitions, p)
	return &t.Partitions[len(t.Partitions)-1]
}
