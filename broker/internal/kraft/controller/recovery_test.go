package controller

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// outage is a test fixture that crashes and restarts brokers 1, 2 and 3. Each has a replica of partition t-0 and
// reports the state of that replica's log in its heartbeats.
type outage struct {
	*harness
	partition func() *metadata.Partition
	// The state of the partition's log that each running broker reports in its heartbeats.
	logs        map[int32]logreport.Report
	incarnation byte
}

func newOutage(t *testing.T, minISR int) *outage {
	b, partition := withPartition(t, "[1, 2, 3]", fmt.Sprintf(`{"Name": "min.insync.replicas", "Value": "%d"}`, minISR))
	o := &outage{
		harness:     b,
		partition:   partition,
		logs:        map[int32]logreport.Report{1: {}, 2: {}, 3: {}},
		incarnation: 1,
	}
	o.sendHeartbeats()
	return o
}

// logOf returns a Report for a replica log with the given state and log end offset. epochs holds pairs of a leader
// epoch and its start offset.
func logOf(state logreport.State, end kafka.Offset, epochs ...int) logreport.Report {
	r := logreport.Report{State: state, LogEndOffset: end}
	for pair := range slices.Chunk(epochs, 2) {
		epoch := logreport.Epoch{LeaderEpoch: kafka.LeaderEpoch(pair[0]), StartOffset: kafka.Offset(pair[1])}
		r.Epochs = append(r.Epochs, epoch)
	}
	return r
}

func readable(end kafka.Offset) logreport.Report { return logOf(logreport.Readable, end, 0, 0) }

// sendHeartbeats sends two rounds of heartbeats from the running brokers, each with the state of the broker's replica.
// Two rounds are enough for the controller to act on all of these reports.
func (o *outage) sendHeartbeats() {
	for range 2 {
		for id := int32(1); id <= 3; id++ {
			report, running := o.logs[id]
			if !running {
				continue
			}
			p := o.partition()
			report.TopicID, report.PartitionEpoch = o.image.Topic("t").ID, p.PartitionEpoch
			if p.Leader == kafka.NodeID(id) {
				report.State = logreport.Synced
			}
			o.heartbeat(id, func(req *kmsg.BrokerHeartbeatRequest) {
				logreport.Attach(req, logreport.Batch{Reports: []logreport.Report{report}})
			})
		}
	}
}

// crash stops the brokers simultaneously. The controller fences them in the given order.
func (o *outage) crash(ids ...int32) {
	for _, id := range ids {
		delete(o.logs, id)
		o.kill(kafka.NodeID(id))
	}
	o.sendHeartbeats()
}

func (o *outage) restart(id int32, log logreport.Report) {
	o.incarnation++
	o.register(id, o.incarnation, nil)
	o.logs[id] = log
	o.sendHeartbeats()
}

func (o *outage) expectLeader(want kafka.NodeID) {
	o.t.Helper()
	if p := o.partition(); p.Leader != want {
		o.t.Fatalf("want leader %d: %s", want, show(p))
	}
}

var orders = [][]int32{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}}

// inEveryOrder runs test after a crash of all brokers. It repeats this for every combination of min.insync.replicas,
// the order in which the brokers are fenced, and the order in which they restart.
func inEveryOrder(t *testing.T, minISRs []int, test func(o *outage, returning []int32)) {
	for _, minISR := range minISRs {
		for _, fenced := range orders {
			for _, returning := range orders {
				t.Run(fmt.Sprint(minISR, fenced, returning), func(t *testing.T) {
					o := newOutage(t, minISR)
					o.crash(fenced...)
					test(o, returning)
				})
			}
		}
	}
}

func TestMostCompleteReplicaLeadsAfterAFullOutage(t *testing.T) {
	logs := map[int32]logreport.Report{1: readable(100), 2: readable(1000), 3: {State: logreport.Lost}}
	inEveryOrder(t, []int{1, 2, 3}, func(o *outage, returning []int32) {
		for _, id := range returning {
			o.expectLeader(kafka.NoNode)
			o.restart(id, logs[id])
		}
		o.expectLeader(2)
	})
}

