package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// bug is a mutation of the broker's source code that a simulation must detect.
type bug struct {
	name string
	// file is the source file into which the bug is injected, relative to broker/internal.
	//
	// right is the original code, and wrong is the buggy code that replaces it.
	file, right, wrong string
	// simulation holds the "go test" arguments of the simulation that must detect this bug.
	//
	// violation is a regular expression that the simulation's first failure message must match.
	simulation []string
	violation  string
	// also is a second mutation in another file, for a fault that two independent safeguards prevent. Only its fields
	// file, right and wrong are used.
	also *bug
}

var cores = []string{"./cores", "-seeds=0:5000"}

var consumers = []string{
	"../coordinator/group", "-run=TestConsumerGroupKeepsInvariantsUnderRandomFaults", "-consumer-seeds=3000",
}

var shares = []string{"../coordinator/group", "-run=TestShareGroupKeepsInvariantsUnderRandomFaults", "-share-seeds=500"}

var streamsGroups = []string{"../coordinator/group/streams", "-run=KeepsInvariantsUnderRandomFaults", "-seeds=500"}

var mirrors = []string{"./nodes", "-run=TestMirrorSeeds", "-mirror-seeds=0:20"}

func nodesArgs(faults string) []string {
	return []string{"./nodes", "-seeds=0:60", "-faults=" + faults}
}

