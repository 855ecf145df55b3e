package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// StoreStatus describes the object store of a cluster, and what the tiered topics keep in it.
type StoreStatus struct {
	// URL is the location of the store. It is empty if no broker has a store.
	URL string `json:"url"`
	// Brokers lists the brokers that have responded.
	Brokers []BrokerStore `json:"brokers"`
	// Topics sums up the partitions whose leaders have responded, and counts the others as unknown. Partitions is set
	// only if topics were named.
	Topics     []storetag.TopicStatus     `json:"topics"`
	Partitions []storetag.PartitionStatus `json:"partitions,omitempty"`
	// Damaged lists the remote segments that any broker has found damaged.
	Damaged []storetag.Damage `json:"damaged"`
	Backups StoreBackups      `json:"backups"`
}

// HasDiskless reports whether partitions are diskless, or still have records from the time when they were.
func HasDiskless(u storetag.Usage) bool { return u.DisklessPartitions > 0 || u.DisklessBytes > 0 }

// UsesDiskless reports whether HasDiskless is true for a topic, or the store still has objects of diskless topics.
func (s *StoreStatus) UsesDiskless() bool {
	return s.DisklessCleanup().Objects > 0 ||
		slices.ContainsFunc(s.Topics, func(t storetag.TopicStatus) bool { return HasDiskless(t.Usage) })
}

// DisklessCleanup returns the report of the broker that deletes unused objects, or the zero value if there is none.
func (s *StoreStatus) DisklessCleanup() storetag.DisklessCleanup {
	for _, b := range s.Brokers {
		if b.Diskless != nil && b.Diskless.Cleanup != nil {
			return *b.Diskless.Cleanup
		}
	}
	return storetag.DisklessCleanup{}
}

// BrokerStore is one broker's view of the store. The fields have the same meaning as in storetag.BrokerStatus.
type BrokerStore struct {
	Broker          int32                    `json:"broker"`
	URL             string                   `json:"url"`
	Error           string                   `json:"error,omitempty"`
	ReadOnly        bool                     `json:"readOnly"`
	CacheBytes      int64                    `json:"cacheBytes"`
	CacheLimitBytes int64                    `json:"cacheLimitBytes"`
	Check           *storetag.CheckStatus    `json:"check,omitempty"`
	Diskless        *storetag.DisklessStatus `json:"diskless,omitempty"`
}

// StoreBackups is the part of storetag.BackupStatus that shows whether the backups work.
type StoreBackups struct {
	// IntervalMs is 0 if there are no periodic backups.
	IntervalMs int64 `json:"intervalMs"`
	// Newest is the newest intact restore point, or nil.
	Newest      *storetag.RestorePoint  `json:"newest"`
	LastFailure *storetag.BackupFailure `json:"lastFailure,omitempty"`
	// Error says why the restore points could not be listed. Newest may then be missing or out of date.
	Error string `json:"error,omitempty"`
}

// StoreStatus returns the state of the store and of the named topics, or of all tiered topics if there are none. It
// requires the DESCRIBE permission on the cluster. Brokers that do not respond and partitions whose state is unknown
// are partial failures. The error matches rpc.ErrUnsupported if a broker runs Apache Kafka.
func (cl *Client) StoreStatus(ctx context.Context, topics []string) (status StoreStatus, err error) {
	defer convertError(&err)
	if len(topics) > 0 {
		if _, failed, _, err := cl.findTopics(ctx, Selection{Names: topics}); err != nil || len(failed) > 0 {
			return status, firstError(err, failed)
		}
	}
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil {
		return status, err
	}
	ids, args := brokers.NodeIDs(), storetag.StatusArgs{Topics: topics, Summarize: len(topics) == 0}
	results, errs := make([]storetag.BrokerStatus, len(ids)), make([]error, len(ids))
	var backups StoreBackups
	var wg sync.WaitGroup
	wg.Go(func() { backups = cl.readStoreBackups(ctx) })
	for i, id := range ids {
		wg.Go(func() { results[i], errs[i] = callBroker(ctx, cl, id, storetag.Status, args) })
	}
	wg.Wait()
	var failed failures
	tiered := map[string]int{}
	for i, id := range ids {
		if errs[i] == nil {
			status.add(id, &results[i])
			maps.Copy(tiered, results[i].TieredTopics)
		}
		failed.add(errs[i], "store of broker %d", id)
	}
	if len(status.Brokers) == 0 {
		return status, cmp.Or(firstError(nil, failed), client.ExplainError(kerr.BrokerNotAvailable, ""))
	}
	if status.URL != "" {
		status.Backups = backups
	}
	status.normalize()
	if unknown := status.addUnreported(tiered); unknown > 0 {
		failed.add(withHint(errors.New("no leader knows the state"), "run 'moldau cluster health'"),
			"%s of tiered topics", human.Count(unknown, "partition"))
	}
	return status, failed.partialError()
}

