package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// withPartition returns a harness with three brokers and one partition on the given replicas.
func withPartition(t *testing.T, replicas, configs string) (*harness, func() *metadata.Partition) {
	t.Helper()
	b := newHarness(t, "min.insync.replicas=2")
	b.start(3)
	b.operations()["create-topics"](`{"Topics": [{"Topic": "t", "NumPartitions": -1, "ReplicationFactor": -1,
		"ReplicaAssignment": [{"Replicas": ` + replicas + `}], "Configs": [` + configs + `]}]}`)
	return b, func() *metadata.Partition { return b.image.Topic("t").Partition(0) }
}

func (b *harness) kill(id kafka.NodeID) {
	b.do(func() Result { return b.core.EndSession(id, b.image.Broker(id).Epoch) })
}

func TestBrokersThatHaveExitedAreFencedTogether(t *testing.T) {
	b, partition := withPartition(t, "[1, 2, 3]", "")
	current := func(id kafka.NodeID) Incarnation { return Incarnation{id, b.image.Broker(id).Epoch} }
	before, earlier := partition().PartitionEpoch, Incarnation{3, current(3).Epoch - 1}
	result := b.do(func() Result {
		return b.core.EndSession(1, current(1).Epoch, current(1), current(2), current(2), earlier)
	})
	if p := partition(); p.Leader != 3 || p.PartitionEpoch != before+1 || len(result.Records) != 3 {
		t.Errorf("%s after %d records", show(p), len(result.Records))
	}
}

var otherDirectory = [16]byte{0: 9, 1: 'D', 15: 255}

func TestReplicaInOfflineDirectoryIsNotElected(t *testing.T) {
	b, partition := withPartition(t, "[1]", "")
	b.kill(1)
	b.register(1, 2, func(req *kmsg.BrokerRegistrationRequest) { req.LogDirs = append(req.LogDirs, otherDirectory) })
	b.heartbeat(1, func(req *kmsg.BrokerHeartbeatRequest) { req.OfflineLogDirs = registration(1, 1).LogDirs })
	if p := partition(); p.Leader != kafka.NoNode {
		t.Error(show(p))
	}
}

func TestReplicaWithMissingLogDirLeavesELRDespiteCleanShutdown(t *testing.T) {
	b, partition := withPartition(t, "[1, 2]", "")
	b.kill(2)
	b.register(2, 2, func(req *kmsg.BrokerRegistrationRequest) {
		req.PreviousBrokerEpoch = int64(b.image.Broker(2).Epoch)
		req.LogDirs = [][16]byte{otherDirectory}
	})
	if p := partition(); len(p.ELR) > 0 {
		t.Error(show(p))
	}
}

func TestLeaderElectionDoesNotWaitForUnregisteredBroker(t *testing.T) {
	b, partition := withPartition(t, "[1, 2]", "")
	b.kill(2)
	b.kill(1)
	b.register(1, 2, nil)
	b.heartbeat(1, nil)
	b.operations()["unregister"](`{"BrokerID": 2}`)
	if p := partition(); p.Leader != 1 {
		t.Error(show(p))
	}
}

func TestBrokerFencingIsRetriedIfItsRecordsWereNotWritten(t *testing.T) {
	b := newHarness(t)
	b.start(1)
	for i := range 2 {
		if result, _ := b.core.Tick(b.now.Add(time.Minute)); len(result.Records) == 0 {
			t.Errorf("tick %d fences no broker", i)
		}
	}
}

// The controller must parse config values as brokers do. If they disagreed on min.insync.replicas, a leader could
// commit records alone while the controller still lists other replicas as eligible leaders.
func TestConfigValuesAreTrimmedAndCaseInsensitive(t *testing.T) {
	b, partition := withPartition(t, "[1, 2]",
		`{"Name": "min.insync.replicas", "Value": " 1"}, {"Name": "unclean.leader.election.enable", "Value": "TRUE "}`)
	b.kill(2)
	if p, unclean := partition(), b.core.uncleanElectionEnabled("t"); len(p.ELR) > 0 || !unclean {
		t.Errorf("%s, unclean elections: %v", show(p), unclean)
	}
}

func TestRepeatedPartitionInReassignmentRequestIsAppliedInOrder(t *testing.T) {
	b, partition := withPartition(t, "[1, 2]", "")
	b.operations()["reassign"](
		`{"Topics": [{"Topic": "t", "Partitions": [{"Replicas": [2]}, {"Replicas": [1, 2, 3]}]}]}`)
	if p := partition(); !slices.Equal(p.AddingReplicas, []kafka.NodeID{1, 3}) {
		t.Error(show(p))
	}
}

func TestOnlyARegistrationThatCanSucceedAnnouncesACrash(t *testing.T) {
	for name, test := range map[string]struct {
		change        func(*kmsg.BrokerRegistrationRequest)
		staysEligible bool
	}{
		"valid":           {func(*kmsg.BrokerRegistrationRequest) {}, false},
		"another disk":    {func(req *kmsg.BrokerRegistrationRequest) { req.LogDirs[0] = otherDirectory }, true},
		"another cluster": {func(req *kmsg.BrokerRegistrationRequest) { req.ClusterID = "another" }, true},
		"unsupported":     {func(req *kmsg.BrokerRegistrationRequest) { req.Features = nil }, true},
	} {
		b, partition := withPartition(t, "[1, 2]", "")
		b.kill(2)
		req := registration(2, 2)
		test.change(req)
		b.core.ExpectRestart(req)
		b.kill(1)
		if p := partition(); slices.Contains(p.ELR, 2) != test.staysEligible {
			t.Errorf("%s: %s", name, show(p))
		}
	}
}
