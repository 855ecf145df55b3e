package admin

import (
	"cmp"
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// diskStatus is the state of the log directories, as reported by the brokers.
type diskStatus struct {
	offline map[replicaKey]bool // offline holds the replicas whose log is offline.
	full    []FullLogDir        // full is sorted by broker.
	errs    map[int32]error     // errs holds the brokers that are up but have not described their directories.
	// topics holds the topics that have a replica. hasHiddenTopics is true if the user may not describe one of them.
	topics          map[string]bool
	hasHiddenTopics bool
}

func newDiskStatus() diskStatus {
	return diskStatus{offline: map[replicaKey]bool{}, errs: map[int32]error{}, topics: map[string]bool{}}
}

// add adds the sorted log directories of a broker, or the error of reading them.
func (d *diskStatus) add(broker int32, dirs []kadm.DescribedLogDir, err error) {
	if err != nil {
		d.errs[broker] = err
	}
	for _, dir := range dirs {
		dir.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			d.topics[p.Topic] = true
			if p.OffsetLag < 0 && !p.IsFuture {
				d.offline[replicaKey{p.Topic, p.Partition, broker}] = true
			}
		})
		if dir.Err == nil && isFull(dir.TotalBytes, dir.UsableBytes) {
			d.full = append(d.full, FullLogDir{broker, dir.Dir})
			sorts.SortStableFunc(d.full, func(a, b FullLogDir) int { return cmp.Compare(a.Broker, b.Broker) })
		}
	}
}

// maxConcurrentDiskReads limits the memory of readDisks. Each response lists all replicas of a broker.
const maxConcurrentDiskReads = 16

// readDisks reads the log directories of the brokers that are up.
func (cl *Client) readDisks(ctx context.Context, o *overview) diskStatus {
	d := newDiskStatus()
	var mu sync.Mutex // mu guards d.
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentDiskReads)
	for _, n := range o.Nodes {
		if !n.isUp() {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			dirs, err := cl.readLogDirs(ctx, n.NodeID)
			mu.Lock()
			defer mu.Unlock()
			d.add(n.NodeID, dirs, err)
		})
	}
	wg.Wait()
	return d
}

// hasHiddenTopics reports whether the disks have a topic that the metadata lacks because the user may not describe it.
// A topic is also missing if it was created or deleted between the two reads, so the brokers are asked for the reason.
func (cl *Client) hasHiddenTopics(ctx context.Context, o *overview, d diskStatus) bool {
	req := kmsg.NewPtrMetadataRequest()
	for name := range d.topics {
		if o.Topics.Has(name) || name == kafka.ClusterMetadataTopic || len(req.Topics) == maxSampledTopics {
			continue
		}
		if !cl.isAllowed(ctx, kmsg.ACLResourceTypeTopic, name, kmsg.ACLOperationDescribe) {
			return true
		}
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	if len(req.Topics) == 0 {
		return false
	}
	resp, err := req.RequestWith(ctx, cl.kgo)
	if err != nil {
		return true
	}
	for _, t := range resp.Topics {
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return true
		}
	}
	return false
}

// readLogDirs returns the sorted log directories of a broker, with all their replicas.
func (cl *Client) readLogDirs(ctx context.Context, broker int32) ([]kadm.DescribedLogDir, error) {
	if err := cl.CheckClusterPermission(ctx, kmsg.ACLOperationDescribe); err != nil {
		return nil, err
	}
	dirs, err := cl.kadm.DescribeBrokerLogDirs(ctx, broker, nil)
	return dirs.Sorted(), toError(err)
}

// isFull reports whether a log directory has no usable space left.
func isFull(totalBytes, usableBytes int64) bool { return totalBytes > 0 && usableBytes == 0 }
