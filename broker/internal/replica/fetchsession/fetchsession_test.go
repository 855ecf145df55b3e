package fetchsession

import (
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

var now = time.Unix(1_700_000_000, 0)

func partitionsNamed(names ...string) (all []Partition) {
	for _, n := range names {
		all = append(all, Partition{Key: Key{Topic: n}, MaxBytes: 1000, LogStartOffset: -1})
	}
	return all
}

func names(ps []Partition) string {
	s := ""
	for _, p := range ps {
		s += p.Topic
	}
	return s
}

// begin calls Cache.Begin with a newly allocated Fetch.
func begin(c *Cache, r Request, now time.Time) (*Fetch, error) {
	f := new(Fetch)
	return f, c.Begin(f, r, now)
}

// start opens a fetch session for the given topics and returns its ID. The session's first response has high watermark
// 5 and no records for each topic.
func start(t *testing.T, c *Cache, topics ...string) int32 {
	t.Helper()
	f, err := begin(c, Request{Partitions: partitionsNamed(topics...)}, now)
	if err != nil {
		t.Fatal(err)
	}
	id, include, err := f.Finish(unchangedResults(len(topics)), now)
	if err != nil || id == NoSession {
		t.Fatalf("session %d, %v", id, err)
	}
	for i, in := range include {
		if !in {
			t.Fatalf("a full fetch left out partition %d", i)
		}
	}
	return id
}

func unchangedResults(n int) []Result {
	all := make([]Result, n)
	for i := range all {
		all[i] = Result{HighWatermark: 5}
	}
	return all
}

func TestIncrementalFetchIncludesOnlyChangedPartitions(t *testing.T) {
	c := NewCache(10)
	id := start(t, c, "a", "b", "c")
	f, err := begin(c, Request{SessionID: id, Epoch: 1}, now)
	if err != nil || names(f.Partitions()) != "abc" {
		t.Fatalf("partitions %q, %v", names(f.Partitions()), err)
	}
	results := unchangedResults(3)
	results[0] = Result{HighWatermark: 6, HasRecords: true}
	results[2] = Result{HighWatermark: 5, Failed: true}
	_, include, _ := f.Finish(results, now)
	if !include[0] || include[1] || !include[2] {
		t.Fatalf("include %v", include)
	}
	// Partition "a" returned records, so it moves to the end of the session's order. Partition "c" returned an error,
	// so the next response includes it although its offsets are unchanged.
	f, _ = begin(c, Request{SessionID: id, Epoch: 2}, now)
	if names(f.Partitions()) != "bca" {
		t.Fatalf("order %q, want bca", names(f.Partitions()))
	}
	results = unchangedResults(3)
	results[2].HighWatermark = 6
	_, include, _ = f.Finish(results, now)
	if include[0] || !include[1] || include[2] {
		t.Fatalf("include %v", include)
	}
}

// A Fetch that was reset behaves like a new one, and reusing it does not allocate.
func TestFetchCanBeReusedAfterReset(t *testing.T) {
	c := NewCache(10)
	three, one := start(t, c, "a", "b", "c"), start(t, c, "d")
	sessions := map[int32]string{three: "abc", one: "d"}
	results := unchangedResults(3)
	f := new(Fetch)
	epoch := int32(0)
	again := func() {
		epoch++
		for id, want := range sessions {
			f.Reset()
			if err := c.Begin(f, Request{SessionID: id, Epoch: epoch}, now); err != nil {
				t.Fatal(err)
			}
			if got := f.Partitions(); len(got) != len(want) || got[0].Topic != want[:1] {
				t.Fatalf("partitions %q, want %q", names(got), want)
			}
			_, include, err := f.Finish(results[:len(want)], now)
			if err != nil || len(include) != len(want) || slices.Contains(include, true) {
				t.Fatalf("include %v, %v", include, err)
			}
		}
	}
	again()
	if n := testing.AllocsPerRun(100, again); n > 0 {
		t.Fatalf("got %v allocations, want 0", n)
	}
	f.Reset()
	if err := c.Begin(f, Request{Partitions: partitionsNamed("e")}, now); err != nil || names(f.Partitions()) != "e" {
		t.Fatalf("a full fetch after it: %q, %v", names(f.Partitions()), err)
	}
	if _, include, err := f.Finish(unchangedResults(1), now); err != nil || !include[0] {
		t.Fatalf("include %v, %v", include, err)
	}
}

// As in a session, the last entry of a duplicated partition wins and keeps the position of the first entry.
func TestDuplicatePartitionsAreFetchedOnce(t *testing.T) {
	for name, epoch := range map[string]int32{"new session": InitialEpoch, "without session": FinalEpoch} {
		wanted := partitionsNamed("a", "b", "a", "c", "a")
		wanted[4].FetchOffset = 7
		f, err := begin(NewCache(1), Request{Epoch: epoch, Partitions: wanted}, now)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.Partitions(); names(got) != "abc" || got[0].FetchOffset != 7 {
			t.Errorf("%s: fetches %+v", name, got)
		}
	}
}

func TestPartitionsPerFetchSessionAreLimited(t *testing.T) {
	many := func(from, n int) []Partition {
		all := make([]Partition, n)
		for i := range all {
			all[i].Partition = int32(from + i)
		}
		return all
	}
	c := NewCache(1)
	f, err := begin(c, Request{Partitions: many(0, maxPartitions)}, now)
	if err != nil {
		t.Fatal(err)
	}
	id, _, err := f.Finish(unchangedResults(maxPartitions), now)
	if err != nil || id == NoSession {
		t.Fatalf("session %d, %v", id, err)
	}
	if _, err := begin(c, Request{SessionID: id, Epoch: 1}, now); err != nil {
		t.Errorf("a session at the limit: %v", err)
	}
	if _, err := begin(c, Request{SessionID: id, Epoch: 2, Partitions: many(maxPartitions, 1)},
		now); !errors.Is(err, kerr.FetchSessionIDNotFound) {
		t.Errorf("adding a partition above the limit: got %v, want FETCH_SESSION_ID_NOT_FOUND", err)
	}
	if n, _, _ := c.Stats(); n != 0 {
		t.Errorf("%d sessions are left", n)
	}
	f, err = begin(c, Request{Partitions: many(0, maxPartitions+1)}, now)
	if err != nil || len(f.Partitions()) != maxPartitions+1 {
		t.Fatalf("all at once: %d partitions, %v", len(f.Partitions()), err)
	}
	if id, _, err := f.Finish(unchangedResults(maxPartitions+1), now); err != nil || id != NoSession {
		t.Errorf("session %d, %v", id, err)
	}
}

func TestSessionCanBeCreatedWithoutPartitions(t *testing.T) {
	c := NewCache(10)
	id := start(t, c)
	f, err := begin(c, Request{SessionID: id, Epoch: 1, Partitions: partitionsNamed("a")}, now)
	if err != nil || names(f.Partitions()) != "a" {
		t.Fatalf("%v, %v", f, err)
	}
}

func TestSessionAddsUpdatesAndRemovesPartitions(t *testing.T) {
	c := NewCache(10)
	id := start(t, c, "a", "b")
	changed := partitionsNamed("b", "c")
	changed[0].FetchOffset = 77
	f, err := begin(c, Request{SessionID: id, Epoch: 1, Partitions: changed, Forgotten: []Key{{Topic: "a"}}}, now)
	if err != nil || names(f.Partitions()) != "bc" || f.Partitions()[0].FetchOffset != 77 {
		t.Fatalf("%+v %v", f, err)
	}
	f, err = begin(c, Request{SessionID: id, Epoch: 2, Forgotten: []Key{{Topic: "b"}, {Topic: "c"}}}, now)
	if err != nil || len(f.Partitions()) != 0 {
		t.Fatalf("%+v %v", f, err)
	}
	if id, _, _ := f.Finish(nil, now); id != NoSession {
		t.Fatal("an empty session stayed open")
	}
}

func TestWrongSessionEpochsAndIDsAreRejected(t *testing.T) {
	c := NewCache(10)
	id := start(t, c, "a")
	if _, err := begin(c, Request{SessionID: id, Epoch: 2}, now); !errors.Is(err, kerr.InvalidFetchSessionEpoch) {
		t.Fatal(err)
	}
	_, err := begin(c, Request{SessionID: id, Epoch: 1, UsesTopicIDs: true}, now)
	if !errors.Is(err, kerr.FetchSessionTopicIDError) {
		t.Fatal(err)
	}
	if _, err := begin(c, Request{SessionID: id + 1, Epoch: 1}, now); !errors.Is(err, kerr.FetchSessionIDNotFound) {
		t.Fatal(err)
	}
	if _, err := begin(c, Request{SessionID: id, Epoch: FinalEpoch}, now); err != nil {
		t.Fatal(err)
	}
	if _, err := begin(c, Request{SessionID: id, Epoch: 1}, now); !errors.Is(err, kerr.FetchSessionIDNotFound) {
		t.Fatal("the final epoch did not close the session")
	}
}

func TestFetchFailsIfNewerRequestHasUsedItsSession(t *testing.T) {
	c := NewCache(10)
	id := start(t, c, "a")
	first, _ := begin(c, Request{SessionID: id, Epoch: 1}, now)
	if _, err := begin(c, Request{SessionID: id, Epoch: 2}, now); err != nil {
		t.Fatal(err)
	}
	if _, _, err := first.Finish(unchangedResults(1), now); !errors.Is(err, kerr.InvalidFetchSessionEpoch) {
		t.Fatal(err)
	}
}

func TestFullCacheEvictsIdleSessionsBeforeSmallerOnes(t *testing.T) {
	c := NewCache(2)
	start(t, c, "a", "b", "c")
	start(t, c, "d")
	begin := func(at time.Time, replica bool, topics ...string) int32 {
		f, err := begin(c, Request{FromReplica: replica, Partitions: partitionsNamed(topics...)}, at)
		if err != nil {
			t.Fatal(err)
		}
		id, _, _ := f.Finish(unchangedResults(len(topics)), at)
		return id
	}
	if id := begin(now, false, "e", "f"); id != NoSession {
		t.Fatal("a recently created session was evicted")
	}
	if id := begin(now, true, "e"); id == NoSession {
		t.Fatal("a follower did not get a session")
	}
	if id := begin(now.Add(evictionAge+time.Second), false, "e"); id == NoSession {
		t.Fatal("an unused session was not evicted")
	}
	if _, _, evictions := c.Stats(); evictions != 2 {
		t.Fatalf("%d evictions, want 2", evictions)
	}
}

// TestFetchesSucceedWithMoreClientsThanSessionSlots runs more concurrent clients than
// max.incremental.fetch.session.cache.slots allows sessions for.
func TestFetchesSucceedWithMoreClientsThanSessionSlots(t *testing.T) {
	c := NewCache(4)
	var clients sync.WaitGroup
	for client := range 8 {
		clients.Go(func() {
			at := now
			id, epoch := NoSession, InitialEpoch
			for range 300 {
				at = at.Add(time.Minute)
				f, err := begin(c, Request{
					SessionID:   id,
					Epoch:       epoch,
					FromReplica: client == 0,
					Partitions:  partitionsNamed("a", "b"),
				}, at)
				if err != nil {
					id, epoch = NoSession, InitialEpoch
					continue
				}
				if names(f.Partitions()) != "ab" {
					t.Errorf("fetches %q", names(f.Partitions()))
				}
				if id, _, err = f.Finish(unchangedResults(2), at); err != nil {
					t.Error(err)
				}
				epoch = NextEpoch(epoch)
				if id == NoSession {
					epoch = InitialEpoch
				}
				if sessions, _, _ := c.Stats(); sessions > 4 {
					t.Errorf("%d sessions in 4 slots", sessions)
				}
			}
		})
	}
	clients.Wait()
}

func TestSessionEpochWrapsToOne(t *testing.T) {
	if NextEpoch(math.MaxInt32) != 1 || NextEpoch(1) != 2 {
		t.Fatal("NextEpoch does not wrap from MaxInt32 to 1")
	}
}

// A follower discards responses from an older leader epoch. When it lists the partition with the new epoch, the session
// must send the partition's offsets again.
func TestOffsetsAreResentAfterLeaderEpochChange(t *testing.T) {
	c := NewCache(10)
	id := start(t, c, "a", "b")
	named := partitionsNamed("a", "b")
	named[0].CurrentLeaderEpoch = 7
	f, err := begin(c, Request{SessionID: id, Epoch: 1, Partitions: named}, now)
	if err != nil {
		t.Fatal(err)
	}
	if _, include, _ := f.Finish(unchangedResults(2), now); !include[0] || include[1] {
		t.Fatalf("got include %v, want [true false]", include)
	}
}

// A follower truncates its log and ignores the high watermark if a response reports a diverging epoch. The next
// response must therefore include the high watermark again.
func TestHighWatermarkIsResentAfterDivergence(t *testing.T) {
	c := NewCache(10)
	id := start(t, c, "a")
	for epoch, redirected := range []bool{true, false} {
		f, err := begin(c, Request{SessionID: id, Epoch: int32(epoch) + 1}, now)
		if err != nil {
			t.Fatal(err)
		}
		if _, include, _ := f.Finish([]Result{{HighWatermark: 6, Redirected: redirected}}, now); !include[0] {
			t.Fatalf("the partition was not included in session epoch %d", epoch+1)
		}
	}
}

func TestFullCacheRemembersARefusalUntilASlotIsFree(t *testing.T) {
	c := NewCache(1)
	held := start(t, c, "a")
	request := Request{Partitions: partitionsNamed("b")}
	if c.create(request, now) != nil || !c.refuses(&request, now) {
		t.Fatal("the full cache did not remember the refusal")
	}
	if c.refuses(&request, now.Add(refusalPeriod)) || c.refuses(&Request{FromReplica: true}, now) ||
		c.refuses(&Request{Partitions: partitionsNamed("b", "c")}, now) {
		t.Error("the cache refuses a request that might evict a session")
	}
	c.close(held)
	if c.create(request, now) == nil {
		t.Error("the free slot was not used")
	}
}

func TestConsumerSessionMemoryIsBounded(t *testing.T) {
	c, long := NewCache(10), strings.Repeat("x", 250)
	c.consumerLimit = 3
	open := func(r Request, at time.Time) int32 {
		f, _ := begin(c, r, at)
		id, _, _ := f.Finish(unchangedResults(len(r.Partitions)), at)
		return id
	}
	start(t, c, "a")
	for what, more := range map[string][]Partition{
		"many partitions": partitionsNamed("x", "y", "z"),
		"a long name":     partitionsNamed(long),
	} {
		if open(Request{Partitions: more}, now) != NoSession {
			t.Errorf("a session was created with %s", what)
		}
		_, err := begin(c, Request{SessionID: start(t, c, "b"), Epoch: 1, Partitions: more}, now)
		if !errors.Is(err, kerr.FetchSessionIDNotFound) {
			t.Errorf("adding %s: got %v, want FETCH_SESSION_ID_NOT_FOUND", what, err)
		}
	}
	for _, follower := range []bool{false, true} {
		// The session cache is full, so creating a session for the consumer evicts the unused session.
		if open(Request{FromReplica: follower, Partitions: partitionsNamed("x", "y", "z")},
			now.Add(time.Hour)) == NoSession {
			t.Errorf("follower %v: no session", follower)
		}
	}
}

func TestEvictionFollowsPrivilegeSizeAndAge(t *testing.T) {
	type session struct {
		isFollower bool
		size       int
		age, idle  time.Duration
	}
	const old = evictionAge + 1
	const none = -1
	consumer := func(size int) session { return session{size: size, age: old} }
	follower := func(size int) session { return session{isFollower: true, size: size, age: old} }
	young := session{size: 1, age: evictionAge}
	for name, c := range map[string]struct {
		held   []session
		added  session
		victim int
	}{
		"unused":                  {[]session{consumer(1), {true, 9, 2 * old, old}, consumer(2)}, consumer(3), 1},
		"almost unused":           {[]session{{false, 9, old, evictionAge}}, consumer(3), none},
		"young":                   {[]session{young}, consumer(3), none},
		"old among young":         {[]session{young, young, young, consumer(2), young}, consumer(3), 3},
		"smallest":                {[]session{consumer(2), consumer(1), consumer(3)}, consumer(4), 1},
		"lowest ID":               {[]session{consumer(1), consumer(1)}, consumer(2), 0},
		"same size":               {[]session{consumer(3)}, consumer(3), none},
		"follower for a consumer": {[]session{follower(1)}, consumer(3), none},
		"consumer for a follower": {[]session{follower(1), consumer(9), follower(2)}, follower(3), 1},
		"smaller follower":        {[]session{follower(4), follower(2)}, follower(3), 1},
		"larger follower":         {[]session{follower(4)}, follower(3), none},
	} {
		for range 20 { // The cache visits its sessions in random order.
			cache := NewCache(len(c.held))
			total := 0
			for i, s := range c.held {
				held := &Session{id: int32(i), privileged: s.isFollower, cachedSize: s.size, created: now.Add(-s.age)}
				cache.touch(held, s.size, now.Add(-s.idle))
				cache.sessions[held.id] = held
				total += s.size
			}
			if _, partitions, _ := cache.Stats(); partitions != total {
				t.Fatalf("%s: the cache has %d partitions, want %d", name, partitions, total)
			}
			got := none
			if victim := cache.evictFor(c.added.isFollower, c.added.size, now); victim != nil {
				got = int(victim.id)
			}
			if got != c.victim {
				t.Fatalf("%s: session %d was evicted, want %d", name, got, c.victim)
			}
		}
	}
}

func TestSessionsMayGrowUpToTheLimits(t *testing.T) {
	c := NewCache(2)
	c.consumerLimit = 2
	longest := partitionsNamed(strings.Repeat("x", 249))
	if _, err := begin(c, Request{SessionID: start(t, c, "a"), Epoch: 1, Partitions: longest}, now); err != nil {
		t.Errorf("a consumer at the limits: %v", err)
	}
	follower := Request{FromReplica: true, Partitions: partitionsNamed("a", "b", "c")}
	if c.create(follower, now) == nil {
		t.Error("a follower counts towards the limit of the consumers")
	}
	if _, _, evictions := c.Stats(); evictions > 0 {
		t.Error("a follower has evicted a session although a slot was free")
	}
}

func TestRefusalOfAFollowerDoesNotAffectConsumers(t *testing.T) {
	c := NewCache(1)
	follower := Request{FromReplica: true}
	if c.create(follower, now) == nil || c.create(follower, now) != nil || c.refuses(&Request{}, now) {
		t.Error("the cache remembers the refusal of the second follower")
	}
}
