package node

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/nodehooks"
)

// These are byte positions in a batch. Only the last one is covered by the checksum.
const (
	inBaseOffset  = 7
	inLeaderEpoch = 15
	inRecords     = record.HeaderSize + 2
)

func (n *testNode) eventsLog() *storage.Log {
	l, _ := n.broker.logs.Log(eventsPartition)
	return l
}

// flipBit damages the batch that contains an offset of events-0. The node's data must be in memory.
func (n *testNode) flipBit(offset kafka.Offset, positionInBatch int64) {
	n.t.Helper()
	l := n.eventsLog()
	slice, err := l.Read(offset, 1, l.LogEndOffset(), true)
	if err != nil {
		n.t.Fatal(err)
	}
	defer slice.Release()
	segments := l.Segments()
	i := slices.IndexFunc(segments, func(s storage.SegmentInfo) bool { return s.BaseOffset == slice.SegmentBase })
	f, err := nodehooks.Of(n.cfg).FS.OpenFile(segments[i].Path, os.O_RDWR, 0)
	if err != nil {
		n.t.Fatal(err)
	}
	b := []byte{0}
	_, readErr := slice.ReadAt(b, positionInBatch)
	b[0] ^= 2
	_, err = f.WriteAt(b, slice.Position+positionInBatch)
	if err := errors.Join(readErr, err, f.Close()); err != nil {
		n.t.Fatal(err)
	}
}

// storedEvents returns the bytes of events-0 up to the first read that fails.
func (n *testNode) storedEvents() (data []byte) {
	l := n.eventsLog()
	for _, s := range l.Segments() {
		slice, err := l.Read(s.BaseOffset, 1<<20, l.LogEndOffset(), true)
		if err != nil {
			break
		}
		data, _ = slice.ReadAll(data) // The caller compares the result.
		slice.Release()
	}
	return data
}

// produceBatches writes one batch for each key to events-0.
func produceBatches(t *testing.T, cl *kgo.Client, keys string) {
	t.Helper()
	for _, key := range keys {
		r := &kgo.Record{Topic: "events", Key: []byte{byte(key)}, Value: []byte("value")}
		if err := cl.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// newScrubCluster returns three nodes that have ten batches in events-0, and the bytes of those batches.
func newScrubCluster(t *testing.T, configs map[string]*string, overrides ...string) (c *testCluster, intact []byte) {
	t.Helper()
	c = newTestCluster(t, 3, staticVoters, overrides...)
	c.start(0, 1, 2)
	c.createTopic(c.client(), "events", 1, configs)
	c.awaitISR(3)
	produceBatches(t, c.client(), "abcdefghij")
	return c, c.nodes[0].storedEvents()
}

func (c *testCluster) awaitISR(size int) {
	c.t.Helper()
	must.Eventually(c.t, fmt.Sprint("the ISR has ", size, " replicas"), func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *testNode) bool {
			return n != nil && len(n.broker.replicas.Image().Partition(eventsPartition).ISR) != size
		})
	})
}

func (c *testCluster) awaitStored(want []byte) {
	c.t.Helper()
	must.Eventually(c.t, "all replicas have the original bytes", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *testNode) bool { return !bytes.Equal(n.storedEvents(), want) })
	})
}

