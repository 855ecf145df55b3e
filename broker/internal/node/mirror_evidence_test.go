package node_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/moldautest"
)

func (s *site) set(name, value string) {
	s.t.Helper()
	configs := []kadm.AlterConfig{{Name: name, Value: &value}}
	must.OK(s.t, must.Get(s.kadm.AlterTopicConfigs(s.t.Context(), configs, "a"))(s.t)[0].Err)
}

func (s *site) deleteBelow(offset int64) {
	s.t.Helper()
	must.OK(s.t, must.Get(s.kadm.DeleteRecords(s.t.Context(), offsetInA(offset)))(s.t).Error())
}

func (s *site) promote() *admin.MirrorReport {
	s.t.Helper()
	return must.Get(s.admin.PromoteMirror(s.t.Context(), admin.StopMirrorRequest{Selection: east}))(s.t)
}

// startFailedOverPair returns two writable clusters whose topic "a" has the values.
func startFailedOverPair(t *testing.T, values ...string) (old, active *site) {
	old, active = startPair(t)
	for _, value := range values {
		old.Produce("a", value)
	}
	active.mirror(old)
	active.awaitEnd("a", int64(len(values)))
	active.failover()
	return old, active
}

func TestFailbackCopiesTheStartThatOnlyTheSourceHas(t *testing.T) {
	old, active := startFailedOverPair(t, "0", "1", "2")
	old.deleteBelow(2)
	old.commit("local", 3)
	old.follow(active)
	old.promote()
	old.WantRecords("a", "0", "1", "2")
	old.awaitOffset("local", 3)
}

func TestCopyExpiresOnlyWithItsSource(t *testing.T) {
	t.Parallel()
	source := startSite(t, 1, "log.retention.check.interval.ms=86400000")
	standby := startSite(t, 1, "log.retention.check.interval.ms=1")
	source.CreateTopic("a", 1, "retention.ms=1")
	source.Produce("a", "0", "1")
	standby.mirror(source)
	standby.awaitEnd("a", 2)
	startOf := func(topic string) int64 {
		return must.Get(standby.kadm.ListStartOffsets(t.Context(), topic))(t)[topic][0].Offset
	}
	// The second expiry in another topic shows that the retention has visited all topics.
	standby.CreateTopic("local", 1, "retention.ms=1")
	for expired := int64(1); expired <= 2; expired++ {
		standby.Produce("local", "x")
		must.Eventually(t, "a local record expires", func() bool { return startOf("local") == expired })
	}
	standby.WantRecords("a", "0", "1")
	source.deleteBelow(1)
	standby.await("a", "the start follows the source", func(p mirrortag.Partition) bool { return p.Start == 1 })
	standby.failover()
	must.Eventually(t, "the retention applies after a failover", func() bool { return startOf("a") == 2 })
}

// resumeAfter truncates "a" as a failback does, but lets a function change the result of the comparison. The mirror
// copies no settings by itself during the test.
func (s *site) resumeAfter(source *site, change func(*mirrortag.PartitionDifference)) {
	spec := source.spec()
	spec.SyncIntervalMs = time.Minute.Milliseconds()
	must.OK(s.t, s.admin.PutMirror(s.t.Context(), mirrortag.PutArgs{Spec: *spec, Create: true}))
	s.freeze("a")
	var differences []mirrortag.Difference
	must.Eventually(s.t, "the frozen topic is compared", func() (err error) {
		request := rpc.NewRequest(mirrortag.Compare, mirrortag.CompareArgs{Selection: east})
		response := must.Get(s.Client().Request(s.t.Context(), request))(s.t)
		differences, err = rpc.ResultOf(mirrortag.Compare, response)
		return err
	})
	change(&differences[0].Partitions[0])
	call(s, mirrortag.Resume, mirrortag.ResumeArgs{Mirror: east.Mirror, Topics: differences})
}

func TestSettingsOfTheSourceApplyBeforeTheFirstCopy(t *testing.T) {
	old, active := startFailedOverPair(t, "0")
	old.set("cleanup.policy", "compact")
	old.resumeAfter(active, func(*mirrortag.PartitionDifference) {})
	for _, c := range must.Get(old.kadm.DescribeTopicConfigs(t.Context(), "a"))(t)[0].Configs {
		if c.Key == "cleanup.policy" && c.MaybeValue() != "delete" {
			t.Errorf("cleanup.policy is %s, want the source's value", c.MaybeValue())
		}
	}
}

func TestResyncSavesTheStartThatOnlyTheStandbyHas(t *testing.T) {
	old, active := startFailedOverPair(t, "0", "1", "2")
	active.deleteBelow(2)
	old.follow(active, "unverified 0", "unverified 1")
}

func TestExpiredStartIsNoDifference(t *testing.T) {
	for _, isLocal := range []bool{true, false} {
		t.Run(fmt.Sprint("deleted locally: ", isLocal), func(t *testing.T) {
			t.Parallel()
			// The brokers never apply the retention, and the test deletes the expired record on one side.
			const never = "log.retention.check.interval.ms=86400000"
			old, active := startSite(t, 1, never), startSite(t, 1, never)
			old.CreateTopic("a", 1, "retention.ms=3600000")
			expired := &kgo.Record{Topic: "a", Timestamp: time.Now().Add(-2 * time.Hour)}
			must.OK(t, old.Client().ProduceSync(t.Context(), expired).FirstErr())
			old.Produce("a", "kept")
			active.mirror(old)
			active.awaitEnd("a", 2)
			active.failover()
			map[bool]*site{true: old, false: active}[isLocal].deleteBelow(1)
			request := admin.FailbackRequest{Selection: east, Spec: active.spec()}
			plan := must.Get(old.admin.PlanFailback(t.Context(), request))(t)
			if len(plan.Discards) > 0 || !plan.Topics[0].Verdict.IsProven() {
				t.Errorf("got the plan %+v", plan)
			}
		})
	}
}

