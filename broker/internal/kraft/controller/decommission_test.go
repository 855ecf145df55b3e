package controller

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

func (b *harness) alterDecommissions(req operations.DecommissionRequest) (operations.DecommissionChanges, error) {
	result := b.do(func() Result { return b.core.AlterDecommissions(b.now, req) })
	changes, _ := result.Response.(operations.DecommissionChanges)
	return changes, result.Err
}

func (b *harness) decommission(nodes ...int32) {
	b.t.Helper()
	if _, err := b.alterDecommissions(operations.DecommissionRequest{Start: nodes}); err != nil {
		b.t.Fatal(err)
	}
}

// stepDecommissions advances the decommissions until they must wait.
func (b *harness) stepDecommissions() {
	for more := true; more; {
		b.now = b.now.Add(decommissionInterval)
		more = len(b.do(func() Result { return Result{Records: b.core.advanceDecommissions(b.now)} }).Records) > 0
	}
}

// wantPhase checks the phase of a node's decommission, and that its stalls contain the given texts.
func (b *harness) wantPhase(id int32, phase operations.DecommissionPhase, stalls ...string) {
	b.t.Helper()
	all := b.core.DescribeDecommissions(b.now, struct{}{}).Response.([]operations.Decommission)
	i := slices.IndexFunc(all, func(d operations.Decommission) bool { return d.NodeID == id })
	matches := func(got operations.DecommissionStall, want string) bool { return strings.Contains(got.Reason, want) }
	if i < 0 || all[i].Phase != phase || !slices.EqualFunc(all[i].Stalls, stalls, matches) {
		b.t.Fatalf("the decommissions are %+v, want node %d in phase %s with the stalls %q", all, id, phase, stalls)
	}
}

// createOn creates a topic with one partition on the given brokers, and returns the response.
func (b *harness) createOn(topic, replicas string) string {
	return describeResult(b.operations()["create-topics"](fmt.Sprintf(`{"Topics": [{"Topic": %q, "NumPartitions": -1, `+
		`"ReplicationFactor": -1, "ReplicaAssignment": [{"Replicas": [%s]}]}]}`, topic, replicas)))
}

func (b *harness) reassignTo(topic, replicas string) string {
	return describeResult(b.operations()["reassign"](
		fmt.Sprintf(`{"Topics": [{"Topic": %q, "Partitions": [{"Replicas": [%s]}]}]}`, topic, replicas)))
}

func (b *harness) cordonAll(id int32) {
	b.heartbeat(id, func(req *kmsg.BrokerHeartbeatRequest) { req.CordonedLogDirs = registration(id, 1).LogDirs })
}

func TestDecommissionedBrokerReceivesNoNewReplicas(t *testing.T) {
	b := newHarness(t)
	b.start(4)
	b.createOn("existing", "1, 4")
	b.createOn("other", "1, 2")
	b.decommission(4)
	b.operations()["create-topics"](`{"Topics": [{"Topic": "new", "NumPartitions": 20, "ReplicationFactor": 3}]}`)
	if got := [2]int{b.core.countRole(4, roleReplica), b.core.countRole(3, roleReplica)}; got != [2]int{1, 20} {
		t.Errorf("the replicas per broker are %v", got)
	}
	for _, response := range []string{b.createOn("manual", "4"), b.reassignTo("other", "1, 4")} {
		if !strings.Contains(response, "is being decommissioned") {
			t.Errorf("a new replica on broker 4 was not rejected: %s", response)
		}
	}
	if response := b.reassignTo("existing", "2, 4"); strings.Contains(response, "INVALID") {
		t.Errorf("a reassignment that keeps the replica on broker 4 was rejected: %s", response)
	}
}

// A client with only the ALTER_CONFIGS permission must not start or cancel a decommission.
func TestConfigAPIsCannotChangeDecommissions(t *testing.T) {
	b := newHarness(t)
	b.start(4)
	b.decommission(4)
	stored := metadata.RemoveDecommissionRecord(3)
	for _, api := range []string{"incremental", "alter-configs"} {
		result := b.operations()[api](fmt.Sprintf(
			`{"Resources": [{"ResourceType": "BROKER", "ResourceName": %q, "Configs": [{"Name": %q, "Value": "{}"}]}]}`,
			stored.ResourceName, stored.Name))
		if b.core.isDecommissioning(3) || !b.core.isDecommissioning(4) {
			t.Errorf("%s has changed the decommissions: %s", api, describeResult(result))
		}
	}
}

// Apache Kafka validates all brokers of the target, not only those that are added.
func TestReassignmentMayNotKeepAReplicaOnACordonedBroker(t *testing.T) {
	b := newHarness(t)
	b.start(3)
	b.createOn("t", "1, 3")
	b.cordonAll(3)
	if response := b.reassignTo("t", "2, 3"); !strings.Contains(response, "log directories are cordoned") {
		t.Errorf("the reassignment was not rejected: %s", response)
	}
}

