package topics

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// Metadata returns the brokers and the requested topics. If auto-creation is allowed, missing topics that are requested
// by name are created in the background, and the client sees them when it retries.
//
// Differs from Kafka: if the leader of a requested partition has just failed, the Metadata response waits a few hundred
// milliseconds for the new leader. Clients refresh their metadata at exactly that moment, and some retry only after
// several seconds.
func (h *Handlers) Metadata(
	ctx context.Context, rc *request.Context, req *kmsg.MetadataRequest,
) (*kmsg.MetadataResponse, error) {
	if !hasValidTopics(req) {
		return nil, kerr.InvalidRequest
	}
	if h.AwaitLeaders != nil {
		rc.Wait(func() {
			h.AwaitLeaders(ctx, func(broker kafka.NodeID) bool {
				image := h.Image()
				return leadsRequested(image, h.Router.ViewOf(rc, image), broker, req)
			})
		})
	}
	if rc.Conn != nil {
		rc.Conn.RefreshedAt = time.Now() // Take the time first, so that the image is at least as recent.
	}
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	d := describer{image: h.Image(), rc: rc, version: req.Version, operations: req.IncludeTopicAuthorizedOperations}
	d.view = h.Router.ViewOf(rc, d.image)
	d.forbidden = h.createMissing(rc, req, d.image)
	resp.Topics = d.topics(req)
	if extension.Has(&req.UnknownTags, extension.StoreTag) {
		addMirrorNames(d.image, resp.Topics)
	}
	resp.Brokers, resp.ControllerID = d.brokers()
	resp.ClusterID = &h.ClusterID
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = rc.AuthorizedOperations(request.Cluster)
	}
	return resp, nil
}

// addMirrorNames adds the name of its mirror to each read-only topic, for the services that store their state in it.
func addMirrorNames(image *metadata.Image, topics []kmsg.MetadataResponseTopic) {
	for i, t := range topics {
		if t.ErrorCode != 0 {
			continue
		}
		if mirrored := image.MirroredTopic(*t.Topic); mirrored.State.IsReadOnly() {
			extension.PutJSON(&topics[i].UnknownTags, extension.StoreTag, mirrored.Mirror)
		}
	}
}

// leadsRequested reports whether the broker leads a partition of a requested topic, in fact or in the client's view.
func leadsRequested(image *metadata.Image, view routing.View, broker kafka.NodeID, req *kmsg.MetadataRequest) bool {
	topics := image.Topics()
	if !requestsAllTopics(req) {
		// Collect the topics in a set, so that a topic that the request lists many times is scanned only once.
		requested := map[*metadata.Topic]bool{}
		for _, t := range req.Topics {
			topic := image.TopicByID(t.TopicID)
			if topic == nil && t.Topic != nil {
				topic = image.Topic(*t.Topic)
			}
			if topic != nil {
				requested[topic] = true
			}
		}
		topics = maps.Keys(requested)
	}
	for topic := range topics {
		for _, p := range topic.Partitions() {
			if p.Leader == broker || view.Leader(topic.Name, p) == broker {
				return true
			}
		}
	}
	return false
}

// hasValidTopics reports whether a Metadata request identifies its topics correctly. Topic IDs require version 12 or
// later. Without IDs, every topic must have a name.
func hasValidTopics(req *kmsg.MetadataRequest) bool {
	ids := usesTopicIDs(req)
	if ids {
		return req.Version >= 12
	}
	return !slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.Topic == nil })
}

func requestsAllTopics(req *kmsg.MetadataRequest) bool {
	if req.Version == 0 {
		return len(req.Topics) == 0
	}
	return req.Topics == nil
}

// usesTopicIDs reports whether the request identifies topics by ID, in which case topic names are ignored.
func usesTopicIDs(req *kmsg.MetadataRequest) bool {
	return slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool {
		return !kafka.UUID(t.TopicID).IsZero()
	})
}

