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
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// topicID is that of coordinatortest.Led.
var topicID = kafka.UUID{0xff}

const coldAfter = 10 * time.Second

// world is a shard with its log.
type world struct {
	*Shard
	log []Record
	now time.Time
}

func newWorld(updatesPerSnapshot int) *world {
	env := coordinator.Env{Journal: &coordinator.Journal{}, Timers: &coordinator.Timers{}}
	w := &world{Shard: NewShard(Options{env, updatesPerSnapshot, coldAfter})}
	_, w.image = coordinatortest.Led("t", 3, 1, 0)
	return w
}

func (w *world) append(r Result) []Record {
	for _, record := range r.Records {
		decoded, err := Codec{}.Decode(Codec{}.Encode(record))
		if err != nil {
			panic(err)
		}
		w.Replay(kafka.Offset(len(w.log)), coordinator.NoProducer, decoded)
		w.log = append(w.log, decoded)
	}
	return r.Records
}

func eachOfKafkas(t testing.TB, each func(scene string, key, value []byte)) {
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

// Each record of Apache Kafka is what a shard writes after those before, for the request that it tells of.
func TestRecordsAreApacheKafkas(t *testing.T) {
	worlds := map[string]*world{"two-consumers": newWorld(500), "errors": newWorld(500), "snapshots": newWorld(3)}
	eachOfKafkas(t, func(scene string, key, value []byte) {
		want, err := Codec{}.Decode(key, value)
		if err != nil {
			t.Fatal(err)
		}
		w, v, req := worlds[scene], want.Value, Request{API: kmsg.DeleteShareGroupState, Key: Key{want.Key.Group, topicID, 0}}
		if v != nil {
			req.API, req.State, w.now = kmsg.InitializeShareGroupState, v.State, time.UnixMilli(v.WriteMs)
			if len(v.StateBatches) > 0 {
				req.API, req.StateEpoch = kmsg.WriteShareGroupState, w.states[req.Key].StateEpoch
			}
		}
		_, r, err := w.Decide(w.now, req)
		if v != nil && v.WriteMs != v.CreateMs {
			r = w.Expire(w.now, coordinator.TimerKey{})
		}
		if len(w.append(r)) != 1 {
			t.Fatalf("%+v: %v, %v", req, r.Records, err)
		}
		r.Records[0].Key.TopicID = want.Key.TopicID
		if k, v := (Codec{}).Encode(r.Records[0]); !bytes.Equal(k, key) || !bytes.Equal(v, value) {
			t.Errorf("wrote\n%x %x, Kafka\n%x %x", k, v, key, value)
		}
	})
}

func FuzzDecode(f *testing.F) {
	eachOfKafkas(f, func(_ string, key, value []byte) { f.Add(key, value) })
	f.Fuzz(func(_ *testing.T, key, value []byte) {
		if r, err := (Codec{}).Decode(key, value); err == nil {
			newWorld(1).append(Result{Records: []Record{r, r}})
		}
	})
}

func TestTrace(t *testing.T) {
	w, apis := newWorld(2), map[string]kmsg.Key{
		"initialize": kmsg.InitializeShareGroupState, "read": kmsg.ReadShareGroupState, "write": kmsg.WriteShareGroupState,
		"delete": kmsg.DeleteShareGroupState, "summary": kmsg.ReadShareGroupStateSummary,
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
			w.now = w.now.Add(coldAfter)
			r = w.Expire(w.now, coordinator.TimerKey{})
		case "delete-topic":
			delta, image := coordinatortest.Changed(w.image, &metadata.RemoveTopicRecord{TopicID: topicID})
			r = w.Follow(w.now, delta.Topics(), image)
			r.Records = r.Records[:arg("written")]
		default:
			req := Request{apis[d.Cmd], Key{"g", topicID, int32(arg("partition"))}, State{
				StateEpoch: int32(arg("epoch")), LeaderEpoch: kafka.LeaderEpoch(arg("leader")), StartOffset: kafka.Offset(arg("start")),
				DeliveryCompleteCount: int32(arg("complete")),
			}}
			for word := range strings.FieldsSeq(d.Input) {
				var b Batch
				fmt.Sscanf(word, "%d-%d:%d/%d", &b.FirstOffset, &b.LastOffset, &b.DeliveryState, &b.DeliveryCount)
				req.StateBatches = append(req.StateBatches, b)
			}
			state, decided, err := w.Decide(w.now, req)
			if r = decided; err != nil {
				return protocol.ErrorName(protocol.Code(err))
			} else if d.Cmd == "read" || d.Cmd == "summary" {
				out = fmt.Sprintf("%+v\n", state)
			}
		}
		for _, record := range w.append(r) {
			if out += fmt.Sprintf("partition %d: ", record.Key.Partition); record.Value == nil {
				out += "tombstone\n"
			} else {
				out += fmt.Sprintln([]string{"snapshot", "update"}[record.Type], record.Value.SnapshotEpoch, record.Value.State)
			}
		}
		return out
	})
}

// Each offset has the latest fate that was written for it, also after the pruned log is loaded.
func TestRandomWrites(t *testing.T) {
	type model struct {
		start kafka.Offset
		fates [60]*Batch
	}
	for seed := range uint64(100) {
		d, models := rand.New(rand.NewPCG(seed, 0)), map[Key]*model{}
		w := newWorld(d.IntN(8))
		for range 100 {
			req := Request{API: kmsg.WriteShareGroupState, Key: Key{"g", topicID, d.Int32N(3)}}
			switch m := models[req.Key]; {
			case m == nil:
				req.API, models[req.Key] = kmsg.InitializeShareGroupState, &model{}
			case d.IntN(15) == 0:
				req.API = kmsg.DeleteShareGroupState
				delete(models, req.Key)
			default:
				req.StartOffset = m.start + kafka.Offset(d.IntN(6)-3)
				m.start = max(m.start, req.StartOffset)
				for range d.IntN(5) {
					first := kafka.Offset(d.IntN(50))
					b := Batch{first, first + kafka.Offset(d.IntN(10)-1), DeliveryState(d.IntN(5)), int16(d.IntN(4))}
					for req.StateBatches = append(req.StateBatches, b); first <= b.LastOffset; first++ {
						if m.fates[first] == nil || compareFates(b, *m.fates[first]) > 0 {
							m.fates[first] = &b
						}
					}
				}
			}
			_, r, _ := w.Decide(w.now, req)
			w.append(r)
			w.now = w.now.Add(time.Second)
			w.append(w.Expire(w.now, coordinator.TimerKey{}))
			next := newWorld(0)
			if next.append(Result{Records: w.log[w.OldestNeeded(kafka.Offset(len(w.log))):]}); len(next.states) != len(models) {
				t.Fatalf("seed %d: %d states are loaded, want %d", seed, len(next.states), len(models))
			}
			for key, m := range models {
				var want []Batch
				for at := m.start; int(at) < len(m.fates); at++ {
					if f := m.fates[at]; f != nil {
						want = Append(want, Batch{at, at, f.DeliveryState, f.DeliveryCount})
					}
				}
				if got := next.states[key]; got.StartOffset != m.start || !slices.Equal(got.StateBatches, want) {
					t.Fatalf("seed %d: %v, want from %d %v", seed, got.State, m.start, want)
				}
			}
		}
	}
}
