package tiering

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

func TestOrphanOfUnknownAgeIsKept(t *testing.T) {
	if isOldOrphan(time.Time{}, time.Now()) || !isOldOrphan(time.Now().Add(-minOrphanAge), time.Time{}) {
		t.Error("only an orphan that is known to be old may be deleted")
	}
}

// check runs a check to its end, and compares its verdict and the start offsets of the known damage.
func (f *fixture) check(args storetag.CheckArgs, want verdict.Result, wantDamage ...int64) *storetag.CheckStatus {
	f.t.Helper()
	f.m.StartCheck(args)
	synctest.Wait()
	damaged, status := f.m.checkResults()
	var offsets []int64
	for _, d := range damaged {
		offsets = append(offsets, d.StartOffset)
	}
	f.want("verdict with the reason "+status.Verdict.Reason, status.Verdict.Result, want)
	f.want("damage", offsets, wantDamage)
	return status
}

// putOrphan creates an object of 3 bytes that no segment refers to, and returns its key.
func (f *fixture) putOrphan() string {
	key := f.m.opts.Layout.Keys(idOf(f.r), remote(0, 1, 0, 0))[0].Name
	f.store.Put(key, []byte("old"))
	return key
}

// completeRestore makes all existing objects older than the cluster's restore.
func (f *fixture) completeRestore() {
	sleep(time.Millisecond)
	f.Apply(metadata.Restore{Stage: metadata.RestoreComplete, StartedMs: time.Now().UnixMilli()}.Record())
}

var (
	listOnly  = storetag.CheckArgs{}
	verifying = storetag.CheckArgs{Verify: true}
	deleting  = storetag.CheckArgs{DeleteOrphans: true}
)

func TestCheckReportsDamageUntilTheSegmentIsRepairedOrDeleted(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 | b1 | c1 |")
		f.transition(remotemeta.DeleteStarted, f.segments()[2])
		f.store.Put("iceberg/table", nil)
		status := f.check(verifying, verdict.Proven)
		f.want("objects", status.Objects, len(f.store.Keys())-1)
		f.want("segments, checked and orphans", []int{status.Segments, status.Checked, status.Orphans}, "[2 2 0]")
		f.logged.Want(f.t, "level=", 0)

		f.store.Damage(f.key(0, ".log"), batchSize-2)
		f.check(listOnly, verdict.Proven)
		f.check(verifying, verdict.Disproven, 0)
		f.store.Remove(f.key(1, ".index"))
		f.check(listOnly, verdict.Disproven, 0, 1)
		f.store.Damage(f.key(0, ".log"), batchSize-2)
		f.check(verifying, verdict.Disproven, 1)
		f.logged.Want(f.t, "A remote segment is damaged", 2)
		f.want("key", f.m.Status(func(string) bool { return true }).Damaged[0].Key, f.key(1, ".log"))
		f.transition(remotemeta.DeleteStarted, f.segments()[1])
		f.check(listOnly, verdict.Proven)

		f.m.opts.Referenced = func(_ context.Context, each func(remotemeta.Partition, *remotemeta.Segment)) error {
			for _, s := range f.segments() {
				each(idOf(f.r), s)
			}
			return nil
		}
		f.want("segments with a restore point", f.check(listOnly, verdict.Disproven, 1).Segments, 3)
	})
}

func TestIncompleteCheckProvesNothing(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 |")
		orphan := f.putOrphan()
		f.completeRestore()
		for _, op := range []memstore.Op{
			{Kind: memstore.Open, Key: ownerKey(1)},
			{Kind: memstore.List},
			{Kind: memstore.Open, Key: f.key(0, ".log")},
			{Kind: memstore.Open, Key: orphan},
			{Kind: memstore.Delete, Key: orphan},
		} {
			f.failStore(op.Kind, op.Key)
			f.check(storetag.CheckArgs{Verify: true, DeleteOrphans: true}, verdict.Unknown)
		}
		f.logged.Want(f.t, "The check of the object store has failed", 5)
		f.repairStore()

		original, _ := f.store.Get(ownerKey(1))
		f.store.Remove(f.key(0, ".index"))
		f.before(memstore.List, "", func() { f.store.Remove(ownerKey(1)) })
		f.check(listOnly, verdict.Unknown)
		f.m.onDamage(idOf(f.r), f.segments()[0], fs.ErrNotExist)
		f.check(listOnly, verdict.Unknown)
		f.store.Put(ownerKey(1), original)

		f.before(memstore.List, "", func() { f.transition(remotemeta.DeleteStarted, f.segments()[0]) })
		f.check(listOnly, verdict.Proven)
		f.logged.Want(f.t, "A remote segment is damaged", 0)
		f.m.opts.Referenced = func(context.Context, func(remotemeta.Partition, *remotemeta.Segment)) error {
			return restorepoint.ErrDamaged
		}
		f.check(listOnly, verdict.Disproven)
	})
}