// createMissing queues the missing topics of the request for creation. It returns the missing topics that the client
// may not create.
func (h *Handlers) createMissing(
	rc *request.Context, req *kmsg.MetadataRequest, image *metadata.Image,
) (forbidden []string) {
	forbidsCreation := req.Version >= 4 && !req.AllowAutoTopicCreation
	if h.Creator == nil || requestsAllTopics(req) || usesTopicIDs(req) || forbidsCreation {
		return nil
	}
	var missing []string
	for _, t := range req.Topics {
		if image.Topic(*t.Topic) == nil && rc.Allows(kmsg.ACLOperationDescribe, request.Topic(*t.Topic)) {
			missing = append(missing, *t.Topic)
		}
	}
	sorts.Sort(missing)
	missing = slices.Compact(missing)
	if len(missing) > 0 && !rc.Allows(kmsg.ACLOperationCreate, request.Cluster) {
		missing, forbidden = request.Split(missing, func(name *string) bool {
			return rc.Authorize(kmsg.ACLOperationCreate, request.Topic(*name)) == nil
		})
	}
	h.Creator.Enqueue(rc.Caller(),
		slices.DeleteFunc(missing, func(name string) bool { return kafka.ValidateTopicName(name) != nil })...)
	return forbidden
}

// describer builds one Metadata response.
type describer struct {
	image      *metadata.Image
	rc         *request.Context
	view       routing.View
	version    int16
	operations bool
	// forbidden holds the sorted names of the missing topics that the client may not create.
	forbidden []string
}

func (d *describer) topics(req *kmsg.MetadataRequest) []kmsg.MetadataResponseTopic {
	described := []kmsg.MetadataResponseTopic{}
	if requestsAllTopics(req) {
		for topic := range d.image.Topics() {
			if d.rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic.Name)) {
				described = append(described, d.topic(topic))
			}
		}
		return described
	}
	ids := usesTopicIDs(req)
	seen := map[topicKey]bool{}
	for _, t := range req.Topics {
		key := topicKey{id: t.TopicID}
		if !ids {
			key = topicKey{name: *t.Topic}
		}
		lacksID := ids && key.id.IsZero()
		if seen[key] || lacksID {
			continue
		}
		seen[key] = true
		described = append(described, d.requestedTopic(key, ids))
	}
	return described
}

// topicKey identifies a topic in a request, either by name or by ID.
type topicKey struct {
	name string
	id   kafka.UUID
}

func (d *describer) requestedTopic(key topicKey, byID bool) kmsg.MetadataResponseTopic {
	t := kmsg.NewMetadataResponseTopic()
	topic := d.image.Topic(key.name)
	if byID {
		topic = d.image.TopicByID(key.id)
		if topic == nil {
			t.TopicID = key.id
			t.ErrorCode = kerr.UnknownTopicID.Code
			return t
		}
		key.name = topic.Name
	}
	_, forbidden := slices.BinarySearch(d.forbidden, key.name)
	if err := d.rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(key.name)); err != nil || forbidden {
		t.TopicID = key.id
		t.ErrorCode = kerr.TopicAuthorizationFailed.Code
		if !byID {
			t.Topic = &key.name // A request by ID must not reveal the name of an unauthorized topic.
		}
		return t
	}
	if topic != nil {
		return d.topic(topic)
	}
	t.Topic = &key.name
	t.IsInternal = kafka.IsCoordinatorTopic(key.name)
	t.ErrorCode = kerr.UnknownTopicOrPartition.Code
	if kafka.ValidateTopicName(key.name) != nil {
		t.ErrorCode = kerr.InvalidTopicException.Code
	}
	d.setOperations(&t)
	return t
}

func (d *describer) setOperations(t *kmsg.MetadataResponseTopic) {
	if d.operations {
		t.AuthorizedOperations = d.rc.AuthorizedOperations(request.Topic(*t.Topic))
	}
}

func (d *describer) topic(topic *metadata.Topic) kmsg.MetadataResponseTopic {
	t := kmsg.NewMetadataResponseTopic()
	t.Topic = &topic.Name
	t.TopicID = topic.ID
	t.IsInternal = kafka.IsCoordinatorTopic(topic.Name)
	t.Partitions = make([]kmsg.MetadataResponseTopicPartition, 0, topic.NumPartitions())
	for id, partition := range topic.Partitions() {
		t.Partitions = append(t.Partitions, d.partition(topic.Name, id, partition))
	}
	d.setOperations(&t)
	return t
}