// addUnreported counts the partitions that no leader has reported as unknown, given the number of partitions of each
// tiered topic. It returns the number of all unknown partitions.
func (s *StoreStatus) addUnreported(tiered map[string]int) (unknown int) {
	for _, t := range s.Topics {
		tiered[t.Topic] -= t.Partitions
		unknown += t.UnknownPartitions
	}
	for topic, n := range tiered {
		if n > 0 {
			usage := storetag.Usage{UnknownPartitions: n}
			s.Topics = append(s.Topics, storetag.TopicStatus{Topic: topic, Partitions: n, Usage: usage})
			unknown += n
		}
	}
	s.Topics = storetag.Merge(s.Topics)
	return unknown
}

func (cl *Client) readStoreBackups(ctx context.Context) StoreBackups {
	s, err := cl.BackupStatus(ctx)
	if err != nil {
		return StoreBackups{Error: err.Error()}
	}
	return StoreBackups{IntervalMs: s.IntervalMs, Newest: s.Newest(), LastFailure: s.LastFailure, Error: s.StoreError}
}

func (s *StoreStatus) add(broker int32, b *storetag.BrokerStatus) {
	s.URL = cmp.Or(s.URL, b.URL)
	s.Brokers = append(s.Brokers, BrokerStore{
		Broker: broker, URL: b.URL, Error: b.Error, ReadOnly: b.ReadOnly,
		CacheBytes: b.CacheBytes, CacheLimitBytes: b.CacheLimitBytes, Check: b.Check, Diskless: b.Diskless,
	})
	s.Topics = append(s.Topics, b.Topics...)
	s.Partitions = append(s.Partitions, b.Partitions...)
	s.Damaged = append(s.Damaged, b.Damaged...)
}

// normalize sorts the results of all brokers, and combines the entries for the same topic or segment.
func (s *StoreStatus) normalize() {
	sorts.SortFunc(s.Partitions, func(a, b storetag.PartitionStatus) int {
		return comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition)
	})
	s.Topics = storetag.Merge(append(s.Topics, storetag.Summarize(s.Partitions)...))
	sorts.SortStableFunc(s.Damaged, func(a, b storetag.Damage) int { return cmp.Compare(a.Key, b.Key) })
	s.Damaged = nonNil(slices.CompactFunc(s.Damaged, storetag.Damage.IsSame))
}

// StoreCheck is the result of CheckStore.
type StoreCheck struct {
	// Broker is the ID of the broker that has run the check.
	Broker int32 `json:"broker"`
	storetag.CheckStatus
	// Damaged lists all damage that this broker knows, including that from reads and earlier checks.
	Damaged []storetag.Damage `json:"damaged"`
}

// CheckStore compares the store with the metadata of the remote segments, and waits for the result. The check continues
// if ctx ends. It requires the ALTER and DESCRIBE permissions on the cluster. Damage and an incomplete check are
// not errors, so the caller must look at the Verdict.
func (cl *Client) CheckStore(ctx context.Context, args storetag.CheckArgs) (result StoreCheck, err error) {
	defer convertError(&err)
	defer cl.progressDone()
	// This broker also runs the periodic checks, so one broker has all results.
	broker, err := cl.backupBroker(ctx)
	if err != nil {
		return result, err
	}
	for {
		started, err := callBroker(ctx, cl, broker, storetag.StartCheck, args)
		if err != nil {
			return result, err
		}
		result, err = cl.awaitStoreCheck(ctx, broker, started.Started)
		if ctx.Err() != nil {
			return result, ctx.Err()
		}
		if err != nil {
			started.Error, started.Verdict = err.Error(), verdict.Unknownf("%v", err)
			return StoreCheck{broker, started, []storetag.Damage{}}, nil
		}
		if result.CheckArgs != args {
			continue // The broker was running a check with other options.
		}
		if result.Verdict == (verdict.Verdict{}) {
			result.Verdict.Reason = cmp.Or(result.Error, "the broker's version does not check diskless topics")
		}
		return result, nil
	}
}

// awaitStoreCheck polls a broker until it has finished a check that started at or after the given time.
func (cl *Client) awaitStoreCheck(ctx context.Context, broker int32, started time.Time) (StoreCheck, error) {
	for poll := 0; ; poll++ {
		status, err := callBroker(ctx, cl, broker, storetag.Status, storetag.StatusArgs{Summarize: true})
		check := status.Check
		switch {
		case err != nil:
			return StoreCheck{}, err
		case check == nil || check.Started.Before(started):
			return StoreCheck{}, errors.New("the broker has restarted during the check")
		case !check.Finished.IsZero():
			return StoreCheck{broker, *check, nonNil(status.Damaged)}, nil
		}
		cl.progressf("listed %s, checked %d of %s",
			human.Count(check.Objects, "object"), check.Checked, human.Count(check.Segments, "segment"))
		if err := pause.For(ctx, backupPolling.Delay(poll)); err != nil {
			return StoreCheck{}, err
		}
	}
}