func storeArgs(faults string) []string { return append(nodesArgs(faults), "-store") }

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
		simulation: nodesArgs("blackout"),
		violation:  lost + "|kept",
	},
	{
		name:       "acknowledge records before the sync",
		file:       "storage/offsets.go",
		right:      "func (l *Log) DurableEnd() kafka.Offset {",
		wrong:      "func (l *Log) DurableEnd() kafka.Offset { return l.LogEndOffset()",
		simulation: nodesArgs("blackout"),
		violation:  lost,
	},
	{
		name:       "skip the sync of metadata",
		file:       "kraft/quorum/log.go",
		right:      "l.records.Flush(ctx, l.records.LogEndOffset())",
		wrong:      "ctx.Err()",
		simulation: nodesArgs("blackout"),
		violation:  lost + "|images differ|exited unexpectedly",
	},
	{
		name:       "acknowledge records before they are committed",
		file:       "replica/append.go",
		right:      "r.hasReached(r.Log().HighWatermark(),",
		wrong:      "r.hasReached(r.Log().LogEndOffset(),",
		simulation: nodesArgs("partition"),
		violation:  lost,
	},
	{
		name:  "acknowledge offset commits before they are replicated",
		file:  "coordinator/batch.go",
		right: "p.raiseHighWatermark(p.rt.opts.Log.HighWatermark(p.tp))",
		// The other coordinators share this code. They stay correct, so that their checks do not fail first.
		wrong: `p.raiseHighWatermark(p.rt.opts.Log.HighWatermark(p.tp))
			if p.tp.Topic == "__consumer_offsets" { p.raiseHighWatermark(p.lastWritten) }`,
		simulation: nodesArgs("partition"),
		violation:  "committed offset",
	},
	{
		name:       "serve uncommitted records to consumers",
		file:       "replica/fetch.go",
		right:      "default:\n\t\treturn r.Log().HighWatermark()",
		wrong:      "default:\n\t\treturn r.Log().LogEndOffset()",
		simulation: nodesArgs("partition"),
		violation:  "has read|acknowledged with offset",
	},
	{
		name:       "append a duplicate batch",
		file:       "storage/append.go",
		right:      "if duplicate != nil {",
		wrong:      "if duplicate != nil && false {",
		simulation: nodesArgs("resets,partition"),
		violation:  "twice|second time|duplicated write|acknowledged with offset",
	},
	{
		name:       "skip the truncation of a diverging log",
		file:       "replica/fetch.go",
		right:      "if epoch < w.LastFetchedEpoch || end < w.Offset {",
		wrong:      "if false {",
		simulation: nodesArgs("unclean election"),
		violation:  "replicas differ|not in sync|twice|second time|" + lost,
	},
	{
		name:       "keep deleted records on followers",
		file:       "replica/follow.go",
		right:      "min(kafka.Offset(p.LogStartOffset),",
		wrong:      "min(0,",
		simulation: nodesArgs("kill"),
		violation:  "DeleteRecords|replicas differ",
	},
	{
		name:       "keep topics that were deleted while the broker was down",
		file:       "node/metadata_publisher.go",
		right:      "b.replicas.RemoveStrays(f.latest, f.removedReplicas)",
		wrong:      "",
		simulation: nodesArgs("kill"),
		violation:  "stray directory|recreated",
	},
	{
		name:       "omit producer IDs from snapshots",
		file:       "metadata/snapshot.go",
		right:      "im.nextProducerID < 0 ||",
		wrong:      "true ||",
		simulation: nodesArgs("kill"),
		violation:  "images differ",
	},
	{
		name:       "remove tombstones while a replica is out of sync",
		file:       "storage/cleaner/cleaner.go",
		right:      "KeepDeletes: !inSync",
		wrong:      "KeepDeletes: false",
		simulation: nodesArgs("partition"),
		violation:  "latest value|transactions are open",
	},
	{
		name:       "let the high watermark decrease",
		file:       "storage/offsets.go",
		right:      "if target <= old {",
		wrong:      "if target == old {",
		simulation: nodesArgs("pause,delay and reorder,reassignment"),
		violation:  "high watermark decreased",
	},
	{
		name:       "commit the transaction of a fenced producer",
		file:       "coordinator/txn/txnstate/requests.go",
		right:      "t.prepared(now, Abort, V2)",
		wrong:      "t.prepared(now, Commit, V2)",
		simulation: nodesArgs("kill"),
		violation:  "aborted read|zombie",
	},
	{
		name:       "drop open transactions on failover",
		file:       "coordinator/txn/txnstate/shard.go",
		right:      "return t.State == Ongoing || t.isEnding()",
		wrong:      "return false",
		simulation: nodesArgs("kill"),
		violation:  "stuck last stable offset|has not completed an operation|UNSTABLE",
	},
	{
		name:       "treat a rejected transaction marker as written",
		file:       "coordinator/txn/markers.go",
		right:      "failures[i].add(tp, err)",
		wrong:      "_ = err",
		simulation: nodesArgs("restart,reassignment"),
		violation:  "torn transaction|lost write|aborted read|zombie",
	},
	{
		name:       "confirm share acknowledgements before they are persisted",
		file:       "coordinator/share/acknowledge.go",
		right:      "saved := r.core.IsSaved(r.version)",
		wrong:      "saved := true",
		simulation: nodesArgs("kill,partition"),
		violation:  "delivers it again",
	},
	{
		name:       "drop pending dead letters on failover",
		file:       "coordinator/share/sharepartition/partition.go",
		right:      "f.state = b.DeliveryState",
		wrong:      "f.state = sharestate.Archived",
		simulation: nodesArgs("kill,restart storm"),
		violation:  "share group has lost",
	},
	{
		name:  "offload a segment before its upload is committed",
		file:  "remote/tiering/plan.go",
		right: "// Do not roll while uploads are behind,",
		wrong: `for _, unfinished := range s.view.Unfinished { uploaded = max(uploaded, unfinished.End) }
			//`,
		simulation: storeArgs("slow store"),
		violation:  "offloaded records are lost",
	},
	{
		name:       "remove tombstones from disk before the tier is compacted",
		file:       "remote/tiering/partition.go",
		right:      "Hold(storage.TierCleaner, tierCleanedEnd)",
		wrong:      "Hold(storage.TierCleaner, max(tierCleanedEnd, s.tierEnd()))",
		simulation: storeArgs("slow store,store errors"),
		violation:  "latest value",
	},
	{
		name:       "start a follower without the producer snapshot",
		file:       "remote/tiering/restart.go",
		right:      "o.Producers, err = f.producersAt(ctx, remotemeta.NewView(segments, o.Epochs), last, o.End)",
		wrong:      "o.Producers = producerstate.New(f.replica.TopicPartition(), nil).Snapshot()",
		simulation: storeArgs("new disk"),
		violation:  "knows the producers|aborted read",
	},
	{
		name:       "fetch while a follower starts from the tier",
		file:       "replica/tier.go",
		right:      "atomicptr.Store(&r.tierStart, epoch)",
		wrong:      "",
		simulation: []string{"./nodes", "-run=TestFollowerStartsFromTheTierOnlyOnce"},
		violation:  `offset \d+ follows|` + lost,
	},
	{
		name:       "omit aborted transactions from remote reads",
		file:       "remote/tiering/remoteread/read.go",
		right:      "q.WithAborted && (ch.transactional || isHeaderOnly)",
		wrong:      "false && isHeaderOnly",
		simulation: storeArgs("slow store"),
		violation:  "aborted read|zombie",
	},
	{
		name:       "commit transactions while a backup cuts the partitions",
		file:       "coordinator/txn/hold.go",
		right:      "if err := s.awaitCommits(ctx); err != nil {",
		wrong:      "atomicptr.Store(&s.hold, nil); if err := ctx.Err(); err != nil {",
		simulation: append(storeArgs("preferred election"), "-run=TestRestoreSeeds"),
		violation:  "torn transaction",
	},
	{
		name:       "assign an active task that another member still runs",
		file:       "coordinator/group/streams/reconcile.go",
		right:      ", will == active && taken(claim{task: t, running: true})",
		wrong:      "",
		simulation: streamsGroups,
		violation:  "have .* active",
	},
	{
		name:       "assign one task to two threads of a process",
		file:       "coordinator/group/streams/reconcile.go",
		right:      "taken(claim{task: t, processID: g.Members[id].ProcessID}), ",
		wrong:      "",
		simulation: streamsGroups,
		violation:  "have .* in process",
	},
	{
		name:       "assign tasks while a stale member runs tasks of the old topology",
		file:       "coordinator/group/streams/reconcile.go",
		right:      "upgrading := g.hasObsoleteTasks()",
		wrong:      "upgrading := false",
		simulation: streamsGroups,
		violation:  "have .* active",
	},
	{
		name:       "let a stale member keep the tasks of a changed subtopology",
		file:       "coordinator/group/streams/upgrade.go",
		right:      "!unchanged[t.subtopology]",
		wrong:      "len(unchanged) == 0",
		simulation: streamsGroups,
		violation:  "have .* active",
	},
	{
		name:       "report stale task endpoints",
		file:       "coordinator/group/streams/endpoints.go",
		right:      "l.current != c || ",
		wrong:      "",
		simulation: streamsGroups,
		violation:  "sends queries",
	},
	{
		name:       "assign partitions before their share state is initialized",
		file:       "coordinator/group/share/group.go",
		right:      "assign(members, g.Initialized())",
		wrong:      "assign(members, union(g.Initialized(), g.deleting(), flatten(g.state.Initializing)))",
		simulation: shares,
		violation:  "whose state",
	},
	{
		name:       "do not resend a lost share assignment",
		file:       "coordinator/group/share/group.go",
		right:      " || req.MemberEpoch != before.MemberEpoch",
		wrong:      "",
		simulation: shares,
		violation:  "subscribes to|partitions are unassigned",
	},
	{
		name:       "expand the ISR with a follower behind the high watermark",
		file:       "replica/partition/isr.go",
		right:      " || f.logEndOffset < highWatermark",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "expand the ISR with a follower behind the start of the epoch",
		file:       "replica/partition/isr.go",
		right:      " || f.logEndOffset < p.epochStart",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "advance the high watermark without pending ISR members",
		file:       "replica/partition/high_watermark.go",
		right:      "return p.pending != nil && slices.Contains(p.pending.ISR, id)",
		wrong:      "return false",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "advance the high watermark below the min ISR",
		file:       "replica/partition/high_watermark.go",
		right:      " || len(p.registration.ISR) < p.effectiveMinISR(limits.MinInSyncReplicas)",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "reuse a leader epoch",
		file:       "metadata/topic.go",
		right:      "p.LeaderEpoch++",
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
		name:       "treat a crash as a clean shutdown",
		file:       "kraft/controller/broker_change.go",
		right:      "!clean || ",
		wrong:      "",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "elect an unclean leader without permission",
		file:       "kraft/controller/partition_change.go",
		right:      "case p.election == electUnclean:",
		wrong:      "case true:",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "elect the replica with the shortest log",
		file:       "kraft/controller/recovery.go",
		right:      "case order > 0,",
		wrong:      "case order < 0,",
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
		name:       "treat the log of a crashed broker as lossless",
		file:       "kraft/controller/recovery.go",
		right:      "== logreport.Lossless",
		wrong:      "!= logreport.Lost",
		simulation: cores,
		violation:  incomplete,
	},
	{
		name:       "keep the ELR when the min ISR is lowered",
		file:       "kraft/controller/configs.go",
		right:      "len(p.LastKnownELR) == 0",
		wrong:      "len(p.LastKnownELR) >= 0",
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
		right:      "now.Before(f.joinDeadline)",
		wrong:      "now.Sub(f.lastFetch) < 2*time.Second",
		simulation: cores,
		violation:  "slow commit",
	},
	{
		name:       "append to a diverging log",
		file:       "replica/fetcher/fetcher.go",
		right:      "case diverging:",
		wrong:      "case false:",
		simulation: cores,
		violation:  "no progress",
	},
	{
		name:       "omit the ELR from snapshots",
		file:       "metadata/topic.go",
		right:      "r.ELR = p.ELR",
		wrong:      "",
		simulation: cores,
		violation:  "images differ",
	},
	{
		name:       "overwrite the start offset of a leader epoch",
		file:       "storage/leaderepoch/cache.go",
		right:      "c.entries[n-1].Epoch > entry.Epoch",
		wrong:      "c.entries[n-1].Epoch >= entry.Epoch",
		simulation: cores,
		violation:  "leader epochs are wrong",
		// A new follower drops its empty leader epoch, as storage.Log.Follow does, which would hide the bug.
		also: &bug{file: "sim/cores/replica_test.go", right: "r.epochs.TruncateFromEnd(r.end())"},
	},
	{
		name:       "treat an omitted partition list as a revocation",
		file:       "coordinator/group/consumer/reconcile.go",
		right:      "!r.present || r.partitions",
		wrong:      "r.partitions",
		simulation: consumers,
		violation:  "both own|may not commit",
	},
	{
		name:       "assign a partition that is still being revoked",
		file:       "coordinator/group/consumer/reconcile.go",
		right:      "!own && g.owners[p] > 0",
		wrong:      "!own && false",
		simulation: consumers,
		violation:  "both own",
	},
	{
		name:       "drop owned partitions when a group is upgraded",
		file:       "coordinator/group/consumer/migration.go",
		right:      "claim(i, s.owned)",
		wrong:      "",
		simulation: consumers,
		violation:  "both own",
	},
	{
		name:       "ignore new partitions of a subscribed topic",
		file:       "coordinator/group/common/env.go",
		right:      "delete(e.hashes, change.Old.Name)",
		wrong:      "",
		simulation: consumers,
		violation:  "no progress|the coordinator has",
	},
	{
		// The brokers find such a transaction in both logs, so a bug in only one of these searches loses no record.
		name:       "do not save the transactions that a failover has aborted",
		file:       "../../internal/client/admin/mirrors_discard.go",
		right:      "case !isRemoved && !isAbortedInSource && r.Offset < p.Common-p.Undecided:",
		wrong:      "case !isRemoved:",
		simulation: mirrors,
		violation:  "records are lost",
	},
	{
		name:       "do not report the producers that a failover may have cut",
		file:       "mirror/finish.go",
		right:      "c.AtMs >= other.completeAtMs",
		wrong:      "false",
		simulation: mirrors,
		violation:  "torn transaction",
	},
}

