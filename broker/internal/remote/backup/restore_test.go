package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// fakeController applies the steps of a restore. It places all partitions on broker 1, where they need no recovery.
type fakeController struct {
	channel.Controller
	f *fixture
	// failures holds the results of the next steps.
	failures []error
}

func (*fakeController) AuthorizeOnCluster(kmsg.ACLOperation) error { return nil }

func (c *fakeController) AllocateProducerIDs(
	ctx context.Context, req *kmsg.AllocateProducerIDsRequest,
) (*kmsg.AllocateProducerIDsResponse, error) {
	if failures := c.failures; len(failures) > 0 {
		c.failures = failures[1:]
		return nil, failures[0]
	}
	step := rpc.Handle(metadata.RestoreStep, func(_ context.Context, _ rpc.Caller, data rpc.Raw) (rpc.Raw, error) {
		records, err := metadata.DecodeAll(data)
		for _, record := range records {
			if p, ok := record.(*metadata.PartitionRecord); ok {
				placed := newPartition("", p.PartitionID, 1)
				placed.TopicID = p.TopicID
				placed.LeaderEpoch = p.LeaderEpoch
				*p = *placed
			}
		}
		c.f.apply(records...)
		return nil, err
	})
	resp, err := rpc.Dispatch(ctx, []rpc.Handler{step}, c, req)
	return resp.(*kmsg.AllocateProducerIDsResponse), err
}

// withNewCluster is like withFixture, for a cluster that is to restore the latest point. It does not own the store.
func withNewCluster(t *testing.T, test func(*fixture)) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, memstore.New(), "own")
		f.opts.Controller = &fakeController{f: f}
		f.configureRestore(func(*config.Broker) {})
		test(f)
	})
}

func (f *fixture) configureRestore(change func(*config.Broker)) {
	f.configure(func(c *config.Broker) {
		c.Backup.RestorePoint = config.LatestRestorePoint
		change(c)
	})
}

// restore runs the restore for at most a minute.
func (f *fixture) restore() (*restorepoint.Report, error) {
	ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
	defer cancel()
	return f.Restore(ctx, func(string) {})
}

func (f *fixture) restorer() restorer { return restorer{f.Service, func(string) {}} }

func (f *fixture) advance() error {
	return f.restorer().advance(f.ctx, f.opts.Metadata.Image().Restore())
}

// runOldCluster makes the heartbeat in the store change until the hook is removed.
func (f *fixture) runOldCluster() {
	f.store.SetHook(func(context.Context, memstore.Op, memstore.Phase) {
		f.store.Put("_moldau/heartbeat", []byte(time.Now().Format(time.RFC3339Nano)))
	})
}

func TestSettingsOfARestoreMustFitTheCluster(t *testing.T) {
	started := metadata.Restore{Point: "p", Stage: metadata.RestoreStarted}
	complete := metadata.Restore{Point: "p", Stage: metadata.RestoreComplete}
	for name, test := range map[string]struct {
		state                            metadata.Restore
		point                            string
		hasTopic, isReadOnly, lacksStore bool
		want                             string
	}{
		"no restore":            {hasTopic: true, lacksStore: true},
		"new cluster":           {point: "p", isReadOnly: true},
		"no store":              {point: "p", lacksStore: true, want: "needs the store"},
		"used cluster":          {point: "p", hasTopic: true, want: "has topics"},
		"resumed":               {state: started, point: "p", hasTopic: true},
		"resumed as the latest": {state: started, point: config.LatestRestorePoint},
		"resumed as a drill":    {state: started, isReadOnly: true, want: "read.only=false"},
		"complete":              {state: complete, point: "p", isReadOnly: true},
		"other point":           {state: complete, point: "q", want: "created from the point p"},
		"copy":                  {state: metadata.RestoreOfCopy("c", 0), point: "q"},
	} {
		records := []metadata.Record{test.state.Record()}
		if test.hasTopic {
			records = append(records, newTopic("t")...)
		}
		settings := *defaultSettings()
		settings.Backup.RestorePoint = test.point
		settings.Store.ReadOnly = test.isReadOnly
		settings.Store.Enabled = !test.lacksStore
		checkError(t, name, CheckRestore(newImage(t, records), &settings), test.want)
	}
}

