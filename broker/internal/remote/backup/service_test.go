package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func (f *fixture) backUp() (*storetag.RestorePoint, error) {
	time.Sleep(time.Millisecond) // Each point gets its own ID.
	id := must.Get(f.request())(f.t)
	if !f.runBackup(f.ctx, id) {
		return nil, errors.New(f.Status(f.ctx).LastFailure.Error)
	}
	return &f.Status(f.ctx).Points[0], nil
}

func TestBackupSavesOffsetsSchemasAndTieredTopics(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTopic("t", tiered)
		f.addTopic("local", plain)
		f.addTopic("paused", tiered, "remote.log.copy.disable=true")
		f.apply(append(newTopic(kafka.SchemasTopic, plain), newPartition(kafka.SchemasTopic, 0, 2),
			newPartition(kafka.SchemasTopic, 1, 1))...)
		f.produce(must.Get(f.opts.Replicas.Replica(kafka.TopicPartition{Topic: kafka.SchemasTopic, Partition: 1}))(f.t),
			"oo")
		f.groups.shares = []group.Saved{savedGroup("share", "t", 0)}
		f.groups.commits = []group.Saved{savedGroup("g", "t", 0)}
		var cutAt time.Time
		f.groups.onSave = func(ctx context.Context) error {
			deadline, _ := ctx.Deadline()
			equal(f.t, "timeout during the hold", time.Until(deadline), holdLease)
			time.Sleep(time.Second)
			cutAt = time.Now().UTC()
			return nil
		}
		f.store.SetFaults(memstore.Faults{Latency: 2 * uploadPollTime})
		id := must.Get(f.request())(f.t)
		point := must.Get(f.create(f.ctx, id))(f.t)
		equal(f.t, "progress", *f.running, storetag.BackupProgress{ID: id, Uploaded: 1, Partitions: 1})
		equal(f.t, "time", point.Time, cutAt)
		equal(f.t, "covered", point.Covered, []string{kafka.SchemasTopic, "t"})
		equal(f.t, "uncovered", uncoveredNames(point), []string{"local", "paused"})
		c := must.Get(f.read(f.ctx, id))(f.t)
		equal(f.t, "partitions", fmt.Sprint(c.partitions), fmt.Sprint(partOf(cutOf("t", 0, 0)).partitions))
		equal(f.t, "groups", c.groups, slices.Concat(f.groups.shares, f.groups.commits))
		equal(f.t, "schemas", []int{len(c.schemas), len(c.schemas[0].records), int(c.schemas[0].end)}, []int{1, 2, 2})

		_, err := f.create(f.ctx, id)
		equal(f.t, "same ID fails", errors.Is(err, fs.ErrExist), true)
		equal(f.t, "points", len(f.Status(f.ctx).Points), 1)
	})
}

func TestFailedBackupLeavesNoPoint(t *testing.T) {
	withFixture(t, func(f *fixture) {
		for i, name := range []string{"started", "broker-1", "metadata", "manifest.json"} {
			f.store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
				if op.Kind == memstore.Create && strings.Contains(op.Key, name) {
					return memstore.FailAfter
				}
				return memstore.None
			}})
			_, err := f.backUp()
			checkError(f.t, name, err, memstore.ErrInjected.Error())
			checkLines(f.t, name, f.keys(pointPrefix))
			equal(f.t, "failures", f.Stats().Failures, int64(i+1))
		}
		equal(f.t, "retries", f.logs.Count("retrying"), 2*(maxAttempts-1))
		equal(f.t, "logged failures", f.logs.Count("Cannot create a restore point"), 4)
		f.failStore()
		f.apply(append(newTopic("t", tiered), newPartition("t", 0, 2))...)
		_, err := f.backUp()
		checkError(f.t, "missing partition", err, "different settings for tiered storage: t-0")
		f.apply(election("t", kafka.NoNode))
		_, err = f.backUp()
		checkError(f.t, "offline partition", err, "no leader: t-0")
		f.apply(setting("t", plain))
		must.Get(f.backUp())(f.t)
		equal(f.t, "last failure", f.Status(f.ctx).LastFailure, nil)
	})
}

