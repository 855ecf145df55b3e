package tiering

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore/memstore"
)

var (
	thisCluster  = owner{"self", replicatest.TopicID(kafka.RemoteLogMetadataTopic).String()}
	otherCluster = owner{"other", "topic"}
)

func (f *fixture) putOwner(generation int, o ownerObject) {
	f.store.Put(ownerKey(generation), must.Get(json.Marshal(o))(f.t))
}

func TestNewClusterClaimsAnEmptyStoreAtItsStart(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.wantIs(f.m.CheckWritable(), errUnchecked)
		for want, err := range map[string]error{"injected": errInjected, "does not exist yet": nil} {
			f.m.opts.CreateTopic = func(context.Context) error { return err }
			f.ok(f.m.CheckOwner(f.t.Context()))
			f.wantError(f.m.Health(), want)
		}
		f.m.opts.CreateTopic = f.createMetadataTopic
		f.ok(f.m.CheckOwner(f.t.Context()))
		f.ok(errors.Join(f.m.CheckWritable(), f.m.Health()))
		f.want("objects", f.store.Keys(), []string{ownerKey(1)})
		f.want("former owners", f.m.FormerOwners(), 0)
		f.followMetadata()
	})
}

func TestClusterWithSegmentsDoesNotClaimAnEmptyStore(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.followMetadata()
		f.createTopic()
		f.ok(f.m.CheckOwner(f.t.Context()))
		f.ok(f.m.ConfirmStore(f.t.Context()))
		f.m.opts.Restoring = func() bool { return true }
		f.wantIs(f.m.ConfirmOwner(f.t.Context()), errUnchecked)
		f.m.opts.Restoring = nil
		f.wantError(f.whileRefused(kmsg.ListOffsets, f.m.ConfirmOwner), "read "+kafka.RemoteLogMetadataTopic)
		f.add(idOf(f.r), remote(0, 1, 0, 0))
		f.wantIs(f.m.PrepareUpload(f.t.Context()), errWrongStore)
		f.wantIs(f.m.ConfirmStore(f.t.Context()), errWrongStore)
		f.want("objects", f.store.Keys(), "[]")

		f.transition(remotemeta.DeleteFinished, f.segments()[0])
		ofKafka := remote(0, 1, 0, 0)
		ofKafka.UploaderEpoch = kafka.NoLeaderEpoch
		f.add(idOf(f.r), ofKafka)
		f.ok(f.m.PrepareUpload(f.t.Context()))
	})
}

func TestBrokerDoesNotStartWithTheStoreOfAnotherCluster(t *testing.T) {
	for want, o := range map[string]owner{
		"is used by cluster other":     otherCluster,
		"the same ID, but other disks": {thisCluster.ClusterID, "topic"},
		"of which this one is a copy":  {"other", thisCluster.MetadataTopicID},
	} {
		withNewCluster(t, func(f *fixture) {
			f.putOwner(1, ownerObject{owner: o})
			f.wantError(f.m.CheckOwner(f.t.Context()), want)
			f.followMetadata()
			f.wantIs(f.m.ConfirmOwner(f.t.Context()), ErrForeignStore)
			f.wantIs(f.m.PrepareUpload(f.t.Context()), ErrForeignStore)
			f.m.opts.Restoring = func() bool { return true }
			f.ok(f.m.CheckOwner(f.t.Context()))
			f.want("objects", f.store.Keys(), []string{ownerKey(1)})
			f.want("claim", f.Replicas.Image().StoreClaim().ID, "")
		})
	}
}

func TestClusterTakesOverAStoreOnlyOnce(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.followMetadata()
		f.Create(topicName, nil, 7)
		takeOver := func(checkResult error) error {
			return f.m.TakeOver(f.t.Context(), func(context.Context) error { return checkResult })
		}
		f.putOwner(1, ownerObject{owner: otherCluster, UsedNumbers: UsedNumbers{LeaderEpoch: 3, ProducerID: 2000}})
		f.wantIs(takeOver(errInjected), errInjected)
		f.before(memstore.Create, ownerKey(2), func() { f.putOwner(2, ownerObject{owner: owner{"rival", "topic"}}) })
		f.ok(takeOver(nil))
		f.ok(takeOver(errInjected))
		f.want("former owners", f.m.FormerOwners(), 2)
		f.want("numbers", f.m.UsedNumbers(), UsedNumbers{LeaderEpoch: 7, ProducerID: 2000})

		f.putOwner(4, ownerObject{owner: otherCluster})
		f.wantError(takeOver(nil), "cluster other was restored")
		f.wantError(f.m.ConfirmUpload(f.t.Context()), "cluster other was restored")
		f.want("objects", len(f.store.Keys()), 4)
	})
}

func TestReadOnlyClusterNeedsOnlyAStoreThatResponds(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.configure(func(c *config.Broker) { c.Store.ReadOnly = true })
		f.followMetadata()
		f.ok(f.m.TakeOver(f.t.Context(), nil))
		f.ok(f.m.Health())
		f.wantIs(f.m.PrepareUpload(f.t.Context()), errReadOnly)
		f.failStore(memstore.Open, "")
		f.wantIs(f.m.ConfirmOwner(f.t.Context()), memstore.ErrInjected)
		f.want("status", f.m.Status(nil).Error, f.m.OwnerFailure())
		f.want("objects", f.store.Keys(), "[]")
	})
}