func TestRestoreImportsTheLatestPointDespiteFailuresOfTheController(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.putPoint("old", part{})
		p := partOf(cutOf("t", 0, 0))
		p.groups = []group.Saved{savedGroup("g", "t", 0)}
		acl := []metadata.Record{&metadata.AccessControlEntryRecord{ID: kafka.UUID{1}}}
		m := f.putPoint("old", p, newTopic("t", diskless), acl)
		f.putEntries("old", entryOf("t", 3, 0, "r"))
		_, err := f.restore()
		checkError(f.t, "ACLs without an authorizer", err, "has no authorizer")
		f.configureRestore(func(c *config.Broker) { c.HasAuthorizer = true })
		f.opts.Controller = &fakeController{f: f, failures: []error{kerr.InvalidRequest, io.EOF, io.EOF}}
		_, err = f.restore()
		checkError(f.t, "rejected step", err, "has rejected")

		report := must.Get(f.restore())(f.t)
		equal(f.t, "point", report.Point.ID, m.ID)
		checkLines(f.t, "recovered", report.Journal.Recovered, "t (1 offset)")
		equal(f.t, "groups", f.groups.restored, p.groups)
		equal(f.t, "has ACLs", (&content{image: f.opts.Metadata.Image()}).hasACLs(), true)
		equal(f.t, "has connectors", report.HasConnectors, false)
		checkError(f.t, "ownership", f.opts.Tier.CheckWritable(), "")
		equal(f.t, "warnings", f.logs.Count("level=WARN"), 2)
		equal(f.t, "journal reports", f.logs.Count("has read the journal"), 1)
		before := f.opts.Metadata.Image()
		f.apply(election(kafka.ConsumerOffsetsTopic, 1), lowerBroker)
		checkError(f.t, "moved coordinator", f.restorer().checkLeaders(f.ctx, before, nil), "a new leader")
		f.damage(m, "part")
		checkLines(f.t, "report of a damaged point", []string{must.Get(f.restore())(f.t).Unknown}, "damaged")
	})
}

func TestEachStageOfARestoreCanBeRepeatedAfterAFailureOfTheStore(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.putPoint("old", partOf(cutOf("t", 0, 0)), newTopic("t", diskless))
		f.putEntries("old", entryOf("t", 3, 0, "r"))
		for stage := metadata.RestoreStarted; stage <= metadata.RestoreComplete; stage++ {
			f.failEachOperation(f.advance)
			equal(f.t, "stage", f.opts.Metadata.Image().Restore().Stage, stage)
		}
		equal(f.t, "offsets topic without groups", f.opts.Metadata.Image().Topic(kafka.ConsumerOffsetsTopic), nil)
	})
}

func TestInterruptedRestoreNoticesThatTheOldClusterHasRunAgain(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		first := f.putPoint("old", part{})
		must.OK(f.t, f.advance())
		f.runOldCluster()
		checkError(f.t, "recent check", f.checkOldClusterStopped(f.ctx), "")
		time.Sleep(waitTimeout)
		_, err := f.restore()
		checkError(f.t, "running cluster", err, "still running")
		f.store.SetHook(nil)
		second := f.putPoint("old", part{})
		_, err = f.restore()
		checkError(f.t, "newer point", err, "has created the point "+second.ID)
		checkLines(f.t, "owners", f.keys("_moldau/owners/"))
		f.configure(func(c *config.Broker) { c.Backup.RestorePoint = first.ID })
		equal(f.t, "point", must.Get(f.restore())(f.t).Point.ID, first.ID)
	})
}

func TestRestoreWaitsForTheBrokersAndTheirLeaders(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		c := &content{image: newImage(f.t, newTopic("t"), []metadata.Record{newPartition("t", 0, 1, 2, 3)})}
		checkError(f.t, "only controller", f.restorer().awaitBrokers(f.ctx, c), "")
		f.configureRestore(func(c *config.Broker) { c.IsController = false })
		checkError(f.t, "replication factor", f.restorer().awaitBrokers(f.ctx, c), "only 1 of 3")
		f.configureRestore(func(c *config.Broker) { c.Backup.RestoreBrokers = 2 })
		checkError(f.t, "broker count", f.restorer().awaitBrokers(f.ctx, c), "only 1 of 2")
		f.putPoint("old", part{})
		_, err := f.restore()
		equal(f.t, "restore with too few brokers", err, context.DeadlineExceeded)
		f.apply(lowerBroker)
		checkError(f.t, "not responsible", f.restorer().awaitBrokers(f.ctx, c), "deadline")
		checkError(f.t, "replaced", f.restorer().whileResponsible(f.ctx, func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}), "")
		f.apply(metadata.Restore{Point: "p", Stage: metadata.RestoreStarted, ReadOnly: true}.Record())
		_, err = f.restore()
		checkError(f.t, "other settings", err, "read.only=true")
	})
	image := newImage(t, newTopic("a"), newTopic("b"), newTopic("c"),
		[]metadata.Record{election("a", kafka.NoNode), recovery("c")})
	checkError(t, "leaders", checkRecovered(image), "from the store: a-0, c-0")
}

func TestRestoreCompletesWithMissingRecordsOnlyIfAskedTo(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		p := partOf(cutOf("t", 0, 2))
		p.groups = []group.Saved{savedGroup("g", "t", 1)}
		f.putPoint("old", p, newTopic("t", tiered), mirroring("t"), newTopic(kafka.SQLPrefix+"q", plain),
			[]metadata.Record{newPartition("t", 0, 1, 2)})
		must.OK(f.t, cmp.Or(f.advance(), f.advance()))
		checkError(f.t, "missing records", f.advance(), "all records of the restore point: t-0")
		f.configureRestore(func(c *config.Broker) { c.Backup.SkipDamaged = true })
		f.groups.failures = []error{kerr.NotCoordinator}
		must.Get(f.restore())(f.t)
		equal(f.t, "offset", f.groups.restored[0].Offsets[0].Offset, 0)
		for _, warning := range []string{"skipped damaged", "are paused", "mirrored topics", "fewer replicas"} {
			equal(f.t, warning, f.logs.Count(warning) > 0, true)
		}
	})
}