// TestMutationsApplyToCurrentSource checks that the source text which each mutation replaces still exists in the
// broker's code.
func TestMutationsApplyToCurrentSource(t *testing.T) {
	for _, b := range slices.Concat(bugs, switchableBugs) {
		t.Run(b.name, func(t *testing.T) {
			b.mutate(t, map[string][]byte{})
		})
	}
}

// mutate applies the bug to sources, which maps paths to contents. It adds the files that are not there yet. A space in
// the text to replace matches any white space, so that line breaks do not matter.
func (b *bug) mutate(t *testing.T, sources map[string][]byte) {
	t.Helper()
	for m := b; m != nil; m = m.also {
		path := filepath.Join("..", m.file)
		if sources[path] == nil {
			source, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			sources[path] = source
		}
		pattern := regexp.MustCompile(strings.Join(strings.Fields(regexp.QuoteMeta(m.right)), `\s+`))
		if n := len(pattern.FindAll(sources[path], -1)); n != 1 {
			t.Fatalf("%s contains %q %d times, want once: update the bug to match the current code", m.file, m.right, n)
		}
		wrong := strings.ReplaceAll(m.wrong, "PLANTED", fmt.Sprintf("(plantedBug == %q)", b.name))
		sources[path] = pattern.ReplaceAllLiteral(sources[path], []byte(wrong))
	}
}
