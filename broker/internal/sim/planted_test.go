//go:build planted

package sim

import (
	"encoding/json"
	"os"
	"os/exec"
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
	{"skip the sync of records", "storage/segment/handles.go", "return h.file.Sync()", `if n := h.file.Name(); len(n) > 7 && n[3:7] == "kept" { return nil }; return h.file.Sync()`, nodes("blackout"), lost + "|kept"},
	{"acknowledge before the sync", "storage/offsets.go", "func (l *Log) DurableEnd() kafka.Offset {", "func (l *Log) DurableEnd() kafka.Offset { return l.LogEndOffset()", nodes("blackout"), lost},
	{"skip the sync of metadata", "kraft/quorum/log.go", "l.records.Flush(ctx, l.records.LogEndOffset())", "ctx.Err()", nodes("blackout"), lost + "|images differ|ends by itself"},
	{"acknowledge records early", "replica/append.go", "r.reached(r.Log().HighWatermark(),", "r.reached(r.Log().LogEndOffset(),", nodes("partition"), lost},
	{"acknowledge offsets early", "coordinator/batch.go", "p.raiseHighWatermark(p.rt.opts.Log.HighWatermark(p.tp))", "p.raiseHighWatermark(p.lastWritten)", nodes("partition"), "committed offset"},
	{"show what is not committed", "replica/fetch.go", "default:\n\t\treturn r.Log().HighWatermark()", "default:\n\t\treturn r.Log().LogEndOffset()", nodes("partition"), "has read|acknowledged with offset"},
	{"append a retry again", "storage/append.go", "if duplicate != nil {", "if duplicate != nil && false {", nodes("resets,partition"), "twice|second time|acknowledged with offset"},
	{"forget to truncate", "replica/fetch.go", "if epoch < w.LastFetchedEpoch || end < w.Offset {", "if false {", nodes("unclean election"), "replicas differ|not in sync|twice|second time|" + lost},
	{"keep deleted records on followers", "replica/follow.go", "min(kafka.Offset(p.LogStartOffset),", "min(0,", nodes("kill"), "DeleteRecords|replicas differ"},
	{"keep topics deleted while away", "../follower.go", "f.node.replicas.RemoveStrays(f.latest, f.left)", "", nodes("kill"), "stray folder|reborn"},
	{"leave producer ids out of snapshots", "metadata/snapshot.go", "im.nextProducerID < 0 ||", "true ||", nodes("kill"), "images differ"},
	{"remove tombstones that a replica lacks", "storage/cleaner/cleaner.go", "KeepsDeletes: !inSync", "KeepsDeletes: false", nodes("partition"), "latest value|transactions are open"},
	{"let the high watermark go back", "storage/offsets.go", "if target <= old {", "if target == old {", nodes("pause,delay and reorder,reassignment"), "high watermark goes back"},
	{"commit what is fenced", "txn/txnstate/requests.go", "t.decided(now, Abort, V2)", "t.decided(now, Commit, V2)", nodes("kill"), "aborted read|zombie"},
	{"forget transactions at a failover", "txn/txnstate/shard.go", "return t.State == Ongoing || t.ending()", "return false", nodes("kill"), "stuck last stable offset|got nothing done|UNSTABLE"},
	{"take a refused marker for written", "txn/markers.go", "failures[i].add(tp, err)", "_ = err", nodes("restart,reassignment"), "torn transaction|lost write|aborted read|zombie"},
	{"confirm acknowledgements early", "share/acknowledge.go", "r.core.IsSaved(r.version),", "true,", nodes("kill,partition"), "delivers it again"},
	{"forget dead letters at a failover", "share/sharepartition/partition.go", "f.state = b.DeliveryState", "f.state = sharestate.Archived", nodes("kill,restart storm"), "share group has lost"},

	{"run a task that another still runs", "group/streams/reconcile.go", ", will == active && taken(claim{task: t, running: true})", "", groups("streams"), "have .* active"},
	{"give two threads one folder", "group/streams/reconcile.go", "taken(claim{task: t, processID: g.Members[id].ProcessID}), ", "", groups("streams"), "have .* in process"},
	{"tell where tasks once were", "group/streams/endpoints.go", "l.current != c || ", "", groups("streams"), "sends queries"},
	{"assign before there is share state", "group/share/group.go", "assign(members, g.Initialized())", "assign(members, union(g.Initialized(), g.deleting(), flatten(g.state.Initializing)))", groups("share"), "whose state"},
	{"tell a share consumer only once", "group/share/group.go", " || req.MemberEpoch != before.MemberEpoch", "", groups("share"), "subscribes to|not all is assigned"},

	{"expand the ISR too soon", "replica/partition/isr.go", " || f.logEndOffset < highWatermark", "", cores, incomplete},
	{"expand the ISR before the epoch's start", "replica/partition/isr.go", " || f.logEndOffset < p.epochStart", "", cores, incomplete},
	{"commit without who is joining", "replica/partition/high_watermark.go", " || p.pending != nil && slices.Contains(p.pending.ISR, id)", "", cores, incomplete},
	{"commit below the min ISR", "replica/partition/high_watermark.go", " || len(p.registration.ISR) < p.effectiveMinISR(limits.MinInSyncReplicas)", "", cores, incomplete},
	{"reuse an epoch", "metadata/topic.go", "next.LeaderEpoch++", "", cores, "two leaders"},
	{"ignore the partition epoch", "kraft/controller/alter_partition.go", "req.PartitionEpoch < int32(p.PartitionEpoch)", "false", cores, incomplete},
	{"take a crash for a clean shutdown", "kraft/controller/broker_change.go", "!clean || ", "", cores, incomplete},
	{
		"elect uncleanly unasked", "kraft/controller/partition_change.go",
		"case p.election == electUnclean:", "case true:", cores, incomplete,
	},
	{"elect the shortest log", "kraft/controller/recovery.go", "order > 0 ||", "order < 0 ||", cores, incomplete},
	{
		"do not wait for the former ISR", "kraft/controller/recovery.go",
		" || slices.Contains(r.formerISR, id)", "", cores, incomplete,
	},
	{
		"take a crashed log for lossless", "kraft/controller/recovery.go",
		"== logreport.Lossless", "!= logreport.Lost", cores, incomplete,
	},
	{
		"keep the ELR under a lower min ISR", "kraft/controller/configs.go",
		"len(p.LastKnownELR) > 0", "len(p.LastKnownELR) < 0", cores, incomplete,
	},
	{
		"assume that leaders know the min ISR", "kraft/controller/alter_partition.go",
		"p.minISR = 1", "", cores, incomplete,
	},
	{
		"wait for a follower outside the ISR", "replica/partition/high_watermark.go",
		"now.Before(f.joinBy)", "now.Sub(f.lastFetch) < 2*time.Second", cores, "slow commit",
	},
	{"append where logs diverge", "replica/fetcher/fetcher.go", "case diverging:", "case false:", cores, "no progress"},
	{"leave the ELR out of snapshots", "metadata/topic.go", "r.ELR = p.ELR", "", cores, "images differ"},
	{"forget where an epoch began", "storage/leaderepoch/cache.go", "c.entries[n-1].Epoch > entry.Epoch", "c.entries[n-1].Epoch >= entry.Epoch", cores, "leader epochs are wrong"},

	{"take silence for a revocation", "group/consumer/reconcile.go", "!r.given || r.partitions", "r.partitions", consumers, "both own|may not commit"},
	{"hand out what is being revoked", "group/consumer/reconcile.go", "!own && g.owners[p] > 0", "!own && false", consumers, "both own"},
	{"forget at an upgrade what members own", "group/consumer/migration.go", "claim(i, s.owned)", "", consumers, "both own"},
	{"overlook new partitions", "group/common/env.go", "delete(e.hashes, change.Old.Name)", "", consumers, "no progress|the coordinator has"},
}

