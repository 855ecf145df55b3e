package group

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/consumer"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// TestConsumerGroupScriptsProduceExpectedOutput runs the scripts in testdata/consumer. A member sends the epoch from
// its last response unless epoch= overrides it. The commands are:
//
//	join|beat|leave a [topics=] [regex=] [instance=] [assignor=] [timeout=ms] [owns=(t-0,t-1)]
//	classic a [owns=] [protocols=]                   join with the classic protocol, for topic t
//	sync a [assign=] [protocol=] | heartbeat a
//	commit a t-0 [txn] [version=9] | fetch a | delete
//	topic t 3 | set KEY VALUE | broker KEY VALUE     change a topic, a group setting or a broker setting
//	advance 3s | resolve [lost] | failover
//
// The argument "unwritten" rolls back the command's records. Each command prints the responses, the records and the
// group's state.
func TestConsumerGroupScriptsProduceExpectedOutput(t *testing.T) {
	datadriven.Walk(t, "testdata/consumer", func(t *testing.T, path string) {
		s := &consumerScript{
			consumerHarness: newConsumerHarness(nil),
			epochs:          map[string]int32{},
			classicIDs:      map[string]string{},
		}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.out.Reset()
			s.d = d
			from := len(s.stored)
			s.command(t)
			if d.HasArg("unwritten") {
				s.rollBack(0)
			}
			s.storeAll()
			for _, r := range s.stored[from:] {
				fmt.Fprintln(&s.out, " ", s.show(r))
			}
			if g := s.groups["g"]; g != nil {
				fmt.Fprintf(&s.out, "%s %s, %d members\n", g.groupType(), g.state(), g.size())
			}
			return s.out.String()
		})
	})
}

type consumerScript struct {
	*consumerHarness
	d          *datadriven.TestData
	epochs     map[string]int32
	classicIDs map[string]string
	out        strings.Builder
}

func (s *consumerScript) command(t *testing.T) {
	member := s.word(0)
	epoch := s.number("epoch", s.epochs[member])
	send := func(req kmsg.Request) {
		s.request(member, req, func(resp kmsg.Response) { s.printResponse(member, resp) })
	}
	switch s.d.Cmd {
	case "join":
		req := s.heartbeatRequest(member, common.JoinEpoch)
		req.RebalanceTimeoutMillis = s.number("timeout", 300_000)
		req.Topics = reportOf(nil)
		send(req)
	case "beat":
		send(s.heartbeatRequest(member, epoch))
	case "leave":
		send(s.heartbeatRequest(member, common.LeaveEpoch))
	case "classic":
		send(classicJoin(3, s.classicIDs[member], []string{"t"}, s.partitions(s.list("owns")), s.list("protocols")...))
	case "sync":
		req := &kmsg.SyncGroupRequest{
			Group:      "g",
			MemberID:   s.classicIDs[member],
			Generation: epoch,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
				{MemberID: s.classicIDs[member], MemberAssignment: classicAssignment(s.partitions(s.list("assign")))},
			},
		}
		if named := s.list("protocol"); len(named) > 0 {
			req.Protocol = &named[0]
		}
		send(req)
	case "heartbeat":
		send(&kmsg.HeartbeatRequest{Group: "g", MemberID: s.classicIDs[member], Generation: epoch})
	case "commit":
		p := s.partitions([]string{s.word(1)})[0]
		c := commit{group: "g", at: s.now, expire: offset.NoExpiry}
		c.add(nameOfID(p.TopicID), p.TopicID, p.Index, 1, -1, nil)
		by := common.Commit{
			MemberID:      member,
			MemberEpoch:   epoch,
			Transactional: s.d.HasArg("txn"),
			Version:       int16(s.number("version", 9)),
		}
		s.submit(result{Records: c.records}, s.validateCommit("g", by, c.records), func(err error) {
			s.print(protocol.Code(err), "ok")
		})
	case "fetch":
		s.print(protocol.Code(s.validateFetch(&kmsg.OffsetFetchRequestGroup{
			Group:       "g",
			MemberID:    &member,
			MemberEpoch: epoch,
		})), "ok")
	case "delete":
		send(&kmsg.DeleteGroupsRequest{Groups: []string{"g"}})
	case "topic":
		n, _ := strconv.Atoi(s.word(1))
		s.topic(member, idOfName(member), n)
	case "set":
		s.follow(&metadata.ConfigRecord{
			ResourceType: metadata.ResourceGroup,
			ResourceName: "g",
			Name:         member,
			Value:        new(s.word(1)),
		})
	case "broker":
		s.configure(map[string]string{member: s.word(1)})
	case "advance":
		by, _ := time.ParseDuration(member)
		s.advance(by)
	case "resolve":
		if member == "lost" {
			s.queries = nil
		}
		s.resolve()
	case "failover":
		s.failover(0)
	default:
		s.d.Fatalf(t, "unknown command")
	}
}

