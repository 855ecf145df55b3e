package quorum

import (
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// Every node must store the records that the leader appends, but their disks fill up at different times. So every node
// reports the lowest record priority for which it has disk space (see metadatalog.Priority). A controller does so in
// its raft responses (see carriesMinPriority), and a broker in a tagged field of Fetch.
//
// The leader appends NoOp records only while no disk is full. It appends other records only while a majority of the
// voters has room for them.

// SetMinPriority adds to a Fetch request the lowest record priority for which the fetching node has disk space.
func SetMinPriority(req *kmsg.FetchRequest, p metadatalog.Priority) {
	if p > metadatalog.PriorityIdle {
		req.UnknownTags.Set(extension.FetchMinPriorityTag, []byte{byte(p)})
	}
}

// MinPriorityOf returns the lowest priority of records for which the sender of req has disk space. It reads the tagged
// field that SetMinPriority writes, and returns PriorityIdle if the field is absent.
func MinPriorityOf(req *kmsg.FetchRequest) (p metadatalog.Priority) {
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == extension.FetchMinPriorityTag && len(value) == 1 {
			p = metadatalog.Priority(value[0])
		}
	})
	return p
}

// carriesMinPriority reports whether the RejectHint field of the raft message m holds the sender's disk space status.
// That status is the lowest metadatalog.Priority of records that the sender still has room to append. The field can be
// reused for this because raft itself sets it only in rejections.
func carriesMinPriority(m *raftpb.Message) bool {
	acceptsAppend := m.GetType() == raftpb.MsgAppResp && !m.GetReject()
	return m.GetType() == raftpb.MsgHeartbeatResp || acceptsAppend
}

// fullDisks tracks the other nodes that have reported a full metadata log disk. For each node, it holds the lowest
// record priority for which the node still has space.
//
// The entry of a node that is down is kept until the next election, because the node must store all missed records
// after its restart.
type fullDisks struct {
	mu     sync.Mutex // Guards byNode.
	byNode map[kafka.NodeID]metadatalog.Priority
}

func (d *fullDisks) record(node kafka.NodeID, lowest metadatalog.Priority) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byNode == nil {
		d.byNode = map[kafka.NodeID]metadatalog.Priority{}
	}
	delete(d.byNode, node)
	if lowest > metadatalog.PriorityIdle && len(d.byNode) < maxObservers {
		d.byNode[node] = min(lowest, metadatalog.PriorityCritical)
	}
}

func (d *fullDisks) minPriority(node kafka.NodeID) metadatalog.Priority {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.byNode[node]
}

func (d *fullDisks) nodes() []kafka.NodeID {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.byNode))
}

func (d *fullDisks) reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.byNode)
}

// checkDiskSpace returns KAFKA_STORAGE_ERROR if full disks prevent the leader from appending size bytes of records with
// priority p.
//
// If the leader's own disk is full, checkDiskSpace may also start a leadership transfer. It does so only if a majority
// of the voters has room for these records and more room than the leader. Otherwise leadership would rotate among
// voters with equally full disks, and each election would use up preallocated disk space.
//
// Differs from Kafka: no NoOp records are written while any node's metadata log disk is full.
func (q *Quorum) checkDiskSpace(size int64, p metadatalog.Priority) error {
	if p == metadatalog.PriorityIdle && slices.ContainsFunc(q.fullDisks.nodes(), q.isMember) {
		return kafka.Errorf(kerr.KafkaStorageError, "The disk of another node's metadata log is full.")
	}
	majority := len(q.conf.voters)/2 + 1
	if err := q.log.records.EnsureSpace(size, p); err != nil {
		if own := q.log.records.MinPriority(); min(p, own) > metadatalog.PriorityIdle {
			if better, _ := q.followersByDiskSpace(min(p, own-1)); better >= majority {
				q.resign("the disk of its metadata log is full")
			}
		}
		return err
	}
	if withRoom, full := q.followersByDiskSpace(p); len(full) > 0 && withRoom+1 < majority {
		return kafka.Errorf(kerr.KafkaStorageError, "The disk of the metadata log is full on the controllers %v.", full)
	}
	return nil
}

// isMember reports whether node is a voter or a registered broker. The leader ignores a full disk on any other node,
// because a decommissioned node would never report that its disk has space again.
func (q *Quorum) isMember(node kafka.NodeID) bool {
	_, votes := q.conf.byNode(node)
	return votes || q.Metadata.Image().Broker(node) != nil
}

// followersByDiskSpace returns the number of live followers that have disk space for records of priority p. It also
// returns the IDs of the followers that have reported too little space for such records.
func (q *Quorum) followersByDiskSpace(p metadatalog.Priority) (withRoom int, full []kafka.NodeID) {
	for _, v := range q.conf.voters {
		switch id := raftIDOf(v); {
		case id == q.id:
		case q.fullDisks.minPriority(v.ID) > p:
			full = append(full, v.ID)
		case q.o.Now().Sub(q.lastHeard[id]) < q.o.ElectionTimeout:
			withRoom++
		}
	}
	return withRoom, full
}

// priorityOf returns the priority that decides whether the records of result may still be written when the disk is
// nearly full.
func priorityOf(result controller.Result) metadatalog.Priority {
	p := metadatalog.PriorityIdle
	for _, r := range result.Records {
		own := recordPriority(r)
		if own == metadatalog.PriorityGrowth {
			return own
		}
		p = max(p, own)
	}
	return p
}

func recordPriority(r metadata.Record) metadatalog.Priority {
	switch r := r.(type) {
	case *metadata.NoOpRecord:
		return metadatalog.PriorityIdle
	case *metadata.TopicRecord, *metadata.PartitionRecord, *metadata.AccessControlEntryRecord,
		*metadata.UserScramCredentialRecord, *metadata.DelegationTokenRecord:
		return metadatalog.PriorityGrowth
	case *metadata.ClientQuotaRecord:
		if !r.Remove {
			return metadatalog.PriorityGrowth
		}
	case *metadata.ConfigRecord:
		if r.Name == "min.insync.replicas" {
			// Allow changes of min.insync.replicas on a full disk. Unfencing a new broker may add replicas to an
			// internal topic and set this config in the same operation, and that must not fail.
			return metadatalog.PriorityUpkeep
		}
		if r.IsMark() {
			// To get larger disks, the operator may have to restart, add and decommission nodes.
			return metadatalog.PriorityUpkeep
		}
		if r.Value != nil && r.Name != "retention.ms" && r.Name != "retention.bytes" {
			return metadatalog.PriorityGrowth
		}
		return metadatalog.PriorityCritical
	case *metadata.RemoveTopicRecord, *metadata.AbortTransactionRecord:
		// Aborts have the same priority as topic deletions, because a new leader must abort an open metadata
		// transaction before it can delete a topic.
		return metadatalog.PriorityCritical
	}
	return metadatalog.PriorityUpkeep
}