func (d *describer) partition(
	topic string, id int32, partition *metadata.Partition,
) kmsg.MetadataResponseTopicPartition {
	p := kmsg.NewMetadataResponseTopicPartition()
	p.Partition = id
	p.Leader = int32(d.view.Leader(topic, partition))
	p.LeaderEpoch = int32(partition.LeaderEpoch)
	p.Replicas = int32s(partition.Replicas)
	p.ISR = int32s(partition.ISR)
	p.OfflineReplicas = offlineReplicas(d.image, d.rc.Listener, partition)
	if d.version == 0 {
		// Omit unreachable replicas for Metadata version 0, whose clients cannot handle replicas that are missing from
		// the broker list.
		p.Replicas = d.reachableReplicas(partition.Replicas)
		p.ISR = d.reachableReplicas(partition.ISR)
	}
	leader := d.image.Broker(kafka.NodeID(p.Leader))
	switch {
	case leader == nil:
		p.Leader = -1
		p.ErrorCode = kerr.LeaderNotAvailable.Code
	case !hasListener(leader, d.rc.Listener):
		p.Leader = -1
		p.ErrorCode = kerr.ListenerNotFound.Code
		if d.version < 6 {
			p.ErrorCode = kerr.LeaderNotAvailable.Code
		}
	case len(p.Replicas) < len(partition.Replicas) || len(p.ISR) < len(partition.ISR):
		p.ErrorCode = kerr.ReplicaNotAvailable.Code
	}
	return p
}

func (d *describer) reachableReplicas(replicas []kafka.NodeID) []int32 {
	ids := []int32{}
	for _, id := range replicas {
		if b := d.image.Broker(id); b != nil && !b.Fenced && hasListener(b, d.rc.Listener) {
			ids = append(ids, int32(id))
		}
	}
	return ids
}

func hasListener(b *metadata.Broker, listener string) bool {
	_, ok := b.Endpoint(listener)
	return ok
}

func int32s(nodes []kafka.NodeID) []int32 {
	ids := make([]int32, len(nodes))
	for i, node := range nodes {
		ids[i] = int32(node)
	}
	return ids
}

// offlineReplicas returns the replicas that are unreachable through the listener or whose log directory is offline.
//
// Differs from Kafka: after an unclean election, the leader is listed among the offline replicas until it has recovered
// and serves requests. That can take long if it needs the object store. In Kafka, the recovery ends at once.
func offlineReplicas(image *metadata.Image, listener string, p *metadata.Partition) []int32 {
	offline := []int32{}
	for _, id := range p.Replicas {
		b := image.Broker(id)
		dir, _ := p.Directory(id)
		isRecovering := id == p.Leader && p.LeaderRecoveryState == metadata.LeaderRecovering
		if b == nil || b.Fenced || !hasListener(b, listener) || !b.HasOnlineDirectory(dir) || isRecovering {
			offline = append(offline, int32(id))
		}
	}
	return offline
}

// brokers returns the live brokers with their endpoints for the client's listener. It reports a random one as the
// controller, because every broker forwards admin requests.
//
// Differs from Kafka: if no broker is live, a broker lists itself in the Metadata response. This happens while it is
// starting or stopping. A client that receives an empty list forgets all known brokers, and librdkafka 2.16 then
// sometimes hangs forever, even after the node is back.
func (d *describer) brokers() (brokers []kmsg.MetadataResponseBroker, controller int32) {
	brokers = []kmsg.MetadataResponseBroker{}
	list := func(b *metadata.Broker) {
		if endpoint, ok := d.rc.Endpoint(b); ok {
			rb := kmsg.NewMetadataResponseBroker()
			rb.NodeID = int32(b.ID)
			rb.Host = endpoint.Host
			rb.Port = int32(endpoint.Port)
			rb.Rack = b.Rack
			brokers = append(brokers, rb)
		}
	}
	for b := range d.image.Brokers() {
		if !b.Fenced {
			list(b)
		}
	}
	if self := d.image.Broker(d.rc.Node.ID); len(brokers) == 0 && self != nil {
		list(self)
	}
	if len(brokers) == 0 {
		return brokers, -1
	}
	return brokers, brokers[rand.IntN(len(brokers))].NodeID
}
