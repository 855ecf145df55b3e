package node_test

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
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/moldautest"
)

// Each test case in testdata/share_scripts runs on a new broker in virtual time, with the case's arguments as broker
// settings. Each input line is one command for group "g" and topic "t".
func TestShareFetchScriptsProduceExpectedOutput(t *testing.T) {
	datadriven.RunTest(t, "testdata/share_scripts", func(t *testing.T, d *datadriven.TestData) (out string) {
		bubble.Test(t, func(t *testing.T) {
			settings := []string{"transaction.state.log.num.partitions=1"}
			for _, arg := range d.CmdArgs {
				settings = append(settings, arg.String())
			}
			// Let the background goroutines of closed clients finish sleeping.
			t.Cleanup(func() { time.Sleep(time.Minute) })
			f := newShareFixture(t, settings)
			for line := range strings.Lines(d.Input) {
				words := strings.Fields(line)
				if output := f.do(words[0], words[1:]); output != "" {
					out += strings.TrimSpace(line) + " => " + output + "\n"
				}
				synctest.Wait()
			}
		})
		return out
	})
}

type shareFixture struct {
	*moldautest.Broker
	t           *testing.T
	topicID     [16]byte
	members     map[string]*shareMember
	txnProducer *kgo.Client
	produced    int
}

type shareMember struct {
	net.Conn
	epoch    int32
	response chan string
}

func newShareFixture(t *testing.T, settings []string) *shareFixture {
	f := &shareFixture{t: t, members: map[string]*shareMember{}}
	f.Broker = moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithConfig(settings...),
		moldautest.WithTopic("t", 2))
	f.topicID = f.request(&kmsg.MetadataRequest{
		Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}},
	}).(*kmsg.MetadataResponse).Topics[0].TopicID
	f.request(&kmsg.FindCoordinatorRequest{
		CoordinatorType: 2,
		CoordinatorKeys: []string{"g:" + kafka.UUID(f.topicID).String() + ":0"},
	})
	time.Sleep(time.Second)
	return f
}

func (f *shareFixture) member(name string) *shareMember {
	if f.members[name] == nil {
		conn, err := f.DialContext(f.t.Context(), "tcp", f.Addr())
		must.OK(f.t, err)
		f.t.Cleanup(func() { conn.Close() })
		f.members[name] = &shareMember{Conn: conn, response: make(chan string, 1)}
	}
	return f.members[name]
}

func (m *shareMember) request(req kmsg.Request) (kmsg.Response, error) {
	req.SetVersion(req.MaxVersion())
	m.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
	var size int32
	binary.Read(m, binary.BigEndian, &size)
	frame, resp := make([]byte, size), req.ResponseKind()
	io.ReadFull(m, frame)
	_, err := protocol.DecodeResponse(resp, frame)
	return resp, err
}

func (f *shareFixture) request(req kmsg.Request) kmsg.Response {
	resp, err := f.member("operator").request(req)
	must.OK(f.t, err)
	return resp
}

// intArg returns the value of the argument name=value, or fallback if the argument is absent.
func intArg(words []string, name string, fallback int32) int32 {
	for _, word := range words {
		fmt.Sscanf(word, name+"=%d", &fallback)
	}
	return fallback
}

// headerArgs returns the headers of the record with the given index, from arguments of the form INDEX:KEY=VALUE.
func headerArgs(words []string, index int) (headers []record.Header) {
	for _, word := range words {
		if header, ok := strings.CutPrefix(word, fmt.Sprint(index, ":")); ok {
			key, value, _ := strings.Cut(header, "=")
			headers = append(headers, record.Header{Key: key, Value: []byte(value)})
		}
	}
	return headers
}

func (f *shareFixture) observe() string {
	req := &kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}},
	}
	observed.Put(&req.UnknownTags, observed.ShareGroup("g"))
	observed.Put(&req.Topics[0].UnknownTags, observed.PartitionOffsets{})
	resp := f.request(req).(*kmsg.DescribeProducersResponse)
	seen, _ := observed.Get[observed.Partition](&resp.Topics[0].Partitions[0].UnknownTags)
	q := seen.Queue
	if q == nil {
		return "nothing"
	}
	return fmt.Sprintf("lag=%d acquired=%d retrying=%d expired=%d dead=%d idle=%t full=%t",
		q.Lag, q.Acquired, q.Retrying, q.ExpiredRecords, q.DeadLetters, q.Idle, q.AtRetryLimit)
}

func failure(code int16) string { return strings.TrimSuffix(protocol.ErrorName(code), "NONE") }