func TestPromotionRefusesACopyThatLacksItsStart(t *testing.T) {
	standby, source := startFailedOverPair(t, "old")
	standby.deleteBelow(1)
	standby.resumeAfter(source, func(p *mirrortag.PartitionDifference) { p.ResumeAt = p.End }) // As in release 0.3.
	_, err := standby.admin.PromoteMirror(t.Context(), admin.StopMirrorRequest{Selection: east})
	if !strings.Contains(fmt.Sprint(err), "a-0 lacks the source's records before offset 1") {
		t.Fatalf("got %v, want a blocked promotion", err)
	}
	standby.follow(source)
	standby.promote()
	standby.WantRecords("a", "old")
}

func TestGroupOfTheStandbyKeepsItsPlaceAfterACycle(t *testing.T) {
	source, standby := startFailedOverPair(t, "0", "1", "2")
	standby.commit("report", 1)
	source.follow(standby)
	source.promote()
	standby.commit("report", 2)
	standby.follow(source)
	standby.awaitOffset("report", 2)
	standby.commit("report", 3)
	standby.promote() // It would wait if the mirror reported a conflict.
	standby.awaitOffset("report", 3)
}

func TestGroupGoesBackIfItsOutputWasDiscarded(t *testing.T) {
	old, active := startPair(t)
	old.CreateTopic("output", 1)
	old.Produce("a", "0", "1")
	old.commit("g", 1)
	active.mirror(old)
	active.awaitOffset("g", 1)
	active.failover()
	old.Produce("output", "from 1")
	old.commit("g", 2)
	old.follow(active, "from 1")
	old.awaitOffset("g", 1)
}

func (s *site) setForGroup(group, name, value string) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	must.OK(s.t, kerr.ErrorForCode(must.Get(req.RequestWith(s.t.Context(), s.Client()))(s.t).Resources[0].ErrorCode))
}

// settingOfGroup returns "" for one of Moldau's own settings that is not set.
func (s *site) settingOfGroup(group, name string) string {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, ConfigNames: []string{name},
	}}
	if configs := must.Get(req.RequestWith(s.t.Context(), s.Client()))(s.t).Resources[0].Configs; len(configs) > 0 {
		return *configs[0].Value
	}
	return ""
}

func TestShareGroupGetsItsSettingsWithItsFirstOffsets(t *testing.T) {
	source, standby := startPair(t)
	source.setForGroup("q", "share.isolation.level", "read_committed")
	spec := source.spec()
	spec.SyncIntervalMs = 500
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: *spec, Create: true}))
	standby.awaitEnd("a", 0)
	must.Eventually(t, "the start offset is copied", func() bool {
		source.kadm.AlterShareGroupOffsets(t.Context(), "q", offsetInA(0))
		queue := &client.Group{Group: "q", Type: client.ShareGroup}
		return len(client.FetchProgress(t.Context(), standby.Client(), queue)["q"].Offsets) > 0
	})
	if got := standby.settingOfGroup("q", "share.isolation.level"); got != "read_committed" {
		t.Errorf("the group has offsets, but the isolation level %s", got)
	}
}

// queueStart returns the start offset of the share group "q" in a-0, or -1 if it has none.
func (s *site) queueStart() int64 {
	queue := &client.Group{Group: "q", Type: client.ShareGroup}
	if o, ok := client.FetchProgress(s.t.Context(), s.Client(), queue)["q"].Offsets.Lookup("a", 0); ok {
		return o.At
	}
	return -1
}

func (s *site) resetQueue(at int64) {
	s.t.Helper()
	must.Eventually(s.t, "the start offset moves", func() bool {
		s.kadm.AlterShareGroupOffsets(s.t.Context(), "q", offsetInA(at))
		return s.queueStart() == at
	})
}

// startQueueIn sets the start offset of the share group "q" in the first partition of a topic to 0.
func (s *site) startQueueIn(topic string) {
	s.t.Helper()
	must.Eventually(s.t, "the group has an offset in "+topic, func() bool {
		altered, err := s.kadm.AlterShareGroupOffsets(s.t.Context(), "q", kadm.Offsets{topic: {0: {Topic: topic}}})
		return err == nil && altered.Error() == nil
	})
}

// syncFully runs a round that also copies the settings.
func (s *site) syncFully() {
	s.t.Helper()
	must.Get(s.Client().Request(s.t.Context(), rpc.NewRequest(mirrortag.Sync, east)))(s.t)
}

const maxAgeKey = "moldau.share.record.max.age.ms"

// startWithCopiedQueue returns a source with a copy of the standby's share group "q", which starts at offset 2 of 4.
func startWithCopiedQueue(t *testing.T) (source, standby *site) {
	source, standby = startFailedOverPair(t, "0", "1", "2", "3")
	standby.setForGroup("q", maxAgeKey, "3600000")
	standby.resetQueue(2)
	source.follow(standby)
	must.Eventually(t, "the start offset is copied", func() bool { return source.queueStart() == 2 })
	source.promote()
	standby.follow(source)
	return source, standby
}

func TestOldCopyOfAShareGroupDoesNotUndoAReset(t *testing.T) {
	source, standby := startWithCopiedQueue(t)
	standby.syncFully()
	if problems := standby.status().Sync.Problems; len(problems) > 0 {
		t.Errorf("an equal copy causes the problems %+v", problems)
	}
	source.Broker(1).Restart()
	standby.resetQueue(1)
	standby.awaitProblem("has also consumed in this cluster")
	if got := standby.queueStart(); got != 1 {
		t.Errorf("the share group starts at %d, want 1", got)
	}
	source.resetQueue(3)
	must.Eventually(t, "a reset makes the copy an original", func() bool { return standby.queueStart() == 3 })
}

