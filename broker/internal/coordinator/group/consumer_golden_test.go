package group

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/consumer"
	"moldau.dev/moldau/internal/kafka"
)

// Requests captured from Kafka must produce the same responses and records. Kafka's assignment depends on hash map
// order, so the test injects Kafka's target assignments, and the assignor must keep them unchanged.
func TestConsumerGroupsMatchKafkaCapture(t *testing.T) {
	file, err := os.ReadFile("testdata/consumer_groups.golden")
	if err != nil {
		t.Fatal(err)
	}
	for _, scenario := range strings.Split(string(file), "\nscenario ")[1:] {
		name, lines, _ := strings.Cut(scenario, "\n")
		t.Run(name, func(t *testing.T) {
			(&consumerScenario{t: t, consumerHarness: newConsumerHarness(nil)}).play(lines)
		})
	}
}

type consumerScenario struct {
	*consumerHarness
	t *testing.T
}

func (s *consumerScenario) play(lines string) {
	ga, _ := kafka.ParseUUID("2fTJzZdQSD6zwfFn7u2DnA")
	gb, _ := kafka.ParseUUID("Z2kH9GFyQvaPwUdF80ckLg")
	s.topic("ga", ga, 3)
	s.topic("gb", gb, 4)
	start := s.now
	var want, targets []Record
	putTargets := func() {
		for _, r := range targets {
			if consumerGroup(s.Shard, r.(Modern).Group) != nil {
				s.Replay(0, coordinator.NoProducer, r)
			}
		}
	}
	for line := range strings.Lines(lines) {
		switch f := strings.Fields(line); f[0] {
		case "given":
			s.Replay(0, coordinator.NoProducer, s.record(f[1], f[2]))
		case "target":
			targets = append(targets, s.record(f[1], f[2]))
		case "record":
			want = append(want, s.record(f[1], f[2]))
		case "grow":
			s.topic("ga", ga, 5)
		case "expire":
			s.submit(s.Expire(s.now, coordinator.TimerKey{ID: f[1], Kind: common.SessionTimer, Member: f[2]}), nil,
				func(error) {})
		case "request":
			at, _ := time.ParseDuration(f[1] + "ms")
			s.now = start.Add(at)
			putTargets()
			s.exchange(at, s.bytes(f[2]), s.bytes(f[3]))
			putTargets()
			targets = nil
			s.resolve()
		}
		s.storeAll()
	}
	wantTypes, wantValues := s.summarize(want)
	types, values := s.summarize(s.stored)
	if diff := cmp.Diff(wantTypes, types) + cmp.Diff(wantValues, values); diff != "" {
		s.t.Errorf("records (-Kafka +Moldau):\n%s", diff)
	}
}

func (s *consumerScenario) bytes(text string) []byte {
	if text == "null" {
		return nil
	}
	b, err := hex.DecodeString(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}

// record decodes a record and checks that it re-encodes to the same bytes, ignoring partition order.
func (s *consumerScenario) record(keyText, valueText string) Record {
	key, value := s.bytes(keyText), s.bytes(valueText)
	r, err := codec{}.Decode(key, slices.Clone(value))
	if err != nil {
		s.t.Fatal(err)
	}
	k, v := codec{}.Encode(r)
	if m, ok := r.(Modern); ok && (m.Type == consumer.Kind.Target || m.Type == consumer.Kind.Current) {
		slices.Sort(v)
		slices.Sort(value)
	}
	if !slices.Equal(k, key) || !slices.Equal(v, value) {
		s.t.Errorf("%s %s is written as %x %x", keyText, valueText, k, v)
	}
	return r
}

func (s *consumerScenario) exchange(at time.Duration, request, response []byte) {
	header := kbin.Reader{Src: request}
	req := kmsg.RequestForKey(header.Int16())
	req.SetVersion(header.Int16())
	_ = header.Int32()
	clientID := header.String()
	_ = header.Int8()
	want := req.ResponseKind()
	if req.ReadFrom(header.Src) != nil || want.ReadFrom(response[5:]) != nil {
		s.t.Fatalf("at %v: cannot decode the captured request or response", at)
	}
	if join, ok := want.(*kmsg.JoinGroupResponse); ok && join.ErrorCode == kerr.MemberIDRequired.Code {
		s.newMemberID = func() string { return join.MemberID }
	}
	var got kmsg.Response
	s.request(clientID, req, func(resp kmsg.Response) { got = resp })
	s.storeAll()
	if diff := cmp.Diff(want, got, cmpopts.IgnoreUnexported(kmsg.Tags{}), cmpopts.EquateEmpty(),
		cmpopts.SortSlices(func(a, b int32) bool { return a < b }),
		cmpopts.IgnoreFields(kmsg.ConsumerGroupHeartbeatResponse{}, "HeartbeatIntervalMillis",
			"ErrorMessage")); diff != "" {
		s.t.Errorf("at %v (-Kafka +Moldau):\n%s", at, diff)
	}
}

var clockOrOffset = regexp.MustCompile(`(Timestamp|Version)":[1-9]\d*`)

// summarize returns the sequence of record types and the sequence of values for each key. It omits target assignments
// and timestamps.
func (s *consumerScenario) summarize(records []Record) (types []common.RecordType, values map[string][]string) {
	values = map[string][]string{}
	for _, r := range records {
		switch r := r.(type) {
		case Metadata:
			types = append(types, 2)
			if r.Value != nil {
				values["classic"] = append(values["classic"], fmt.Sprint("generation ", r.Value.Generation))
			}
		case Modern:
			if r.Type != consumer.Kind.Target || r.Value == nil {
				text, _ := json.Marshal(r.Value)
				key := fmt.Sprint(r.Type, " ", r.Name)
				types = append(types, r.Type)
				values[key] = append(values[key],
					strings.ReplaceAll(clockOrOffset.ReplaceAllString(string(text), "$1"), "[]", "null"))
			}
		}
	}
	return types, values
}
