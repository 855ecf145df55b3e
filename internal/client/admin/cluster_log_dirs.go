package admin

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// LogDir describes a log directory of a broker. TotalBytes and UsableBytes are nil if the broker does not report them.
// Error is set if the directory is offline.
type LogDir struct {
	Broker      int32   `json:"broker"`
	Dir         string  `json:"dir"`
	Partitions  int     `json:"partitions"`
	SizeBytes   int64   `json:"sizeBytes"`
	TotalBytes  *int64  `json:"totalBytes"`
	UsableBytes *int64  `json:"usableBytes"`
	Cordoned    bool    `json:"cordoned"`
	Error       *string `json:"error"`
}

// IsFull reports whether the directory has no usable space left.
func (d *LogDir) IsFull() bool { return isFull(orUnknown(d.TotalBytes), orUnknown(d.UsableBytes)) }

// ListLogDirs returns the log directories of the given brokers, or of all brokers if there are none. Offline
// directories and brokers that do not respond are partial failures.
func (cl *Client) ListLogDirs(ctx context.Context, brokers []int32) (_ []LogDir, err error) {
	defer convertError(&err)
	described, failed, err := cl.describeLogDirs(ctx, nil)
	if err != nil {
		return nil, err
	}
	dirs := []LogDir{}
	for _, d := range described.Sorted() {
		if excludes(brokers, d.Broker) {
			continue
		}
		dir := LogDir{
			Broker:      d.Broker,
			Dir:         d.Dir,
			Partitions:  len(d.Topics.Sorted()),
			SizeBytes:   d.Size(),
			Cordoned:    d.IsCordoned,
			TotalBytes:  knownOrNil(d.TotalBytes),
			UsableBytes: knownOrNil(d.UsableBytes),
		}
		if d.Err != nil {
			err := client.ExplainError(d.Err, "")
			dir.Error = errorText(err)
			failed.add(err, "log directory %s of broker %d", d.Dir, d.Broker)
		}
		dirs = append(dirs, dir)
	}
	return dirs, failed.partialError()
}

// ListReplicaLogsRequest selects replicas by topic and broker.
type ListReplicaLogsRequest struct {
	// Topics lists the topics to select. All of them must exist.
	Topics []string
	// Brokers, if not empty, restricts the result to these brokers.
	Brokers []int32
}

// ReplicaLog describes the log of one replica. Future indicates a copy that is being created in another log directory.
type ReplicaLog struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Broker    int32  `json:"broker"`
	Dir       string `json:"dir"`
	SizeBytes int64  `json:"sizeBytes"`
	OffsetLag int64  `json:"offsetLag"`
	Future    bool   `json:"future"`
}

// ListReplicaLogs returns the logs of the selected replicas, sorted by topic and partition. Brokers that do not
// respond are partial failures.
func (cl *Client) ListReplicaLogs(ctx context.Context, req ListReplicaLogsRequest) (_ []ReplicaLog, err error) {
	defer convertError(&err)
	_, failed, details, err := cl.selectTopics(ctx, Selection{Names: req.Topics})
	if err != nil || len(failed) > 0 {
		return nil, firstError(err, failed)
	}
	described, failed, err := cl.describeLogDirs(ctx, filterTopics(details, req.Topics).TopicsSet())
	if err != nil {
		return nil, err
	}
	rows := []ReplicaLog{}
	for _, d := range described.Sorted() {
		if excludes(req.Brokers, d.Broker) {
			continue
		}
		for _, p := range d.Topics.Sorted() {
			rows = append(rows, ReplicaLog{p.Topic, p.Partition, p.Broker, p.Dir, p.Size, p.OffsetLag, p.IsFuture})
		}
	}
	sorts.SortStableFunc(rows, func(a, b ReplicaLog) int {
		return comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition)
	})
	return rows, failed.partialError()
}

// describeLogDirs describes the log directories of all brokers. It returns a failure for each broker that does not
// respond, and an error only if none responds.
func (cl *Client) describeLogDirs(ctx context.Context, set kadm.TopicsSet) (kadm.DescribedAllLogDirs, failures, error) {
	described, err := cl.kadm.DescribeAllLogDirs(ctx, set)
	var failed failures
	var shards *kadm.ShardErrors
	if errors.As(err, &shards) && !shards.AllFailed {
		for _, shard := range shards.Errs {
			failed.add(shard.Err, "log directories of broker %d", shard.Broker.NodeID)
		}
	} else if err != nil {
		return nil, nil, err
	}
	return described, failed, nil
}