func TestOldCopyOfAShareGroupDoesNotReplaceSettings(t *testing.T) {
	source, standby := startWithCopiedQueue(t)
	standby.setForGroup("q", maxAgeKey, "7200000")
	standby.syncFully()
	if got := standby.settingOfGroup("q", maxAgeKey); got != "7200000" {
		t.Fatalf("the copy has replaced the group's maximum age with %s", got)
	}
	standby.awaitProblem("keeps its settings")

	source.finishQueue(4).Close()
	must.Eventually(t, "a member makes the copy an original", func() bool {
		return standby.settingOfGroup("q", maxAgeKey) == "3600000"
	})
}

func TestShareGroupOfTheStandbyIsNotMovedBack(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "0", "1", "2", "3")
	source.resetQueue(2)
	standby.mirror(source)
	must.Eventually(t, "the start offset is copied", func() bool { return standby.queueStart() == 2 })
	standby.resetQueue(4)
	standby.awaitProblem("has also consumed in this cluster")
	source.resetQueue(3)
	standby.setForGroup("q", "share.isolation.level", "read_committed")
	standby.syncFully()
	if got := standby.queueStart(); got != 4 {
		t.Errorf("the share group starts at %d, want 4", got)
	}
	if got := standby.settingOfGroup("q", "share.isolation.level"); got != "read_committed" {
		t.Errorf("the source has replaced the group's isolation level with %s", got)
	}
}

func TestEqualOffsetOfTheSourceDoesNotMakeACopy(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "0", "1", "2", "3")
	standby.mirror(source)
	standby.awaitEnd("a", 4)
	for _, s := range []*site{standby, source} {
		s.commit("g", 4)
		s.resetQueue(4)
	}
	standby.syncFully()
	source.commit("g", 1)
	source.resetQueue(1)
	standby.awaitProblem("offsets of the group g are not copied")
	standby.awaitProblem("offsets of the group q are not copied")
	standby.awaitOffset("g", 4)
	if got := standby.queueStart(); got != 4 {
		t.Errorf("the share group starts at %d, want 4", got)
	}
}

func TestOffsetOfAnIdleGroupStaysItsOwnAfterAFailback(t *testing.T) {
	old, active := startPair(t)
	old.Produce("a", "0", "1", "2", "3")
	old.commit("g", 1)
	active.mirror(old)
	active.awaitOffset("g", 1)
	active.failover()
	old.follow(active)
	old.promote()
	active.follow(old)
	active.commit("g", 4)
	active.awaitProblem("offsets of the group g are not copied")
}

func TestShareGroupOfTheStandbyKeepsItsDefaultSettingsAfterARestart(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "0", "1")
	standby.mirror(source)
	standby.awaitEnd("a", 2)
	standby.resetQueue(1)
	source.resetQueue(1)
	standby.syncFully()
	source.setForGroup("q", maxAgeKey, "1")
	standby.awaitProblem("keeps its settings")
	standby.Broker(1).Restart()
	must.Eventually(t, "a round completes", func() bool { return standby.status().Sync.Groups > 0 })
	if got := standby.settingOfGroup("q", maxAgeKey); got != "" {
		t.Errorf("the records of the standby's queue expire after %s ms", got)
	}
}

func TestShareGroupForgetsItsAcknowledgementsIfItsOutputWasDiscarded(t *testing.T) {
	old, active := startPair(t)
	old.CreateTopic("output", 1)
	old.Produce("a", "held", "done")
	old.resetQueue(0)
	active.mirror(old)
	must.Eventually(t, "the start offset is copied", func() bool { return active.queueStart() == 0 })
	active.awaitEnd("a", 2)
	active.failover()
	worker := old.Client(kgo.ShareGroup("q"), kgo.ConsumeTopics("a"))
	var records []*kgo.Record
	for len(records) < 2 {
		records = append(records, worker.PollFetches(t.Context()).Records()...)
	}
	records[0].Ack(kgo.AckRelease)
	records[1].Ack(kgo.AckAccept)
	must.OK(t, worker.FlushAcks(t.Context()))
	worker.Close()
	awaitLag := func(want int64) {
		must.Eventually(t, fmt.Sprint("the group has a lag of ", want), func() bool {
			queue := &client.Group{Group: "q", Type: client.ShareGroup}
			lag, _ := client.FetchProgress(t.Context(), old.Client(), queue)["q"].Lag("a", 0, 2)
			return lag == want
		})
	}
	awaitLag(1)
	old.Produce("output", "from done")
	old.follow(active, "from done")
	awaitLag(2)
}

func TestShareGroupOfTheStandbyKeepsItsSettingsIfTheSourceOvertakesIt(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "0", "1", "2", "3")
	standby.mirror(source)
	standby.awaitEnd("a", 4)
	standby.resetQueue(1)
	standby.setForGroup("q", maxAgeKey, "7200000")
	source.resetQueue(3)
	must.Eventually(t, "the start offset is copied", func() bool { return standby.queueStart() == 3 })
	standby.syncFully()
	if got := standby.settingOfGroup("q", maxAgeKey); got != "7200000" {
		t.Fatalf("the source has replaced the group's maximum age with %q", got)
	}
	standby.awaitProblem("keeps its settings")
}

