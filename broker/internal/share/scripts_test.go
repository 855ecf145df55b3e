package share_test

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/moldautest"
)

// Each block of the file has a new node with those settings, in a time of its own. Its lines are steps
// of group g in topic t.
func TestScripts(t *testing.T) {
	datadriven.RunTest(t, "testdata/scripts", func(t *testing.T, d *datadriven.TestData) (out string) {
		bubble.Test(t, func(t *testing.T) {
			settings := []string{"transaction.state.log.num.partitions=1"}
			for _, arg := range d.CmdArgs {
				settings = append(settings, arg.String())
			}
			t.Cleanup(func() { time.Sleep(time.Minute) }) // Clients that are closed may still sleep.
			w := newWorld(t, settings)
			for line := range strings.Lines(d.Input) {
				words := strings.Fields(line)
				if told := w.do(words[0], words[1:]); told != "" {
					out += strings.TrimSpace(line) + " => " + told + "\n"
				}
				synctest.Wait()
			}
		})
		return out
	})
}

type world struct {
	*moldautest.Broker
	t          *testing.T
	topicID    [16]byte
	members    map[string]*member
	transactor *kgo.Client
	produced   int
}

type member struct {
	net.Conn
	epoch  int32
	answer chan string
}

func newWorld(t *testing.T, settings []string) *world {
	w := &world{t: t, members: map[string]*member{}}
	w.Broker = moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithConfig(settings...), moldautest.WithTopic("t", 2))
	w.topicID = w.ask(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}).(*kmsg.MetadataResponse).Topics[0].TopicID
	w.ask(&kmsg.FindCoordinatorRequest{CoordinatorType: 2, CoordinatorKeys: []string{"g:" + kafka.UUID(w.topicID).String() + ":0"}})
	time.Sleep(time.Second)
	return w
}

func (w *world) must(err error) {
	if w.t.Helper(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) member(name string) *member {
	if w.members[name] == nil {
		conn, err := w.DialContext(w.t.Context(), "tcp", w.Addr())
		w.must(err)
		w.t.Cleanup(func() { conn.Close() })
		w.members[name] = &member{Conn: conn, answer: make(chan string, 1)}
	}
	return w.members[name]
}

func (m *member) ask(req kmsg.Request) (kmsg.Response, error) {
	req.SetVersion(req.MaxVersion())
	m.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
	var size int32
	binary.Read(m, binary.BigEndian, &size)
	frame, resp := make([]byte, size), req.ResponseKind()
	io.ReadFull(m, frame)
	_, err := protocol.DecodeResponse(resp, frame)
	return resp, err
}

func (w *world) ask(req kmsg.Request) kmsg.Response {
	resp, err := w.member("operator").ask(req)
	w.must(err)
	return resp
}

// number returns the value of the word name=value.
func number(words []string, name string, otherwise int32) int32 {
	for _, word := range words {
		fmt.Sscanf(word, name+"=%d", &otherwise)
	}
	return otherwise
}

func failure(code int16) string { return strings.TrimSuffix(protocol.ErrorName(code), "NONE") }

// do takes the steps of members, and of time.
func (w *world) do(step string, words []string) string {
	switch step {
	case "fetch", "poll":
		m, req := w.member(words[0]), w.fetchRequest(words)
		go func() { m.answer <- m.fetch(req) }()
		if step == "fetch" {
			return <-m.answer
		}
	case "answer":
		return <-w.member(words[0]).answer
	case "die":
		w.member(words[0]).Close()
		delete(w.members, words[0])
	case "sleep":
		d, err := time.ParseDuration(words[0])
		w.must(err)
		time.Sleep(d)
	case "crash", "restart", "power-failure":
		map[string]func(){"crash": w.Kill, "restart": w.Stop, "power-failure": w.PowerFailure}[step]()
		w.Start()
		clear(w.members)
		time.Sleep(time.Second)
	case "produce", "begin", "commit", "abort", "create", "read", "delete-records", "delete-topic", "pruned":
		return w.useTopic(step, words)
	default:
		return w.operate(step, words)
	}
	return ""
}

func (w *world) fetchRequest(words []string) *kmsg.ShareFetchRequest {
	named := []kmsg.ShareFetchRequestTopicPartition{{}}
	for _, word := range words {
		if word == "and" { // The partition is named again.
			named = append(named, kmsg.ShareFetchRequestTopicPartition{})
		}
		p := &named[len(named)-1]
		var a kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
		if _, err := fmt.Sscanf(word, "%d-%d:%s", &a.FirstOffset, &a.LastOffset, &word); err == nil {
			a.AcknowledgeTypes = []int8{int8(slices.Index([]string{"gap", "accept", "release", "reject", "renew"}, word))}
			p.AcknowledgementBatches = append(p.AcknowledgementBatches, a)
		}
	}
	req := &kmsg.ShareFetchRequest{
		GroupID: new("g"), MemberID: &words[0], ShareSessionEpoch: number(words, "epoch", w.member(words[0]).epoch),
		IsRenewAck: strings.HasSuffix(words[len(words)-1], "renew"), BatchSize: number(words, "batch", 500),
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: w.topicID, Partitions: named}},
	}
	var usual int32 // A renewal must have 0 in each limit.
	if !req.IsRenewAck {
		usual = 1
	}
	req.MaxWaitMillis, req.MaxRecords = 1000*number(words, "wait", usual), number(words, "max", usual*500)
	req.MinBytes, req.MaxBytes = number(words, "min-bytes", usual), number(words, "max-bytes", usual<<20)
	req.ShareAcquireMode = int8(number(words, "mode", 0))
	for i := range number(words, "others", 0) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: i + 1})
	}
	return req
}

