package node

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

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/race"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestLargeResponsesUseBoundedMemory sends requests that each list 30,000 items, such as topics or groups. The items
// are either all different or all the same. A response can reach 100 MB, but the node's heap must grow by less than 50
// MiB. The full test run covers every API, and the quick run covers only Metadata.
func TestLargeResponsesUseBoundedMemory(t *testing.T) {
	if race.Enabled {
		t.Skip("the bound does not hold under the race detector, which enlarges objects and makes pools drop them")
	}
	const items = 30_000
	n := startNodeOn(t, memfs.New(), "auto.create.topics.enable=false")
	n.createTopic("t", 2, nil)
	n.produce("t", 0, 10)
	offsets := kadm.Offsets{}
	offsets.AddOffset("t", 0, 1, -1)
	if err := n.admin().CommitAllOffsets(t.Context(), "t", offsets); err != nil {
		t.Fatal(err)
	}
	for _, key := range n.advertisedAPIs() {
		switch kmsg.Key(key.ApiKey) {
		case kmsg.UnregisterBroker, kmsg.JoinGroup, kmsg.Produce, kmsg.Fetch:
			// Skip the APIs whose requests cannot list many items, and those that have their own memory tests.
			continue
		}
		if !testtier.IsFull() && kmsg.Key(key.ApiKey) != kmsg.Metadata {
			continue
		}
		for _, kind := range resourceTypesOf(key.ApiKey) {
			for depth := range 2 {
				for _, same := range []bool{false, true} {
					req := kmsg.RequestForKey(key.ApiKey)
					req.SetVersion(key.MaxVersion)
					bulkFiller := bulkFiller{kind: kind, items: items, depth: depth, same: same}
					bulkFiller.fill(reflect.ValueOf(req).Elem(), "", 0)
					what := fmt.Sprintf("%s, resource type %d, depth %d, repeated %v",
						kmsg.NameForKey(key.ApiKey), kind, depth, same)
					n.checkMemory(what, frameOf(req, 1))
				}
			}
		}
	}
}

// resourceTypesOf returns the resource types with which to test an API.
func resourceTypesOf(key int16) []int64 {
	if key := kmsg.Key(key); key == kmsg.DescribeConfigs || key == kmsg.IncrementalAlterConfigs ||
		key == kmsg.AlterConfigs {
		return []int64{2, 4, 8, 16, 32}
	}
	return []int64{0}
}

// checkMemory sends a request, reads the response, and checks the peak heap growth in between.
func (n *testNode) checkMemory(what string, frame []byte) {
	n.t.Helper()
	conn := n.dial("PLAINTEXT")
	defer func() { _ = conn.Close() }()
	before, peak := heapInUse(), peakHeap()
	_ = conn.SetDeadline(time.Now().Add(must.Timeout))
	if _, err := conn.Write(frame); err != nil {
		n.t.Errorf("%s: %v", what, err)
	}
	var size [4]byte
	_, err := io.ReadFull(conn, size[:])
	respSize := int64(binary.BigEndian.Uint32(size[:]))
	if err == nil {
		_, err = io.CopyN(io.Discard, conn, respSize)
	}
	grown := peak() - before
	if err != nil {
		n.t.Errorf("%s: no response: %v", what, err)
	}
	if grown > 50*mib {
		n.t.Errorf("%s: a request of %d KiB has a response of %d KiB and uses %d MiB of heap",
			what, len(frame)>>10, respSize>>10, grown/mib)
	}
}

// bulkFiller generates large requests. It fills the arrays at one chosen nesting depth with many elements, and every
// other array with one element.
type bulkFiller struct {
	kind         int64
	items, depth int
	same         bool
	next         int
}

func (c *bulkFiller) fill(v reflect.Value, name string, depth int) {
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
			return // An empty ConfigNames requests all configurations.
		}
		n := 1
		if depth == c.depth {
			n = c.items
		}
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			c.fill(v.Index(i), name, depth+1)
		}
	case reflect.String:
		c.next++
		switch {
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

func (c *bulkFiller) fillNumber(v reflect.Value, name string) {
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