func (s *consumerScript) heartbeatRequest(member string, epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	req := &kmsg.ConsumerGroupHeartbeatRequest{
		Version:                1,
		Group:                  "g",
		MemberID:               member,
		MemberEpoch:            epoch,
		RebalanceTimeoutMillis: -1,
		InstanceID:             s.text("instance"),
		SubscribedTopicNames:   s.list("topics"),
		SubscribedTopicRegex:   s.text("regex"),
		ServerAssignor:         s.text("assignor"),
	}
	if s.d.HasArg("owns") {
		req.Topics = reportOf(s.partitions(s.list("owns")))
	}
	return req
}

func (s *consumerScript) printResponse(member string, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		text := fmt.Sprintf("epoch %d, again in %d ms", resp.MemberEpoch, resp.HeartbeatIntervalMillis)
		if resp.Assignment != nil {
			text += ", assigned " + showPartitions(assignedIn(resp))
		}
		s.print(resp.ErrorCode, text)
		if resp.ErrorCode == 0 {
			s.epochs[member] = resp.MemberEpoch
		}
	case *kmsg.JoinGroupResponse:
		s.classicIDs[member], s.epochs[member] = resp.MemberID, resp.Generation
		s.print(resp.ErrorCode,
			fmt.Sprintf("%s has joined generation %d, leader %q", resp.MemberID, resp.Generation, resp.LeaderID))
	case *kmsg.SyncGroupResponse:
		s.print(resp.ErrorCode, "assigned "+showPartitions(syncedIn(resp)))
	case *kmsg.HeartbeatResponse:
		s.print(resp.ErrorCode, "ok")
	case *kmsg.DeleteGroupsResponse:
		s.print(resp.Groups[0].ErrorCode, "ok")
	}
}

func (s *consumerScript) print(code int16, fallback string) {
	if code != 0 {
		fallback = kerr.TypedErrorForCode(code).Message
	}
	fmt.Fprintln(&s.out, fallback)
}

func (s *consumerScript) show(record Record) string {
	switch r := record.(type) {
	case OffsetCommit:
		return fmt.Sprintf("offset of %s-%d, kept: %t", r.Topic, r.Partition, r.Value != nil)
	case Metadata:
		if r.Value == nil {
			return "no classic group"
		}
		return fmt.Sprintf("classic generation %d, %d members", r.Value.Generation, len(r.Value.Members))
	}
	switch r := record.(Modern); v := r.Value.(type) {
	case *consumer.Metadata:
		return fmt.Sprint("group epoch ", v.Epoch)
	case *consumer.Member:
		return "member " + r.Name
	case *common.TargetMetadata:
		return fmt.Sprint("assignment epoch ", v.AssignmentEpoch)
	case *common.Target:
		return fmt.Sprintf("target of %s %s", r.Name, showPartitions(v.Partitions))
	case *consumer.Current:
		return fmt.Sprintf("%s is %s in epoch %d with %s, revoking %s",
			r.Name, []string{"stable", "unrevoked", "unreleased"}[v.State], v.MemberEpoch,
			showPartitions(v.Assigned.Partitions()), showPartitions(v.Revoking.Partitions()))
	case *consumer.ResolvedRegex:
		return fmt.Sprint(r.Name, " is ", v.Topics)
	default:
		return strings.TrimSpace("no " + strings.TrimPrefix(consumer.Kind.Formats[r.Type].Name, "ConsumerGroup") + " " +
			r.Name)
	}
}

