package lake

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/lake/datafile"
	"moldau.dev/moldau/internal/lake/table"
)

// limits holds the sizes that decide what is merged. Tests use smaller ones.
type limits struct {
	// A file of smallSize bytes or more is never merged because of its size. One below tinySize always may be.
	smallSize, tinySize int64
	// mergeSize and mergeFiles limit the input of one merge in bytes and in files.
	mergeSize  int64
	mergeFiles int
	// keys is about the number of deleted keys that one merge holds in memory.
	keys int64
}

var defaultLimits = limits{
	smallSize: datafile.TargetSize * 3 / 4, tinySize: 1 << 20, mergeSize: 1 << 30, mergeFiles: 5000, keys: 1 << 20,
}

// byLayout divides data files into groups that may be merged, because they have the same schema and partition.
func byLayout(files []*table.File) [][]*table.File {
	groups := map[string][]*table.File{}
	for _, f := range files {
		key := fmt.Sprintf("%d %d %#v", f.SchemaID, f.SpecID, f.Partition)
		groups[key] = append(groups[key], f)
	}
	var all [][]*table.File
	for _, key := range sorts.SortedKeys(groups) {
		all = append(all, groups[key])
	}
	return all
}

func bySequence(a, b *table.File) int { return cmp.Compare(a.Sequence, b.Sequence) }

// oldestDelete returns the lowest sequence number of a delete file, or math.MaxInt64 if there is none.
func oldestDelete(files []*table.File) int64 {
	oldest := int64(math.MaxInt64)
	for _, f := range files {
		if f.IsDelete {
			oldest = min(oldest, f.Sequence)
		}
	}
	return oldest
}

// planPacking returns the small data files to merge, and reports whether it has left some for the next merge.
//
// A file is merged only if it is at most twice as large as the smaller files of its group together. Each rewrite then
// makes it grow by half, so a row is rewritten only a logarithmic number of times. The files are older than all delete
// files, so the same deletes apply to each of them and to the result.
func (l limits) planPacking(files []*table.File) (chosen []*table.File, more bool) {
	firstDelete := oldestDelete(files)
	small := slices.DeleteFunc(slices.Clone(files), func(f *table.File) bool {
		return f.IsDelete || f.Size >= l.smallSize || f.Sequence >= firstDelete
	})
	var total int64
	for _, group := range byLayout(small) {
		if total >= l.mergeSize || len(chosen) >= l.mergeFiles {
			return chosen, true
		}
		sorts.SortStableFunc(group, func(a, b *table.File) int { return cmp.Compare(a.Size, b.Size) })
		var count int
		var smaller, size int64
		for i, f := range group {
			if i >= 2 && (smaller >= l.mergeSize || i >= l.mergeFiles) {
				more = count > 0
				break
			}
			if i > 0 && (f.Size < l.tinySize || f.Size <= 2*smaller) {
				count, size = i+1, smaller+f.Size
			}
			smaller += f.Size
		}
		chosen, total = append(chosen, group[:count]...), total+size
	}
	return chosen, more
}

// foldPlan describes how equality deletes are applied to data files, so that readers no longer have to do it.
type foldPlan struct {
	// deletes holds the oldest delete files. sequence is the highest of their sequence numbers. All new files get it.
	deletes  []*table.File
	sequence int64
	// data holds the data files to which the deletes are applied.
	data []*table.File
	// isMajor is true if data has all files that the deletes apply to. The delete files then disappear, and a data file
	// is rewritten only if it has a deleted key.
	//
	// Otherwise data has only the files from the oldest delete on, and the deletes become one file for the older data.
	// All of data is then rewritten, because that file would also delete its rows.
	isMajor bool
	// isFull is true if the plan has reached a limit, so that further deletes may be waiting.
	isFull bool
}

// planFolding returns how to reduce the delete files of a table. The plan has no deletes if that is not worthwhile.
//
// The table works like an LSM tree with two levels. The recent files are merged with each other until they are large
// compared with the rest, or until their keys fill the memory. A table that is idle gets rid of all deletes.
func (l limits) planFolding(files []*table.File, isIdle bool) foldPlan {
	var plan foldPlan
	var keys, oldSize, recentSize int64
	firstDelete := oldestDelete(files)
	files = sorts.SortedStableFunc(slices.Values(files), bySequence)
	for i, f := range files {
		switch {
		case f.IsDelete:
			plan.deletes, plan.sequence, keys = append(plan.deletes, f), f.Sequence, keys+f.Rows
		case f.Sequence < firstDelete:
			oldSize += f.Size
		default:
			recentSize += f.Size
		}
		endsSequence := i+1 == len(files) || files[i+1].Sequence > f.Sequence
		if endsSequence && (keys >= l.keys || recentSize >= l.mergeSize || len(plan.deletes) >= l.mergeFiles) {
			plan.isFull = true
			break
		}
	}
	plan.isMajor = plan.isFull || isIdle || oldSize <= max(l.smallSize, 4*recentSize)
	if len(plan.deletes) == 0 || len(plan.deletes) == 1 && !plan.isMajor {
		return foldPlan{}
	}
	for _, f := range files {
		if !f.IsDelete && f.Sequence < plan.sequence && (plan.isMajor || f.Sequence >= firstDelete) {
			plan.data = append(plan.data, f)
		}
	}
	return plan
}
