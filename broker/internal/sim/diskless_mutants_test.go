package sim

var disklessSeeds = []string{"-test.run=TestDisklessSeeds", "-diskless-seeds=0:20"}

func disklessScenario(name string) []string { return []string{"-test.run=TestDiskless" + name} }

const missingObject = "a needed object is missing"

// disklessBugs share one test binary of package nodes, and their field simulation holds its arguments. In the field
// wrong, PLANTED stands for a condition that is true only in the run for that bug, and plantedState is a sync.Map.
var disklessBugs = []bug{
	{
		name:       "ignore the age of a mirror's consolidated records",
		file:       "mirror/partition.go",
		right:      "c.end-1); header != nil",
		wrong:      "c.end-1); header != nil && !PLANTED",
		simulation: disklessScenario("Failback"),
		violation:  "missed-deletes",
	},
	{
		name:       "append references in the order in which uploads finish",
		file:       "remote/diskless/pipeline.go",
		right:      "if previous != nil {",
		wrong:      "if previous != nil && !PLANTED {",
		simulation: disklessScenario("SteadyLoad"),
		violation:  "spurious error",
	},
	{
		name:       "let a batch overtake a failed first batch",
		file:       "remote/diskless/append.go",
		right:      "as.HasPredecessor = args.hasPredecessor",
		wrong:      "as.HasPredecessor = args.hasPredecessor && !PLANTED",
		simulation: append([]string{"-faults=store errors"}, disklessSeeds...),
		violation:  "spurious error.*OUT_OF_ORDER|out of order",
	},
	{
		name:  "append a first batch again after a timeout",
		file:  "remote/diskless/append.go",
		right: "s.fence.mu.RLock()",
		wrong: `if PLANTED && !args.batch.IsTransactional() && args.batch.BaseSequence() == 0 {
			as.Origin = record.Replication
		}
		s.fence.mu.RLock()`,
		simulation: disklessSeeds,
		violation:  "a second time|written twice|duplicated write|acknowledged with offset",
	},
	{
		name:  "keep the objects of ambiguous uploads",
		file:  "remote/diskless/upload.go",
		right: "s.uploads.Record(int64(len(data)), err)",
		wrong: "s.uploads.Record(int64(len(data)), err); if PLANTED && err != nil { plantedState.Store(id, err) }",
		also: &bug{
			file:  "remote/diskless/cleanup.go",
			right: "listing = append(listing, gc.Object{ID: id, Object: o})",
			wrong: `if _, failed := plantedState.Load(id); !failed {
				listing = append(listing, gc.Object{ID: id, Object: o})
			}`,
		},
		simulation: disklessSeeds,
		violation:  "diskless objects remain",
	},
	{
		name:       "return offset 0 for a forwarded duplicate",
		file:       "remote/diskless/append.go",
		right:      "w := writes[i]",
		wrong:      "w := writes[i]; if PLANTED && result.Duplicate { result.FirstOffset = 0 }",
		simulation: disklessSeeds,
		violation:  "acknowledged with offset|at the offsets 0 and",
	},
	{
		name:       "acknowledge a failed upload",
		file:       "remote/diskless/upload.go",
		right:      "s.reportUpload(len(writes), err)",
		wrong:      "s.reportUpload(len(writes), err); if PLANTED { err = nil }",
		simulation: disklessSeeds,
		violation:  missingObject,
	},
	{
		name:       "acknowledge a reference before its commit",
		file:       "remote/diskless/append.go",
		right:      "if args.needsAck {",
		wrong:      "if args.needsAck && !PLANTED {",
		simulation: append([]string{"-faults=partition,kill"}, disklessSeeds...),
		violation:  lost + "|spurious error|duplicated write",
	},
	{
		name:       "delete objects that the consumers of a follower need",
		file:       "remote/diskless/cleanup.go",
		right:      "if !p.HasReplica(s.opts.NodeID) {",
		wrong:      "if !p.HasReplica(s.opts.NodeID) || PLANTED && p.Leader != s.opts.NodeID {",
		simulation: disklessSeeds,
		violation:  missingObject,
	},
	{
		name:  "delete objects that wait for their consolidation",
		file:  "remote/diskless/cleanup.go",
		right: "sets = append(sets, held.Objects)",
		wrong: `if !PLANTED || r.Log().IsReferenced(r.Log().ActiveBaseOffset()) {
			sets = append(sets, held.Objects)
		}`,
		simulation: disklessSeeds,
		violation:  missingObject,
	},
	{
		name:       "accept a reference after the cleanup has found its object unused",
		file:       "remote/diskless/cleanup.go",
		right:      "s.fence.raise(candidates)",
		wrong:      "if !PLANTED { s.fence.raise(candidates) }",
		simulation: disklessScenario("StalledUpload/cleanup"),
		violation:  missingObject,
	},
	{
		name:       "send a reference to the leader of a later epoch",
		file:       "remote/diskless/append.go",
		right:      "switch { case w.Err != nil:",
		wrong:      "if PLANTED { w.leader, w.epoch, _ = w.Replica.Destination(w.Acks) }; switch { case w.Err != nil:",
		simulation: disklessScenario("StalledUpload/restart"),
		violation:  missingObject,
	},
	{
		name:  "send a reference to the new leader and let the client retry",
		file:  "remote/diskless/append.go",
		right: "remote[w.leader] = append(remote[w.leader], w)",
		wrong: `remote[w.leader] = append(remote[w.leader], w)
		if leader, epoch, _ := w.Replica.Destination(w.Acks); PLANTED && epoch != w.epoch {
			second := *w
			second.epoch, second.buffered, second.done = epoch, 0, func() {}
			remote[leader] = append(remote[leader], &second)
		}`,
		simulation: disklessScenario("StalledUpload/election"),
		violation:  "a second time|acknowledged with offset",
	},
	{
		name:       "download whole objects for a lagging reader",
		file:       "remote/diskless/objects/objects.go",
		right:      "isShared := q.IsShared",
		wrong:      "isShared := PLANTED || q.IsShared",
		simulation: disklessScenario("LaggingReader"),
		violation:  "has downloaded",
	},
	{
		name:       "delete fewer objects than the brokers upload",
		file:       "remote/diskless/cleanup.go",
		right:      "for batch := range slices.Chunk(ids,",
		wrong:      "if PLANTED { ids = ids[:min(len(ids), 3)] }; for batch := range slices.Chunk(ids,",
		simulation: disklessScenario("SteadyLoad"),
		violation:  "the cleanup falls behind",
	},
	{
		name:  "fail the neighbors of a rejected batch",
		file:  "remote/diskless/append.go",
		right: "s.complete(finished)",
		wrong: `for _, rejected := range finished {
			for _, w := range finished {
				if PLANTED && rejected.Err != nil && w.Err == nil { w.Err = errUploadFailed }
			}
		}
		s.complete(finished)`,
		simulation: disklessScenario("SteadyLoad"),
		violation:  "spurious error",
	},
	{
		// All nodes share the virtual clock, so the bug includes the error of the broker's clock.
		name:  "delete objects after an hour by a clock that is ahead",
		file:  "remote/diskless/cleanup.go",
		right: "return c.delete(ctx, deletions)",
		wrong: `for _, o := range listing {
			if PLANTED && c.service.nextID().Sequence/1e6+3597-o.Modified.Unix() > 3600 {
				deletions = append(deletions, o.ID)
			}
		}
		return c.delete(ctx, deletions)`,
		simulation: disklessSeeds,
		violation:  missingObject,
	},
}
