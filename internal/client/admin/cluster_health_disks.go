package admin

import (
	"cmp"
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
)

// diskStatus is the state of the log directories, as reported by the brokers.
type diskStatus struct {
	offline map[replicaKey]bool // offline holds the replicas whose log is offline.
	full    []FullLogDir        // full is sorted by broker.
	errs    map[int32]error     // errs holds the brokers that are up but have not described their directories.
}

func newDiskStatus() diskStatus {
	return diskStatus{offline: map[replicaKey]bool{}, errs: map[int32]error{}}
}

// add adds the sorted log directories of a broker, or the error of reading them.
func (d *diskStatus) add(broker int32, dirs []kadm.DescribedLogDir, err error) {
	if err != nil {
		d.errs[broker] = err
	}
	for _, dir := range dirs {
		dir.Topics.Each(func(p kadm.DescribedLogDirPartition) {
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