func TestBrokerNoticesThatItsStoreWasReplaced(t *testing.T) {
	withTopic(t, func(f *fixture) {
		ctx := f.t.Context()
		original, _ := f.store.Get(ownerKey(1))
		claimID := f.Replicas.Image().StoreClaim().ID
		for _, replace := range []func(){
			func() { f.store.Remove(ownerKey(1)) },
			func() { f.putOwner(1, ownerObject{owner: thisCluster, ClaimID: "another"}) },
			func() { f.putOwner(1, ownerObject{owner: otherCluster, ClaimID: claimID}) },
		} {
			replace()
			f.wantIs(f.m.ConfirmStore(ctx), errWrongStore)
			f.configure(func(c *config.Broker) { c.Store.URL = "s3://bucket" })
			f.ok(f.m.ConfirmUpload(ctx))
			f.configure(func(c *config.Broker) { c.Store.URL = "file:///store" })
			f.wantIs(f.m.ConfirmUpload(ctx), errWrongStore)
			f.wantIs(f.m.ConfirmOwner(ctx), errWrongStore)
			f.wantIs(f.m.CheckWritable(), errWrongStore)
			f.want("brokers of the claim", f.Replicas.Image().StoreClaim().Brokers, "[]")

			f.store.Put(ownerKey(1), original)
			f.ok(f.m.ConfirmStore(ctx))
			f.ok(f.m.PrepareUpload(ctx))
			f.want("brokers of the claim", f.Replicas.Image().StoreClaim().Brokers, "[1]")
		}
		f.store.Put(ownerKey(1), []byte("{"))
		f.wantError(f.m.ConfirmStore(ctx), "its content was "+string(original))
		f.failStore(memstore.Open, "")
		f.wantIs(f.m.ConfirmStore(ctx), memstore.ErrInjected)
	})
}

func TestHeartbeatRevealsFailuresAndTwins(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		afterHeartbeat := func(text string) error {
			f.store.Put(heartbeatKey, []byte(text))
			sleep(heartbeatInterval)
			return f.m.Health()
		}
		f.store.Put(heartbeatKey, []byte("time\nnode 1 process earlier\n"))
		stop := f.run()
		sleep(time.Second)
		f.ok(f.m.Health())
		f.ok(afterHeartbeat("time\nnode 2 process other\n"))
		sleep(heartbeatInterval)
		f.logged.Want(f.t, "level=", 0)
		f.failStore(memstore.Replace, heartbeatKey)
		for range 2 {
			f.wantIs(afterHeartbeat(""), memstore.ErrInjected)
		}
		f.logged.Want(f.t, "Cannot write to the object store", 1)
		f.repairStore()
		for range 2 {
			f.wantIs(afterHeartbeat("time\nnode 1 process twin\n"), errTwin)
		}
		f.logged.Want(f.t, "Two clusters write", 1)
		f.ok(afterHeartbeat(""))
		f.logged.Want(f.t, "works again", 1)

		f.Apply(&metadata.RegisterBrokerRecord{BrokerID: 0, BrokerEpoch: 2})
		f.ok(afterHeartbeat("of broker 0"))
		stop()
		text, _ := f.store.Get(heartbeatKey)
		f.want("heartbeat", string(text), "of broker 0")
	})
}

func TestOnlyTheOwnerRemovesTheHeartbeat(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.Apply(&metadata.RegisterBrokerRecord{BrokerID: 2, BrokerEpoch: 2, Fenced: true})
		isRemoved := func() bool {
			f.store.Put(heartbeatKey, nil)
			f.m.removeHeartbeat(f.t.Context())
			return !slices.Contains(f.store.Keys(), heartbeatKey)
		}
		f.want("by the last broker", isRemoved(), true)
		f.configure(func(c *config.Broker) { c.Store.ReadOnly = true })
		f.want("by a read-only cluster", isRemoved(), false)
	})
}

func TestAwaitAbandonedWatchesARecentHeartbeat(t *testing.T) {
	beatAgo := func(d time.Duration) func(*memstore.Store) {
		return func(s *memstore.Store) { s.Put(heartbeatKey, []byte(time.Now().Add(-d).Format(time.RFC3339)+"\n")) }
	}
	unchanged := func(*memstore.Store) {}
	remove := func(s *memstore.Store) { s.Remove(heartbeatKey) }
	garble := func(s *memstore.Store) { s.Put(heartbeatKey, []byte("?")) }
	fail := func(s *memstore.Store) { s.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.FailBefore)}) }
	for name, c := range map[string]struct {
		first, later func(*memstore.Store)
		want         error
		seconds      float64
	}{
		"no heartbeat":            {unchanged, unchanged, nil, 0},
		"an old heartbeat":        {beatAgo(5*time.Minute + time.Second), unchanged, nil, 0},
		"a recent heartbeat":      {beatAgo(5 * time.Minute), unchanged, nil, 12},
		"an unreadable heartbeat": {garble, unchanged, nil, 12},
		"a running owner":         {beatAgo(0), beatAgo(0), ErrOwnerRunning, 3},
		"an owner that stops":     {beatAgo(0), remove, nil, 3},
		"an unavailable store":    {fail, unchanged, memstore.ErrInjected, 0},
		"a store that fails":      {beatAgo(0), fail, memstore.ErrInjected, 3},
	} {
		bubble.Test(t, func(t *testing.T) {
			store := memstore.New()
			c.first(store)
			defer time.AfterFunc(2500*time.Millisecond, func() { c.later(store) }).Stop()
			began := time.Now()
			err := AwaitAbandoned(t.Context(), store, slog.New(slog.DiscardHandler))
			if took := time.Since(began); !errors.Is(err, c.want) || took.Seconds() != c.seconds {
				t.Errorf("%s: got %v after %v, want %v after %vs", name, err, took, c.want, c.seconds)
			}
		})
	}
}
