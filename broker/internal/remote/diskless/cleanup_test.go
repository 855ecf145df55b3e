package diskless

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// passRounds waits for some rounds of the cleanup.
func passRounds(n time.Duration) {
	time.Sleep(n * cleanupInterval)
	synctest.Wait()
}

// putUnused stores an object without references.
func (f *fixture) putUnused() record.ObjectID {
	id := f.nextID()
	f.bucket.Put(objects.Key(id), newBatch("1"))
	return id
}

func (f *fixture) has(key string) bool {
	_, ok := f.bucket.Get(key)
	return ok
}

func TestCleanupDeletesOnlyObjectsThatNoLogOrRestoreNeeds(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		o := f.startOther()
		local, remote := f.create("a", self), o.create("b", self)
		f.create("b", other)
		f.apply(&metadata.PartitionRecord{
			TopicID: remote.TopicID(), PartitionID: 1, Replicas: []kafka.NodeID{self}, ISR: []kafka.NodeID{self},
			Leader: self, Directories: make([]kafka.UUID, 1),
		})
		second := must.Get(f.opts.Replicas.Replica(kafka.TopicPartition{Topic: "b", Partition: 1}))(t)
		needed := []string{f.appendTo(local, "r"), f.appendTo(remote, "r"), f.appendTo(second, "r")}
		kept, unused := f.putUnused(), f.putUnused()
		f.opts.Kept = func(context.Context) (func(objstore.Object, record.ObjectID) bool, error) {
			return func(_ objstore.Object, id record.ObjectID) bool { return id == kept }, nil
		}
		f.tasks.Go(f.runCleanup)
		passRounds(2)
		wantEqual(t, "the unused object exists after two rounds", f.has(objects.Key(unused)), true)
		passRounds(1)
		wantEqual(t, "the unused object exists after three rounds", f.has(objects.Key(unused)), false)
		for _, key := range append(needed, objects.Key(kept)) {
			wantEqual(t, key+" exists", f.has(key), true)
		}
		status := f.Status().Cleanup
		wantEqual(t, "the status", []any{status.Objects, status.Deleted, status.Error}, []any{4, int64(1), ""})
		f.logged.Want(f.t, "Cannot delete", 0)

		results := o.handleAppends([]appendArgs{
			{target: targetOf(remote, 0), batch: record.NewReference(newBatch("1"), unused, 0)},
			{target: targetOf(remote, 0), batch: record.NewReference(newBatch("1"), f.putUnused(), 0)},
		})
		wantError(t, "a reference to the deleted object", results[0].err, errTooLate)
		wantError(t, "a reference to a new object", results[1].err, nil)
	})
}

func TestCleanupDeletesNothingWhileAnyStepFails(t *testing.T) {
	failToWait := func(context.Context, kafka.Offset) error { return errInjected }
	for name, sabotage := range map[string]func(f, o *fixture){
		"the listing":       func(f, _ *fixture) { f.failObjects(memstore.List, alwaysFail) },
		"the deletion":      func(f, _ *fixture) { f.failObjects(memstore.Delete, alwaysFail) },
		"the local report":  func(f, _ *fixture) { f.opts.WaitOffset = failToWait },
		"the remote report": func(_, o *fixture) { o.opts.WaitOffset = failToWait },
		"an offline log": func(f, _ *fixture) {
			id, brokers := replicatest.TopicID("a"), []kafka.NodeID{other, self}
			f.apply(&metadata.TopicRecord{Name: "a", TopicID: id}, &metadata.PartitionRecord{
				TopicID: id, Replicas: brokers, ISR: brokers, Leader: other, Directories: []kafka.UUID{{8}, {9}},
			})
		},
		"a third broker":    func(f, _ *fixture) { f.apply(registration(3)) },
		"the store's owner": func(f, _ *fixture) { f.bucket.Put("_moldau/owners/2", []byte("damaged")) },
		"the restore points": func(f, _ *fixture) {
			f.opts.Kept = func(context.Context) (func(objstore.Object, record.ObjectID) bool, error) {
				return nil, errInjected
			}
		},
		"the current metadata": func(f, _ *fixture) {
			f.opts.CurrentImage = func(context.Context) (*metadata.Image, error) { return nil, errInjected }
		},
	} {
		withFixture(t, name, func(t *testing.T, f *fixture) {
			sabotage(f, f.startOther())
			key := objects.Key(f.putUnused())
			f.tasks.Go(f.runCleanup)
			passRounds(4)
			wantEqual(t, "the object exists", f.has(key), true)
			wantEqual(t, "the status has an error", f.Status().Cleanup.Error != "", true)
			f.logged.Want(f.t, "Cannot delete", 1)
		})
	}
}

func TestCleanupStartsAgainAfterARestoreOrTheTurnOfAnotherBroker(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		f.startOther()
		key := objects.Key(f.putUnused())
		f.tasks.Go(f.runCleanup)
		passRounds(2)
		f.isRestoring.Store(true)
		passRounds(1)
		wantEqual(t, "the status during a restore", f.Status().Cleanup, nil)
		f.isRestoring.Store(false)
		f.apply(registration(0))
		passRounds(1)
		wantEqual(t, "the status while broker 0 exists", f.Status().Cleanup, nil)
		f.apply(&metadata.UnregisterBrokerRecord{BrokerID: 0, BrokerEpoch: 1})
		passRounds(2)
		wantEqual(t, "the object exists after two rounds", f.has(key), true)
		passRounds(1)
		wantEqual(t, "the object exists after three rounds", f.has(key), false)
	})
}

func TestLeaderRollsDespiteAnUnknownPartitionInTheCall(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		r := f.create("a", self)
		f.appendTo(r, "o")
		f.handleRolls([]rollArgs{{end: 1}, {targetOf(r, 0), 1}})
		wantEqual(t, "the active segment", r.Log().ActiveBaseOffset(), 1)
	})
}

func TestFollowerAsksItsLeaderToRollBelowItsClosedReferences(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		o := f.startOther()
		f.appendTo(f.create("led", self), "r|")
		tests := []struct {
			follower, leader string
			// want is the base offset of the leader's active segment afterwards.
			want kafka.Offset
		}{
			{"ro|", "r|o", 2},
			{"ro|", "ro", 0},
			{"r|o", "r|o", 1},
			{"r|o|", "r|o", 1},
			{"r|ro", "rr|o", 2},
			{"ro", "r|o", 1},
		}
		for i, test := range tests {
			f.appendTo(f.create(strconv.Itoa(i), other, self), test.follower)
			o.appendTo(o.create(strconv.Itoa(i), self), test.leader)
		}
		f.requestRolls(t.Context())
		wantEqual(t, "the partitions with closed references", len(o.calls[0].rolls), len(tests)-1)
		for i, test := range tests {
			leader := must.Get(o.opts.Replicas.Replica(kafka.TopicPartition{Topic: strconv.Itoa(i)}))(t)
			wantEqual(t, fmt.Sprint("the active segment of ", test), leader.Log().ActiveBaseOffset(), test.want)
		}
	})
}