func TestDecommissionThatCannotSucceedChangesNothing(t *testing.T) {
	b := newHarness(t)
	b.start(4)
	b.createOn("t", "1, 2, 3")
	b.cordonAll(4)
	for name, c := range map[string]struct {
		req  operations.DecommissionRequest
		want error
	}{
		"unknown node":           {operations.DecommissionRequest{Start: []int32{4, 9}}, kerr.BrokerIDNotRegistered},
		"only target cordoned":   {operations.DecommissionRequest{Start: []int32{3}}, kerr.InvalidReplicationFactor},
		"keeps no existing node": {keep(7, 9), kerr.InvalidReplicationFactor},
		"start and cancel": {
			operations.DecommissionRequest{Start: []int32{4}, Cancel: []int32{4}}, kerr.InvalidRequest,
		},
		"dry run": {operations.DecommissionRequest{Start: []int32{4}, DryRun: true}, nil},
	} {
		if _, err := b.alterDecommissions(c.req); !errors.Is(err, c.want) || len(b.image.Decommissions()) > 0 {
			t.Errorf("%s: got %v and the decommissions %v, want %v", name, err, b.image.Decommissions(), c.want)
		}
	}
}

func keep(first, last int32) operations.DecommissionRequest {
	return operations.DecommissionRequest{Keep: []operations.NodeRange{{First: first, Last: last}}}
}

func TestKeepDeclaresTheNodesOfTheCluster(t *testing.T) {
	b := newHarness(t)
	b.start(4)
	b.operations()["register-controller"](
		`{"ControllerID": 1000, "Listeners": [{"Name": "CONTROLLER"}], "Features": [{"Name": "metadata.version"}]}`)
	want := func(req operations.DecommissionRequest, want string) {
		t.Helper()
		changes, err := b.alterDecommissions(req)
		got := fmt.Sprint(changes.Started, changes.Canceled, len(changes.Decommissions))
		if err != nil || got != want {
			t.Fatalf("started, canceled and pending: %s, %v, want %s", got, err, want)
		}
	}
	want(keep(0, 1000), "[] [] 0")
	want(keep(1, 2), "[3 4 1000] [] 3")
	want(keep(1, 2), "[] [] 3")
	b.stepDecommissions()
	b.heartbeat(3, nil)
	b.heartbeat(4, nil)
	b.stepDecommissions()
	want(keep(1, 2), "[] [] 0")
	want(keep(1, 3), "[] [3] 0")
	if b.image.Controller(1000) != nil {
		t.Error("controller 1000 is still registered")
	}
}

func TestRunningBrokerIsUnregisteredAfterItHasSeenItsLastReplicaGo(t *testing.T) {
	b := newHarness(t)
	b.start(3)
	b.createOn("t", "2, 3")
	b.decommission(3)
	b.heartbeat(3, nil)
	b.stepDecommissions()
	b.wantPhase(3, operations.DecommissionMovingReplicas)

	b.reassignTo("t", "2")
	// A new active controller knows only the snapshot.
	d := metadata.NewDelta(metadata.EmptyImage())
	for r := range b.image.Records() {
		if err := d.Replay(r); err != nil {
			t.Fatal(err)
		}
	}
	b.core.Load(d.Apply(b.image.Offset(), b.image.Epoch()))
	b.activate()
	b.stepDecommissions()
	b.wantPhase(3, operations.DecommissionUnregistering)

	b.heartbeat(3, nil)
	b.stepDecommissions()
	b.wantPhase(3, operations.DecommissionComplete)
	if b.image.Broker(3) != nil || !b.core.decommissions.nextStep.IsZero() {
		t.Errorf("broker 3 is %v, and the next step is at %v", b.image.Broker(3), b.core.decommissions.nextStep)
	}
}

// completeDecommission decommissions a broker that has no replicas.
func (b *harness) completeDecommission(id int32) {
	b.t.Helper()
	b.decommission(id)
	b.stepDecommissions()
	b.heartbeat(id, nil)
	b.stepDecommissions()
	b.wantPhase(id, operations.DecommissionComplete)
}

func TestOnlyANodeWithNewDisksMayTakeADecommissionedID(t *testing.T) {
	b := newHarness(t)
	b.start(2)
	b.completeDecommission(2)
	oldDisk, newDisk := registration(2, 1).LogDirs[0], [16]byte{'n', 'e', 'w'}
	withDisks := func(disks ...[16]byte) error {
		return b.register(2, 2, func(req *kmsg.BrokerRegistrationRequest) { req.LogDirs = disks }).Err
	}
	for _, err := range []error{
		withDisks(oldDisk),
		withDisks(newDisk, oldDisk),
		b.operations()["register-controller"](`{"ControllerID": 2}`).Err,
		b.core.CheckNewVoter(2, oldDisk),
	} {
		if !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("got %v, want POLICY_VIOLATION", err)
		}
	}
	if err := withDisks(newDisk); err != nil || b.image.IsDecommissioning(2) {
		t.Errorf("a new node got %v, and the decommissions are %v", err, b.image.Decommissions())
	}
}