func TestElectionDoesNotWaitForDownBrokerIfReplicasLostNoRecords(t *testing.T) {
	inEveryOrder(t, []int{2, 3}, func(o *outage, returning []int32) {
		o.restart(returning[0], logOf(logreport.Lossless, 1000, 0, 0))
		o.restart(returning[1], logOf(logreport.Lossless, 1000, 0, 0))
		if o.partition().Leader == kafka.NoNode {
			o.t.Fatal(show(o.partition()))
		}
	})
}

func TestOnlyLiveReplicaIsNotElectedIfNotInELR(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(1, 2, 3)
	o.restart(1, logOf(logreport.Lossless, 100, 0, 0))
	o.expectLeader(kafka.NoNode)
}

func TestElectionDoesNotWaitForReplicaThatLeftISRBeforeLeaderFsync(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(3)
	o.crash(1, 2)
	o.restart(1, readable(900))
	o.restart(2, readable(1000))
	o.expectLeader(2)
}

func TestElectionAfterOutageWaitsForReplicaWithOfflineLog(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(1, 2, 3)
	o.restart(1, readable(100))
	o.restart(2, readable(100))
	o.restart(3, logreport.Report{State: logreport.Offline})
	o.expectLeader(kafka.NoNode)
	o.logs[3] = readable(1000)
	o.sendHeartbeats()
	o.expectLeader(3)
}

func TestStaleReplicaNeedsUncleanElectionAfterLeaderLosesLog(t *testing.T) {
	o := newOutage(t, 1)
	o.crash(2, 3)
	o.crash(1)
	o.restart(1, logreport.Report{State: logreport.Lost})
	o.restart(2, readable(100))
	o.restart(3, readable(200))
	o.expectLeader(kafka.NoNode)
	o.operations()["elect-leaders"](`{"ElectionType": 1, "Topics": [{"Topic": "t", "Partitions": [0]}]}`)
	o.expectLeader(3)
}

func TestUncleanElectionChoosesAmongLostLogsIfNoLogIsUsable(t *testing.T) {
	o := newOutage(t, 1)
	o.crash(1, 2, 3)
	o.restart(1, logOf(logreport.Lost, 0))
	o.restart(2, logOf(logreport.Lost, 100))
	o.expectLeader(kafka.NoNode)
	o.operations()["elect-leaders"](`{"ElectionType": 1, "Topics": [{"Topic": "t", "Partitions": [0]}]}`)
	o.expectLeader(2)
	if o.partition().LeaderRecoveryState != metadata.LeaderRecovering {
		t.Errorf("the election does not count as unclean: %s", show(o.partition()))
	}
}

func TestUncleanElectionComparesDisplacedLogsWithOpenOnes(t *testing.T) {
	for name, tt := range map[string]struct {
		displaced logreport.Report
		want      kafka.NodeID
	}{
		"it extends the open log":      {logOf(logreport.Lost, 200, 0, 0, 1, 150), 2},
		"it equals the open log":       {logOf(logreport.Lost, 120, 0, 0), 1},
		"it diverges in a later epoch": {logOf(logreport.Lost, 200, 0, 0, 1, 50), 2},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, 1)
			o.crash(1, 2, 3)
			o.restart(1, readable(120))
			o.restart(2, tt.displaced)
			o.expectLeader(kafka.NoNode)
			o.operations()["elect-leaders"](`{"ElectionType": 1, "Topics": [{"Topic": "t", "Partitions": [0]}]}`)
			o.expectLeader(tt.want)
		})
	}
}

func TestCleanElectionDoesNotDiscardALongerLogOnAnotherDisk(t *testing.T) {
	for end, want := range map[kafka.Offset]kafka.NodeID{100: 2, 200: kafka.NoNode} {
		o := newOutage(t, 2)
		o.crash(1, 2, 3)
		o.restart(3, logOf(logreport.Lost, end, 0, 0))
		o.restart(1, readable(90))
		o.restart(2, readable(100))
		o.expectLeader(want)
	}
}