func TestFailbackKeepsTheResetOfEachPartitionOfAShareGroup(t *testing.T) {
	old, active := startPair(t)
	old.CreateTopic("b", 2)
	for i := range int32(8) {
		record := &kgo.Record{Topic: "b", Partition: i % 2}
		producer := old.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		must.OK(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}
	reset := func(s *site, partition int32, at int64) {
		must.Eventually(t, "the start offset moves", func() bool {
			offsets := kadm.Offsets{"b": {partition: {Topic: "b", Partition: partition, At: at}}}
			altered, err := s.kadm.AlterShareGroupOffsets(t.Context(), "q", offsets)
			return err == nil && altered.Error() == nil
		})
	}
	starts := func(s *site) [2]int64 {
		queue := &client.Group{Group: "q", Type: client.ShareGroup}
		offsets := client.FetchProgress(t.Context(), s.Client(), queue)["q"].Offsets["b"]
		return [2]int64{offsets[0].At, offsets[1].At}
	}
	reset(old, 0, 2)
	reset(old, 1, 2)
	active.mirror(old)
	must.Eventually(t, "the start offsets are copied", func() bool { return starts(active) == [2]int64{2, 2} })
	active.failover()
	reset(active, 0, 1)
	reset(old, 1, 3)
	old.follow(active)
	old.promote()
	if got, want := starts(old), [2]int64{1, 3}; got != want {
		t.Errorf("the share group starts at %v, want %v", got, want)
	}
}

func TestShareGroupThatRunsOnlyInTheStandbyIsNoProblem(t *testing.T) {
	_, standby := startWithCopiedQueue(t)
	check := func(when string) {
		standby.syncFully()
		if problems := standby.status().Sync.Problems; len(problems) > 0 || standby.queueStart() != 4 {
			t.Errorf("%s, the group starts at %d, with the problems %+v", when, standby.queueStart(), problems)
		}
	}
	worker := standby.finishQueue(4)
	check("with a member")
	worker.Close()
	check("without members")
}

func TestShareGroupThatRunsOnAnotherTopicInTheStandbyKeepsItsSettings(t *testing.T) {
	source, standby := startPair(t)
	source.CreateTopic("b", 1)
	source.resetQueue(0)
	standby.mirror(source)
	standby.awaitEnd("b", 0)
	standby.startQueueIn("b")
	standby.syncFully() // A round that has begun before the reset ends first.
	standby.setForGroup("q", maxAgeKey, "7200000")
	standby.syncFully()
	if got := standby.settingOfGroup("q", maxAgeKey); got != "7200000" {
		t.Fatalf("the source has replaced the group's maximum age with %q", got)
	}
	standby.awaitProblem("keeps its settings")
}

// finishQueue consumes with the share group "q" until its start offset in a-0 is end.
func (s *site) finishQueue(end int64) *kgo.Client {
	s.t.Helper()
	worker := s.Client(kgo.ShareGroup("q"), kgo.ConsumeTopics("a"))
	for last := int64(-1); last < end-1; {
		for _, r := range worker.PollFetches(s.t.Context()).Records() {
			r.Ack(kgo.AckAccept)
			last = r.Offset
		}
	}
	must.OK(s.t, worker.FlushAcks(s.t.Context()))
	must.Eventually(s.t, "the records are complete", func() bool { return s.queueStart() == end })
	return worker
}

// startWithFailedOverQueue returns two writable clusters in which the share group "q" starts at offset 3 of the topics
// "a" and "b". The group has not run in the active cluster yet.
func startWithFailedOverQueue(t *testing.T) (old, active *site) {
	old, active = startPair(t)
	old.CreateTopic("b", 1)
	old.Produce("a", "0", "1", "2", "3")
	old.setForGroup("q", maxAgeKey, "3600000")
	old.resetQueue(3)
	old.startQueueIn("b")
	active.mirror(old)
	must.Eventually(t, "the start offset is copied", func() bool { return active.queueStart() == 3 })
	active.syncFully()
	active.failover()
	return old, active
}

func TestFailbackCopiesAShareGroupThatHasUsedOneOfItsTopics(t *testing.T) {
	old, active := startWithFailedOverQueue(t)
	active.resetQueue(1)
	active.setForGroup("q", maxAgeKey, "7200000")
	old.follow(active)
	old.promote()
	if start, age := old.queueStart(), old.settingOfGroup("q", maxAgeKey); start != 1 || age != "7200000" {
		t.Errorf("the group starts at %d and has the maximum age %s, want those of the other cluster", start, age)
	}
}

func TestFailbackKeepsAShareGroupThatIsAheadOfItsUnusedCopy(t *testing.T) {
	old, active := startWithFailedOverQueue(t)
	old.resetQueue(4)
	old.follow(active)
	old.promote()
	if got := old.queueStart(); got != 4 {
		t.Errorf("the share group starts at %d, want 4", got)
	}
}

func TestShareGroupKeepsItsSettingsWithoutComparableOffsets(t *testing.T) {
	for name, remove := range map[string]func(t *testing.T, source, standby *site){
		"its offsets are deleted": func(t *testing.T, _, standby *site) {
			must.Get(standby.kadm.DeleteShareGroupOffsets(t.Context(), "q", "a"))(t)
		},
		"the partition is halted": func(t *testing.T, source, standby *site) {
			source.Produce("a", "lost")
			standby.awaitEnd("a", 5)
			source.Broker(1).PowerFailure()
			source.Broker(1).Start()
			must.Eventually(t, "the partition halts", func() bool {
				return standby.status().Topics[0].Partitions[0].Halt != ""
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			source, standby := startWithCopiedQueue(t)
			source.Broker(1).Restart() // This syncs the marks.
			standby.setForGroup("q", maxAgeKey, "7200000")
			remove(t, source, standby)
			for range 2 {
				standby.syncFully()
			}
			if got := standby.settingOfGroup("q", maxAgeKey); got != "7200000" {
				t.Fatalf("the copy has replaced the group's maximum age with %s", got)
			}
			standby.awaitProblem("keeps its settings")
		})
	}
}

func TestFailbackWaitsForTheConsumersOfDiscardedRecords(t *testing.T) {
	old, active := startFailedOverPair(t, "common")
	old.Produce("a", "late")
	consumer := old.Client(kgo.ConsumerGroup("local"), kgo.ConsumeTopics("a"), kgo.DisableAutoCommit())
	var read []*kgo.Record
	for len(read) < 2 {
		read = append(read, consumer.PollFetches(t.Context()).Records()...)
	}
	old.mirror(active)
	old.freeze("a")
	plan := must.Get(old.admin.PlanFailback(t.Context(), admin.FailbackRequest{Selection: east}))(t)
	if got := plan.Topics[0].Consumers; !slices.Equal(got, []string{"local"}) {
		t.Errorf("the plan names the consumers %v", got)
	}
	request := rpc.NewRequest(mirrortag.Resume, mirrortag.ResumeArgs{Mirror: east.Mirror, Topics: plan.Topics})
	_, err := rpc.ResultOf(mirrortag.Resume, must.Get(old.Client().Request(t.Context(), request))(t))
	if !strings.Contains(fmt.Sprint(err), "still has consumers; stop local") {
		t.Fatalf("got %v, want a refusal", err)
	}
	must.OK(t, consumer.CommitRecords(t.Context(), read...))
	must.OK(t, consumer.LeaveGroupContext(t.Context()))
	old.follow(active, "late")
	old.awaitOffset("local", 1)
}

func TestFailbackNamesTheClientsThatWouldNotNoticeTheTruncation(t *testing.T) {
	old, active := startFailedOverPair(t, "common")
	old.Produce("a", "late")
	withoutEpochs := kversion.Stable()
	withoutEpochs.SetMaxKeyVersion(kmsg.Fetch.Int16(), 8)
	for id, versions := range map[string]*kversion.Versions{"old": withoutEpochs, "new": kversion.Stable()} {
		consumer := old.Client(kgo.ClientID(id), kgo.MaxVersions(versions), kgo.ConsumeTopics("a"))
		must.OK(t, consumer.PollFetches(t.Context()).Err())
	}
	old.mirror(active)
	plan := must.Get(old.admin.PlanFailback(t.Context(), admin.FailbackRequest{Selection: east}))(t)
	if got := plan.Topics[0].Consumers; len(got) != 1 || !strings.HasPrefix(got[0], `client "old" at `) {
		t.Errorf("the plan names the consumers %q", got)
	}
}

func TestNamedInternalTopicIsCopiedAndTheOthersAreListed(t *testing.T) {
	source, standby := startPair(t)
	const named, other = "__debezium-heartbeat.shop", "_confluent-command"
	for _, topic := range []string{named, other} {
		source.CreateTopic(topic, 1)
	}
	source.commit("stays", 0)
	spec := *source.spec()
	spec.Topics.Include, spec.Groups.Exclude = []string{".*", "__consumer_offsets"}, []string{"stays"}
	err := standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: spec, Create: true})
	if !strings.Contains(fmt.Sprint(err), "cannot copy the topic __consumer_offsets") {
		t.Errorf("got %v, want a refusal", err)
	}
	spec.Topics.Include[1] = named
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: spec, Create: true}))
	report := standby.promote()
	if got := fmt.Sprint(report.Topics[0].Topic, *report.Unselected); got != named+"{["+other+"] [stays]}" {
		t.Errorf("got the first topic and the unselected names %s", got)
	}
}