func TestDecommissionEndsIfAKafkaControllerHasRegisteredTheNodeAgain(t *testing.T) {
	b := newHarness(t)
	b.start(2)
	record := b.image.Broker(2).Record(b.image.MetadataVersion())
	b.completeDecommission(2)
	b.do(func() Result { return Result{Records: []metadata.Record{record}} })
	b.activate()
	b.stepDecommissions()
	if b.image.IsDecommissioning(2) || b.image.Broker(2) == nil {
		t.Errorf("the decommissions are %v, and broker 2 is %v", b.image.Decommissions(), b.image.Broker(2))
	}
}

func TestVoteIsRemovedOnlyIfTheQuorumSurvives(t *testing.T) {
	for name, c := range map[string]struct {
		kraftVersion    int16
		voters, offline []kafka.NodeID
		leaving         []int32
		remove          kafka.NodeID
		stall           string
	}{
		"a follower before the leader": {1, []kafka.NodeID{1, 2, 3}, nil, []int32{1, 3}, 3, ""},
		"the leader":                   {1, []kafka.NodeID{1, 2, 3}, nil, []int32{1}, 1, ""},
		"an offline voter first":       {1, []kafka.NodeID{1, 2, 3}, []kafka.NodeID{3}, []int32{2, 3}, 3, "majority"},
		"no majority would remain":     {1, []kafka.NodeID{1, 2, 3}, []kafka.NodeID{3}, []int32{2}, 0, "majority"},
		"the last voter":               {1, []kafka.NodeID{1}, nil, []int32{1}, 0, "last voter"},
		"a static quorum":              {0, []kafka.NodeID{1, 2, 3}, nil, []int32{3}, 0, "static quorum"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHarness(t)
			b.start(4)
			b.core.SetQuorum(c.kraftVersion, c.voters)
			dirs := map[kafka.NodeID]kafka.UUID{}
			for _, id := range c.voters {
				dirs[id] = kafka.UUID{'V', byte(id)}
			}
			b.core.SetMetadataDirectories(dirs)
			b.decommission(c.leaving...)
			b.stepDecommissions()
			b.now = b.now.Add(voterSilenceTimeout)
			for _, id := range without(c.voters, c.offline...) {
				b.core.RecordVoterCaughtUp(b.now, id)
			}
			if id, ok := b.core.VoterToRemove(b.now); id != c.remove || ok != (c.remove != 0) {
				t.Errorf("the voter to remove is %d, %t, want %d", id, ok, c.remove)
			}
			var stalls []string
			if c.stall != "" {
				stalls = append(stalls, c.stall)
			}
			b.wantPhase(c.leaving[0], operations.DecommissionRemovingVote, stalls...)
		})
	}
}

func TestCancelStopsOnlyTheMovesOfTheDecommission(t *testing.T) {
	b := newHarness(t)
	b.start(4)
	b.createOn("drained", "1, 3")
	b.createOn("manual", "1, 3")
	b.decommission(3)
	b.reassignTo("manual", "1, 4")
	b.do(func() Result {
		topic := b.image.Topic("drained")
		p := b.core.newPartitionChange(topic, 0, topic.Partition(0))
		if err := b.core.changeReassignment(p, []kafka.NodeID{1, 2}, false); err != nil {
			t.Fatal(err)
		}
		record := p.record()
		record.MoveReason = metadata.MoveDecommission
		return Result{Records: []metadata.Record{record}}
	})
	if _, err := b.alterDecommissions(operations.DecommissionRequest{Cancel: []int32{3}}); err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(b.image.Topic("drained").Partition(0).Replicas, b.image.Topic("manual").Partition(0).Replicas)
	if want := "[1 3] [1 4 3]"; got != want {
		t.Errorf("the replicas are %s, want %s", got, want)
	}
}

func TestDecommissionExplainsWhyReplicasCannotMove(t *testing.T) {
	m := newModel(t, "- - -")
	m.placeTopic("t", mib, []int32{3})
	m.kill(3)
	m.harness.decommission(3)
	m.run(modelStep)
	m.wantPhase(3, operations.DecommissionMovingReplicas, "t-0 cannot move, because these partitions have no leader")

	m.startBroker(3)
	m.runUntil("broker 3 is unregistered", func() bool { return m.image.Broker(3) == nil })
	m.wantPhase(3, operations.DecommissionComplete)
}

func TestOldestCompleteDecommissionIsForgottenAtTheLimit(t *testing.T) {
	b := newHarness(t)
	b.start(2)
	var records []metadata.Record
	for i := range maxDecommissions {
		b.now = b.now.Add(decommissionInterval)
		d := metadata.Decommission{NodeID: kafka.NodeID(1000 - i), Completed: b.now}
		records = append(records, d.Record())
	}
	b.do(func() Result { return Result{Records: records} })
	b.decommission(2)
	if n := len(b.image.Decommissions()); n != maxDecommissions || b.image.IsDecommissioning(1000) {
		t.Errorf("%d decommissions remain, and that of node 1000 is %v", n, b.image.Decommission(1000))
	}
}