func TestRestoredOffsetsStayWithinTheRestoredRecords(t *testing.T) {
	c := content{part: partOf(cutOf("t", 0, 9), cutOf("short", 0, 9)), image: newImage(t, newTopic("short"))}
	plan := &journalPlan{tails: map[partitionID]journal.Tail{partitionIDOf("t"): {LogStart: 2}}}
	limits := c.offsetLimits(plan, []ShortPartition{{kafka.TopicPartition{Topic: "short"}, 4}})
	for _, test := range []struct {
		topic        string
		offset, want kafka.Offset
	}{{"t", -1, -1}, {"t", 0, 2}, {"t", 2, 2}, {"t", 9, 9}, {"t", 10, 9}, {"short", 5, 4}} {
		want := savedGroup("g", test.topic, test.want)
		if test.want != test.offset {
			want.Offsets[0].LeaderEpoch = kafka.NoLeaderEpoch
		}
		equal(t, fmt.Sprint(test), clampOffsets(savedGroup("g", test.topic, test.offset), limits), want)
	}
	equal(t, "uncovered topic", clampOffsets(savedGroup("g", "u", 0), limits).Offsets, nil)
	share := savedGroup("g", "t", 10)
	share.Offsets[0].ShareState = &sharestate.State{StartOffset: 10}
	equal(t, "share group", clampOffsets(share, limits).Offsets[0].ShareState.StartOffset, 9)
}

func TestOnlyRecordsOfTheOldEpochsCountAsRestored(t *testing.T) {
	withFixture(t, func(f *fixture) {
		_, err := f.FindShort(f.ctx, LoadArgs{})
		checkError(f.t, "no restore", err, "not importing")
		p := partOf(cutOf("elsewhere", 0, 2), cutOf("complete", 0, 2), cutOf("short", 0, 2), cutOf("empty", 0, 2))
		f.produce(f.addTopic("complete", tiered), "oo")
		short := f.addTopic("short", tiered)
		f.produce(short, "o")
		f.apply(append(newTopic("empty", tiered), election("empty", 1), election("short", 1))...)
		empty := must.Get(f.opts.Replicas.Replica(kafka.TopicPartition{Topic: "empty"}))(f.t)
		f.produce(short, "o")
		f.produce(empty, "oo")
		f.enterLastStage(f.putPoint("old", p, newTopic("elsewhere", tiered), newTopic("complete", tiered),
			newTopic("short", tiered), newTopic("empty", tiered)))
		equal(f.t, "short partitions", must.Get(f.FindShort(f.ctx, LoadArgs{}))(f.t),
			[]ShortPartition{{short.TopicPartition(), 1}, {empty.TopicPartition(), 0}})
		obstacles["read-only"](f)
		_, err = f.FindShort(f.ctx, LoadArgs{})
		checkError(f.t, "other settings", err, "the restore began with")
	})
}

func TestLoadCanBeRepeatedAndWaitsForTheCoordinator(t *testing.T) {
	withFixture(t, func(f *fixture) {
		schemas := f.addTopic(kafka.SchemasTopic, plain)
		f.addTopic(kafka.ConsumerOffsetsTopic, plain)
		p := partOf(cutOf("t", 0, 2))
		p.groups = []group.Saved{savedGroup("g", "t", 1), savedGroup("elsewhere", "t", 1)}
		p.schemas = []copiedPartition{{records: []copiedRecord{{key: []byte("a")}, {key: []byte("b")}}}}
		f.enterLastStage(f.putPoint("old", p, newTopic("t", tiered), newTopic(kafka.SchemasTopic)))
		f.groups.failures = []error{kerr.NotCoordinator, kerr.CoordinatorLoadInProgress}
		_, err := f.Load(f.ctx, LoadArgs{})
		checkError(f.t, "moved coordinator", err, `the group "g": NOT_COORDINATOR`)
		f.failEachOperation(func() error {
			_, err := f.Load(f.ctx, LoadArgs{})
			return err
		})
		equal(f.t, "groups", f.groups.restored, p.groups[:1])
		equal(f.t, "schemas with the gap", f.committedRange(schemas), "0-3")
		equal(f.t, "synced schemas", schemas.Log().RecoveryPoint(), 3)
		f.apply(metadata.Restore{Stage: metadata.RestoreComplete}.Record())
		checkError(f.t, "complete restore", f.loadGroup(f.ctx, p.groups[0]), "not importing")
	})
}
