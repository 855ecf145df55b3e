package broker

import (
	"encoding/binary"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/race"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestLargeAnswersTakeLittleMemory asks every API for 30,000 things at once: for as many
// different ones as a few hundred kilobytes can name, or again and again for one that there is,
// with all that can be said of it. The answer may have a hundred megabytes, but not the node.
func TestLargeAnswersTakeLittleMemory(t *testing.T) {
	if race.Enabled {
		t.Skip("the bound is that of the binary: with the race detector things are larger, and pools drop what they are given")
	}
	const things = 30_000
	n := startNodeOn(t, memfs.New(), "auto.create.topics.enable=false")
	n.createTopic("t", 2, nil)
	n.produce("t", 0, 10)
	offsets := kadm.Offsets{}
	offsets.AddOffset("t", 0, 1, -1)
	if err := n.admin().CommitAllOffsets(t.Context(), "t", offsets); err != nil {
		t.Fatal(err)
	}
	for _, key := range n.advertised() {
		switch kmsg.Key(key.ApiKey) {
		case kmsg.UnregisterBroker, kmsg.JoinGroup, kmsg.Produce, kmsg.Fetch: // They name one thing, or have tests of their own.
			continue
		}
		if !testtier.IsFull() && kmsg.Key(key.ApiKey) != kmsg.Metadata {
			continue
		}
		for _, kind := range kindsOf(key.ApiKey) {
			for depth := range 2 {
				for _, same := range []bool{false, true} {
					req := kmsg.RequestForKey(key.ApiKey)
					req.SetVersion(key.MaxVersion)
					crowd := crowd{kind: kind, things: things, depth: depth, same: same}
					crowd.fill(reflect.ValueOf(req).Elem(), "", 0)
					what := fmt.Sprintf("%s, kind %d, at depth %d, the same %v", kmsg.NameForKey(key.ApiKey), kind, depth, same)
					n.checkMemory(what, frameOf(req, 1))
				}
			}
		}
	}
}

// kindsOf returns the types of resources that an API is asked for.
func kindsOf(key int16) []int64 {
	if key := kmsg.Key(key); key == kmsg.DescribeConfigs || key == kmsg.IncrementalAlterConfigs || key == kmsg.AlterConfigs {
		return []int64{2, 4, 8, 16, 32}
	}
	return []int64{0}
}

// checkMemory sends a request, reads the answer, and looks at the memory meanwhile.
func (n *testNode) checkMemory(what string, frame []byte) {
	n.t.Helper()
	conn := n.dial("PLAINTEXT")
	defer func() { _ = conn.Close() }()
	before, peak := heap(), peakHeap()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := conn.Write(frame); err != nil {
		n.t.Errorf("%s: %v", what, err)
	}
	var size [4]byte
	_, err := io.ReadFull(conn, size[:])
	answer := int64(binary.BigEndian.Uint32(size[:]))
	if err == nil {
		_, err = io.CopyN(io.Discard, conn, answer)
	}
	grown := peak() - before
	if err != nil {
		n.t.Errorf("%s: no answer: %v", what, err)
	}
	if grown > 50*mib {
		n.t.Errorf("%s: %d KiB are answered with %d KiB, and take %d MiB", what, len(frame)>>10, answer>>10, grown/mib)
	}
}

// crowd fills requests: the lists at one depth have very many elements, the others one.
type crowd struct {
	kind          int64
	things, depth int
	same          bool
	next          int
}

func (c *crowd) fill(v reflect.Value, name string, depth int) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "Version" && f.Name != "UnknownTags" {
				c.fill(v.Field(i), f.Name, depth)
			}
		}
	case reflect.Pointer:
		if name != "Cursor" && name != "Assignment" {
			v.Set(reflect.New(v.Type().Elem()))
			c.fill(v.Elem(), name, depth)
		}
	case reflect.Slice:
		if name == "ConfigNames" || name == "ReplicaAssignment" || v.Type().Elem().Kind() == reflect.Uint8 {
			return // All configs, please.
		}
		n := 1
		if depth == c.depth {
			n = c.things
		}
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			c.fill(v.Index(i), name, depth+1)
		}
	case reflect.String:
		switch c.next++; {
		case !c.same:
			v.SetString(fmt.Sprint("x", c.next))
		case c.kind == 4 || c.kind == 8:
			v.SetString("1")
		default:
			v.SetString("t")
		}
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Array:
	default:
		c.fillNumber(v, name)
	}
}

func (c *crowd) fillNumber(v reflect.Value, name string) {
	switch {
	case name == "ResourceType":
		v.SetInt(c.kind)
	case strings.HasSuffix(name, "Millis"):
		v.SetInt(100)
	case strings.HasPrefix(name, "Partition") && !c.same:
		c.next++
		v.SetInt(int64(c.next))
	case v.CanInt():
		v.SetInt(1)
	}
}
