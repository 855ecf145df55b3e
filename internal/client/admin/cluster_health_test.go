package admin

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestClusterHealthListsEachProblem(t *testing.T) {
	broker := Node{NodeID: 1, Broker: true}
	fenced := Node{NodeID: 2, Broker: true, Fenced: true}
	quorum := func(observers ...QuorumReplica) *Quorum {
		return &Quorum{LeaderID: 3, Replicas: append(observers, QuorumReplica{NodeID: 3, lastFetch: 60_000})}
	}
	led, leaderless := quorum(QuorumReplica{NodeID: 1, Lag: new(int64(9)), lastCaughtUp: 59_000}), &Quorum{LeaderID: -1}
	cutOff := quorum(QuorumReplica{NodeID: 1, Lag: new(int64(9)), lastCaughtUp: 50_000})
	const stale = "the cluster is unhealthy: 1 broker with stale metadata"
	const unknown = "the health of the cluster is unknown: "
	failure := errors.New("EOF")
	topics := kadm.TopicDetails{"t": {Topic: "t", Partitions: kadm.PartitionDetails{
		0: {Leader: -1, Replicas: []int32{1, 2}},
		1: {Partition: 1, Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1}},
		2: {Partition: 2, Leader: 1, Replicas: []int32{1}, ISR: []int32{1}},
	}}}
	none := diskStatus{}
	damaged := diskStatus{offline: map[replicaKey]bool{{"t", 2, 1}: true, {"t", 1, 2}: true}}
	full := diskStatus{full: []FullLogDir{{Broker: 1, Dir: "/data"}}}
	for _, test := range []struct {
		o     overview
		disks diskStatus
		want  string
	}{
		{overview{Nodes: []Node{broker}, Quorum: led}, none, ""},
		{overview{Nodes: []Node{broker}}, none, ""},
		{overview{Nodes: []Node{broker}, Quorum: cutOff}, none, stale},
		{overview{Nodes: []Node{broker}, Quorum: quorum()}, none, stale},
		{overview{Nodes: []Node{broker}, Quorum: quorum(QuorumReplica{NodeID: 1, Lag: new(int64)})}, none, ""},
		{
			overview{Nodes: []Node{{NodeID: 1, Broker: true, Unreachable: true}}},
			none,
			"the cluster is unhealthy: 1 broker unreachable",
		},
		{overview{FencedErr: failure}, none, unknown + "the fenced brokers could not be read (EOF)"},
		{overview{QuorumErr: failure}, none, unknown + "the quorum could not be read (EOF)"},
		{overview{QuorumErr: failure, Unsupported: map[kmsg.Key]bool{kmsg.DescribeQuorum: true}}, none, ""},
		{overview{QuorumErr: kerr.ClusterAuthorizationFailed}, none, ""},
		{
			overview{},
			diskStatus{errs: map[int32]error{1: failure, 2: failure}},
			unknown + "the disks of broker 1 and 1 other broker could not be read (EOF)",
		},
		{
			overview{Nodes: []Node{broker}, Quorum: led},
			full,
			"the cluster is unhealthy: the disk of /data on broker 1 is full",
		},
		{
			overview{Nodes: []Node{broker}, Quorum: leaderless},
			none,
			"the cluster is unhealthy: there is no active controller",
		},
		{overview{Nodes: []Node{broker, fenced}, Quorum: led}, none, "the cluster is unhealthy: 1 broker fenced"},
		{
			overview{Nodes: []Node{broker}, Quorum: led, Topics: topics},
			none,
			"the cluster is unhealthy: 1 partition offline, 1 partition under-replicated",
		},
		{
			overview{Nodes: []Node{broker}, Quorum: led, Topics: topics},
			damaged,
			"the cluster is unhealthy: 2 partitions offline, 1 partition under-replicated",
		},
	} {
		h := test.o.evaluateHealth(test.disks, time.Now())
		got := ""
		if err := h.Err(); err != nil {
			got = err.Error()
		}
		if got != test.want || h.Healthy != (got == "" && !h.Restricted) {
			t.Errorf("got %q of %+v, want %q", got, h, test.want)
		}
	}
}

func TestReplicaThatIsBeingCopiedIsNotMissing(t *testing.T) {
	byUser, byBalancer := pendingMove{adding: []int32{4}}, pendingMove{adding: []int32{4}, byBalancer: true}
	for name, test := range map[string]struct {
		replicas, isr []int32
		move          pendingMove
		want          string
	}{
		"no move":                      {[]int32{1, 2, 4}, []int32{1, 2}, pendingMove{}, StateUnderReplicated},
		"a move":                       {[]int32{1, 2, 3, 4}, []int32{1, 2, 3}, byUser, ""},
		"a move and a lagging replica": {[]int32{1, 2, 3, 4}, []int32{1, 2, 4}, byUser, StateUnderReplicated},
		"a user moves one replica":     {[]int32{1, 4}, []int32{1}, byUser, StateUnderMinISR},
		"the balancer moves one":       {[]int32{1, 4}, []int32{1}, byBalancer, ""},
	} {
		o := overview{MinISR: map[string]int{"t": 2}, Moves: map[replicaKey]pendingMove{{topic: "t"}: test.move}}
		got := o.replicationState("t", kadm.PartitionDetail{Replicas: test.replicas, ISR: test.isr})
		if got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestSampleProvesOnlyProblemsThatPersist(t *testing.T) {
	cluster := func(leader int32, replicas, isr []int32) kadm.TopicDetails {
		topics := kadm.TopicDetails{}
		for i := range 1000 {
			name := strconv.Itoa(i)
			topics[name] = kadm.TopicDetail{Topic: name, Partitions: kadm.PartitionDetails{
				0: {Leader: leader, Replicas: replicas, ISR: isr},
			}}
		}
		return topics
	}
	three := []int32{1, 2, 3}
	h := (&overview{Topics: cluster(1, three, three[:1])}).evaluateHealth(diskStatus{}, time.Now())
	if got := h.sampleTopics(); len(got) != maxSampledTopics {
		t.Errorf("the sample has the topics %v", got)
	}
	for name, test := range map[string]struct {
		topics   kadm.TopicDetails
		persists bool
	}{
		"offline":          {cluster(-1, three, nil), true},
		"partly recovered": {cluster(1, three, three[:2]), true},
		"recovered":        {cluster(1, three, three), false},
		"moving":           {cluster(1, []int32{1, 2, 3, 4}, three), false},
		"deleted":          {nil, false},
	} {
		if got := h.persistsIn(test.topics); got != test.persists {
			t.Errorf("%s: the problem persists: %t", name, got)
		}
	}
}

func TestInventoryTimeoutGrowsWithTheClusterAndEndsBeforeTheDeadline(t *testing.T) {
	large := []Node{{Replicas: 1_000_000}}
	if got := inventoryTimeout(t.Context(), large); got != 110*time.Second {
		t.Errorf("without a deadline: %v", got)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
	defer cancel()
	if got := inventoryTimeout(ctx, large); got > 20*time.Second {
		t.Errorf("with a deadline in 25s: %v", got)
	}
}
