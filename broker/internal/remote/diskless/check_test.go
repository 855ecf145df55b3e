package diskless

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// check returns the offsets of the damaged batches, and the number of objects.
func (f *fixture) check(args tiering.ObjectCheck) (damaged []int64, checked int, err error) {
	args.Report = func(d storetag.Damage) error {
		damaged = append(damaged, d.StartOffset)
		return nil
	}
	checked, err = f.CheckObjects(f.t.Context(), args)
	return damaged, checked, err
}

func TestCheckFindsDamagedBatchesWithFewDownloads(t *testing.T) {
	size := len(newBatch("1"))
	intact := func(*memstore.Store, string) {}
	flip := func(s *memstore.Store, key string) { s.Damage(key, int64(2*size-1)) }
	truncate := func(s *memstore.Store, key string) {
		data, _ := s.Get(key)
		s.Put(key, data[:len(data)-1])
	}
	for name, test := range map[string]struct {
		damage            func(*memstore.Store, string)
		verify, isSuspect bool
		want              []int64
		downloads         int64
	}{
		"intact":                 {intact, false, false, nil, 0},
		"intact and verified":    {intact, true, false, nil, 3},
		"missing":                {(*memstore.Store).Remove, false, false, []int64{1, 3, 5}, 3},
		"missing and verified":   {(*memstore.Store).Remove, true, false, []int64{1, 3, 5}, 2 + 3},
		"truncated":              {truncate, false, false, []int64{5}, 1},
		"truncated and verified": {truncate, true, false, []int64{5}, 3 + 1},
		"changed":                {flip, false, false, nil, 0},
		"changed and suspect":    {flip, false, true, []int64{3}, 3},
		"changed and verified":   {flip, true, false, []int64{3}, 3 + 2},
	} {
		withFixture(t, name, func(t *testing.T, f *fixture) {
			o := f.startOther()
			f.create("a", other)
			r := o.create("a", self)
			key := f.appendTo(r, "oror|o|r")
			f.appendTo(r, "ro")
			f.appendTo(f.create("b", self), "r")
			test.damage(f.bucket, key)
			args := tiering.ObjectCheck{Verify: test.verify, Suspects: map[string]bool{key: test.isSuspect}}
			damaged, checked, err := f.check(args)
			must.OK(t, err)
			wantEqual(t, "the damaged offsets", damaged, test.want)
			wantEqual(t, "objects", checked, 3)
			wantEqual(t, "downloads", f.Status().Downloads, test.downloads)
		})
	}
}

func TestCheckIgnoresAnObjectWhoseReferenceIsDeletedMeanwhile(t *testing.T) {
	for _, kinds := range []string{"o", "r"} {
		withFixture(t, kinds, func(t *testing.T, f *fixture) {
			r := f.create("a", self)
			f.bucket.Remove(f.appendTo(r, "r"))
			f.appendTo(r, kinds)
			f.bucket.SetHook(func(_ context.Context, op memstore.Op, _ memstore.Phase) {
				if op.Kind == memstore.Open {
					must.OK(t, r.Log().IncrementLogStartOffset(1))
				}
			})
			damaged, _, err := f.check(tiering.ObjectCheck{})
			must.OK(t, err)
			wantEqual(t, "the damaged offsets", damaged, nil)
		})
	}
}

func TestCheckFailsIfTheStoreDoes(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		suspects := map[string]bool{f.appendTo(f.create("a", self), "r"): true}
		for _, kind := range []memstore.Kind{memstore.List, memstore.Open} {
			for _, verify := range []bool{false, true} {
				f.failObjects(kind, alwaysFail)
				damaged, _, err := f.check(tiering.ObjectCheck{Verify: verify, Suspects: suspects})
				wantError(t, "the check", err, memstore.ErrInjected)
				wantEqual(t, "the damaged offsets", damaged, nil)
			}
		}
	})
}

func TestCheckSkipsThePartitionsOfALeaderThatHasFailed(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		id := replicatest.TopicID("a")
		f.create("a", other)
		for i, leader := range []kafka.NodeID{other, other, kafka.NoNode} {
			f.apply(&metadata.PartitionRecord{
				TopicID: id, PartitionID: int32(i + 1), Replicas: []kafka.NodeID{other}, Leader: leader,
				Directories: make([]kafka.UUID, 1),
			})
		}
		began := time.Now()
		_, _, err := f.check(tiering.ObjectCheck{})
		if err == nil || !strings.Contains(err.Error(), "of 4 partitions") {
			t.Errorf("got the error %v", err)
		}
		wantEqual(t, "the time", time.Since(began), 2*callTimeout)
	})
}

func TestBrokerReadsARangeForAnotherOne(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		f.startOther()
		id, data := f.putUnused(), []byte(newBatch("1"))
		for at, isValid := range map[record.Location]bool{
			{Size: 1}: true, {Position: 20, Size: 30}: true, {}: false, {Position: -1, Size: 2}: false,
		} {
			at.Object = id
			got, err := f.askForRange(t.Context(), other, objects.Query{Location: at})
			if !isValid {
				wantError(t, "an invalid range", err, kerr.InvalidRequest)
				continue
			}
			wantEqual(t, "the range", got, data[at.Position:][:at.Size])
		}
		_, err := f.askForRange(t.Context(), other, objects.Query{Location: record.Location{Size: 1}})
		wantError(t, "a missing object", err, kerr.KafkaStorageError)
	})
}