func TestBrokerTakesTheStepsOfOneAttemptInOrder(t *testing.T) {
	withFixture(t, func(f *fixture) {
		const running, unexpected = "is still running", "restarted or timed out"
		a, b := f.beginPoint(), f.beginPoint()
		for i, test := range []struct {
			delay   time.Duration
			step    step
			point   string
			attempt int
			want    string
		}{
			{0, stepHold, a, 0, unexpected},
			{0, stepBegin, "x", 0, "malformed"},
			{0, stepBegin, a, 1, ""},
			{0, stepBegin, a, 1, running},
			{0, stepBegin, a, 0, running},
			{0, stepBegin, b, 2, running},
			{0, stepCut, a, 1, unexpected},
			{0, stepHold, a, 0, unexpected},
			{0, stepHold, b, 1, unexpected},
			{0, stepEnd, b, 1, ""},
			{sessionTimeout - 1, stepHold, a, 1, ""},
			{0, stepBegin, a, 2, ""}, // This releases the hold and the cut of the first attempt.
			{0, stepHold, a, 2, ""},
			{sessionTimeout - 1, stepSaveOffsets, a, 2, ""},
			{0, stepCut, a, 2, ""},
			{0, stepRelease, a, 2, "needed more than"},
			{0, stepBegin, b, 0, ""},
			{sessionTimeout + 1, stepHold, b, 0, unexpected},
			{0, stepBegin, a, 0, ""},
			{0, stepEnd, a, 0, ""},
			{0, stepHold, a, 0, unexpected},
		} {
			time.Sleep(test.delay)
			_, err := f.TakeStep(f.ctx, StepArgs{Step: test.step, Point: test.point, Attempt: test.attempt})
			checkError(f.t, fmt.Sprint("call ", i), err, test.want)
		}
	})
}

func TestErrorOfTheFirstFailedBrokerIsReturned(t *testing.T) {
	storageErr, otherErr := kafka.Errorf(kerr.KafkaStorageError, "full"), kafka.Errorf(kerr.InvalidRequest, "bad")
	for reply, want := range map[peer.Reply[int]]string{
		{Err: storageErr}:                   "full",
		{Err: storageErr, IsLocal: true}:    storageErr.Error(),
		{Err: otherErr}:                     otherErr.Error(),
		{Err: otherErr, NoResponse: io.EOF}: "EOF",
	} {
		results, err := resultsOf([]peer.Reply[int]{{Broker: 1, Result: 7}, reply, {Broker: 2, Err: io.ErrShortWrite}})
		equal(t, "results", results, []int{7, 0, 0})
		equal(t, "error", fmt.Sprint(err), "broker 0: "+want)
		equal(t, want+": is a storage error", errors.Is(err, kerr.KafkaStorageError), reply.IsLocal)
	}
}

func TestLongListsAreAbbreviated(t *testing.T) {
	listed := strings.Repeat("0, ", maxListed-1) + "0"
	equal(t, "at the limit", abbreviate(make([]int, maxListed)), listed)
	equal(t, "above the limit", abbreviate(make([]int, maxListed+2)), listed+" and 2 more")
}

// obstacles holds the states in which a broker must not delete anything from the store.
var obstacles = map[string]func(*fixture){
	"not responsible": func(f *fixture) { f.apply(lowerBroker) },
	"read-only":       func(f *fixture) { f.configure(func(c *config.Broker) { c.Store.ReadOnly = true }) },
	"restoring":       func(f *fixture) { f.apply(metadata.Restore{Stage: metadata.RestoreStarted}.Record()) },
	"store lost":      (*fixture).loseStore,
}

func TestOnlyTheResponsibleOwnerDeletesPointsAndJournal(t *testing.T) {
	for name, obstruct := range obstacles {
		withFixture(t, func(f *fixture) {
			f.putEntries("own", entryOf("t", 0, 0, ""))
			f.putPoint("own", part{})
			time.Sleep(25 * time.Hour)
			f.background(f.runJournalCleanup)
			interval := defaultSettings().Store.Diskless.CleanupInterval
			time.Sleep(interval)
			f.putPoint("own", part{})
			obstruct(f)
			f.maintain(f.ctx, time.Now())
			time.Sleep(2 * interval)
			equal(f.t, name+": points", len(f.Status(f.ctx).Points), 2)
			equal(f.t, name+": journal objects", len(f.keys(journal.Prefix)), 1)
		})
	}
}

func TestExpiredPointsAreDeletedAFullPeriodAfterARestore(t *testing.T) {
	withFixture(t, func(f *fixture) {
		remaining := func() int {
			f.maintain(f.ctx, time.Now())
			return len(f.opts.Catalog.Points())
		}
		for range 3 {
			f.putPoint("old", part{})
		}
		f.apply(metadata.Restore{Stage: metadata.RestoreComplete, StartedMs: time.Now().UnixMilli() + 1000}.Record())
		time.Sleep(defaultSettings().Backup.Retention + time.Second - 1)
		equal(f.t, "after a recent restore", remaining(), 3)
		time.Sleep(time.Nanosecond)
		f.failStore(memstore.List)
		equal(f.t, "without a listing", remaining(), 3)
		f.failStore(memstore.Delete)
		equal(f.t, "after a failure", remaining(), 3)
		equal(f.t, "warnings", f.logs.Count("Cannot delete an expired"), 1)
		f.failStore()
		equal(f.t, "after the retry", remaining(), 1)
	})
}