// Broker 1 has crashed with one record that was never replicated. Broker 2 took over, and then changed its disk.
func TestUncommittedRecordDoesNotOutweighALaterLogOnAnotherDisk(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(1, 2, 3)
	o.restart(1, readable(11))
	o.restart(2, logOf(logreport.Lost, 110, 0, 0, 1, 10))
	o.restart(3, readable(10))
	o.expectLeader(kafka.NoNode)
	o.operations()["elect-leaders"](`{"ElectionType": 1, "Topics": [{"Topic": "t", "Partitions": [0]}]}`)
	o.expectLeader(2)
}

// A replica that has left the ISR can have a later epoch and still lack committed records.
func TestDivergingLogOnAnotherDiskDoesNotOutweighAnEligibleReplica(t *testing.T) {
	for _, minISR := range []int{1, 2} { // With 1, broker 2 has the same log as the eligible replica, but is not one.
		o := newOutage(t, minISR)
		o.crash(1, 2, 3)
		o.restart(1, logOf(logreport.Lost, 60, 0, 0, 1, 50))
		o.restart(2, readable(100))
		o.restart(3, readable(100))
		o.expectLeader(2)
	}
}

func TestDivergingLogOnAnotherDiskDoesNotHideALongerOne(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(1, 2, 3)
	o.restart(1, logOf(logreport.Lost, 60, 0, 0, 1, 50))
	o.restart(2, readable(100))
	o.restart(3, logOf(logreport.Lost, 200, 0, 0))
	o.operations()["elect-leaders"](`{"ElectionType": 1, "Topics": [{"Topic": "t", "Partitions": [0]}]}`)
	o.expectLeader(3)
}

func TestElectionWarnsIfEveryCompleteReplicaHasLostItsLog(t *testing.T) {
	for state, want := range map[logreport.State]bool{logreport.Lost: true, logreport.Readable: false} {
		o := newOutage(t, 1)
		var lines bytes.Buffer
		o.core.log = slog.New(slog.NewTextHandler(&lines, nil))
		o.crash(1, 2, 3)
		o.restart(3, logOf(state, 0))
		o.restart(1, readable(100))
		o.restart(2, readable(90))
		o.expectLeader(1)
		if strings.Contains(lines.String(), "Acknowledged records may be lost") != want {
			t.Errorf("with the state %d, the controller logs %s", state, &lines)
		}
	}
}

func (o *outage) enableUncleanElections() {
	o.operations()["incremental"](`{"Resources": [{"ResourceType": "TOPIC", "ResourceName": "t",
		"Configs": [{"Name": "unclean.leader.election.enable", "Value": "true"}]}]}`)
}

func TestEnabledUncleanElectionAcceptsADisplacedLogButNoEmptyOne(t *testing.T) {
	o := newOutage(t, 1)
	o.enableUncleanElections()
	o.crash(1, 2, 3)
	o.restart(1, logOf(logreport.Lost, 0))
	o.expectLeader(kafka.NoNode)
	o.restart(2, logOf(logreport.Lost, 100))
	o.expectLeader(2)
}

func TestUncleanElectionNamesTheBrokerWhoseDiskHasFailed(t *testing.T) {
	o := newOutage(t, 1)
	o.crash(1, 2, 3)
	o.restart(2, logOf(logreport.Offline, 0))
	_, err := o.core.electLeader("t", 0, electionUnclean)
	if err == nil || !strings.Contains(err.Error(), "Broker 2 cannot open its log") {
		t.Errorf("got the error %v", err)
	}
}

func TestPartitionStartsEmptyOnlyInAnUncleanElection(t *testing.T) {
	for isEnabled, want := range map[bool]kafka.NodeID{true: 1, false: kafka.NoNode} {
		o := newOutage(t, 1)
		if isEnabled {
			o.enableUncleanElections()
		}
		o.crash(1, 2, 3)
		o.restart(1, logOf(logreport.Lost, 0))
		o.restart(2, logOf(logreport.Lost, 0))
		o.expectLeader(kafka.NoNode)
		o.restart(3, logOf(logreport.Lost, 0))
		o.expectLeader(want)
	}
}