func (m *member) fetch(req *kmsg.ShareFetchRequest) string {
	begun := time.Now()
	answer, err := m.ask(req)
	if err != nil {
		return "no answer"
	}
	resp := answer.(*kmsg.ShareFetchResponse)
	told := failure(resp.ErrorCode)
	if told == "" {
		m.epoch = req.ShareSessionEpoch + 1
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.Partition > 0 && len(p.AcquiredRecords) > 0 {
				told += fmt.Sprintf(" partition %d:", p.Partition)
			}
			if told += failure(p.ErrorCode); p.AcknowledgeErrorCode != 0 {
				told += " not acknowledged: " + failure(p.AcknowledgeErrorCode)
			}
			for _, a := range p.AcquiredRecords {
				told += fmt.Sprintf(" %d-%d/%d", a.FirstOffset, a.LastOffset, a.DeliveryCount)
			}
			for b, err := range record.Batches(p.Records) {
				if err != nil {
					return err.Error()
				}
				told += fmt.Sprintf(" [%d-%d]", b.BaseOffset(), b.LastOffset())
			}
		}
	}
	if told = cmp.Or(strings.TrimSpace(told), "nothing"); resp.ThrottleMillis > 0 {
		told += ", throttled"
	}
	if took := time.Since(begun).Round(time.Second); took > 0 {
		told += fmt.Sprint(" after ", took)
	}
	return told
}

