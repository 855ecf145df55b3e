package sharestate

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// topicID is the topic ID that coordinatortest.MetadataWithLeader uses.
var topicID = kafka.UUID{0xff}

const coldAfter = 10 * time.Second

// fixture is a shard with an in-memory log.
type fixture struct {
	*Shard
	t   must.TB
	log []Record
	now time.Time
}

func newFixture(t must.TB, updatesPerSnapshot int) *fixture {
	env := coordinator.Env{Journal: &coordinator.Journal{}, Timers: &coordinator.Timers{}}
	fx := &fixture{t: t, Shard: NewShard(Options{env, updatesPerSnapshot, coldAfter})}
	_, fx.image = coordinatortest.MetadataWithLeader("t", 3, 1, 0)
	return fx
}

func (fx *fixture) append(r Result) []Record {
	for _, record := range r.Records {
		decoded := must.Get(Codec{}.Decode(Codec{}.Encode(record)))(fx.t)
		fx.Replay(kafka.Offset(len(fx.log)), coordinator.NoProducer, decoded)
		fx.log = append(fx.log, decoded)
	}
	return r.Records
}

func forEachKafkaRecord(t testing.TB, each func(scenario string, key, value []byte)) {
	text, err := os.ReadFile("testdata/kafka_records.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range slices.Collect(strings.Lines(string(text)))[1:] {
		words := strings.Fields(line)
		key, _ := hex.AppendDecode(nil, []byte(words[1]))
		value, _ := hex.AppendDecode(nil, []byte(strings.Trim(words[2], "-")))
		each(words[0], key, value)
	}
}

// For each record captured from Apache Kafka, the test infers the request that caused it and checks that a shard writes
// the same bytes.
func TestRecordsMatchApacheKafka(t *testing.T) {
	fixtures := map[string]*fixture{
		"two-consumers": newFixture(t, 500),
		"errors":        newFixture(t, 500),
		"snapshots":     newFixture(t, 3),
	}
	forEachKafkaRecord(t, func(scenario string, key, value []byte) {
		want, err := Codec{}.Decode(key, value)
		if err != nil {
			t.Fatal(err)
		}
		fx := fixtures[scenario]
		v := want.Value
		req := Request{API: kmsg.DeleteShareGroupState, Key: Key{want.Key.Group, topicID, 0}}
		if v != nil {
			req.API = kmsg.InitializeShareGroupState
			req.State = v.State
			fx.now = time.UnixMilli(v.WriteMs)
			if len(v.StateBatches) > 0 {
				req.API = kmsg.WriteShareGroupState
				req.StateEpoch = fx.states[req.Key].StateEpoch
			}
		}
		_, r, err := fx.Decide(fx.now, req)
		if v != nil && v.WriteMs != v.CreateMs {
			r = fx.Expire(fx.now, coordinator.TimerKey{})
		}
		if len(fx.append(r)) != 1 {
			t.Fatalf("%+v: %v, %v", req, r.Records, err)
		}
		r.Records[0].Key.TopicID = want.Key.TopicID
		if k, v := (Codec{}).Encode(r.Records[0]); !bytes.Equal(k, key) || !bytes.Equal(v, value) {
			t.Errorf("got\n%x %x, want Kafka's\n%x %x", k, v, key, value)
		}
	})
}

func FuzzDecode(f *testing.F) {
	forEachKafkaRecord(f, func(_ string, key, value []byte) { f.Add(key, value) })
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if r, err := (Codec{}).Decode(key, value); err == nil {
			newFixture(t, 1).append(Result{Records: []Record{r, r}})
		}
	})
}