// word returns the current script command's positional argument at index, or "" if there is none.
func (s *consumerScript) word(index int) string {
	for _, arg := range s.d.CmdArgs {
		if len(arg.Vals) == 0 {
			index--
			if index < 0 {
				return arg.Key
			}
		}
	}
	return ""
}

func (s *consumerScript) list(key string) []string {
	for _, arg := range s.d.CmdArgs {
		if arg.Key == key {
			return arg.Vals
		}
	}
	return nil
}

func (s *consumerScript) text(key string) *string {
	if values := s.list(key); values != nil {
		return &values[0]
	}
	return nil
}

func (s *consumerScript) number(key string, fallback int32) int32 {
	if text := s.text(key); text != nil {
		n, _ := strconv.Atoi(*text)
		return int32(n)
	}
	return fallback
}

func (s *consumerScript) partitions(names []string) (a common.Assignment) {
	for _, name := range names {
		if topic, index, ok := strings.Cut(name, "-"); ok {
			n, _ := strconv.Atoi(index)
			a = append(a, common.Partition{TopicID: idOfName(topic), Index: int32(n)})
		}
	}
	return a
}

func showPartitions(a common.Assignment) string {
	var names []string
	for _, p := range a {
		names = append(names, fmt.Sprint(nameOfID(p.TopicID), "-", p.Index))
	}
	return fmt.Sprint(names)
}

func TestIdleConsumerHeartbeatAllocatesNothing(t *testing.T) {
	r := newConsumerHarness(nil)
	r.topic("t", idOfName("t"), 100)
	req := &kmsg.ConsumerGroupHeartbeatRequest{
		Version:              1,
		Group:                "g",
		MemberID:             "a",
		SubscribedTopicNames: []string{"t"},
		Topics:               reportOf(nil),
	}
	r.request("", req, nil)
	r.follow(&metadata.ConfigRecord{
		ResourceType: metadata.ResourceGroup,
		ResourceName: "g",
		Name:         "consumer.session.timeout.ms",
		Value:        new("50000"),
	})
	r.storeAll()
	req = &kmsg.ConsumerGroupHeartbeatRequest{
		Version:                1,
		Group:                  "g",
		MemberID:               "a",
		MemberEpoch:            2,
		RebalanceTimeoutMillis: -1,
	}
	var resp kmsg.ConsumerGroupHeartbeatResponse
	if n := testing.AllocsPerRun(1000, func() {
		h, _ := consumer.NewHeartbeat(Client{Host: "/127.0.0.1"}, req, nil)
		res, err := r.decide(func() error {
			_, err := r.consumerHeartbeat(r.now, h, &resp)
			return err
		})
		if err != nil || len(res.Records) > 0 {
			t.Fatal(err, len(res.Records))
		}
	}); n > 0 {
		t.Errorf("got %v allocations, want 0", n)
	}
}

// The number of subscribed topics must be limited, because a group sorts their names on every subscription change and
// other groups are blocked in the meantime.
func TestSubscribedTopicsPerGroupAreLimited(t *testing.T) {
	names := func(prefix string) (topics []string) {
		for i := range 26_000 {
			topics = append(topics, fmt.Sprint(prefix, i))
		}
		return topics
	}
	join := func(id string, topics []string) kmsg.Request {
		return &kmsg.ConsumerGroupHeartbeatRequest{
			Version:              1,
			Group:                "g",
			MemberID:             id,
			SubscribedTopicNames: topics,
			Topics:               reportOf(nil),
		}
	}
	t1, t2 := names("t"), names("u")
	for name, requests := range map[string][]kmsg.Request{
		"heartbeat": {join("a", t1), join("b", t1), join("c", t2)},
		"JoinGroup": {join("a", t1), classicJoin(3, "", t2, nil)},
		"upgrade":   {classicJoin(3, "", t1, nil), classicJoin(3, "", t2, nil), join("a", []string{})},
	} {
		r := newConsumerHarness(nil)
		for _, req := range requests {
			r.request("", req, nil)
			r.storeAll()
		}
		if n := r.groups["g"].size(); n != len(requests)-1 {
			t.Errorf("%s: got %d members, want every request but the last to be admitted", name, n)
		}
	}
}
