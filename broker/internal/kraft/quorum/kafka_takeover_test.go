package quorum

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// newKafkaWrittenFS returns a voter's directory as Apache Kafka leaves it. A snapshot covers the first inSnapshot
// changes, and the log holds the remaining changes up to end. Each change is a batch of ten records.
func newKafkaWrittenFS(t *testing.T, inSnapshot, end kafka.Offset) *memfs.FS {
	t.Helper()
	const size, epoch = 10, 3
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	change := func(i kafka.Offset) []metadata.Record {
		return slices.Repeat(setConfig(fmt.Sprint("k", int64(i)), "v")(nil, time.Now()).Records, size)
	}
	fsys := memfs.New()
	dir, err := metadatalog.CreateDir(fsys, testDir)
	records := metadata.BootstrapRecords(metadata.NewestMetadataVersion)
	for i := range inSnapshot {
		records = append(records, change(i)...)
	}
	h := snapshot.Header{ID: snapshot.ID{Offset: inSnapshot * size, Epoch: epoch}, KRaftVersion: 1, Voters: simVoters()}
	must(err, snapshot.Write(fsys, dir, h, slices.Values(records), time.Now()), SaveLeader(fsys, dir, 3, epoch, 1, nil))
	o := Options{}.withDefaults()
	log, err := metadatalog.Open(metadatalog.Options{
		FS:           fsys,
		Dir:          dir,
		SegmentBytes: o.SegmentBytes,
		SegmentAge:   o.SegmentAge,
		Logger:       o.Logger,
		Now:          o.Now,
	}, h.Offset, h.Offset)
	must(err)
	for i := inSnapshot; i < end; i++ {
		batches, err := encodeResult(controller.Result{Records: change(i)}, i*size, epoch, int64(i))
		must(err)
		_, err = log.AppendAsFollower(batches[0], epoch)
		must(err)
	}
	must(log.Close())
	return fsys
}

// Voters 2 and 3 have all 40 committed config changes. Voter 1 has only 35 of them, but the newest snapshot. Voter 3
// also has three uncommitted changes, and starts after a leader has been elected.
func TestVotersConvergeFromDivergentLogsWrittenByApacheKafka(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := &testTransport{nodes: map[kafka.NodeID]*runningQuorum{}}
		voters := simVoters()
		n.start(t, voters[0], newKafkaWrittenFS(t, 30, 35))
		n.start(t, voters[1], newKafkaWrittenFS(t, 5, 40))
		mustDo(t, n.leader(t), setConfig("after", "v"))
		n.start(t, voters[2], newKafkaWrittenFS(t, 20, 43))
		time.Sleep(5 * time.Second)
		for _, v := range voters {
			q := n.node(v.ID)
			for name, want := range map[string]string{"k0": "v", "k34": "v", "k39": "v", "k40": "", "after": "v"} {
				if got := configOf(q.Metadata.Image(), name); got != want {
					t.Errorf("node %d has %s=%q, want %q", v.ID, name, got, want)
				}
			}
			n.stop(t, q)
		}
	})
}