// TestPlantedBugsAreCaught compiles each bug into a simulation, and leaves the source as it is.
func TestPlantedBugsAreCaught(t *testing.T) {
	caught := regexp.MustCompile(`--- FAIL: Test\w+/(\d+).*\n.*violation: (.*)`)
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			args := append([]string{"test", "-overlay", b.overlay(t), "-tags=synctests", "-vet=off", "-failfast", "-run=TestSeeds"}, b.simulation...)
			out, _ := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
			found := caught.FindSubmatch(out)
			if found == nil || !regexp.MustCompile(b.violation).Match(found[2]) {
				t.Fatalf("the first violation is not %q:\n%.1500s", b.violation, out)
			}
			t.Logf("%s, seed %s: %.200s", b.simulation[0], found[1], found[2])
		})
	}
}

func (b *bug) overlay(t *testing.T) (path string) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	original, dir := filepath.Join("..", b.file), t.TempDir()
	source, err := os.ReadFile(original)
	must(err)
	if n := strings.Count(string(source), b.right); n != 1 {
		t.Fatalf("%s has %q %d times: plant this bug anew, where that code is now", b.file, b.right, n)
	}
	planted, path := filepath.Join(dir, "planted.go"), filepath.Join(dir, "overlay.json")
	must(os.WriteFile(planted, []byte(strings.Replace(string(source), b.right, b.wrong, 1)), 0o600))
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{original: planted}})
	must(err)
	must(os.WriteFile(path, overlay, 0o600))
	return path
}
