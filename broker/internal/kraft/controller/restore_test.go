package controller

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

func (b *harness) restoreStep(step []byte) Result {
	req := &kmsg.AllocateProducerIDsRequest{BrokerID: 1, BrokerEpoch: int64(b.image.Broker(1).Epoch)}
	req.UnknownTags.Set(extension.RestoreTag, step)
	return b.do(func() Result { return b.core.AllocateProducerIDs(b.now, req) })
}

func encodeStep(stage metadata.RestoreStage, records ...metadata.Record) []byte {
	mark := metadata.Restore{Point: "point", Stage: stage}.Record()
	return metadata.EncodeAll(append([]metadata.Record{mark}, records...))
}

func restoredTopic() []metadata.Record {
	id := kafka.UUID{15: 7}
	return []metadata.Record{
		&metadata.TopicRecord{Name: "orders", TopicID: id},
		&metadata.PartitionRecord{
			TopicID: id, Replicas: []kafka.NodeID{7, 8, 9}, LeaderEpoch: 42,
			LeaderRecoveryState: metadata.LeaderRecovering,
		},
		&metadata.ProducerIDsRecord{NextProducerID: 5000},
	}
}

func TestRestorePlacesTopicsOnTheNewBrokersOnce(t *testing.T) {
	b := newHarness(t)
	b.start(2)
	for _, step := range [][]byte{
		encodeStep(metadata.RestoreStarted), encodeStep(metadata.RestoreHasTopics, restoredTopic()...),
	} {
		if r := b.restoreStep(step); r.Err != nil || !r.Atomic {
			t.Fatalf("got %+v, want an atomic change", r)
		}
		if r := b.restoreStep(step); r.Err != nil || len(r.Records) > 0 {
			t.Fatalf("a repeated step: got %+v, want no change", r)
		}
	}
	p := b.image.TopicByID(kafka.UUID{15: 7}).Partition(0)
	if !slices.Equal(slices.Sorted(slices.Values(p.Replicas)), []kafka.NodeID{1, 2}) ||
		!slices.Equal(p.ISR, []kafka.NodeID{p.Leader}) || p.LeaderEpoch != 42 ||
		p.LeaderRecoveryState != metadata.LeaderRecovering {
		t.Errorf("got the partition %s", show(p))
	}
	if got := b.image.NextProducerID(); got != 5000 {
		t.Errorf("the next producer ID is %d, want 5000", got)
	}
}

// INVALID_REQUEST would end the restore, and stop the broker that runs it.
func TestRestoreWaitsWhileAllBrokersAreFenced(t *testing.T) {
	b := newHarness(t)
	b.start(1)
	b.restoreStep(encodeStep(metadata.RestoreStarted))
	step := encodeStep(metadata.RestoreHasTopics, restoredTopic()...)
	b.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	if r := b.restoreStep(step); !errors.Is(r.Err, kerr.BrokerNotAvailable) {
		t.Fatalf("got the error %v, want BROKER_NOT_AVAILABLE", r.Err)
	}
	b.heartbeat(1, func(*kmsg.BrokerHeartbeatRequest) {})
	if r := b.restoreStep(step); r.Err != nil || b.image.Topic("orders") == nil {
		t.Fatalf("the retry has not restored the topic: %v", r.Err)
	}
}

func TestRestoreKeepsExistingCredentialsAndEnds(t *testing.T) {
	b := newHarness(t)
	b.start(1)
	user := func(name, key string) metadata.Record {
		return &metadata.UserScramCredentialRecord{
			Name: name, Mechanism: 1, Salt: []byte{1}, StoredKey: []byte(key), ServerKey: []byte{2},
		}
	}
	b.do(func() Result { return Result{Records: []metadata.Record{user("node", "new")}} })
	b.restoreStep(encodeStep(metadata.RestoreStarted))
	b.restoreStep(encodeStep(metadata.RestoreHasTopics))
	b.restoreStep(encodeStep(metadata.RestoreComplete, user("node", "old"), user("alice", "old")))
	b.restoreStep(encodeStep(metadata.RestoreComplete, user("mallory", "late")))
	b.restoreStep(encodeStep(metadata.RestoreComplete+1, user("mallory", "late")))
	var got []string
	for c := range b.image.ScramCredentials() {
		got = append(got, c.Name+"="+string(c.StoredKey))
	}
	if want := []string{"alice=old", "node=new"}; !slices.Equal(got, want) {
		t.Errorf("got the users %v, want %v", got, want)
	}
}

func TestRestoreRejectsInvalidSteps(t *testing.T) {
	started := []metadata.Record{metadata.Restore{Point: "point", Stage: metadata.RestoreStarted}.Record()}
	for name, test := range map[string]struct {
		existing []metadata.Record
		step     []byte
	}{
		"cluster with topics": {restoredTopic()[:1], encodeStep(metadata.RestoreStarted)},
		"skipped stage":       {nil, encodeStep(metadata.RestoreHasTopics)},
		"no state":            {nil, metadata.EncodeAll(restoredTopic())},
		"malformed":           {nil, []byte{9}},
		"other point": {started, metadata.EncodeAll([]metadata.Record{
			metadata.Restore{Point: "other", Stage: metadata.RestoreHasTopics}.Record(),
		})},
		"partition without topic": {started, encodeStep(metadata.RestoreHasTopics, restoredTopic()[1])},
		"record about a node":     {started, encodeStep(metadata.RestoreHasTopics, &metadata.UnregisterBrokerRecord{})},
		"mark":                    {started, encodeStep(metadata.RestoreHasTopics, metadata.StopAdmissionRecord(nil))},
	} {
		b := newHarness(t)
		b.start(1)
		b.do(func() Result { return Result{Records: test.existing} })
		if r := b.restoreStep(test.step); !errors.Is(r.Err, kerr.InvalidRequest) {
			t.Errorf("%s: got %+v, want INVALID_REQUEST", name, r)
		}
	}
}

// The harness fails if the controller returns records that cannot be replayed.
func FuzzRestoreStep(f *testing.F) {
	f.Add(encodeStep(metadata.RestoreHasTopics, restoredTopic()...))
	f.Fuzz(func(t *testing.T, step []byte) {
		b := newHarness(t)
		b.start(1)
		b.restoreStep(encodeStep(metadata.RestoreStarted))
		b.restoreStep(step)
	})
}

func TestAdoptedCopyGetsNewLeaderEpochsAtItsFirstActivation(t *testing.T) {
	b, id := newHarness(t), kafka.NewUUID()
	b.core.options.IsCopy = true
	restored := metadata.Restore{Point: "p", Stage: metadata.RestoreComplete, StartedMs: b.now.UnixMilli()}
	bootstrap := append(metadata.BootstrapRecords(metadata.NewestMetadataVersion), restored.Record(),
		&metadata.TopicRecord{Name: "t", TopicID: id},
		&metadata.PartitionRecord{
			TopicID: id, Replicas: []kafka.NodeID{1}, ISR: []kafka.NodeID{1}, Leader: kafka.NoNode, LeaderEpoch: 7,
			Directories: []kafka.UUID{id},
		})
	b.do(func() Result { return b.core.Activate(b.now.Add(time.Minute), bootstrap) })
	if got := b.image.Topic("t").Partition(0).LeaderEpoch; got != 7+kafka.RestoreEpochGap+60 {
		t.Errorf("the leader epoch is %d", got)
	}
}
