package sim

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// bug is a change to the source of the broker that a simulation has to notice.
type bug struct {
	name string
	// In file, below broker/internal, right is replaced by wrong.
	file, right, wrong string
	// simulation is the package and the flags that look for it; violation matches what they are to say.
	simulation []string
	violation  string
}

var cores = []string{"./cores", "-seeds=0:5000"}

var consumers = []string{"../group", "-run=TestConsumerSimulation", "-consumer-seeds=3000"}

func nodes(faults string) []string { return []string{"./nodes", "-seeds=0:60", "-faults=" + faults} }

func groups(kind string) []string { return []string{"../group/" + kind, "-seeds=500"} }

const (
	lost       = "lost|acknowledged with offset|went back"
	incomplete = "electable and incomplete|committed records are lost"
)

var bugs = []bug{
	{
		name:       "skip the sync of records",
		file:       "storage/segment/handles.go",
		right:      "return h.file.Sync()",
		wrong:      `if n := h.file.Name(); len(n) > 7 && n[3:7] == "kept" { return nil }; return h.file.Sync()`,
		simulation: nodes("blackout"),
		violation:  lost + "|kept",
	},
	{
		name:       "acknowledge before the sync",
		file:       "storage/offsets.go",
		right:      "func (l *Log) DurableEnd() kafka.Offset {",
		wrong:      "func (l *Log) DurableEnd() kafka.Offset { return l.LogEndOffset()",
		simulation: nodes("blackout"),
		violation:  lost,
	},
	{
		name:       "skip the sync of metadata",
		file:       "kraft/quorum/log.go",
		right:      "l.records.Flush(ctx, l.records.LogEndOffset())",
		wrong:      "ctx.Err()",
		simulation: nodes("blackout"),
		violation:  lost + "|images differ|ends by itself",
	},
	{
		name:       "acknowledge records early",
		file:       "replica/append.go",
		right:      "r.reached(r.Log().HighWatermark(),",
		wrong:      "r.reached(r.Log().LogEndOffset(),",
		simulation: nodes("partition"),
		violation:  lost,
	},
	{
		name:       "acknowledge offsets early",
		file:       "coordinator/batch.go",
		right:      "p.raiseHighWatermark(p.rt.opts.Log.HighWatermark(p.tp))",
		wrong:      "p.raiseHighWatermark(p.lastWritten)",
		simulation: nodes("partition"),
		violation:  "committed offset",
	},
	{
		name:       "show what is not committed",
		file:       "replica/fetch.go",
		right:      "default:\n\t\treturn r.Log().HighWatermark()",
		wrong:      "default:\n\t\treturn r.Log().LogEndOffset()",
		simulation: nodes("partition"),
		violation:  "has read|acknowledged with offset",
	},
	{
		name:       "append a retry again",
		file:       "storage/append.go",
		right:      "if duplicate != nil {",
		wrong:      "if duplicate != nil && false {",
		simulation: nodes("resets,partition"),
		violation:  "twice|second time|acknowledged with offset",
	},
	{
		name:       "forget to truncate",
		file:       "replica/fetch.go",
		right:      "if epoch < w.LastFetchedEpoch || end < w.Offset {",
		wrong:      "if false {",
		simulation: nodes("unclean election"),
		violation:  "replicas differ|not in sync|twice|second time|" + lost,
	},
	{
		name:       "keep deleted records on followers",
		file:       "replica/follow.go",
		right:      "min(kafka.Offset(p.LogStartOffset),",
		wrong:      "min(0,",
		simulation: nodes("kill"),
		violation:  "DeleteRecords|replicas differ",
	},
	{
		name:       "keep topics deleted while away",
		file:       "../follower.go",
		right:      "b.replicas.RemoveStrays(f.latest, f.removed)",
		wrong:      "",
		simulation: nodes("kill"),
		violation:  "stray directory|reborn",
	},
	{
		name:       "leave producer ids out of snapshots",
		file:       "metadata/snapshot.go",
		right:      "im.nextProducerID < 0 ||",
		wrong:      "true ||",
		simulation: nodes("kill"),
		violation:  "images differ",
	},
	{
		name:       "remove tombstones that a replica lacks",
		file:       "storage/cleaner/cleaner.go",
		right:      "KeepsDeletes: !inSync",
		wrong:      "KeepsDeletes: false",
		simulation: nodes("partition"),
		violation:  "latest value|transactions are open",
	},
	{
		name:       "let the high watermark go back",
		file:       "storage/offsets.go",
		right:      "if target <= old {",
		wrong:      "if target == old {",
		simulation: nodes("pause,delay and reorder,reassignment"),
		violation:  "high watermark goes back",
	},
	{
		name:       "commit what is fenced",
		file:       "txn/txnstate/requests.go",
		right:      "t.decided(now, Abort, V2)",
		wrong:      "t.decided(now, Commit, V2)",
		simulation: nodes("kill"),
		violation:  "aborted read|zombie",
	},
	{
		name:       "forget transactions at a failover",
		file:       "txn/txnstate/shard.go",
		right:      "return t.State == Ongoing || t.ending()",
		wrong:      "return false",
		simulation: nodes("kill"),
		violation:  "stuck last stable offset|got nothing done|UNSTABLE",
	},
	{
		name:       "take a refused marker for written",
		file:       "txn/markers.go",
		right:      "failures[i].add(tp, err)",
		wrong:      "_ = err",
		simulation: nodes("restart,reassignment"),
		violation:  "torn transaction|lost write|aborted read|zombie",
	},
	{
		name:       "confirm acknowledgements early",
		file:       "share/acknowledge.go",
		right:      "r.core.IsSaved(r.version),",
		wrong:      "true,",
		simulation: nodes("kill,partition"),
		violation:  "delivers it again",
	},
	{
		name:       "forget dead letters at a failover",
		file:       "share/sharepartition/partition.go",
		right:      "f.state = b.DeliveryState",
		wrong:      "f.state = sharestate.Archived",
		simulation: nodes("kill,restart storm"),
		violation:  "share group has lost",
	},
	{
		name:       "run a task that another still runs",
		file:       "group/streams/reconcile.go",
		right:      ", will == active && taken(claim{task: t, running: true})",
		wrong:      "",
		simulation: groups("streams"),
		violation:  "have .* active",
	},
	{
		name:       "give two threads one directory",
		file:       "group/streams/reconcile.go",
		right:      "taken(claim{task: t, processID: g.Members[id].ProcessID}), ",
		wrong:      "",
		simulation: groups("streams"),
		violation:  "have .* in process",
	},
	{
		name:       "tell where tasks once were",
		file:       "group/streams/endpoints.go",
		right:      "l.current != c || ",
		wrong:      "",
		simulation: groups("streams"),
		violation:  "sends queries",
	},
	{
		name:       "assign before there is share state",
		file:       "group/share/group.go",
		right:      "assign(members, g.Initialized())",
		wrong:      "assign(members, union(g.Initialized(), g.deleting(), flatten(g.state.Initializing)))",
		simulation: groups("share"),
		violation:  "whose state",
	},
	{
		name:       "tell a share consumer only once",
		file:       "group/share/group.go",
		right:      " || req.MemberEpoch != before.MemberEpoch",
		wrong:      "",
		simulation: groups("share"),
		violation:  "subscribes to|partitions are unassigned",
	},
	{
		name:       "expand the ISR too soon",
		file:       "replica/partition/isr.go",
		right:      " || f.logEndOffset < highWatermark",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "expand the ISR before the epoch's start",
		file:       "replica/partition/isr.go",
		right:      " || f.logEndOffset < p.epochStart",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "commit without who is joining",
		file:       "replica/partition/high_watermark.go",
		right:      " || p.pending != nil && slices.Contains(p.pending.ISR, id)",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "commit below the min ISR",
		file:       "replica/partition/high_watermark.go",
		right:      " || len(p.registration.ISR) < p.effectiveMinISR(limits.MinInSyncReplicas)",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "reuse an epoch",
		file:       "metadata/topic.go",
		right:      "next.LeaderEpoch++",
		wrong:      "",
		simulation: cores,
		violation:  "two leaders",
	},
	{
		name:       "ignore the partition epoch",
		file:       "kraft/controller/alter_partition.go",
		right:      "req.PartitionEpoch < int32(p.PartitionEpoch)",
		wrong:      "false",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "take a crash for a clean shutdown",
		file:       "kraft/controller/broker_change.go",
		right:      "!clean || ",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "elect uncleanly unasked",
		file:       "kraft/controller/partition_change.go",
		right:      "case p.election == electUnclean:",
		wrong:      "case true:",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "elect the shortest log",
		file:       "kraft/controller/recovery.go",
		right:      "order > 0 ||",
		wrong:      "order < 0 ||",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "do not wait for the former ISR",
		file:       "kraft/controller/recovery.go",
		right:      " || slices.Contains(r.formerISR, id)",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "take a crashed log for lossless",
		file:       "kraft/controller/recovery.go",
		right:      "== logreport.Lossless",
		wrong:      "!= logreport.Lost",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "keep the ELR under a lower min ISR",
		file:       "kraft/controller/configs.go",
		right:      "len(p.LastKnownELR) > 0",
		wrong:      "len(p.LastKnownELR) < 0",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "assume that leaders know the min ISR",
		file:       "kraft/controller/alter_partition.go",
		right:      "p.minISR = 1",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "wait for a follower outside the ISR",
		file:       "replica/partition/high_watermark.go",
		right:      "now.Before(f.joinBy)",
		wrong:      "now.Sub(f.lastFetch) < 2*time.Second",
		simulation: cores,
		violation:  "slow commit",
	},
	{
		name:       "append where logs diverge",
		file:       "replica/fetcher/fetcher.go",
		right:      "case diverging:",
		wrong:      "case false:",
		simulation: cores,
		violation:  "no progress",
	},
	{
		name:       "leave the ELR out of snapshots",
		file:       "metadata/topic.go",
		right:      "r.ELR = p.ELR",
		wrong:      "",
		simulation: cores,
		violation:  "images differ",
	},
	{
		name:       "forget where an epoch began",
		file:       "storage/leaderepoch/cache.go",
		right:      "c.entries[n-1].Epoch > entry.Epoch",
		wrong:      "c.entries[n-1].Epoch >= entry.Epoch",
		simulation: cores,
		violation:  "leader epochs are wrong",
	},
	{
		name:       "take silence for a revocation",
		file:       "group/consumer/reconcile.go",
		right:      "!r.given || r.partitions",
		wrong:      "r.partitions",
		simulation: consumers,
		violation:  "both own|may not commit",
	},
	{
		name:       "hand out what is being revoked",
		file:       "group/consumer/reconcile.go",
		right:      "!own && g.owners[p] > 0",
		wrong:      "!own && false",
		simulation: consumers,
		violation:  "both own",
	},
	{
		name:       "forget at an upgrade what members own",
		file:       "group/consumer/migration.go",
		right:      "claim(i, s.owned)",
		wrong:      "",
		simulation: consumers,
		violation:  "both own",
	},
	{
		name:       "overlook new partitions",
		file:       "group/common/env.go",
		right:      "delete(e.hashes, change.Old.Name)",
		wrong:      "",
		simulation: consumers,
		violation:  "no progress|the coordinator has",
	},
}

// TestPlantedBugsMatchSource fails as soon as a change to the broker makes a planted bug inapplicable.
func TestPlantedBugsMatchSource(t *testing.T) {
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) { b.mutate(t) })
	}
}

// mutate returns the path of the bug's file and the file's content with the bug in it. A space in b.right matches any
// white space, so that line breaks do not matter.
func (b *bug) mutate(t *testing.T) (path string, mutated []byte) {
	t.Helper()
	path = filepath.Join("..", b.file)
	source, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	pattern := regexp.MustCompile(strings.Join(strings.Fields(regexp.QuoteMeta(b.right)), `\s+`))
	if n := len(pattern.FindAll(source, -1)); n != 1 {
		t.Fatalf("%s contains %q %d times, want once: update the bug to match the current code", b.file, b.right, n)
	}
	return path, pattern.ReplaceAllLiteral(source, []byte(b.wrong))
}