func TestUncleanElectionChoosesLiveReplicaWithMostCompleteLog(t *testing.T) {
	for operation, request := range map[string]string{
		"elect-leaders": `{"ElectionType": 1, "Topics": [{"Topic": "t", "Partitions": [0]}]}`,
		"incremental": `{"Resources": [{"ResourceType": "TOPIC", "ResourceName": "t",
			"Configs": [{"Name": "unclean.leader.election.enable", "Value": "true"}]}]}`,
	} {
		o := newOutage(t, 2)
		o.crash(1, 2, 3)
		o.restart(1, readable(100))
		o.restart(2, readable(1000))
		o.expectLeader(kafka.NoNode)
		o.operations()[operation](request)
		o.do(func() Result {
			r, _ := o.core.Tick(o.now)
			return r
		})
		o.expectLeader(2)
	}
}

// Broker 1 was the leader in epoch 1 and wrote a record that was never committed. At the same offset, brokers 2 and 3
// have a record from epoch 0 that was committed later. Broker 1 must not be elected, although its log has the highest
// leader epoch.
func TestElectionPrefersCommittedRecordsToHigherLeaderEpoch(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(1, 2, 3)
	o.restart(1, logOf(logreport.Readable, 91, 0, 0, 1, 90))
	o.restart(2, readable(95))
	o.restart(3, readable(100))
	o.expectLeader(3)
}

func TestControllerLogsWhichBrokerAnElectionIsWaitingFor(t *testing.T) {
	o := newOutage(t, 2)
	var lines bytes.Buffer
	o.core.log = slog.New(slog.NewTextHandler(&lines, nil))
	o.crash(1, 2, 3)
	o.restart(1, readable(100))
	o.restart(2, readable(100))
	for range 5 {
		o.now = o.now.Add(time.Second)
		o.do(func() Result {
			r, _ := o.core.Tick(o.now)
			return r
		})
	}
	if n := strings.Count(lines.String(), `broker=3 reason="`+waitForBroker+`" partitions=1 first=t-0`); n != 1 {
		t.Errorf("logged %d times:\n%s", n, &lines)
	}
}

func TestConfigChangesKeepELROfLeaderlessPartition(t *testing.T) {
	set := func(resource, value string) string {
		return fmt.Sprintf(`{"Resources": [{%s, "Configs": [{"Name": "min.insync.replicas", "Value": %q}]}]}`,
			resource, value)
	}
	const topic, cluster = `"ResourceType": "TOPIC", "ResourceName": "t"`, `"ResourceType": "BROKER"`
	for name, change := range map[string][2]string{
		"same for the cluster": {"incremental", set(cluster, "2")},
		"lower":                {"incremental", set(topic, "1")},
		"higher":               {"incremental", set(topic, "3")},
		"replaced":             {"alter-configs", `{"Resources": [{` + topic + `}]}`},
		"feature off": {"update-features", `{"FeatureUpdates": [
			{"Feature": "eligible.leader.replicas.version", "MaxVersionLevel": 0, "UpgradeType": 2}]}`},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, 2)
			o.crash(1, 2, 3)
			before := o.partition()
			if result := o.operations()[change[0]](change[1]); len(result.Records) == 0 {
				t.Fatal(describeResult(result))
			}
			if !o.partition().Equal(before) {
				t.Fatalf("%s became %s", show(before), show(o.partition()))
			}
			o.restart(1, readable(100))
			o.logs[3] = readable(1000) // Broker 3 was only partitioned from the network, and did not restart.
			o.sendHeartbeats()
			o.expectLeader(3)
		})
	}
}

func TestLastLeaderLeavesLastKnownELRWhenAnotherEligibleReplicaIsElected(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(1, 2, 3)
	o.logs[2] = readable(1000) // Broker 2 was only partitioned from the network, and did not restart.
	o.sendHeartbeats()
	o.expectLeader(2)
	if p := o.partition(); len(p.ELR) == 0 || len(p.LastKnownELR) > 0 {
		t.Error(show(p))
	}
}

