package ksql

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/shopspring/decimal"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/format"
)

// doubleTolerance is the absolute error that ksqlDB's runner allows for a binary floating-point number.
const doubleTolerance = 1e-6

func isInternalTopic(name string) bool { return strings.HasPrefix(name, "_confluent") }

func (e *execution) compareOutputs() error {
	byTopic := map[string][]recordSpec{}
	for _, spec := range e.Outputs {
		if !isInternalTopic(spec.Topic) {
			byTopic[spec.Topic] = append(byTopic[spec.Topic], spec)
		}
	}
	// ksqlDB's runner checks nothing if a case expects no output. This runner requires that there is none.
	for _, name := range e.box.Planner.Catalog.SourceNames() {
		if source := orAbort(e.box.Source(name)); source.IsDerived && len(e.Outputs) == 0 {
			byTopic[source.Topic] = nil
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		got, want := e.box.Records(topic), byTopic[topic]
		for i := range max(len(got), len(want)) {
			var err error
			switch {
			case i >= len(got):
				err = fmt.Errorf("missing %s, %s", want[i].Key, want[i].Value)
			case i >= len(want):
				err = fmt.Errorf("unexpected %q, %q", got[i].Key, got[i].Value)
			default:
				err = e.compareRecord(got[i], want[i])
			}
			if err != nil {
				return fmt.Errorf("%s[%d] (%d of %d records): %w", topic, i, len(got), len(want), err)
			}
		}
	}
	return nil
}

func (e *execution) compareRecord(got *kgo.Record, want recordSpec) error {
	source := e.sourceOf(got.Topic)
	key, window := cutWindow(source.Window, got.Key)
	err := cmp.Or(
		compare("key", withoutEmptyBytes(e.decode(format.KeyOf(source), key)), parse(want.Key)),
		compare("value", withoutEmptyBytes(e.decode(format.ValueOf(source), got.Value)), parse(want.Value)))
	wantWindow := *cmp.Or(want.Window, &windowSpec{})
	wantWindow.Type = strings.ToLower(wantWindow.Type)
	isSameHeader := func(a, b kgo.RecordHeader) bool { return a.Key == b.Key && bytes.Equal(a.Value, b.Value) }
	switch timestamp := strconv.FormatInt(got.Timestamp.UnixMilli(), 10); {
	case err != nil:
		return err
	case window != wantWindow:
		return fmt.Errorf("the window is %v, want %v", window, wantWindow)
	case want.Timestamp != "" && timestamp != want.Timestamp.String():
		return fmt.Errorf("the timestamp is %s, want %s", timestamp, want.Timestamp)
	case !slices.EqualFunc(got.Headers, want.Headers, isSameHeader):
		return fmt.Errorf("the headers are %q, want %q", got.Headers, want.Headers)
	}
	return nil
}

func cutWindow(w *catalog.Window, key []byte) ([]byte, windowSpec) {
	if w == nil || key == nil {
		return key, windowSpec{}
	}
	n := len(key)
	start := int64(binary.BigEndian.Uint64(key[n-8:]))
	if w.Kind == catalog.Session {
		return key[:n-16], windowSpec{start, int64(binary.BigEndian.Uint64(key[n-16:])), "session"}
	}
	return key[:n-8], windowSpec{start, start + w.Size.Milliseconds(), "time"}
}

// withoutEmptyBytes replaces the empty byte strings in the top-level fields with null, as ksqlDB's runner does.
func withoutEmptyBytes(value any) any {
	members, _ := value.(map[string]any)
	for name, member := range members {
		if b, ok := member.([]byte); ok && len(b) == 0 {
			members[name] = nil
		}
	}
	return value
}

// compare returns the first difference between a result of execution.decode and its expected JSON.
func compare(path string, got any, want jsontree.Node) (err error) {
	members, isObject := got.(map[string]any)
	elements, isArray := got.([]any)
	switch {
	case isObject && want.Kind() == jsontree.Object && len(members) == len(membersOf(want)):
		wanted := membersOf(want)
		for _, name := range slices.Sorted(maps.Keys(wanted)) {
			member := members[name]
			if member == nil {
				member = members[strings.ToUpper(name)]
			}
			err = cmp.Or(err, compare(path+"."+name, member, wanted[name]))
		}
	case isArray && want.Kind() == jsontree.Array && len(elements) == want.Len():
		for i, element := range slices.Collect(want.Elements()) {
			err = cmp.Or(err, compare(fmt.Sprintf("%s[%d]", path, i), elements[i], element))
		}
	case !matchesScalar(got, want):
		text := string(serde.Marshal(got))
		if d, ok := got.(decimal.Decimal); ok {
			text = d.StringFixed(-d.Exponent())
		}
		wantText, _ := serde.Compact(nil, want.Source())
		err = fmt.Errorf("%s is %s, want %s", path, text, cmp.Or(string(wantText), "null"))
	}
	return err
}

func membersOf(object jsontree.Node) map[string]jsontree.Node {
	members := map[string]jsontree.Node{}
	for name, member := range object.Members() {
		members[string(name)] = member
	}
	return members
}

func matchesScalar(got any, want jsontree.Node) bool {
	switch got := got.(type) {
	case nil:
		return want.IsNull()
	case bool:
		return want.Kind() == jsontree.Boolean && want.IsTrue() == got
	case string:
		return want.Kind() == jsontree.String && want.Text() == got
	case []byte:
		return matchesScalar(base64.StdEncoding.EncodeToString(got), want)
	case int64:
		return want.IsNumber() && numberOf(want).Equal(decimal.NewFromInt(got))
	case float64:
		return want.IsNumber() && math.Abs(want.Float(64)-got) < doubleTolerance
	case decimal.Decimal:
		wanted, err := decimal.NewFromString(textOf(want))
		return err == nil && wanted.Equal(got) &&
			(wanted.Exponent() == got.Exponent() || want.Kind() == jsontree.Integer && got.Exponent() > 0)
	}
	return false
}
