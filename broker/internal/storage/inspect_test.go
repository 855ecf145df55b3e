package storage

import (
	"path/filepath"
	"slices"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

func TestReadContentSummarizesAPartitionDirectory(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(1, 2, 1)
	must.OK(t, fx.IncrementLogStartOffset(1))
	must.Get(fx.DeleteOldSegments(fx.clock.t))(t)
	must.Get(fx.Lead(4))(t)
	must.OK(t, fx.epochs.Flush())
	want := Content{
		Path: fx.Dir(), Partition: testPartition, TopicID: fixtureTopic, LogStartOffset: 1, LogEndOffset: 4,
		LeaderEpoch: 4, Bytes: 3 * batchBytes, Written: must.Get(fx.mem.Stat(fx.Segments()[1].Path))(t).ModTime(),
	}
	wantEqual(t, "the content", must.Get(ReadContent(fx.mem, fx.Dir()))(t), want)
	fx.write(filepath.Join(fx.Dir(), leaderepoch.File), []byte("corrupt"))
	fx.write(filepath.Join(fx.Dir(), checkpoint.PartitionMetadataFile), []byte("corrupt"))
	want.TopicID = kafka.UUID{}
	want.LeaderEpoch = 1
	wantEqual(t, "the content with corrupt files", must.Get(ReadContent(fx.mem, fx.Dir()))(t), want)
}

func TestOpenRemovesOrphansAndCountsOnlyTheLogsOfPartitions(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(2, 2, 2)
	must.OK(t, fx.IncrementLogStartOffset(2))
	must.Get(fx.DeleteOldSegments(fx.clock.t))(t)
	orphans := []string{fx.file(0, segment.LogSuffix+segment.DeletedSuffix), fx.file(9, segment.TxnIndexSuffix)}
	fx.options.Loading = new(LoadProgress)
	fx.restart(func() {
		fx.write(orphans[1], []byte{1})
		for _, dir := range []string{"lost+found", ".Trash-1000", "__cluster_metadata-0", "notes", "orders-3/0-copy"} {
			must.OK(t, fx.mem.MkdirAll("/a/"+dir, dirPerm))
		}
		fx.write("/a/a-file", nil)
	})
	wantRange(t, fx.Log, 2, 6)
	wantEqual(t, "the orphans exist", slices.ContainsFunc(orphans, fx.exists), false)
	opened, found := fx.options.Loading.Logs()
	wantEqual(t, "opened and found logs", []int{opened, found}, []int{1, 1})
}
