package gc

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
)

var topicID = kafka.UUID{1}

func apply(t *testing.T, image *metadata.Image, records ...metadata.Record) *metadata.Image {
	delta := metadata.NewDelta(image)
	for _, r := range records {
		must.OK(t, delta.Replay(r))
	}
	return delta.Apply(image.Offset()+1, 0)
}

// newImage returns the brokers 0 to 2, and one partition with replicas on 0 and 1.
func newImage(t *testing.T) *metadata.Image {
	return apply(t, metadata.EmptyImage(),
		&metadata.RegisterBrokerRecord{BrokerID: 0}, &metadata.RegisterBrokerRecord{BrokerID: 1},
		&metadata.RegisterBrokerRecord{BrokerID: 2}, &metadata.TopicRecord{Name: "a", TopicID: topicID},
		&metadata.PartitionRecord{TopicID: topicID, Replicas: []kafka.NodeID{0, 1}, ISR: []kafka.NodeID{0, 1}})
}

func moveTo(replicas ...kafka.NodeID) metadata.Record {
	change := metadata.NewPartitionChange(0, 0, topicID)
	change.Replicas = replicas
	change.ISR = replicas
	change.Leader = replicas[0]
	return change
}

func object(writer kafka.NodeID, sequence int64) Object {
	return Object{ID: record.ObjectID{Writer: record.WriterID{Broker: writer}, Sequence: sequence}}
}

// setOf returns a set that has exactly the given objects.
func setOf(ids ...record.ObjectID) segment.ObjectSet {
	var ranges segment.ObjectSet
	for _, id := range ids {
		ranges = append(ranges, segment.ObjectRange{Writer: id.Writer, First: id.Sequence, Last: id.Sequence})
	}
	return segment.Union(ranges)
}

func TestObjectIsDeletedAfterTwoRoundsInARowHaveFoundItUnused(t *testing.T) {
	// Each letter is a round in which the object is (u)nused, (r)eferenced, (k)ept or (a)bsent from the listing, or in
	// which a broker is (s)ilent or a replica (m)oves. Only the last round deletes the object.
	for _, rounds := range []string{"uuu", "ruu", "uuruu", "uukuu", "uuauuu", "usuu", "umuu", "uusu", "uumu"} {
		var c Collector
		o := object(0, 1)
		image := newImage(t)
		for i, event := range rounds {
			listing := []Object{o}
			if event == 'a' {
				listing = nil
			}
			r := c.Begin(listing, image)
			r.Report(0, nil)
			r.Report(1, nil)
			if event == 'r' {
				r.Report(2, setOf(o.ID))
			} else if event != 's' {
				r.Report(2, nil)
			}
			r.Keep(func(objstore.Object, record.ObjectID) bool { return event == 'k' })
			if event == 'm' {
				image = apply(t, image, moveTo(1, 2))
			}
			deletions, err := c.Finish(r, image)
			wantsDeletion := i == len(rounds)-1
			wantsError := event == 's' || event == 'm'
			if slices.Contains(deletions, o.ID) != wantsDeletion || (err != nil) != wantsError {
				t.Errorf("%s: round %d deletes %v with the error %v", rounds, i, deletions, err)
			}
		}
	}
}

