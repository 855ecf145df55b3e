package sandbox_test

import (
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/sandbox"
	"moldau.dev/moldau/internal/streams/task"
)

var randomCases = flag.Uint64("cases", 200, "the number of random queries")

// Each case has random partition counts, partitioners, disorder, task speeds and crashes.
func TestRandomQueriesEqualTheNaiveEvaluator(t *testing.T) {
	for seed := range *randomCases {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := randomCase{generator: generator{Rand: rand.New(rand.NewPCG(seed, 0))}}
			c.grace = pick(c.generator, 0, 0, 20, 200)
			statement, want := c.query(c.from())
			got, problems, err := c.run(t, statement)
			if err != nil {
				t.Fatalf("%s%s\n%v", c.script, statement, err)
			}
			slices.Sort(got)
			slices.Sort(want)
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("%s%s\n-naive +planner:\n%s%v", c.script, statement, diff, problems)
			}
		})
	}
}

type randomCase struct {
	generator
	script  string
	writes  []write
	sources []relation
}

// write is a record with the time at which it is produced.
type write struct {
	record *kgo.Record
	at     int
}

func (c *randomCase) from() relation {
	shape := pick(c.generator, "S", "T", "ST", "SS", "TT", "STT", "SST", "STS", "TTT", "SSS", "TTTT")
	from := c.source(shape[:1] + "0")
	for i := 1; i < len(shape); i++ {
		from = c.join(from, c.source(fmt.Sprint(shape[i:i+1], i)))
	}
	return from
}

// source declares and fills a table if the name starts with T, and otherwise a stream. The tables change before the
// first row of a stream, so that a stream-table join has only one correct result.
func (c *randomCase) source(name string) relation {
	r := relation{sql: name, columns: []string{name + ".K", name + ".A", name + ".B"}, isTable: name[0] == 'T'}
	r.keys = []string{r.columns[0]}
	kind, key, now, disorder := "STREAM", "KEY", 200, c.grace
	if r.isTable {
		kind, key, now, disorder = "TABLE", "PRIMARY KEY", 0, 0
	}
	partitions, usesMurmur2 := pick(c.generator, 1, 2, 3, 3), c.IntN(3) > 0
	c.script += fmt.Sprintf("CREATE %s %s (K INT %s, A INT, B INT) WITH (KAFKA_TOPIC='%[2]s', VALUE_FORMAT='JSON', "+
		"PARTITIONS=%[4]d); -- murmur2: %v\n", kind, name, key, partitions, usesMurmur2)
	if r.isTable && !usesMurmur2 {
		c.revealPartitioner(name, int32(partitions))
	}
	for range c.IntN(40) {
		now += c.IntN(5)
		k, a, b := c.IntN(7), c.nullable(), c.nullable()
		record := &kgo.Record{
			Topic: name, Partition: -1, Key: binary.BigEndian.AppendUint32(nil, uint32(k)),
			Timestamp: time.UnixMilli(int64(now)),
		}
		if !usesMurmur2 {
			record.Partition = int32(k % partitions)
		}
		if r.isTable {
			r.rows = slices.DeleteFunc(r.rows, func(t tuple) bool { return t.values[r.columns[0]] == k })
		}
		if !r.isTable || c.IntN(5) > 0 {
			record.Value, _ = json.Marshal(map[string]any{"a": a, "b": b})
			r.rows = append(r.rows, tuple{map[string]any{r.columns[0]: k, r.columns[1]: a, r.columns[2]: b}, now})
		}
		c.writes = append(c.writes, write{record, now + c.IntN(disorder+1)})
	}
	c.sources = append(c.sources, r)
	return r
}

// revealPartitioner deletes an unused key in each partition where murmur2 would not put it. A task waits for misplaced
// rows of a table only after it has seen one. Until then it can miss a match, as docs/reference/sql.md explains.
func (c *randomCase) revealPartitioner(topic string, partitions int32) {
	for id := range uint32(20) {
		key := binary.BigEndian.AppendUint32(nil, 100+id)
		c.writes = append(c.writes, write{record: &kgo.Record{
			Topic: topic, Key: key, Timestamp: time.UnixMilli(0),
			Partition: (task.PartitionOf(key, partitions) + 1) % partitions,
		}})
	}
}

func (c *randomCase) nullable() any {
	if c.IntN(6) == 0 {
		return nil
	}
	return c.IntN(7)
}

// run produces the input in batches of random sizes, lets all windows close, and returns the final rows.
func (c *randomCase) run(t *testing.T, statement string) (rows []string, problems []error, err error) {
	s := sandbox.New(t.Context(), sandbox.Config{AlignsTime: true, Random: c.Rand})
	if err := s.Run(c.script + statement); err != nil {
		return nil, nil, err
	}
	slices.SortStableFunc(c.writes, func(a, b write) int { return a.at - b.at })
	for batch := range slices.Chunk(c.writes, pick(c.generator, 1, 10, 1000, 1000)) {
		var records []*kgo.Record
		for _, w := range batch {
			records = append(records, w.record)
		}
		if err := s.Produce(records...); err != nil {
			return nil, nil, err
		}
	}
	// Each join of streams can delay the result by up to two idle timeouts.
	if err := s.Advance(time.Duration(40+50*strings.Count(statement, "WITHIN")) * time.Second); err != nil {
		return nil, nil, err
	}
	rows, err = finalRows(s, strings.HasSuffix(statement, "FINAL;"))
	return rows, s.Problems, err
}

// finalRows returns the rows of RESULT. If isFinal is true, a window that was emitted twice appears twice.
func finalRows(s *sandbox.Sandbox, isFinal bool) ([]string, error) {
	source, err := s.Source("RESULT")
	if err != nil {
		return nil, err
	}
	decoded, err := s.Rows("RESULT")
	if err != nil {
		return nil, err
	}
	rows := map[string]string{}
	for i, record := range s.Records(source.Topic) {
		id := fmt.Sprint(i)
		if source.Kind == catalog.Table && !isFinal {
			id = string(record.Key)
		}
		var values []any
		for j, column := range source.Columns {
			if strings.HasPrefix(column.Name, "X") {
				values = append(values, decoded[i].Values[j])
			}
		}
		rows[id] = fmt.Sprint(values...)
		if record.Value == nil {
			delete(rows, id)
		}
	}
	return slices.Collect(maps.Values(rows)), nil
}