func (w *world) useTopic(step string, words []string) (told string) {
	ctx := w.t.Context()
	switch step {
	case "produce":
		n, _ := strconv.Atoi(words[0])
		b := record.NewBuilder(record.NewOptions(0))
		for range n {
			b.Append(time.Now().UnixMilli(), fmt.Append(nil, "k", number(words, "key", int32(w.produced))), fmt.Appendf(nil, "v%0*d", number(words, "size", 1), w.produced))
			w.produced++
		}
		return failure(w.ask(&kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 1000, Topics: []kmsg.ProduceRequestTopic{{
			TopicID: w.topicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: number(words, "partition", 0), Records: b.Build()}},
		}}}).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
	case "begin":
		if w.transactor == nil {
			w.transactor = w.Client(kgo.TransactionalID("x"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		}
		w.must(w.transactor.BeginTransaction())
		w.must(w.transactor.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
	case "commit", "abort":
		w.must(w.transactor.EndTransaction(ctx, step == "commit"))
	case "create":
		w.CreateTopic(words[0], 1, words[1:]...)
	case "read":
		for _, r := range w.Records(words[0], int(number(words, "n", 1))) {
			told += fmt.Sprintf("\n  %q %q", r.Key, r.Value)
			for _, h := range r.Headers {
				told += fmt.Sprintf(" %s=%s", h.Key, h.Value)
			}
		}
		return "records:" + told
	case "delete-records":
		w.ask(&kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: int64(number(words, "below", 0))}},
		}}})
	case "delete-topic":
		w.ask(&kmsg.DeleteTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: w.topicID}}})
	case "pruned":
		starts, err := kadm.NewClient(w.Client()).ListStartOffsets(ctx, kafka.ShareGroupStateTopic)
		w.must(err)
		return fmt.Sprint("below ", starts[kafka.ShareGroupStateTopic][0].Offset)
	}
	return ""
}

func (w *world) operate(step string, words []string) string {
	switch step {
	case "initialize":
		return failure(w.ask(&kmsg.InitializeShareGroupStateRequest{GroupID: "g", Topics: []kmsg.InitializeShareGroupStateRequestTopic{{
			TopicID: w.topicID, Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{{
				Partition: number(words, "partition", 0), StateEpoch: number(words, "epoch", 2), StartOffset: int64(number(words, "start", 0)),
			}},
		}}}).(*kmsg.InitializeShareGroupStateResponse).Topics[0].Partitions[0].ErrorCode)
	case "lead": // As Apache Kafka does it: in the leader epoch of its first fetch, whatever has come since.
		epoch := number(words, "epoch", 0)
		w.ask(&kmsg.ReadShareGroupStateRequest{GroupID: "g", Topics: []kmsg.ReadShareGroupStateRequestTopic{{
			TopicID: w.topicID, Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{LeaderEpoch: epoch}},
		}}})
		return failure(w.ask(&kmsg.WriteShareGroupStateRequest{GroupID: "g", Topics: []kmsg.WriteShareGroupStateRequestTopic{{
			TopicID: w.topicID, Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{StateEpoch: 2, LeaderEpoch: epoch, StartOffset: int64(number(words, "start", 0))}},
		}}}).(*kmsg.WriteShareGroupStateResponse).Topics[0].Partitions[0].ErrorCode)
	case "forget":
		return failure(w.ask(&kmsg.DeleteShareGroupStateRequest{GroupID: "g", Topics: []kmsg.DeleteShareGroupStateRequestTopic{{
			TopicID: w.topicID, Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{}},
		}}}).(*kmsg.DeleteShareGroupStateResponse).Topics[0].Partitions[0].ErrorCode)
	case "stored":
		p := w.ask(&kmsg.ReadShareGroupStateSummaryRequest{GroupID: "g", Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{
			TopicID: w.topicID, Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{}},
		}}}).(*kmsg.ReadShareGroupStateSummaryResponse).Topics[0].Partitions[0]
		return cmp.Or(failure(p.ErrorCode), fmt.Sprintf("start %d, %d complete", p.StartOffset, p.DeliveryCompleteCount))
	case "quota":
		return failure(w.ask(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id"}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "consumer_byte_rate", Value: float64(number(words, "bytes", 0))}},
		}}}).(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode)
	case "group", "topic":
		r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g"}
		if step == "topic" {
			r.ResourceType, r.ResourceName, words = kmsg.ConfigResourceTypeTopic, words[0], words[1:]
		}
		for _, word := range words {
			name, value, _ := strings.Cut(word, "=")
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
		}
		req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
		return failure(w.ask(req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
	}
	panic(step)
}