// do runs one script step and returns its output.
func (f *shareFixture) do(step string, words []string) string {
	switch step {
	case "fetch", "poll":
		m, req := f.member(words[0]), f.fetchRequest(words)
		go func() { m.response <- m.fetch(req) }()
		if step == "fetch" {
			return <-m.response
		}
	case "response":
		return <-f.member(words[0]).response
	case "observe":
		return f.observe()
	case "die":
		f.member(words[0]).Close()
		delete(f.members, words[0])
	case "sleep":
		d, err := time.ParseDuration(words[0])
		must.OK(f.t, err)
		time.Sleep(d)
	case "crash", "restart", "power-failure":
		map[string]func(){"crash": f.Kill, "restart": f.Stop, "power-failure": f.PowerFailure}[step]()
		f.Start()
		clear(f.members)
		time.Sleep(time.Second)
	case "produce", "begin", "commit", "abort", "create", "read", "delete-records", "delete-topic", "pruned":
		return f.topicStep(step, words)
	default:
		return f.adminStep(step, words)
	}
	return ""
}

func (f *shareFixture) fetchRequest(words []string) *kmsg.ShareFetchRequest {
	named := []kmsg.ShareFetchRequestTopicPartition{{}}
	for _, word := range words {
		if word == "and" { // In a script, "and" starts a second entry for the same partition in the request.
			named = append(named, kmsg.ShareFetchRequestTopicPartition{})
		}
		p := &named[len(named)-1]
		var a kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
		if _, err := fmt.Sscanf(word, "%d-%d:%s", &a.FirstOffset, &a.LastOffset, &word); err == nil {
			a.AcknowledgeTypes = []int8{
				int8(slices.Index([]string{"gap", "accept", "release", "reject", "renew"}, word)),
			}
			p.AcknowledgementBatches = append(p.AcknowledgementBatches, a)
		}
	}
	req := &kmsg.ShareFetchRequest{
		GroupID: new("g"), MemberID: &words[0], ShareSessionEpoch: intArg(words, "epoch", f.member(words[0]).epoch),
		IsRenewAck: strings.HasSuffix(words[len(words)-1], "renew"), BatchSize: intArg(words, "batch", 500),
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: f.topicID, Partitions: named}},
	}
	// unit is a multiplier for the default request limits below. It is 0 for a lock renewal, in which MaxWaitMillis,
	// MaxRecords and the byte limits must be 0, and 1 otherwise.
	var unit int32
	if !req.IsRenewAck {
		unit = 1
	}
	req.MaxWaitMillis = 1000 * intArg(words, "wait", unit)
	req.MaxRecords = intArg(words, "max", unit*500)
	req.MinBytes = intArg(words, "min-bytes", unit)
	req.MaxBytes = intArg(words, "max-bytes", unit<<20)
	req.ShareAcquireMode = int8(intArg(words, "mode", 0))
	for i := range intArg(words, "others", 0) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions,
			kmsg.ShareFetchRequestTopicPartition{Partition: i + 1})
	}
	return req
}

func (m *shareMember) fetch(req *kmsg.ShareFetchRequest) string {
	startTime := time.Now()
	raw, err := m.request(req)
	if err != nil {
		return "no response"
	}
	resp := raw.(*kmsg.ShareFetchResponse)
	output := failure(resp.ErrorCode)
	if output == "" {
		m.epoch = req.ShareSessionEpoch + 1
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.Partition > 0 && len(p.AcquiredRecords) > 0 {
				output += fmt.Sprintf(" partition %d:", p.Partition)
			}
			output += failure(p.ErrorCode)
			if p.AcknowledgeErrorCode != 0 {
				output += " not acknowledged: " + failure(p.AcknowledgeErrorCode)
			}
			for _, a := range p.AcquiredRecords {
				output += fmt.Sprintf(" %d-%d/%d", a.FirstOffset, a.LastOffset, a.DeliveryCount)
			}
			for b, err := range record.Batches(p.Records) {
				if err != nil {
					return err.Error()
				}
				output += fmt.Sprintf(" [%d-%d]", b.BaseOffset(), b.LastOffset())
			}
		}
	}
	output = cmp.Or(strings.TrimSpace(output), "nothing")
	if resp.ThrottleMillis > 0 {
		output += ", throttled"
	}
	if took := time.Since(startTime).Round(time.Second); took > 0 {
		output += fmt.Sprint(" after ", took)
	}
	return output
}