func TestKeysAreComparedIfTheSettingsWereNotWatched(t *testing.T) {
	for name, second := range map[string]string{"erased": "", "replaced": "new"} {
		t.Run(name, func(t *testing.T) {
			source, standby := startPair(t, compacted...)
			source.put("user", "secret")
			standby.mirror(source)
			standby.awaitEnd("a", 1)
			standby.Broker(1).Stop()
			source.set("delete.retention.ms", "1")
			source.put("user", second)
			source.put("user", second)
			end := int64(3)
			must.Eventually(t, "compaction leaves a hole", func() bool {
				source.put("other", "x")
				end++
				first := source.Records("a", 1)[0]
				return first.Offset >= 2 && first.Value != nil
			})
			source.set("delete.retention.ms", "86400000")
			standby.Broker(1).Start()
			if second == "" {
				standby.awaitHalt(mirrortag.MissedDeletes)
			} else {
				standby.awaitEnd("a", end)
			}
		})
	}
}

// The cleaner has fixed the tombstone's delete horizon under the old setting, so the new one does not protect it.
func TestKeysAreComparedAgainIfTheSourceRemovesANeededTombstone(t *testing.T) {
	source, standby := startPair(t, compacted...)
	source.put("user", "secret")
	standby.mirror(source)
	standby.awaitEnd("a", 1)
	standby.Broker(1).Stop()
	source.set("delete.retention.ms", "2000")
	// The cleaner would keep an empty batch for the end of a segment, and for an idempotent producer.
	source.set("segment.ms", "3600000")
	source.put("other", "x", kgo.DisableIdempotentWrite())
	source.put("other", "x", kgo.DisableIdempotentWrite())
	// At the second comparison, the copy ends with a hole and an open transaction.
	producer := source.Client(kgo.TransactionalID("t"))
	must.OK(t, producer.BeginTransaction())
	payment := &kgo.Record{Topic: "a", Key: []byte("pay"), Value: []byte("1")}
	must.OK(t, producer.ProduceSync(t.Context(), payment).FirstErr())
	source.put("user", "")
	must.OK(t, client.CommitTransaction(t.Context(), producer))
	source.set("segment.ms", "1")
	compactUntil := func(index int, offset int64) {
		must.Eventually(t, "compaction", func() bool {
			source.put("other", "x")
			return source.Records("a", 2)[index].Offset >= offset
		})
	}
	compactUntil(0, 3)
	source.set("delete.retention.ms", "86400000")
	// The first fetch of the missing records starts the comparison, and the second one follows it.
	blocked := source.Broker(1).Inject(moldautest.Fault{Disconnect: true, Skip: 1, Match: func(r kmsg.Request) bool {
		topics := r.(*kmsg.FetchRequest).Topics
		return len(topics) > 0 && topics[0].Partitions[0].FetchOffset == 1
	}}, "Fetch")
	standby.Broker(1).Start()
	// On a slow machine, the first comparison already misses the tombstone.
	standby.await("a", "the first comparison", func(p mirrortag.Partition) bool {
		return blocked.Hits() > 0 || p.Halt != ""
	})
	compactUntil(1, 5)
	blocked.Remove()
	standby.awaitHalt(mirrortag.MissedDeletes)
}