func TestLoweringMinISRClearsELRIfPartitionHasLeader(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(2, 3)
	o.operations()["incremental"](`{"Resources": [{"ResourceType": "TOPIC", "ResourceName": "t",
		"Configs": [{"Name": "min.insync.replicas", "Value": "1"}]}]}`)
	if p := o.partition(); len(p.ELR) > 0 {
		t.Error(show(p))
	}
}

// restartAsKafka restarts a broker as an Apache Kafka broker, whose heartbeats do not report the state of its partition
// logs.
func (o *outage) restartAsKafka(id int32) {
	o.incarnation++
	o.register(id, o.incarnation, nil)
	o.heartbeat(id, nil)
	o.sendHeartbeats()
}

func TestElectionPrefersReplicaWhoseLogEndOffsetIsKnown(t *testing.T) {
	o := newOutage(t, 1)
	o.crash(1, 2, 3)
	o.restart(1, readable(900))
	o.restart(2, readable(1000))
	o.restartAsKafka(3)
	o.expectLeader(2)
}

func TestElectionWaitsForEarlierISRMemberAfterApacheKafkaBrokerCrash(t *testing.T) {
	o := newOutage(t, 2)
	o.heartbeat(2, nil)
	o.crash(1, 2, 3)
	o.restart(3, readable(100))
	o.restartAsKafka(2)
	o.expectLeader(kafka.NoNode)
}

func TestNewControllerElectsWithoutLogEndOffsetsFromApacheKafkaBrokers(t *testing.T) {
	b, partition := withPartition(t, "[1, 2]", "")
	b.kill(1)
	b.kill(2)
	b.register(1, 2, nil)
	b.heartbeat(1, nil)
	b.core.Deactivate()
	b.activate()
	b.register(2, 2, nil)
	b.heartbeat(2, nil)
	b.heartbeat(1, nil)
	if p := partition(); p.Leader == kafka.NoNode {
		t.Error(show(p))
	}
}

func TestElectionStopsWaitingForLogEndOffsetOfFencedBroker(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(3)
	o.crash(1, 2)
	o.restart(3, readable(10))
	delete(o.logs, 3) // Broker 3 hangs and stops sending heartbeats.
	o.restart(1, readable(900))
	o.restart(2, readable(1000))
	o.expectLeader(kafka.NoNode)
	o.crash(3)
	o.expectLeader(2)
}

func TestLogReportsAreAcknowledgedOnlyIfNoneIsMissing(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(1, 2, 3)
	for id := int32(1); id <= 3; id++ {
		o.register(id, 2, nil)
	}
	send := func(id int32, after, last int64, wantAcknowledged bool, reports ...logreport.Report) {
		t.Helper()
		for i := range reports {
			reports[i].TopicID, reports[i].PartitionEpoch = o.image.Topic("t").ID, o.partition().PartitionEpoch
		}
		result := o.heartbeat(id, func(req *kmsg.BrokerHeartbeatRequest) {
			logreport.Attach(req, logreport.Batch{Reports: reports, After: after, Last: last})
		})
		if logreport.IsAcknowledged(result.Response.(*kmsg.BrokerHeartbeatResponse)) != wantAcknowledged {
			t.Fatalf("broker %d, reports %d to %d: want acknowledged=%t", id, after+1, last, wantAcknowledged)
		}
	}
	send(1, 5, 5, false) // An earlier controller has acknowledged the first five reports.
	send(1, 0, 5, true, readable(100))
	send(1, 5, 5, true)

	send(2, 0, 2, true, readable(200))
	send(2, 0, 1, true, logreport.Report{State: logreport.Offline}) // This heartbeat was delayed.
	send(2, 2, 2, false)
	send(2, 0, 2, true, readable(200))
	send(2, 2, 2, true)

	o.expectLeader(kafka.NoNode)
	send(3, 0, 1, true, readable(100))
	o.expectLeader(2)
	for id, state := range o.core.brokers {
		if state.reports != nil {
			t.Errorf("the controller keeps outdated reports of broker %d", id)
		}
	}
}