func TestShareCoordinatorScriptProducesExpectedOutput(t *testing.T) {
	fx := newFixture(t, 2)
	apis := map[string]kmsg.Key{
		"initialize": kmsg.InitializeShareGroupState,
		"read":       kmsg.ReadShareGroupState,
		"write":      kmsg.WriteShareGroupState,
		"delete":     kmsg.DeleteShareGroupState,
		"summary":    kmsg.ReadShareGroupStateSummary,
	}
	datadriven.RunTest(t, "testdata/trace", func(t *testing.T, d *datadriven.TestData) (out string) {
		arg := func(name string) (n int) {
			if d.HasArg(name) {
				d.ScanArgs(t, name, &n)
			}
			return n
		}
		var r Result
		switch d.Cmd {
		case "wait":
			fx.now = fx.now.Add(coldAfter)
			r = fx.Expire(fx.now, coordinator.TimerKey{})
		case "delete-topic":
			delta, image := coordinatortest.ApplyRecords(fx.image, &metadata.RemoveTopicRecord{TopicID: topicID})
			r = fx.Follow(fx.now, delta.Topics(), image)
			r.Records = r.Records[:arg("written")]
		default:
			req := Request{apis[d.Cmd], Key{"g", topicID, int32(arg("partition"))}, State{
				StateEpoch:            int32(arg("epoch")),
				LeaderEpoch:           kafka.LeaderEpoch(arg("leader")),
				StartOffset:           kafka.Offset(arg("start")),
				DeliveryCompleteCount: int32(arg("complete")),
			}}
			for word := range strings.FieldsSeq(d.Input) {
				var b Batch
				fmt.Sscanf(word, "%d-%d:%d/%d", &b.FirstOffset, &b.LastOffset, &b.DeliveryState, &b.DeliveryCount)
				req.StateBatches = append(req.StateBatches, b)
			}
			state, decided, err := fx.Decide(fx.now, req)
			r = decided
			if err != nil {
				return protocol.ErrorName(protocol.Code(err))
			} else if d.Cmd == "read" || d.Cmd == "summary" {
				out = fmt.Sprintf("%+v\n", state)
			}
		}
		for _, record := range fx.append(r) {
			out += fmt.Sprintf("partition %d: ", record.Key.Partition)
			if record.Value == nil {
				out += "tombstone\n"
			} else {
				out += fmt.Sprintln([]string{"snapshot", "update"}[record.Type], record.Value.SnapshotEpoch,
					record.Value.State)
			}
		}
		return out
	})
}

// Each offset must have the highest delivery count and state that was written for it. That must also hold after old
// records are deleted from the log and the log is reloaded.
func TestRandomWritesMatchModel(t *testing.T) {
	type model struct {
		start  kafka.Offset
		states [60]*Batch
	}
	for seed := range testtier.Pick[uint64](20, 100) {
		rng, models := rand.New(rand.NewPCG(seed, 0)), map[Key]*model{}
		fx := newFixture(t, rng.IntN(8))
		for range 100 {
			req := Request{API: kmsg.WriteShareGroupState, Key: Key{"g", topicID, rng.Int32N(3)}}
			switch m := models[req.Key]; {
			case m == nil:
				req.API, models[req.Key] = kmsg.InitializeShareGroupState, &model{}
			case rng.IntN(15) == 0:
				req.API = kmsg.DeleteShareGroupState
				delete(models, req.Key)
			default:
				req.StartOffset = m.start + kafka.Offset(rng.IntN(6)-3)
				m.start = max(m.start, req.StartOffset)
				for range rng.IntN(5) {
					first := kafka.Offset(rng.IntN(50))
					b := Batch{
						first, first + kafka.Offset(rng.IntN(10)-1), DeliveryState(rng.IntN(5)), int16(rng.IntN(4)),
						rng.IntN(2) == 0, rng.Int64N(3),
					}
					for req.StateBatches = append(req.StateBatches, b); first <= b.LastOffset; first++ {
						if m.states[first] == nil || compareProgress(b, *m.states[first]) > 0 {
							m.states[first] = &b
						}
					}
				}
			}
			_, r, _ := fx.Decide(fx.now, req)
			fx.append(r)
			fx.now = fx.now.Add(time.Second)
			fx.append(fx.Expire(fx.now, coordinator.TimerKey{}))
			next := newFixture(t, 0)
			next.append(Result{Records: fx.log[fx.OldestNeededOffset(kafka.Offset(len(fx.log))):]})
			if len(next.states) != len(models) {
				t.Fatalf("seed %d: %d states are loaded, want %d", seed, len(next.states), len(models))
			}
			for key, m := range models {
				var want []Batch
				for at := m.start; int(at) < len(m.states); at++ {
					if f := m.states[at]; f != nil {
						want = Append(want, Batch{at, at, f.DeliveryState, f.DeliveryCount, f.Expired, f.RetryAtMs})
					}
				}
				if got := next.states[key]; got.StartOffset != m.start || !slices.Equal(got.StateBatches, want) {
					t.Fatalf("seed %d: %v, want from %d %v", seed, got.State, m.start, want)
				}
			}
		}
	}
}