func scrubNow(t *testing.T, cl *kgo.Client) admin.ScrubResult {
	t.Helper()
	result, err := admin.New(cl, admin.Options{}).Scrub(t.Context(), []string{"events"})
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func TestPeriodicScrubMovesTheLeadershipAndRepairsTheLeader(t *testing.T) {
	t.Parallel()
	c, intact := newScrubCluster(t, nil, "auto.leader.rebalance.enable=false")
	leader := c.leaderOf("events")
	c.nodes[leader].flipBit(4, inRecords)
	interval := []kadm.AlterConfig{{Name: "moldau.scrub.interval.ms", Value: new("1000")}}
	if _, err := c.nodes[leader].admin().AlterBrokerConfigs(t.Context(), interval); err != nil {
		t.Fatal(err)
	}
	c.awaitStored(intact)
	must.Eventually(t, "another node is the leader", func() bool { return c.leaderOf("events") != leader })
	c.nodes[leader].awaitCharged(admission.Scrub)
	produceBatches(t, c.client(), "k")
	c.nodes[leader].consume("events", 11)
}

func TestAllReplicasDamagedAtDifferentOffsetsAreRepaired(t *testing.T) {
	t.Parallel()
	c, intact := newScrubCluster(t, nil)
	// Each record has only one intact copy, and no replica is intact.
	for i, n := range c.nodes {
		n.flipBit(kafka.Offset(1+3*i), inRecords)
		n.flipBit(kafka.Offset(1+3*((i+1)%3)), inLeaderEpoch)
	}
	if result := scrubNow(t, c.client()); len(result.Repaired) != 3 || len(result.Damaged) > 0 || result.Replicas != 3 {
		t.Errorf("the scrub returned %+v, want three repairs", result)
	}
	c.awaitStored(intact)
}

// The leader is the only replica with a damaged record that is running. A follower that catches up does not copy the
// damage, and the repair waits for the replica that is down.
func TestFollowerThatCatchesUpRevealsTheDamageOfTheLeader(t *testing.T) {
	t.Parallel()
	c, _ := newScrubCluster(t, nil, "replica.fetch.backoff.ms=100", "auto.leader.rebalance.enable=false",
		"moldau.shutdown.wait.ms=0")
	leader := c.leaderOf("events")
	lagging, complete := (leader+1)%3, (leader+2)%3
	stop := func(i int) {
		c.nodes[i].stop()
		c.nodes[i] = nil
	}
	stop(lagging)
	c.awaitISR(2)
	produceBatches(t, c.client(), "klm")
	intact := c.nodes[leader].storedEvents()
	c.nodes[leader].flipBit(11, inBaseOffset)
	c.start(lagging)
	c.awaitStored(intact)
	c.awaitISR(3)

	// The only other copy of the next damage is on a broker that is down.
	c.nodes[leader].flipBit(2, inRecords)
	c.nodes[lagging].flipBit(2, inRecords)
	stop(complete)
	c.awaitISR(2)
	result := scrubNow(t, c.nodes[leader].client())
	if len(result.Damaged) != 2 || result.Damaged[0].State != scrubtag.Waiting ||
		!strings.Contains(result.Damaged[0].Hint, fmt.Sprint("broker ", complete+1)) {
		t.Fatalf("the scrub returned %+v, want two repairs that wait for broker %d", result, complete+1)
	}
	c.start(complete)
	c.awaitStored(intact)
}

func TestSameDamageInAllReplicasIsUnrepairable(t *testing.T) {
	t.Parallel()
	c, _ := newScrubCluster(t, nil)
	leader := c.leaderOf("events")
	for _, n := range c.nodes {
		n.flipBit(4, inRecords)
	}
	result := scrubNow(t, c.client())
	for _, d := range result.Damaged {
		if d.State != scrubtag.Unrepairable || d.OffsetsText() != "4" {
			t.Errorf("broker %d reports offsets %s as %s", d.Broker, d.OffsetsText(), d.State)
		}
	}
	if len(result.Damaged) != 3 || c.leaderOf("events") != leader {
		t.Errorf("the scrub returned %+v, want three damaged replicas and the same leader", result)
	}
}

func TestDifferentlyCompactedReplicaIsRepaired(t *testing.T) {
	t.Parallel()
	c, _ := newScrubCluster(t, map[string]*string{"cleanup.policy": new("compact")}, "log.cleaner.enable=false")
	cl := c.client()
	both := []*kgo.Record{{Topic: "events", Key: []byte("x")}, {Topic: "events", Key: []byte("y")}}
	batched := c.client(kgo.ManualFlushing())
	for _, r := range both {
		batched.Produce(t.Context(), r, nil)
	}
	if err := batched.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	produceBatches(t, cl, "xa")
	intact := c.nodes[0].storedEvents()
	leader := c.nodes[c.leaderOf("events")]
	if err := leader.eventsLog().Roll(); err != nil {
		t.Fatal(err)
	}
	options := storage.CleanOptions{Memory: make([]byte, 4096), LoadFactor: 0.9, BufferSize: 4096}
	if _, err := leader.eventsLog().Clean(t.Context(), options); err != nil {
		t.Fatal(err)
	}
	leader.flipBit(11, inRecords)
	result := scrubNow(t, cl)
	if len(result.Repaired) != 1 || !strings.Contains(result.Repaired[0].Hint, "all records") {
		t.Errorf("the scrub returned %+v, want a copy of all records", result)
	}
	c.awaitStored(intact)
}

func TestOnlyReplicaKeepsServingItsOtherRecords(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("events", 1, nil)
	produceBatches(t, n.client(), "abcdefghij")
	if err := n.eventsLog().Roll(); err != nil {
		t.Fatal(err)
	}
	n.flipBit(4, record.LogOverhead-1) // The length of the batch is damaged, so it no longer leads to the next one.
	scrubNow(t, n.client())
	n.restart()
	var damaged []admin.DamagedReplica
	cl := n.client()
	must.Eventually(t, "the damage is known again after the restart", func() bool {
		damaged, _ = admin.New(cl, admin.Options{}).DamagedReplicas(t.Context())
		return len(damaged) == 1 && damaged[0].State == scrubtag.Unrepairable
	})
	if d := damaged[0]; d.OffsetsText() != "4" || !strings.Contains(d.Hint, "continue at offset 5") {
		t.Errorf("the damage is %+v", d)
	}
	produceBatches(t, cl, "k")
	after := map[string]map[int32]kgo.Offset{"events": {0: kgo.NewOffset().At(5)}}
	consumer := n.client(kgo.ConsumePartitions(after))
	for read := 0; read < 6; {
		fetches := consumer.PollFetches(t.Context())
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		read += fetches.NumRecords()
	}
	if err := fetchError(t, cl, n.newEventsFetch(4)); !errors.Is(err, kerr.CorruptMessage) {
		t.Errorf("a fetch of the damaged offset returned %v, want CORRUPT_MESSAGE", err)
	}
}

func (n *testNode) newEventsFetch(offset int64) *kmsg.FetchRequest {
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{
		{TopicID: n.eventsLog().TopicID(), Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
	return req
}

// fetchError returns the error of the only partition of a fetch.
func fetchError(t *testing.T, cl *kgo.Client, req *kmsg.FetchRequest) error {
	t.Helper()
	resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func TestScrubAndRepairNeedPermissionsOnTheCluster(t *testing.T) {
	t.Parallel()
	n := startNode(t, securedSettings()...)
	root, alice := n.client(loginAs("root")), n.client(loginAs("alice"))
	if _, err := kadm.NewClient(root).CreateTopic(t.Context(), 1, 1, nil, "events"); err != nil {
		t.Fatal(err)
	}
	produceBatches(t, root, "a")
	req := n.newEventsFetch(0)
	req.UnknownTags.Set(extension.RepairFetchTag, nil)
	if err := fetchError(t, alice, req); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("a repair fetch without CLUSTER_ACTION returned %v", err)
	}
	if err := fetchError(t, root, req); err != nil {
		t.Errorf("a repair fetch of a super user returned %v", err)
	}
	unprivileged := admin.New(alice, admin.Options{})
	_, err := unprivileged.Scrub(t.Context(), nil)
	if err == nil || n.broker.scrubber.Load().Status().Requested.Replicas > 0 {
		t.Errorf("a scrub without ALTER returned %v", err)
	}
	if _, err := unprivileged.DamagedReplicas(t.Context()); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		t.Errorf("a listing without DESCRIBE returned %v", err)
	}
}

func TestMoveKeepsTheReplicasThatARepairMayNeed(t *testing.T) {
	t.Parallel()
	c, _ := newScrubCluster(t, nil)
	for _, n := range c.nodes {
		n.flipBit(4, inRecords)
	}
	scrubNow(t, c.client())
	cl := admin.New(c.client(), admin.Options{})
	plan, err := cl.PlanMove(t.Context(), admin.MoveRequest{
		Assignments: []admin.PlannedMove{{Topic: "events", Replicas: []int32{1}}},
	})
	must.OK(t, err)
	if err := cl.MovePartitions(t.Context(), plan, admin.MoveOptions{}); err == nil ||
		!strings.Contains(err.Error(), "damaged records") {
		t.Fatalf("the move returned %v, want an error about damaged records", err)
	}
	c.awaitISR(3)
}