func TestDrillWithoutItsSourceIsUnknown(t *testing.T) {
	source, standby := startPair(t)
	standby.mirror(source)
	standby.awaitEnd("a", 0)
	source.Broker(1).Kill()
	standby.await("a", "the lag is unknown", func(p mirrortag.Partition) bool { return p.Lag == mirrortag.UnknownLag })
	checks, err := standby.admin.DrillMirror(t.Context(), east)
	if err != nil && !errors.Is(err, admin.ErrPartial) {
		t.Fatal(err)
	}
	for _, c := range checks {
		if (c.Name == "lag" || c.Name == "source") && c.Status != admin.StatusUnknown {
			t.Errorf("got %+v, want an unknown result", c)
		}
	}
}

func TestCommitThatTheSourceHasLostIsSavedAsUnverified(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "stable")
	producer := source.Client(kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute))
	must.OK(t, producer.BeginTransaction())
	must.OK(t, send(t, producer, "a", "undecided"))
	source.Broker(1).Restart()
	standby.mirror(source)
	must.OK(t, client.CommitTransaction(t.Context(), producer))
	standby.awaitEnd("a", 3)
	source.Broker(1).PowerFailure()
	source.Broker(1).Start()
	standby.awaitHalt(mirrortag.Diverged)
	standby.follow(source, "unverified undecided")
}

func TestPromotionAbortsATransactionThatStaysOpenInTheSource(t *testing.T) {
	source, standby := startPair(t)
	producer := source.Client(kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute))
	must.OK(t, producer.BeginTransaction())
	must.OK(t, send(t, producer, "a", "open"))
	standby.mirror(source)
	if got := standby.promote().Topics[0].Aborted; len(got) != 1 {
		t.Errorf("got the aborted transactions %v, want one", got)
	}
}

func TestRecreatedTopicWithTheSameLastBatchIsCopiedAgain(t *testing.T) {
	source, standby := startPair(t)
	at := time.Now()
	load := func(first string) {
		producer := source.Client(kgo.DisableIdempotentWrite())
		for _, value := range []string{first, "last"} {
			r := &kgo.Record{Topic: "a", Value: []byte(value), Timestamp: at}
			must.OK(t, producer.ProduceSync(t.Context(), r).FirstErr())
		}
	}
	load("wrong")
	standby.mirror(source)
	standby.awaitEnd("a", 2)
	must.Get(source.kadm.DeleteTopic(t.Context(), "a"))(t)
	standby.awaitHalt(mirrortag.Deleted)
	source.CreateTopic("a", 1)
	load("right")
	standby.awaitHalt(mirrortag.Recreated)
	standby.follow(source, "unverified wrong", "unverified last")
	standby.WantRecords("a", "right", "last")
}

func TestFailbackRestoresWhatOnlyTheOldSourceHasCompacted(t *testing.T) {
	old, active := startPair(t, "segment.ms=1", "min.cleanable.dirty.ratio=0")
	old.put("k", "1")
	old.put("k", "2")
	old.put("other", "x")
	active.mirror(old)
	active.awaitEnd("a", 3)
	active.failover()
	old.set("cleanup.policy", "compact")
	old.awaitCompacted(1)
	old.follow(active)
	old.WantRecords("a", "1", "2", "x")
}

// commitAfterFailover commits the record "late" in the old source, after the failover has aborted it in the other one.
func commitAfterFailover(old, active *site) {
	t := old.t
	old.put("first", "x")
	producer := old.Client(kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute))
	must.OK(t, producer.BeginTransaction())
	late := &kgo.Record{Topic: "a", Key: []byte("k"), Value: []byte("late")}
	must.OK(t, producer.ProduceSync(t.Context(), late).FirstErr())
	active.mirror(old)
	active.awaitEnd("a", 2)
	active.failover()
	must.OK(t, client.CommitTransaction(t.Context(), producer))
	old.WantRecords("a", "x", "late")
}

func TestFailbackSavesACommitWhoseAbortTheSourceHasCompacted(t *testing.T) {
	t.Parallel()
	// The policy applies before the failover and at the failback. In between, the new source is compacted.
	for _, policy := range []string{"compact", "delete"} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			old := startSite(t, 1)
			active := startSite(t, 1, "log.cleaner.backoff.ms=10", "producer.id.expiration.ms=1",
				"producer.id.expiration.check.interval.ms=10")
			old.CreateTopic("a", 1, append(slices.Clone(compacted), "delete.retention.ms=60000")...)
			old.set("cleanup.policy", policy)
			commitAfterFailover(old, active)
			active.set("cleanup.policy", "compact")
			active.set("delete.retention.ms", "1")
			must.Eventually(t, "the marker is removed", func() bool {
				active.put("other", "y")
				reader := active.Client(kgo.KeepControlRecords(), kgo.ConsumePartitions(
					map[string]map[int32]kgo.Offset{"a": {0: kgo.NewOffset().At(1)}}))
				defer reader.Close()
				records := reader.PollRecords(t.Context(), 1).Records()
				return len(records) > 0 && records[0].Offset > 2
			})
			active.set("cleanup.policy", policy)
			old.follow(active, "unverified late")
		})
	}
}

// A copy of a compacted log cannot see where a leader epoch began.
func TestFailbackToACopyOfACompactedLogSavesWhatThatLogNeverHad(t *testing.T) {
	t.Parallel()
	old, third := startSite(t, 1), startSite(t, 1)
	active := startSite(t, 1, "log.cleaner.backoff.ms=10")
	old.CreateTopic("a", 1, "segment.ms=1", "min.cleanable.dirty.ratio=0")
	old.put("first", "x")
	active.mirror(old)
	active.awaitEnd("a", 1)
	active.failover()
	old.put("late", "late")
	for _, value := range []string{"1", "2", "3"} {
		active.put("k", value)
	}
	active.put("last", "y")
	active.set("cleanup.policy", "compact")
	must.Eventually(t, "compaction", func() bool { return active.Records("a", 2)[1].Offset == 3 })
	third.mirror(active)
	third.awaitEnd("a", 5)
	third.failover()
	old.follow(third, "late")
}