func TestRoundCountsUnlessAReferenceCouldHaveEscapedTheReports(t *testing.T) {
	election := metadata.NewPartitionChange(0, 0, topicID)
	election.Leader = 1
	for name, test := range map[string]struct {
		change metadata.Record
		want   error
	}{
		"an election":      {election, nil},
		"a new topic":      {&metadata.TopicRecord{Name: "b", TopicID: kafka.UUID{2}}, nil},
		"a deleted topic":  {&metadata.RemoveTopicRecord{TopicID: topicID}, nil},
		"a new broker":     {&metadata.RegisterBrokerRecord{BrokerID: 3}, ErrMoved},
		"a moved replica":  {moveTo(0, 2), ErrMoved},
		"an added replica": {moveTo(0, 1, 2), ErrMoved},
		"a removed one":    {moveTo(0), ErrMoved},
	} {
		var c Collector
		image := newImage(t)
		c.Begin([]Object{object(0, 1)}, image)
		r := c.Begin([]Object{object(0, 1)}, image)
		for b := range image.Brokers() {
			r.Report(b.ID, nil)
		}
		if _, err := c.Finish(r, apply(t, image, test.change)); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

func TestFenceRefusesTheCandidatesAndEarlierObjectsOfTheirWriters(t *testing.T) {
	var f Fence
	f.Raise(setOf(object(0, 5).ID, object(1, 2).ID))
	f.Raise(setOf(object(0, 3).ID)) // A second collector may be behind.
	for o, want := range map[Object]bool{
		object(0, 1): true, object(0, 5): true, object(0, 6): false, object(1, 2): true, object(1, 3): false,
		object(2, 1): false,
	} {
		if got := f.Refuses(o.ID); got != want {
			t.Errorf("Refuses(%v) = %t", o.ID, got)
		}
	}
}

func TestUsageCoversTheObjectsThatRemain(t *testing.T) {
	var c Collector
	var listing []Object
	for i, second := range []int64{1, 3, 2, 4} {
		o := object(0, int64(i+1))
		o.Size = 10 * second
		o.Modified = time.Unix(second, 0)
		listing = append(listing, o)
	}
	c.Begin(listing, newImage(t))
	c.Forget([]record.ObjectID{listing[0].ID})
	if n, size, oldest := c.Usage(); n != 3 || size != 90 || oldest.Unix() != 2 {
		t.Errorf("got %d objects with %d bytes since %v", n, size, oldest)
	}
}

type objectSet = map[record.ObjectID]bool

// cluster is a model of one partition with two replicas on three brokers, and of the store.
type cluster struct {
	t      *testing.T
	seed   uint64
	random *rand.Rand
	image  *metadata.Image
	store  []Object
	// uploads counts the objects, and inFlight holds the references that have not reached the leader yet.
	uploads  int64
	inFlight []record.ObjectID
	logs     [3]objectSet
	fences   [3]Fence
	// journal holds the references that the partition will recover after it has lost all replicas.
	journal objectSet
	// mayLoseData limits a run to one loss, and hasMoved limits a round to one move. The package promises no more.
	mayLoseData, hasMoved bool
	collector             Collector
}

func (c *cluster) replicas() (leader, follower kafka.NodeID) {
	replicas := c.image.TopicByID(topicID).Partition(0).Replicas
	return replicas[0], replicas[1]
}

func (c *cluster) needs(id record.ObjectID) bool {
	return c.journal[id] || slices.ContainsFunc(c.logs[:], func(log objectSet) bool { return log[id] })
}

// step lets a random event happen, and checks that the store has all needed objects.
func (c *cluster) step() {
	leader, follower := c.replicas()
	switch event := c.random.IntN(12); {
	case event < 2: // A broker uploads an object.
		c.uploads++
		o := object(kafka.NodeID(c.random.IntN(2)), c.uploads)
		c.store = append(c.store, o)
		c.inFlight = append(c.inFlight, o.ID)
	case event < 4 && len(c.inFlight) > 0: // A reference reaches the leader, after any delay.
		i := c.random.IntN(len(c.inFlight))
		if !c.fences[leader].Refuses(c.inFlight[i]) {
			c.logs[leader][c.inFlight[i]] = true
		}
		c.inFlight = slices.Delete(c.inFlight, i, i+1)
	case event == 4: // The follower fetches.
		maps.Copy(c.logs[follower], c.logs[leader])
	case event == 5 && len(c.store) > 0: // The tier receives the records of an object.
		id := c.store[c.random.IntN(len(c.store))].ID
		for _, log := range c.logs {
			delete(log, id)
		}
	case event == 6 && !c.hasMoved: // The leader's replica moves to the third broker.
		c.hasMoved = true
		third := 3 - leader - follower
		maps.Copy(c.logs[third], c.logs[leader])
		clear(c.logs[leader])
		c.image = apply(c.t, c.image, moveTo(third, follower))
		c.inFlight = nil // A new leader epoch rejects the references of earlier ones.
	case event == 7 && c.mayLoseData: // The leader loses its disk just after a fetch, and restarts.
		c.mayLoseData = false
		maps.Copy(c.logs[follower], c.logs[leader])
		clear(c.logs[leader])
		c.fences[leader] = Fence{}
		c.inFlight = nil
	case event == 8 && c.mayLoseData: // The partition loses both replicas.
		c.mayLoseData = false
		maps.Copy(c.journal, c.logs[leader])
		clear(c.logs[leader])
		clear(c.logs[follower])
	case event == 9: // The leader recovers from the journal.
		maps.Copy(c.logs[leader], c.journal)
		clear(c.journal)
	}
	c.checkStore()
}

func (c *cluster) checkStore() {
	for _, references := range append(c.logs[:], c.journal) {
		for id := range references {
			if !slices.ContainsFunc(c.store, func(o Object) bool { return o.ID == id }) {
				c.t.Fatalf("seed %d: the object %v is needed, but has been deleted", c.seed, id)
			}
		}
	}
}

// round runs one round. It calls proceed between any two steps, and abandons the round if the result is false.
func (c *cluster) round(proceed func() bool) {
	c.hasMoved = false
	isFreeOfLoss := !c.mayLoseData && len(c.journal) == 0
	r := c.collector.Begin(slices.Clone(c.store), c.image)
	candidates := r.Candidates()
	for _, broker := range c.random.Perm(len(c.logs)) {
		if !proceed() {
			return
		}
		c.fences[broker].Raise(candidates)
		r.Report(kafka.NodeID(broker), setOf(slices.Collect(maps.Keys(c.logs[broker]))...))
	}
	if !proceed() {
		return
	}
	r.Keep(func(_ objstore.Object, id record.ObjectID) bool { return c.journal[id] })
	deletions, err := c.collector.Finish(r, c.image)
	if err != nil {
		return
	}
	// Without a loss, one round alone must be right. Otherwise the second round would be no reserve.
	if isFreeOfLoss {
		for id := range c.collector.unused {
			if c.needs(id) {
				c.t.Fatalf("seed %d: the object %v is needed, but counts as unused", c.seed, id)
			}
		}
	}
	if proceed() {
		c.store = slices.DeleteFunc(c.store, func(o Object) bool { return slices.Contains(deletions, o.ID) })
		c.collector.Forget(deletions)
		c.checkStore()
	}
}

func TestCollectorDeletesExactlyTheObjectsThatNoLogNeeds(t *testing.T) {
	image := newImage(t)
	for seed := range uint64(3000) {
		c := &cluster{
			t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), image: image,
			logs: [3]objectSet{{}, {}, {}}, journal: objectSet{},
		}
		for round := range 12 {
			c.mayLoseData = round == int(seed%12)
			c.round(func() bool {
				for range c.random.IntN(3) {
					c.step()
				}
				return c.random.IntN(30) > 0
			})
		}
		for range 3 {
			c.round(func() bool { return true })
		}
		for _, o := range c.store {
			if !c.needs(o.ID) {
				t.Fatalf("seed %d: the unused object %v remains after three quiet rounds", seed, o.ID)
			}
		}
	}
}
