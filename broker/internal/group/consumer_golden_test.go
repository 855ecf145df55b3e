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
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/broker/internal/group/consumer"
	"moldau.dev/moldau/internal/kafka"
)

// The same requests get the same answers and write the same records. Which member gets which partition
// goes by the order of a hash map there, so Kafka's targets are put in: the assignor must leave them as they are.
func TestConsumerGroupsDoWhatKafkaHasDone(t *testing.T) {
	file, err := os.ReadFile("testdata/consumer_groups.golden")
	if err != nil {
		t.Fatal(err)
	}
	for _, scene := range strings.Split(string(file), "\nscene ")[1:] {
		name, lines, _ := strings.Cut(scene, "\n")
		t.Run(name, func(t *testing.T) { (&consumerScene{t: t, consumerRig: newConsumerRig(nil)}).play(lines) })
	}
}

type consumerScene struct {
	*consumerRig
	t *testing.T
}

func (s *consumerScene) play(lines string) {
	ga, _ := kafka.ParseUUID("2fTJzZdQSD6zwfFn7u2DnA")
	gb, _ := kafka.ParseUUID("Z2kH9GFyQvaPwUdF80ckLg")
	s.topic("ga", ga, 3)
	s.topic("gb", gb, 4)
	began := s.now
	var want, targets []Record
	putTargets := func() {
		for _, r := range targets {
			if s.consumers(r.(Modern).Group) != nil {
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
			s.submit(s.Expire(s.now, coordinator.TimerKey{ID: f[1], Kind: common.SessionTimer, Member: f[2]}), nil, func(error) {})
		case "ask":
			at, _ := time.ParseDuration(f[1] + "ms")
			s.now = began.Add(at)
			putTargets()
			s.exchange(at, s.bytes(f[2]), s.bytes(f[3]))
			putTargets()
			targets = nil
			s.resolve()
		}
		s.storeAll()
	}
	wantTypes, wantValues := s.outline(want)
	types, values := s.outline(s.stored)
	if diff := cmp.Diff(wantTypes, types) + cmp.Diff(wantValues, values); diff != "" {
		s.t.Errorf("records (-Kafka +Moldau):\n%s", diff)
	}
}

func (s *consumerScene) bytes(text string) []byte {
	if text == "null" {
		return nil
	}
	b, err := hex.DecodeString(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}

// record reads one, and sees that it is written as it was, but for the order of partitions.
func (s *consumerScene) record(keyText, valueText string) Record {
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

func (s *consumerScene) exchange(at time.Duration, request, response []byte) {
	header := kbin.Reader{Src: request}
	req := kmsg.RequestForKey(header.Int16())
	req.SetVersion(header.Int16())
	_, clientID, _ := header.Int32(), header.String(), header.Int8()
	want := req.ResponseKind()
	if req.ReadFrom(header.Src) != nil || want.ReadFrom(response[5:]) != nil {
		s.t.Fatalf("at %v: no frames", at)
	}
	if join, ok := want.(*kmsg.JoinGroupResponse); ok && join.ErrorCode == kerr.MemberIDRequired.Code {
		s.newMemberID = func() string { return join.MemberID }
	}
	var got kmsg.Response
	s.ask(clientID, req, func(resp kmsg.Response) { got = resp })
	s.storeAll()
	if diff := cmp.Diff(want, got, cmpopts.IgnoreUnexported(kmsg.Tags{}), cmpopts.EquateEmpty(), cmpopts.SortSlices(func(a, b int32) bool { return a < b }),
		cmpopts.IgnoreFields(kmsg.ConsumerGroupHeartbeatResponse{}, "HeartbeatIntervalMillis", "ErrorMessage")); diff != "" {
		s.t.Errorf("at %v (-Kafka +Moldau):\n%s", at, diff)
	}
}

var clockOrOffset = regexp.MustCompile(`(Timestamp|Version)":[1-9]\d*`)

// outline returns the order of the types, and the values that each key has had, without targets and clocks.
func (s *consumerScene) outline(records []Record) (types []common.RecordType, values map[string][]string) {
	values = map[string][]string{}
	for _, r := range records {
		switch r := r.(type) {
		case Metadata:
			if types = append(types, 2); r.Value != nil {
				values["classic"] = append(values["classic"], fmt.Sprint("generation ", r.Value.Generation))
			}
		case Modern:
			if r.Type != consumer.Kind.Target || r.Value == nil {
				text, _ := json.Marshal(r.Value)
				key := fmt.Sprint(r.Type, " ", r.Name)
				types, values[key] = append(types, r.Type), append(values[key], strings.ReplaceAll(clockOrOffset.ReplaceAllString(string(text), "$1"), "[]", "null"))
			}
		}
	}
	return types, values
}
