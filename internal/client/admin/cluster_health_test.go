package admin

import (
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestClusterHealthListsEachProblem(t *testing.T) {
	broker := Node{NodeID: 1, Broker: true}
	fenced := Node{NodeID: 2, Broker: true, Fenced: true}
	led, leaderless := &Quorum{LeaderID: 3}, &Quorum{LeaderID: -1}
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
		h := test.o.evaluateHealth(test.disks)
		got := ""
		if err := h.Err(); err != nil {
			got = err.Error()
		}
		if got != test.want || h.Healthy != (got == "") {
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
	h := (&overview{Topics: cluster(1, three, three[:1])}).evaluateHealth(diskStatus{})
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
