package tiering

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestRunMovesRecordsToTheStoreAndDeletesThemWithTheTopic(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.configure(func(c *config.Broker) {
			c.Store.TaskInterval = 2 * time.Second
			c.TopicDefaults = &config.Topic{}
		})
		f.createTopic()
		f.alter(offloadAll)
		f.produce("a1 |")
		stop := f.run()
		sleep(4 * time.Second)
		f.wantTier("0-1")
		f.wantLog(0, 1, 1)
		f.failStore(memstore.Delete, ".log")
		f.Apply(&metadata.RemoveTopicRecord{TopicID: f.r.TopicID()})
		sleep(2 * time.Second)
		f.repairStore()
		sleep(2 * time.Second)
		stop()
		f.want("objects", f.store.Keys(), []string{ownerKey(1)})
		f.want("a task starts after the end", f.m.spawn(func() {}), false)
		f.logged.Want(f.t, "Cannot delete the remote segments of a deleted topic", 1)
		f.logged.Want(f.t, "level=WARN", 1)
	})
}

func TestScanFollowsTheReplicasThatUseTheStore(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.m.opts.EnableTier = func(context.Context, string) error { return nil }
		managed := func() int {
			f.m.scan()
			synctest.Wait()
			return len(f.m.sortedPartitions())
		}
		f.want("a tiered topic", managed(), 1)
		first := f.term()
		f.ok(first.ctx.Err())
		f.alter(func(c *config.Topic) { c.Tier.Enabled = false })
		f.want("an untiered topic", managed(), 0)
		f.wantIs(first.ctx.Err(), context.Canceled)
		f.add(idOf(f.r), remote(0, 1, 0, 0))
		f.want("an untiered topic with a remote segment", managed(), 1)

		second := f.term()
		f.Apply(&metadata.RemoveTopicRecord{TopicID: f.r.TopicID()})
		f.createTopic()
		f.want("a new replica has the state of the old one", f.term() == second, false)
		f.wantIs(second.ctx.Err(), context.Canceled)
	})
}
