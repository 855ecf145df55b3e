package browse

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"math"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// Side is one of the two topics in a comparison. The topics may be in different clusters.
type Side struct {
	Conn  *Conn
	Topic string
}

// Comparison describes the differences between two topics.
type Comparison struct {
	// Settings lists the differing topic configurations, including "partitions" and "replication.factor".
	Settings []Setting `json:"settings"`
	// Equal, Changed, OnlyLeft and OnlyRight count the keys in each category.
	Equal     int64 `json:"equal"`
	Changed   int64 `json:"changed"`
	OnlyLeft  int64 `json:"onlyLeft"`
	OnlyRight int64 `json:"onlyRight"`
	// Keyless counts the records without a key in the left and right topic. They are not compared.
	Keyless [2]int64 `json:"keyless"`
	// Differences is a sample of the differing keys, sorted by key.
	Differences []Difference `json:"differences"`
}

// Setting is a topic configuration key whose value differs between the two compared topics.
type Setting struct {
	Name  string `json:"name"`
	Left  string `json:"left"`
	Right string `json:"right"`
}

// Difference describes a record key whose value differs between the two compared topics. Left and Right locate the
// key's latest record in each topic, and are nil if that topic has no value for the key.
type Difference struct {
	// Key is truncated to 4 KiB. It is nil if the record was deleted during the comparison.
	Key   []byte    `json:"keyBase64"`
	Left  *Location `json:"left"`
	Right *Location `json:"right"`
}

// Kind returns "changed", "only left" or "only right".
func (d Difference) Kind() string {
	switch {
	case d.Right == nil:
		return "only left"
	case d.Left == nil:
		return "only right"
	default:
		return "changed"
	}
}

// Location is the partition and offset of a record.
type Location struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// defaultMaxComparedKeys is the default of Browser.MaxComparedKeys. That many keys take about 100 MB.
const defaultMaxComparedKeys = 800_000

