package node

import (
	"cmp"
	"encoding/binary"
	"errors"
	"flag"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka/record"
)

var robustness = flag.Duration("robustness", 0,
	"how long to send random requests to a node (default: depends on the test tier)")

// For any request, however malformed, the node must either respond or close the client's connection.
func TestRandomRequestsDoNotCrashNode(t *testing.T) {
	n := startNode(t, "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=2")
	n.createTopic("t", 2, nil)
	seed := seedOf(t)
	versions, id := n.advertisedAPIs(), n.raw().topicID("t")
	duration := cmp.Or(*robustness, testtier.Pick(250*time.Millisecond, time.Second))
	var clients sync.WaitGroup
	for i := range uint64(8) {
		s := &randomClient{t: t, addr: n.Addr("PLAINTEXT").String(), topicID: id, rand: rand.New(rand.NewPCG(seed, i))}
		clients.Go(func() { s.run(versions, time.Now().Add(duration)) })
	}
	clients.Wait()
	if len(n.advertisedAPIs()) == 0 {
		t.Error("the node no longer responds")
	}
}

func (n *testNode) advertisedAPIs() []kmsg.ApiVersionsResponseApiKey {
	n.t.Helper()
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "test", "1"
	return sendRequest[*kmsg.ApiVersionsResponse](n.raw(), req).ApiKeys
}

// randomClient sends well-formed requests with random field values.
type randomClient struct {
	t       *testing.T
	addr    string
	topicID [16]byte // topicID is the ID of an existing topic.
	rand    *rand.Rand
	conn    net.Conn
	failed  bool
}

// run sends random requests of every API until the deadline.
func (s *randomClient) run(versions []kmsg.ApiVersionsResponseApiKey, deadline time.Time) {
	defer s.disconnect()
	sent := 0
	for ; !s.failed && time.Now().Before(deadline); sent++ {
		key := versions[s.rand.IntN(len(versions))]
		req := kmsg.RequestForKey(key.ApiKey)
		if req == nil || kmsg.Key(key.ApiKey) == kmsg.UnregisterBroker {
			// Skip UnregisterBroker, because a successful request would remove the node under test from the cluster.
			continue
		}
		req.SetVersion(key.MinVersion + int16(s.rand.IntN(int(key.MaxVersion-key.MinVersion)+1)))
		s.fill(reflect.ValueOf(req).Elem(), "")
		s.send(req)
	}
	s.t.Logf("%d requests", sent)
}

func (s *randomClient) disconnect() {
	if s.conn != nil {
		_ = s.conn.Close()
		s.conn = nil
	}
}

// send sends a request and waits briefly for a response.
func (s *randomClient) send(req kmsg.Request) {
	if s.conn == nil {
		conn, err := (&net.Dialer{}).DialContext(s.t.Context(), "tcp", s.addr)
		if err != nil {
			s.t.Errorf("the node no longer accepts connections: %v", err)
			s.failed = true
			return
		}
		s.conn = conn
	}
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID("random")).AppendRequest(nil, req, 1)
	if s.rand.IntN(20) == 0 { // Truncate the request or flip a bit in it.
		if at := 8 + s.rand.IntN(len(frame)-8); s.rand.IntN(2) == 0 {
			frame = frame[:at]
			binary.BigEndian.PutUint32(frame, uint32(at-4))
		} else {
			frame[at] ^= byte(1 << s.rand.IntN(8))
		}
	}
	_ = s.conn.SetDeadline(time.Now().Add(20 * time.Millisecond))
	if _, err := s.conn.Write(frame); err != nil {
		s.disconnect()
		return
	}
	var size [4]byte
	_, err := io.ReadFull(s.conn, size[:])
	if err == nil {
		_, err = io.CopyN(io.Discard, s.conn, int64(binary.BigEndian.Uint32(size[:])))
	}
	if err != nil {
		if !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			s.t.Logf("%s: %v", kmsg.NameForKey(req.Key()), err)
		}
		s.disconnect()
	}
}

func pick[E any](s *randomClient, from ...E) E { return from[s.rand.IntN(len(from))] }

// fill sets every field of v to a random value that is likely to be an edge case.
func (s *randomClient) fill(v reflect.Value, name string) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "Version" && f.Name != "UnknownTags" {
				s.fill(v.Field(i), f.Name)
			}
		}
	case reflect.Pointer:
		if s.rand.IntN(4) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			s.fill(v.Elem(), name)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes(s.bytes())
			return
		}
		if n := s.rand.IntN(5) - 1; n >= 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
			for i := range n {
				s.fill(v.Index(i), name)
			}
		}
	case reflect.Array:
		v.Set(reflect.ValueOf(pick(s, [16]byte{}, [16]byte{}, [16]byte{1}, s.topicID)))
	case reflect.String:
		v.SetString(pick(s, "", "t", "t", "t", "other", "__consumer_offsets", "__cluster_metadata", "not a name",
			"ü", "1", "consumer", "range",
			"retention.ms", "cleanup.policy", "compact", "metadata.version", strings.Repeat("x", 300)))
	case reflect.Bool:
		v.SetBool(s.rand.IntN(2) == 0)
	case reflect.Float64:
		v.SetFloat(pick(s, -1, 0, 0.5, 1e9, math.Inf(1), math.NaN()))
	case reflect.Uint16:
		v.SetUint(uint64(s.rand.IntN(3)))
	default:
		s.fillInt(v, name)
	}
}

func (s *randomClient) fillInt(v reflect.Value, name string) {
	if strings.HasSuffix(name, "Millis") {
		v.SetInt(pick[int64](s, -1, 0, 1, 10, 6000))
		return
	}
	if s.rand.IntN(8) == 0 {
		top := int64(math.MaxInt64) >> (64 - v.Type().Bits())
		v.SetInt(pick(s, top, -top-1, top-1))
		return
	}
	v.SetInt(pick[int64](s, -2, -1, -1, 0, 0, 0, 1, 1, 2, 3, 16, 32, 100))
}

// bytes returns a random value for a bytes field of a request: nil, random bytes, an encoded consumer subscription or a
// record batch.
func (s *randomClient) bytes() []byte {
	switch s.rand.IntN(4) {
	case 0:
		return nil
	case 1:
		b := make([]byte, s.rand.IntN(100))
		for i := range b {
			b[i] = byte(s.rand.IntN(256))
		}
		return b
	case 2:
		m := kmsg.NewConsumerMemberMetadata()
		m.Topics = []string{"t"}
		return m.AppendTo(nil)
	default:
		b := record.NewBuilder(record.NewOptions(0))
		b.Append(time.Now().UnixMilli(), nil, []byte("v"))
		batch := b.Build()
		if s.rand.IntN(2) == 0 {
			batch[s.rand.IntN(len(batch))] ^= byte(1 << s.rand.IntN(8))
		}
		return batch
	}
}
