package connect_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
)

func TestDecimalBytesAreThoseOfJava(t *testing.T) {
	for unscaled, want := range map[int64]string{
		0: "\x00", 127: "\x7f", 128: "\x00\x80", -1: "\xff", -128: "\x80", -129: "\xff\x7f", 65536: "\x01\x00\x00",
	} {
		got := connect.DecimalBytes(big.NewInt(unscaled))
		if string(got) != want || connect.UnscaledDecimal(got).Int64() != unscaled {
			t.Errorf("%d becomes %x and then %v", unscaled, got, connect.UnscaledDecimal(got))
		}
	}
}

func TestDateIsTheLocalCalendarDay(t *testing.T) {
	evening := time.Date(1969, 12, 31, 23, 0, 0, 0, time.FixedZone("", -5*3600))
	day, ok := connect.Data{Schema: connect.DateSchema(), Value: connect.Days(evening)}.Time()
	if !ok || day.Format(time.RFC3339) != "1969-12-31T00:00:00Z" {
		t.Errorf("got %v, %v", day, ok)
	}
}

func TestValidateNamesTheWrongField(t *testing.T) {
	schema := &connect.Schema{Type: connect.TypeStruct, Fields: []connect.Field{
		{
			Name:   "sizes",
			Schema: &connect.Schema{Type: connect.TypeArray, Elem: &connect.Schema{Type: connect.TypeInt32}},
		},
		{Name: "note", Schema: connect.String("").Schema},
	}}
	if err := schema.Validate(connect.NewStruct(schema, []any{int32(1)})); err != nil {
		t.Error(err)
	}
	err := schema.Validate(connect.NewStruct(schema, []any{int32(1), 2}))
	if err == nil || !strings.HasPrefix(err.Error(), "field sizes: element 1: a Go value of type int ") {
		t.Errorf("got %v", err)
	}
}

func settings() []connect.Setting {
	return []connect.Setting{
		{Name: "prefix", Aliases: []string{"server.name"}, Required: true},
		{Name: "mode", Default: "bulk", Values: []string{"", "bulk", "incrementing"}},
		{Name: "size", Type: connect.SettingInt, Default: "10", Min: 1},
		{Name: "tables", Type: connect.SettingList},
		{Name: "queue", Type: connect.SettingInt, Support: connect.Ignored},
		{Name: "signal", Default: "false", Support: connect.Unsupported},
		{Name: "mask.*.chars", Support: connect.Unsupported},
	}
}

func TestConfigAppliesAliasesAndDefaults(t *testing.T) {
	c, err := connect.NewConfig(settings(), map[string]string{
		"server.name": " db ", "mode": "INCREMENTING", "tables": "a, b,", "queue": "x", "signal": "FALSE", "other": "1",
	})
	got := []any{c.String("prefix"), c.String("mode"), c.Int("size"), c.IsSet("size"), c.List("tables"), c.Unknown()}
	want := []any{"db", "incrementing", 10, false, []string{"a", "b"}, []string{"other"}}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func TestConfigReportsEveryMistake(t *testing.T) {
	_, err := connect.NewConfig(settings(),
		map[string]string{"mode": "all", "size": "0", "signal": "true", "mask.3.chars": "name"})
	const unsupported = ": this setting would change the results and is not supported. " +
		"Remove it, or run the connector on a Java worker."
	want := []string{
		"prefix: a value is required", `mode: "all" is not supported. Use one of: bulk, incrementing`,
		"size: the value must be at least 1, but is 0", "signal" + unsupported, "mask.3.chars" + unsupported,
	}
	if diff := cmp.Diff(want, strings.Split(err.Error(), "\n")); diff != "" {
		t.Error(diff)
	}
}

func TestOffsetKeepsLargeIntegers(t *testing.T) {
	var got connect.Offset
	err := json.Unmarshal([]byte(`{"partition":{"a":"b"},"offset":{"lsn":9007199254740993,"f":1.5}}`), &got)
	if want := (map[string]any{"lsn": int64(9007199254740993), "f": 1.5}); err != nil || !cmp.Equal(got.Offset, want) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestEachNameHasOneOwner(t *testing.T) {
	owned := make([]int, 3)
	for name := range 30 {
		for index := range owned {
			if task := (connect.Task{Index: index, Count: len(owned)}); task.Owns(strconv.Itoa(name)) {
				owned[index]++
			}
		}
	}
	if owned[0]+owned[1]+owned[2] != 30 || slices.Contains(owned, 0) {
		t.Errorf("the tasks own %v names", owned)
	}
}

func TestFilesStayInsideTheAllowedDirectories(t *testing.T) {
	root := t.TempDir()
	path := func(name string) string { return filepath.Join(root, name) }
	err := errors.Join(
		os.Mkdir(path("logs"), 0o700), os.Mkdir(path("logs2"), 0o700), os.Mkdir(path("pods"), 0o700),
		os.WriteFile(path("logs2/secret"), nil, 0o600), os.WriteFile(path("pods/app"), []byte("line"), 0o600),
		os.Symlink(path("logs2/secret"), path("logs/escape")), os.Symlink(path("pods/app"), path("logs/app")),
		os.Symlink("../logs2", path("logs/up")), os.Symlink(path("logs2/new"), path("logs/dangling")),
	)
	if err != nil {
		t.Fatal(err)
	}
	files := connect.Files{path("logs"), path("pods")}
	for _, name := range []string{"logs2/secret", "logs/escape", "logs/up/secret", "logs/up/new"} {
		if _, err := files.ReadFile(path(name)); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("reading %s returns %v", name, err)
		}
	}
	if _, err := files.OpenFile(path("logs/dangling"), os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		t.Error("a file was created through a link")
	}
	if data, err := files.ReadFile(path("logs/app")); string(data) != "line" {
		t.Errorf("a link into another allowed directory returns %v", err)
	}
	if matches, err := files.Glob(path("logs/*")); !slices.Equal(matches, []string{path("logs/app")}) {
		t.Errorf("the matches are %v, %v", matches, err)
	}
	if connect.Files(nil).Check(path("logs/app")) == nil {
		t.Error("an empty list allows a file")
	}
}

// A sink may derive the ID of a document from the printed position.
func TestPrintedPositionHasTheOffset(t *testing.T) {
	position := connect.Position{TopicPartition: connect.TopicPartition{Topic: "orders", Partition: 1}, Offset: 42}
	if got := position.String(); got != "orders-1@42" {
		t.Errorf("got %s, want orders-1@42", got)
	}
}
