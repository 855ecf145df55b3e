package mirror

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func TestServiceRunsTheMirrorsOfTheMetadata(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "", "a")
		c.define(func(m *metadata.Mirror) { m.Spec.Source["security.protocol"] = "invalid" })
		c.east.goroutines.Go(func() { c.Run(t.Context()) })
		synctest.Wait()
		expect(t, "has an error", strings.Contains(c.statusOf("a").Error, "cannot use the properties"), true)
		expectError(t, "sync", errorOf(c.Sync(t.Context(), wholeMirror)), kerr.RequestTimedOut)
		expectError(t, "uncopied", errorOf(c.Uncopied(t.Context(), wholeMirror)), kerr.RequestTimedOut)

		c.define(func(m *metadata.Mirror) { m.Spec = eastSpec() })
		time.Sleep(time.Second / 2)
		expect(t, "end", c.statusOf("a").End, 1)
		retention := func() string { return c.image().TopicConfig("a")["retention.ms"] }
		expect(t, "retention after the first round", retention(), "-1")
		c.source.edit(func() { c.source.topics["a"].configs["retention.ms"] = "5" })
		time.Sleep(time.Second)
		expect(t, "retention after a short round", retention(), "-1")
		time.Sleep(roundsPerFullRound * time.Second)
		expect(t, "retention after a full round", retention(), "5")

		running := c.mirror("east").link.Load()
		must.Get(c.Stop(t.Context(), mirrortag.StopArgs{Selection: wholeMirror}))(t)
		time.Sleep(time.Second)
		expect(t, "after a failover", []any{c.stateOf("a"), c.Stats()[0].IsSyncing}, "[stopped false]")
		expect(t, "keeps its link", c.mirror("east").link.Load() == running, true)
		must.Get(c.Delete(t.Context(), wholeMirror))(t)
		synctest.Wait()
		expect(t, "is gone", c.mirror("east") == nil, true)
	})
}

func TestPartlyAppliedChangeCanBeRepeated(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addTopic("a", mirrortag.Mirroring, "")
		c.addTopic("b", mirrortag.Mirroring, "")
		valid := c.image().NewMirroredTopicChange("a", mirrortag.Mirroring)
		invalid := c.image().NewMirroredTopicChange("b", mirrortag.Stopped)
		large := invalid
		large.SourceEpochs = make([]kafka.LeaderEpoch, partitionsPerCommit)
		commit := func(mirror string, topics ...metadata.MirroredTopicChange) error {
			return c.commitAll(t.Context(), metadata.MirrorChange{Mirror: mirror, Topics: topics})
		}
		expectError(t, "no effect", commit("east", invalid), kerr.InvalidRequest)
		expectError(t, "an effect", commit("east", invalid, valid), kerr.RequestTimedOut)
		expectError(t, "no mirror", commit("west", invalid, valid), kerr.ResourceNotFound)
		calls := 0
		c.opts.AuditACLs = func(string, []string) { calls++ }
		expectError(t, "a large change", commit("east", valid, large, valid), kerr.RequestTimedOut)
		expect(t, "calls of a large change", calls, 2)
	})
}

func TestCallsBetweenBrokersWaitForTheCallersMetadata(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		next := c.image().Offset() + 1
		for name, err := range map[string]error{
			"status":  errorOf(c.LocalStatus(t.Context(), StatusArgs{MetadataOffset: next})),
			"sync":    errorOf(c.LocalSync(t.Context(), SyncArgs{next, wholeMirror})),
			"compare": errorOf(c.LocalCompare(t.Context(), CompareArgs{MetadataOffset: next, Spec: eastSpec()})),
			"groups":  errorOf(c.LocalGroups(t.Context(), GroupsArgs{MetadataOffset: next})),
			"import":  errorOf(c.ImportOffsets(t.Context(), ImportArgs{MetadataOffset: next})),
			"limit":   errorOf(c.LimitOffsets(t.Context(), LimitArgs{MetadataOffset: next})),
		} {
			expect(t, name, protocol.Code(err), kerr.RequestTimedOut.Code)
		}
	})
}