func TestGroupReadsATransactionThatAnUndoneFailoverHadAborted(t *testing.T) {
	source, standby := startPair(t)
	commitAfterFailover(source, standby)
	standby.commit("report", 3)
	plan := must.Get(standby.admin.PlanFailback(t.Context(), admin.FailbackRequest{Selection: east, Force: true}))(t)
	must.OK(t, standby.admin.Failback(t.Context(), plan, new(savedValues)))
	standby.awaitOffset("report", 1)
}

func TestResetOfTheStandbysGroupOutlastsAResync(t *testing.T) {
	source, standby := startFailedOverPair(t, "0", "1", "2")
	standby.commit("report", 3)
	source.follow(standby)
	source.promote()
	standby.commit("report", 0)
	standby.follow(source)
	standby.awaitProblem("offsets of the group report are not copied")
	standby.awaitOffset("report", 0)
}

func TestGroupBeforeTheLogStartIsNoConflictAfterAFailback(t *testing.T) {
	old, active := startPair(t)
	old.Produce("a", "0", "1", "2")
	old.commit("nightly", 1)
	old.deleteBelow(2)
	active.mirror(old)
	active.awaitOffset("nightly", 2)
	active.failover()
	old.follow(active)
	old.awaitOffset("nightly", 2)
	if problems := old.status().Sync.Problems; len(problems) > 0 {
		t.Errorf("got the problems %+v", problems)
	}
}

func TestShareGroupOfALocalTopicKeepsItsSettings(t *testing.T) {
	source, standby := startPair(t)
	standby.CreateTopic("payroll", 1)
	start := func(s *site, topic string) {
		must.Eventually(t, "the group has a start offset", func() bool {
			s.kadm.AlterShareGroupOffsets(t.Context(), "q", kadm.Offsets{topic: {0: {Topic: topic}}})
			queue := &client.Group{Group: "q", Type: client.ShareGroup}
			return len(client.FetchProgress(t.Context(), s.Client(), queue)["q"].Offsets) > 0
		})
	}
	start(standby, "payroll")
	source.setForGroup("q", "moldau.share.record.max.age.ms", "1")
	start(source, "a")
	standby.mirror(source)
	standby.awaitProblem("also consumes the local topic payroll")
	if got := standby.settingOfGroup("q", "moldau.share.record.max.age.ms"); got != "" {
		t.Errorf("the records of the local queue expire after %s ms", got)
	}
}

// awaitStored waits until the only broker has stored what it knows about its mirrored partitions. It does that before
// it begins to copy a new topic.
func (s *site) awaitStored(source *site) {
	s.t.Helper()
	source.CreateTopic("later", 1)
	s.awaitEnd("later", 0)
}

func TestDivergedCopyOutlastsItsEvidenceAndARestart(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "kept")
	source.Broker(1).Restart()
	source.Produce("a", "lost")
	standby.mirror(source)
	standby.awaitEnd("a", 2)
	source.Broker(1).PowerFailure()
	source.Broker(1).Start()
	standby.awaitHalt(mirrortag.Diverged)
	standby.awaitStored(source)
	standby.Broker(1).Stop()
	source.Produce("a", "purged", "purged")
	source.Produce("a", "new")
	source.deleteBelow(3)
	standby.Broker(1).Start()
	standby.await("a", "the partition is compared again", func(p mirrortag.Partition) bool {
		return p.End != 2 && p.End != mirrortag.Unknown || strings.Contains(p.Error, "has since deleted")
	})
	standby.WantRecords("a", "kept", "lost")

	source.Broker(1).Stop()
	standby.Broker(1).Restart()
	standby.awaitHalt(mirrortag.Diverged)
	source.Broker(1).Start()
	standby.follow(source, "unverified kept", "unverified lost")
	standby.awaitEnd("a", 4)
}

func TestResyncOfOneTopicKeepsTheOthersFromAnotherCluster(t *testing.T) {
	first, standby := startPair(t)
	second := startSite(t, 1)
	first.CreateTopic("b", 1)
	first.Produce("a", "common")
	second.mirror(first)
	second.awaitEnd("a", 1)
	second.awaitEnd("b", 0)
	second.failover()
	first.Produce("a", "only here")
	standby.mirror(first)
	standby.awaitEnd("a", 2)
	second.Produce("a", "purged", "purged")
	second.Produce("a", "new")
	second.deleteBelow(3)

	request := admin.FailbackRequest{Selection: east, Spec: second.spec()}
	request.Topics = []string{"b"}
	plan := must.Get(standby.admin.PlanFailback(t.Context(), request))(t)
	must.OK(t, standby.admin.Failback(t.Context(), plan, new(savedValues)))
	standby.awaitEnd("b", 0)
	standby.await("a", "the partition halts or goes on", func(p mirrortag.Partition) bool {
		return p.Halt == mirrortag.OtherCluster || p.End > 2
	})
	standby.WantRecords("a", "common", "only here")
	standby.follow(second, "unverified common", "unverified only here")
	standby.awaitEnd("a", 4)
}

