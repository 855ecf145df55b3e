package lake

import (
	"slices"
	"testing"

	"moldau.dev/moldau/internal/lake/table"
)

var testLimits = limits{smallSize: 100, tinySize: 3, mergeSize: 1000, mergeFiles: 100, keys: 50}

func TestPackingLeavesLargeFilesAlone(t *testing.T) {
	for _, c := range []struct{ sizes, want []int64 }{
		{[]int64{10}, nil},
		{[]int64{10, 90}, nil},
		{[]int64{90, 10, 10}, []int64{10, 10}},
		{[]int64{1, 50, 60}, []int64{1, 50, 60}},
		{[]int64{99, 99, 100}, []int64{99, 99}},
	} {
		var files []*table.File
		for _, size := range c.sizes {
			files = append(files, &table.File{Size: size})
		}
		// Neither of these can be merged with the others.
		files = append(files, &table.File{Size: 1, SchemaID: 1}, &table.File{Size: 1, Partition: map[int]any{1000: 1}})
		chosen, _ := testLimits.planPacking(files)
		var got []int64
		for _, f := range chosen {
			got = append(got, f.Size)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%v: got %v, want %v", c.sizes, got, c.want)
		}
	}
}

func TestFoldingRewritesLargeTableOnlyWhenWorthwhile(t *testing.T) {
	for name, c := range map[string]struct {
		oldSize, keys   int64
		isIdle, isMajor bool
		deletes         int
	}{
		"small table":   {oldSize: 100, keys: 1, isMajor: true, deletes: 3},
		"large table":   {oldSize: 5000, keys: 1, deletes: 3},
		"idle table":    {oldSize: 5000, keys: 1, isIdle: true, isMajor: true, deletes: 3},
		"too many keys": {oldSize: 5000, keys: 30, isMajor: true, deletes: 2},
	} {
		files := []*table.File{{Size: c.oldSize, Sequence: 1}}
		for _, sequence := range []int64{2, 3, 4} {
			files = append(files,
				&table.File{Size: 5, Sequence: sequence}, &table.File{IsDelete: true, Rows: c.keys, Sequence: sequence})
		}
		plan := testLimits.planFolding(files, c.isIdle)
		if plan.isMajor != c.isMajor || len(plan.deletes) != c.deletes ||
			slices.Contains(plan.data, files[0]) != c.isMajor {
			t.Errorf("%s: got %+v", name, plan)
		}
	}
}