// Compare compares the configuration of two topics and the latest committed value of each record key. A key whose
// latest record is a tombstone counts as absent. The result lists up to limit differences. To bound memory, Compare
// reads the topics in several passes, each of which covers up to MaxComparedKeys keys of the left side's Browser. At
// most two comparisons run at a time.
func Compare(ctx context.Context, left, right Side, limit int) (*Comparison, error) {
	sides := [2]Side{left, right}
	lease, err := acquireLease(ctx, left.Conn.browser.comparisons)
	if err != nil {
		return nil, err
	}
	defer lease.Release()
	c := &Comparison{Settings: []Setting{}, Differences: []Difference{}}
	if err := c.compareSettings(ctx, sides); err != nil {
		return nil, err
	}
	t := keyTable{
		last:    math.MaxUint64,
		maxKeys: cmp.Or(left.Conn.browser.MaxComparedKeys, defaultMaxComparedKeys),
		seeds:   [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
	}
	for {
		t.newest, t.keyless = map[[2]uint64][2]keyVersion{}, [2]int64{}
		for i, side := range sides {
			if err := side.Conn.visit(ctx, Query{Topic: side.Topic}, func(r *kgo.Record) { t.add(i, r) }); err != nil {
				return nil, err
			}
		}
		c.count(&t, limit)
		if t.last == math.MaxUint64 {
			return c, c.findKeys(ctx, sides)
		}
		t.first, t.last = t.last+1, t.last+min(t.last-t.first+1, math.MaxUint64-t.last)
	}
}

// visit calls fn for each record of a query, in offset order within each partition.
func (c *Conn) visit(ctx context.Context, q Query, fn func(*kgo.Record)) error {
	var counted []byte
	if q.Limit > 0 {
		counted = []byte{}
	}
	q.Render = func(r *kgo.Record) ([]byte, error) {
		fn(r)
		return counted, nil
	}
	reader, err := c.Open(ctx, q)
	if err != nil {
		return err
	}
	defer reader.Close()
	return reader.Each(func([]byte) error { return nil })
}

func (c *Comparison) compareSettings(ctx context.Context, sides [2]Side) error {
	values := map[string][2]string{}
	for i, side := range sides {
		set := func(name string, value any) {
			both := values[name]
			both[i] = fmt.Sprint(value)
			values[name] = both
		}
		admin := kadm.NewClient(side.Conn.Client)
		topics, listErr := admin.ListTopicsWithInternal(ctx, side.Topic)
		configs, describeErr := admin.DescribeTopicConfigs(ctx, side.Topic)
		described, missing := configs.On(side.Topic, nil)
		if err := cmp.Or(listErr, topics.Error(), describeErr, missing, described.Err); err != nil {
			return fmt.Errorf("describe %s: %w", side.Topic, err)
		}
		set("partitions", len(topics[side.Topic].Partitions))
		set("replication.factor", topics[side.Topic].Partitions.NumReplicas())
		for _, config := range described.Configs {
			set(config.Key, config.MaybeValue())
		}
	}
	for _, name := range sorts.SortedKeys(values) {
		if both := values[name]; both[0] != both[1] {
			c.Settings = append(c.Settings, Setting{name, both[0], both[1]})
		}
	}
	return nil
}

// keyTable holds the latest record for each key in the two topics being compared. To bound memory, it holds only the
// keys whose hash is in the range [first, last]. When the table is full, it drops the keys in the upper half of that
// range. A later pass over the topics compares the dropped keys.
type keyTable struct {
	seeds       [2]maphash.Seed
	first, last uint64
	maxKeys     int
	newest      map[[2]uint64][2]keyVersion
	keyless     [2]int64
}

type keyVersion struct {
	valueHash           uint64
	offset, timestampMs int64
	partition           int32
	seen, present       bool
}

func (t *keyTable) add(side int, r *kgo.Record) {
	if r.Key == nil {
		t.keyless[side]++
		return
	}
	key := [2]uint64{maphash.Bytes(t.seeds[0], r.Key), maphash.Bytes(t.seeds[1], r.Key)}
	if key[0] < t.first || key[0] > t.last {
		return
	}
	both := t.newest[key]
	if old := both[side]; old.seen && old.partition != r.Partition && old.timestampMs > r.Timestamp.UnixMilli() {
		return
	}
	both[side] = keyVersion{
		maphash.Bytes(t.seeds[0], r.Value), r.Offset, r.Timestamp.UnixMilli(), r.Partition, true, r.Value != nil,
	}
	t.newest[key] = both
	if len(t.newest) > t.maxKeys {
		t.last = t.first + (t.last-t.first)/2
		maps.DeleteFunc(t.newest, func(key [2]uint64, _ [2]keyVersion) bool { return key[0] > t.last })
	}
}

func (v keyVersion) location() *Location {
	if !v.present {
		return nil
	}
	return &Location{v.partition, v.offset}
}

func (c *Comparison) count(t *keyTable, limit int) {
	c.Keyless = t.keyless
	for _, both := range t.newest {
		switch left, right := both[0], both[1]; {
		case !left.present && !right.present:
			continue
		case !right.present:
			c.OnlyLeft++
		case !left.present:
			c.OnlyRight++
		case left.valueHash != right.valueHash:
			c.Changed++
		default:
			c.Equal++
			continue
		}
		if len(c.Differences) < limit {
			c.Differences = append(c.Differences, Difference{Left: both[0].location(), Right: both[1].location()})
		}
	}
}

// findKeys reads the record key of each entry in c.Differences from its topic, because the comparison keeps only hashes
// of the keys in memory.
func (c *Comparison) findKeys(ctx context.Context, sides [2]Side) error {
	for i, d := range c.Differences {
		side, place := sides[0], d.Left
		if place == nil {
			side, place = sides[1], d.Right
		}
		q := Query{
			Offsets: map[kafka.TopicPartition]int64{{Topic: side.Topic, Partition: place.Partition}: place.Offset},
			Limit:   1,
		}
		if err := side.Conn.visit(ctx, q, func(r *kgo.Record) {
			if r.Offset == place.Offset {
				c.Differences[i].Key = bytes.Clone(r.Key[:min(len(r.Key), 4<<10)])
			}
		}); err != nil {
			return err
		}
	}
	sorts.SortFunc(c.Differences, func(a, b Difference) int { return bytes.Compare(a.Key, b.Key) })
	return nil
}