func TestSkippedRecordsOfAnEmptyCopyAreCounted(t *testing.T) {
	source, standby := startPair(t)
	standby.mirror(source)
	standby.awaitEnd("a", 0)
	standby.awaitStored(source)
	standby.Broker(1).Stop()
	must.Get(source.kadm.CreatePartitions(t.Context(), 1, "a"))(t)
	producer := source.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for partition := range int32(2) {
		must.OK(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "a", Partition: partition}).FirstErr())
		all := kadm.Offsets{"a": {partition: {Topic: "a", Partition: partition, At: 1}}}
		must.OK(t, must.Get(source.kadm.DeleteRecords(t.Context(), all))(t).Error())
	}
	standby.Broker(1).Start()
	standby.await("a", "the new partition follows", func(p mirrortag.Partition) bool { return p.Partition == 1 })
	for _, p := range standby.promote().Topics[0].Partitions {
		if p.Skipped != 1 {
			t.Errorf("got %+v, want one skipped offset", p)
		}
	}
}

func TestFailoverNamesAndCanKeepExpiredRecords(t *testing.T) {
	t.Parallel()
	source := startSite(t, 1, "log.retention.check.interval.ms=86400000")
	standby := startSite(t, 1, "log.retention.check.interval.ms=1")
	for topic, setting := range map[string]string{"a": "retention.ms=1", "b": "retention.bytes=0", "c": "flush.ms=1"} {
		source.CreateTopic(topic, 1, setting)
		source.Produce(topic, "old")
	}
	standby.mirror(source)
	for _, topic := range []string{"a", "b", "c"} {
		standby.awaitEnd(topic, 1)
	}
	request := admin.StopMirrorRequest{Selection: east, DryRun: true}
	report := must.Get(standby.admin.FailoverMirror(t.Context(), request))(t)
	if got := fmt.Sprint(report.Findings(time.Now())); !strings.Contains(got, "are writable: a, b.") {
		t.Errorf("got %s, want a warning about a and b", got)
	}
	request.DryRun, request.KeepRecords = false, true
	if got := must.Get(standby.admin.FailoverMirror(t.Context(), request))(t).DeletionFindings(); len(got) > 0 {
		t.Errorf("got %q, want no warning", got)
	}
	standby.WantRecords("a", "old")
	standby.WantRecords("b", "old")
}

func TestDrillAndFailoverAccountForNewTopicsAndPartitions(t *testing.T) {
	source, standby := startPair(t)
	spec := source.spec()
	spec.SyncIntervalMs = time.Minute.Milliseconds()
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: *spec, Create: true}))
	standby.awaitEnd("a", 0)
	must.Eventually(t, "the first sync ends", func() bool { return standby.status().Sync.SyncedAtMs > 0 })
	added := time.Now()
	must.Get(source.kadm.CreatePartitions(t.Context(), 1, "a"))(t)
	source.CreateTopic("b", 1)
	checks, _ := standby.admin.DrillMirror(t.Context(), east)
	report := standby.failover()
	if report.Topics[0].ListedAtMs > added.UnixMilli() {
		t.Skip("the test has taken longer than the sync interval")
	}
	want := []string{"the source's topic b has no copy yet", "a has only 1 of the source's 2 partitions"}
	if got := checks[1].Failures; !slices.Equal(got, want) {
		t.Errorf("got the failures %q, want %q", got, want)
	}
	since := "received after " + human.Timestamp(report.Topics[0].ListedAtMs)
	if got := fmt.Sprint(report.Findings(time.Now())); !strings.Contains(got, since) {
		t.Errorf("got %s, want %q", got, since)
	}
}

func TestFailbackRefusesTheActiveClusterAfterAnUndoneFailover(t *testing.T) {
	source, standby := startFailedOverPair(t, "0")
	undo := must.Get(standby.admin.PlanFailback(t.Context(), admin.FailbackRequest{Selection: east, Force: true}))(t)
	must.OK(t, standby.admin.Failback(t.Context(), undo, new(savedValues)))
	_, err := source.admin.PlanFailback(t.Context(), admin.FailbackRequest{Selection: east, Spec: standby.spec()})
	if !strings.Contains(fmt.Sprint(err), "may still be the active one") {
		t.Errorf("got %v, want a refusal", err)
	}
}

// With patterns, a wildcard is copied as one ACL for each group. Without that ACL, a failover would lock the group out.
func TestNewGroupGetsItsACLsNoLaterThanItsOffsets(t *testing.T) {
	t.Parallel()
	t.Run("with patterns", func(t *testing.T) { checkACLsOfNewGroups(t, []string{"local"}) })
	t.Run("without patterns", func(t *testing.T) { checkACLsOfNewGroups(t, nil) })
}

func checkACLsOfNewGroups(t *testing.T, excluded []string) {
	t.Parallel()
	secured := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
	}
	source, standby := startSite(t, 1, secured...), startSite(t, 1, secured...)
	source.CreateTopic("a", 1)
	source.put("key", "value")
	everyGroup := kadm.NewACLs().Allow("User:app").Groups("*").Operations(kadm.OpRead).
		ResourcePatternType(kadm.ACLPatternLiteral)
	must.Get(source.kadm.CreateACLs(t.Context(), everyGroup))(t)
	spec := source.spec()
	spec.ACLs, spec.Groups.Exclude, spec.SyncIntervalMs = true, excluded, 100
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: *spec, Create: true}))

	for _, group := range []string{"first", "second", "third"} {
		if excluded == nil { // The wildcard is copied as it is.
			own := kadm.NewACLs().Allow("User:app").Groups(group).Operations(kadm.OpRead).
				ResourcePatternType(kadm.ACLPatternLiteral)
			must.Get(source.kadm.CreateACLs(t.Context(), own))(t)
		}
		source.commit(group, 1)
		standby.awaitOffset(group, 1)
		filter := kadm.NewACLs().Allow("User:app").AllowHosts().Groups(group).Operations(kadm.OpRead).
			ResourcePatternType(kadm.ACLPatternLiteral)
		if found := must.Get(standby.kadm.DescribeACLs(t.Context(), filter))(t); len(found[0].Described) != 1 {
			t.Errorf("the group %s has its offset and the ACLs %+v", group, found[0])
		}
	}
}
