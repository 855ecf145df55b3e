package task_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/driver"
	"moldau.dev/moldau/internal/streams/task"
)

// plainCodec encodes strings. It cannot decode "undecodable" or encode "unencodable", and panics on "explosive".
type plainCodec struct{}

func (plainCodec) Format() string { return "string" }

func (plainCodec) Encode(dst []byte, _ task.Field, value any) ([]byte, error) {
	if value == "unencodable" {
		return nil, errBadValue
	}
	return append(dst, value.(string)...), nil
}

func (plainCodec) Decode(_ task.Field, data []byte) (any, error) {
	switch string(data) {
	case "undecodable":
		return nil, errBadValue
	case "explosive":
		panic("explosion")
	}
	return string(data), nil
}

var (
	errBadValue = errors.New("bad value")
	plain       = task.Codecs{Key: plainCodec{}, Value: plainCodec{}}
)

func streamOf(b *task.Builder, topic string) *task.Node {
	return b.Source(task.Source{Topic: topic, Codecs: plain})
}

func tableOf(b *task.Builder, topic string) *task.Node {
	return b.ToTable(b.Source(task.Source{Topic: topic, Codecs: plain, IsTable: true}), topic, plain)
}

// orNull returns a string, or "null" for nil.
func orNull(value any) string {
	if value == nil {
		return "null"
	}
	return value.(string)
}

func joinWithPlus(_, left, right any) (any, error) { return orNull(left) + "+" + orNull(right), nil }

func toUpper(r task.Record) (any, error) { return strings.ToUpper(r.Value.(string)), nil }

func startsWithA(r task.Record) (bool, error) { return r.Value.(string)[0] == 'a', nil }

// initialOf returns the first letter of the value, or nil if that is an underscore.
func initialOf(r task.Record) (any, error) {
	if initial := r.Value.(string)[:1]; initial != "_" {
		return initial, nil
	}
	return nil, nil
}

func groupByInitial(r task.Record) (key, value any, err error) {
	key, err = initialOf(r)
	return key, r.Value, err
}

// history is an aggregation that appends each added and each subtracted value to the aggregate.
func history(store string) task.Aggregation {
	appendWith := func(sign string) func(task.Record, any) (any, error) {
		return func(r task.Record, aggregate any) (any, error) {
			earlier, _ := aggregate.(string)
			return earlier + sign + r.Value.(string), nil
		}
	}
	return task.Aggregation{
		Kind: "Aggregate", Store: store, Codecs: plain, Add: appendWith("+"), Subtract: appendWith("-"),
	}
}

// failer is implemented by testing.T and rapid.T.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// fixture runs a topology whose result goes to the topic "out". Records are written as "key=value@timestamp", and an
// input record has its topic and a colon in front.
type fixture struct {
	*driver.Driver
	t        failer
	topology *task.Topology
	// seen is the number of output records that send has returned.
	seen int
}

func newFixture(t failer, partitions int32, config task.Config, build func(*task.Builder) *task.Node) *fixture {
	t.Helper()
	b := task.NewBuilder("app")
	b.Sink(build(b), "out", plain)
	f := &fixture{t: t}
	var err error
	f.topology, err = b.Build()
	f.check(err)
	f.Driver, err = driver.New(f.topology, config, partitions, time.UnixMilli(0))
	f.check(err)
	return f
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatalf("%v", err)
	}
}

// send writes records that are separated by spaces, processes them, and returns the new output in the same form.
func (f *fixture) send(input string) string {
	f.t.Helper()
	f.check(f.Send(parseInput(input)...))
	output := f.Records("out")[f.seen:]
	f.seen += len(output)
	return formatOutput(output)
}

// play runs a script with lines of the form "input -> output". It restarts the tasks after each line.
func (f *fixture) play(script string) {
	f.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(script)) {
		input, want, _ := strings.Cut(line, "->")
		if got := f.send(input); got != strings.TrimSpace(want) {
			f.t.Fatalf("%s: got %q", strings.TrimSpace(line), got)
		}
		f.check(f.Restart())
	}
}

// rows returns the table that results from the records of a topic.
func (f *fixture) rows(topic string) map[string]string {
	rows := map[string]string{}
	for _, r := range f.Records(topic) {
		rows[string(r.Key)] = string(r.Value)
		if r.Value == nil {
			delete(rows, string(r.Key))
		}
	}
	return rows
}

// wantDrops checks the reasons other than NoPartner, which TestSkippedRecordsAreCounted covers.
func (f *fixture) wantDrops(want ...task.DropReason) {
	f.t.Helper()
	var got []task.DropReason
	for _, drop := range f.Drops {
		if drop.Reason != task.NoPartner {
			got = append(got, drop.Reason)
		}
	}
	if !slices.Equal(got, want) {
		f.t.Fatalf("dropped records: got %q, want %q", got, want)
	}
}

func parseInput(input string) []*kgo.Record {
	nullable := func(s string) []byte {
		if s == "null" {
			return nil
		}
		return []byte(s)
	}
	var records []*kgo.Record
	for field := range strings.FieldsSeq(input) {
		topic, rest, _ := strings.Cut(field, ":")
		key, rest, _ := strings.Cut(rest, "=")
		value, rest, _ := strings.Cut(rest, "@")
		timestamp, _ := strconv.ParseInt(rest, 10, 64) // A missing timestamp is 0.
		records = append(records, &kgo.Record{
			Topic: topic, Partition: -1,
			Key: nullable(key), Value: nullable(value), Timestamp: time.UnixMilli(timestamp),
		})
	}
	return records
}

func formatOutput(records []*kgo.Record) string {
	nullable := func(data []byte) string {
		if data == nil {
			return "null"
		}
		return string(data)
	}
	var fields []string
	for _, r := range records {
		fields = append(fields, fmt.Sprintf("%s=%s@%d", nullable(r.Key), nullable(r.Value), r.Timestamp.UnixMilli()))
	}
	return strings.Join(fields, " ")
}