func (f *shareFixture) topicStep(step string, words []string) (output string) {
	ctx := f.t.Context()
	switch step {
	case "produce":
		n, _ := strconv.Atoi(words[0])
		o := record.NewOptions(0)
		o.Codec = compress.Codec(intArg(words, "codec", 0))
		b := record.NewBuilder(o)
		for i := range n {
			age := 1000 * int64(intArg(words, fmt.Sprint("age", i), 0))
			b.Append(time.Now().UnixMilli()-age, fmt.Append(nil, "k", intArg(words, "key", int32(f.produced))),
				fmt.Appendf(nil, "v%0*d", intArg(words, "size", 1), f.produced), headerArgs(words, i)...)
			f.produced++
		}
		return failure(f.request(&kmsg.ProduceRequest{
			Acks:          -1,
			TimeoutMillis: 1000,
			Topics: []kmsg.ProduceRequestTopic{{
				TopicID: f.topicID,
				Partitions: []kmsg.ProduceRequestTopicPartition{{
					Partition: intArg(words, "partition", 0),
					Records:   b.Build(),
				}},
			}},
		}).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
	case "begin":
		if f.txnProducer == nil {
			f.txnProducer = f.Client(kgo.TransactionalID("x"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		}
		must.OK(f.t, f.txnProducer.BeginTransaction())
		must.OK(f.t, f.txnProducer.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
	case "commit", "abort":
		must.OK(f.t, f.txnProducer.EndTransaction(ctx, step == "commit"))
	case "create":
		f.CreateTopic(words[0], 1, words[1:]...)
	case "read":
		for _, r := range f.Records(words[0], int(intArg(words, "n", 1))) {
			output += fmt.Sprintf("\n  %q %q", r.Key, r.Value)
			for _, h := range r.Headers {
				output += fmt.Sprintf(" %s=%s", h.Key, h.Value)
			}
		}
		return "records:" + output
	case "delete-records":
		f.request(&kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic:      "t",
			Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: int64(intArg(words, "below", 0))}},
		}}})
	case "delete-topic":
		f.request(&kmsg.DeleteTopicsRequest{
			TimeoutMillis: 10_000,
			Topics:        []kmsg.DeleteTopicsRequestTopic{{TopicID: f.topicID}},
		})
	case "pruned":
		starts, err := kadm.NewClient(f.Client()).ListStartOffsets(ctx, kafka.ShareGroupStateTopic)
		must.OK(f.t, err)
		return fmt.Sprint("below ", starts[kafka.ShareGroupStateTopic][0].Offset)
	}
	return ""
}

func (f *shareFixture) adminStep(step string, words []string) string {
	switch step {
	case "initialize":
		return failure(f.request(&kmsg.InitializeShareGroupStateRequest{
			GroupID: "g",
			Topics: []kmsg.InitializeShareGroupStateRequestTopic{{
				TopicID: f.topicID, Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{{
					Partition:   intArg(words, "partition", 0),
					StateEpoch:  intArg(words, "epoch", 2),
					StartOffset: int64(intArg(words, "start", 0)),
				}},
			}},
		}).(*kmsg.InitializeShareGroupStateResponse).Topics[0].Partitions[0].ErrorCode)
	case "lead":
		// Imitate an Apache Kafka partition leader, which keeps using the leader epoch of its first fetch when it
		// writes share state.
		epoch := intArg(words, "epoch", 0)
		f.request(&kmsg.ReadShareGroupStateRequest{GroupID: "g", Topics: []kmsg.ReadShareGroupStateRequestTopic{{
			TopicID: f.topicID, Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{LeaderEpoch: epoch}},
		}}})
		return failure(f.request(&kmsg.WriteShareGroupStateRequest{
			GroupID: "g",
			Topics: []kmsg.WriteShareGroupStateRequestTopic{{
				TopicID: f.topicID,
				Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{
					StateEpoch:  2,
					LeaderEpoch: epoch,
					StartOffset: int64(intArg(words, "start", 0)),
				}},
			}},
		}).(*kmsg.WriteShareGroupStateResponse).Topics[0].Partitions[0].ErrorCode)
	case "forget":
		return failure(f.request(&kmsg.DeleteShareGroupStateRequest{
			GroupID: "g",
			Topics: []kmsg.DeleteShareGroupStateRequestTopic{{
				TopicID: f.topicID, Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{}},
			}},
		}).(*kmsg.DeleteShareGroupStateResponse).Topics[0].Partitions[0].ErrorCode)
	case "stored":
		p := f.request(&kmsg.ReadShareGroupStateSummaryRequest{
			GroupID: "g",
			Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{
				TopicID: f.topicID, Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{}},
			}},
		}).(*kmsg.ReadShareGroupStateSummaryResponse).Topics[0].Partitions[0]
		return cmp.Or(failure(p.ErrorCode),
			fmt.Sprintf("start %d, %d complete", p.StartOffset, p.DeliveryCompleteCount))
	case "quota":
		return failure(f.request(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id"}},
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{
				Key:   "consumer_byte_rate",
				Value: float64(intArg(words, "bytes", 0)),
			}},
		}}}).(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode)
	case "group", "topic":
		r := kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig,
			ResourceName: "g",
		}
		if step == "topic" {
			r.ResourceType = kmsg.ConfigResourceTypeTopic
			r.ResourceName = words[0]
			words = words[1:]
		}
		for _, word := range words {
			name, value, _ := strings.Cut(word, "=")
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
		}
		req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
		return failure(f.request(req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
	}
	return "unknown step " + step
}
