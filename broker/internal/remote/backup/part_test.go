package backup

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

var topicID = kafka.UUID{15: 1}

func examplePart() part {
	return part{
		partitions: []tiering.CutPartition{{
			Partition:   remotemeta.Partition{Topic: "t", TopicID: topicID, Partition: 2},
			LeaderEpoch: 3,
			LogStart:    4,
			End:         9,
			Segments:    []*remotemeta.Segment{{ID: kafka.UUID{1}, End: 9, State: remotemeta.CopyFinished}},
		}},
		groups: []group.Saved{{Group: "g", Offsets: []group.SavedOffset{{TopicID: topicID, Offset: 5, Metadata: "m"}}}},
		schemas: []copiedPartition{{end: 3, records: []copiedRecord{
			{timestampMs: 7, key: []byte("tombstone"), headers: []record.Header{{Key: "null"}}},
			{key: []byte("empty"), value: []byte{}, headers: []record.Header{{Key: "h", Value: []byte("v")}}},
		}}},
	}
}

func TestPartSurvivesEncoding(t *testing.T) {
	want := examplePart()
	if got, err := decodePart(want.encode()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestOptionalFieldsOfAPartSurviveEncoding(t *testing.T) {
	want := examplePart()
	want.prepared = []preparedTxn{{id: "txn"}}
	state := &sharestate.State{Totals: sharestate.Totals{Expired: 2}}
	want.groups[0].Offsets = append(want.groups[0].Offsets, group.SavedOffset{ShareState: state})
	want.groups = append(want.groups, group.Saved{Offsets: want.groups[0].Offsets[1:]})
	got := must.Get(decodePart(want.encode()))(t)
	equal(t, "prepared transactions", got.prepared, want.prepared)
	equal(t, "offset without a state", got.groups[0].Offsets[0].ShareState, nil)
	equal(t, "totals", got.groups[1].Offsets[0].ShareState.Totals, state.Totals)
}

func TestMalformedPartIsRejected(t *testing.T) {
	data := new(examplePart()).encode()
	_, err := decodePart(append(data, 0))
	checkError(t, "trailing byte", err, "follow the end")
	_, err = decodePart(bytes.Replace(data, []byte("t"), []byte("u"), 1))
	checkError(t, "segment of another topic", err, "does not describe")
}

func FuzzDecodePart(f *testing.F) {
	f.Add(new(examplePart()).encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := decodePart(data)
		if err != nil {
			return
		}
		if again, err := decodePart(p.encode()); err != nil || !bytes.Equal(again.encode(), p.encode()) {
			t.Errorf("%+v became %+v, %v", p, again, err)
		}
	})
}

// imageOf returns an image with one partition and the given further records.
func imageOf(t testing.TB, more ...metadata.Record) *metadata.Image {
	t.Helper()
	image, err := decodeMetadata(metadata.EncodeAll(append([]metadata.Record{
		&metadata.TopicRecord{Name: "t", TopicID: topicID},
		&metadata.PartitionRecord{TopicID: topicID, Replicas: []kafka.NodeID{1, 2}, ISR: []kafka.NodeID{1}, Leader: 1},
	}, more...)))
	if err != nil {
		t.Fatal(err)
	}
	return image
}

func TestMetadataOfAPointOmitsTokensAndConfigsOfNodes(t *testing.T) {
	data := encodeMetadata(imageOf(t,
		&metadata.DelegationTokenRecord{TokenID: "hush"},
		&metadata.ConfigRecord{
			ResourceType: metadata.ResourceBroker, ResourceName: "1", Name: "ssl.key.password", Value: new("hush"),
		},
		metadata.Restore{Point: "hush"}.Record(),
	))
	if image, err := decodeMetadata(data); err != nil || image.Topic("t") == nil ||
		bytes.Contains(data, []byte("hush")) {
		t.Errorf("got %q, %v", data, err)
	}
}

func FuzzDecodeMetadata(f *testing.F) {
	f.Add(encodeMetadata(imageOf(f)))
	f.Fuzz(func(_ *testing.T, data []byte) { _, _ = decodeMetadata(data) })
}

func TestChangesOfLeadersInvalidateACut(t *testing.T) {
	elect := func(leader kafka.NodeID) metadata.Record {
		r := metadata.NewPartitionChange(0, 0, topicID)
		r.Leader = leader
		return r
	}
	offsetsID := kafka.UUID{15: 2}
	observe := func(records ...metadata.Record) leaders {
		image := imageOf(t, records...)
		return leadersOf(image, []*metadata.Topic{image.Topic("t")})
	}
	for name, test := range map[string]struct {
		change []metadata.Record
		want   string
	}{
		"no change":        {nil, ""},
		"leader came back": {[]metadata.Record{elect(2), elect(1)}, ": t-0"},
		"new coordinators": {[]metadata.Record{
			&metadata.TopicRecord{Name: kafka.ConsumerOffsetsTopic, TopicID: offsetsID},
			&metadata.PartitionRecord{TopicID: offsetsID},
		}, ": __consumer_offsets-0"},
	} {
		err := observe().checkUnchanged(observe(test.change...))
		if (err == nil) != (test.want == "") || err != nil && !strings.HasSuffix(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
	}
	if err := observe(elect(kafka.NoNode)).checkAvailable(); err == nil {
		t.Error("a partition without a leader is available")
	}
}

// A partition can have seen more elections than the gap has epochs.
func TestRestoresOfOnePointGetDifferentLeaderEpochs(t *testing.T) {
	for _, epoch := range []kafka.LeaderEpoch{0, 15_000, 500_000, 30_000_000} {
		previous := epoch
		for count := 1; count < 40; count++ {
			former := predecessors{count, tiering.UsedNumbers{LeaderEpoch: epoch - epoch%leaderEpochBand}}
			next := former.firstLeaderEpoch(epoch)
			if next < previous+leaderEpochGap {
				t.Errorf("after the epoch %d, restore %d starts with %d after %d", epoch, count, next, previous)
			}
			previous = next
		}
	}
}