func TestCheckDeletesOnlyOldOrphansOnRequestOfTheOwner(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 |")
		old := f.putOrphan()
		f.want("deleted orphans before a restore", f.check(deleting, verdict.Proven).DeletedOrphans, 0)
		f.logged.Want(f.t, "objects that no segment refers to", 1)
		f.completeRestore()
		recent := f.putOrphan()
		status := f.check(listOnly, verdict.Proven)
		f.want("orphans, bytes and keys", []any{status.Orphans, status.OrphanBytes, len(status.OrphanKeys)}, "[2 6 2]")
		f.configure(func(c *config.Broker) { c.Store.ReadOnly = true })
		f.want("error", f.check(deleting, verdict.Unknown).Error, "cannot delete orphans: "+errReadOnly.Error())
		f.configure(func(c *config.Broker) {
			c.Store.ReadOnly = false
			c.Store.ManagerConfig = map[string]string{"key.prefix": "kafka"}
		})
		f.check(deleting, verdict.Unknown)
		f.check(listOnly, verdict.Proven)
		f.configure(func(c *config.Broker) { c.Store.ManagerConfig = map[string]string{"key.prefix": "kafka/"} })

		f.store.Put("kafka-"+ownerKey(1), nil) // The keys of the orphans now match the prefix of another cluster.
		f.want("orphans of a neighbor", f.check(deleting, verdict.Proven).Orphans, 0)
		f.store.Remove("kafka-" + ownerKey(1))
		f.want("deleted orphans", f.check(deleting, verdict.Proven).DeletedOrphans, 1)
		f.logged.Want(f.t, "Deleted orphans", 1)
		f.want("the old orphan exists", slices.Contains(f.store.Keys(), old), false)

		f.before(memstore.List, "", func() { f.upload("b1 |") })
		f.want("orphans during an upload", f.check(listOnly, verdict.Proven).OrphanKeys, []string{recent})
		f.before(memstore.Open, recent, func() { f.store.Remove(recent) })
		f.want("orphans during a deletion", f.check(listOnly, verdict.Proven).Orphans, 0)
		f.wantTier("0-1 1-2")
	})
}

func TestCheckNeedsTheObjectsOfFormerOwners(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.followMetadata()
		f.putOwner(1, ownerObject{owner: otherCluster})
		f.putOwner(2, ownerObject{owner: thisCluster})
		f.check(listOnly, verdict.Proven)
		f.store.Put(ownerKey(1), []byte("{"))
		f.check(listOnly, verdict.Disproven)
		f.store.Remove(ownerKey(1))
		f.check(listOnly, verdict.Disproven)
	})
}

func TestOnlyACompleteCheckClearsDamageOfDisklessObjects(t *testing.T) {
	withTopic(t, func(f *fixture) {
		find := func(result error, offsets ...int64) {
			f.m.opts.CheckObjects = func(_ context.Context, args ObjectCheck) (int, error) {
				for _, offset := range offsets {
					if err := args.Report(storetag.Damage{Key: fmt.Sprint(offset), StartOffset: offset}); err != nil {
						return 0, err
					}
				}
				return 7, result
			}
		}
		find(nil, 1, 2)
		f.want("objects", f.check(listOnly, verdict.Disproven, 1, 2).DisklessObjects, 7)
		find(errInjected, 2, 3)
		f.check(listOnly, verdict.Disproven, 1, 2, 3)
		tooMany := make([]int64, maxDamaged+1)
		find(nil, tooMany...)
		f.check(listOnly, verdict.Disproven, tooMany[:maxDamaged]...)
		find(nil)
		f.check(listOnly, verdict.Proven)
		f.logged.Want(f.t, "Objects of diskless topics are missing", 3)
	})
}

func TestCheckStartsByItselfAfterARestoreOrTheInterval(t *testing.T) {
	withTopic(t, func(f *fixture) {
		checksAfterPoll := func() int {
			f.m.checkPeriodically()
			synctest.Wait()
			return f.store.Stats().Requests[memstore.List]
		}
		f.m.hasReadMetadata.Store(true)
		f.want("at the start", checksAfterPoll(), 0)
		f.want("next check", time.Until(f.m.checks.due), checkInterval)
		f.completeRestore()
		f.want("after a restore", checksAfterPoll(), 1)
		f.want("soon afterwards", checksAfterPoll(), 1)
		f.m.checks.due = time.Now().Add(-time.Second)
		f.before(memstore.List, "", func() { f.want("the running check", f.m.StartCheck(verifying).Verify, false) })
		f.want("after the interval", checksAfterPoll(), 2)
		f.want("next check", time.Until(f.m.checks.due), checkInterval)
		f.failStore(memstore.List, "")
		f.check(listOnly, verdict.Unknown)
		f.want("next check after a failure", time.Until(f.m.checks.due), checkRetryDelay)
	})
}
