package task

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/client"
)

// offsetStore reads and writes the offsets of a source connector in Kafka Connect's format. The key of a record is
// ["CONNECTOR",PARTITION], and its value is the offset or null. Both are JSON without a schema.
//
// The offsets are in the worker's offsets topic, unless the connector has its own (KIP-618). That topic then takes
// precedence, and the worker's topic receives a copy, so that the connector can do without its own topic later.
//
// In Apache Kafka: ConnectorOffsetBackingStore.
type offsetStore struct {
	*job
	producer *producer
	// primary is the topic that decides. backup is the worker's topic if the connector has its own, and otherwise nil.
	primary offsetTopic
	backup  *offsetTopic
	worker  *kgo.Client
	// keys maps Offset.Key to the stored key of that partition. Java looks up offsets by the bytes of their keys, and
	// the order of the fields in a key depends on the Java connector.
	keys map[string][]byte
}

type offsetTopic struct {
	name   string
	client *kgo.Client
}

// newOffsetStore returns a store that writes through p whenever the offsets must be in the cluster or in the transaction
// of the records. The caller must close it.
func (j *job) newOffsetStore(p *producer) (*offsetStore, error) {
	worker, err := j.host.NewClient(nil, kgo.ClientID(j.clientID("offsets")), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(client.NewPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return nil, err
	}
	shared := offsetTopic{j.spec.Worker.OffsetsTopic, worker}
	s := &offsetStore{job: j, producer: p, primary: shared, worker: worker, keys: map[string][]byte{}}
	own := cmp.Or(j.Config.String("offsets.storage.topic"), shared.name)
	isElsewhere := j.overrides("producer")["bootstrap.servers"] != ""
	if own != shared.name || isElsewhere && j.spec.Worker.IsExactlyOnce {
		s.primary, s.backup = offsetTopic{own, p.client}, &shared
	} else if j.spec.Worker.IsExactlyOnce {
		s.primary.client = p.client
	}
	return s, nil
}

func (s *offsetStore) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = s.worker.Flush(ctx) // Only copies can be buffered here.
	s.worker.Close()
}

// prepare creates the connector's own topic if necessary.
func (s *offsetStore) prepare(ctx context.Context) error {
	if s.backup == nil {
		return nil
	}
	return s.producer.prepare(ctx, s.primary.name, func(string) *topicSpec {
		return &topicSpec{partitions: 1, replicas: -1, configs: map[string]*string{
			"cleanup.policy": new("compact"), "segment.bytes": new(strconv.Itoa(16 << 20)),
		}}
	})
}

// load returns the committed offsets of the connector, sorted by partition.
func (s *offsetStore) load(ctx context.Context) ([]connect.Offset, error) {
	found := map[string]connect.Offset{}
	if s.backup != nil {
		if err := s.authorizeTopic(ctx, kmsg.ACLOperationRead, s.primary.name); err != nil {
			return nil, err
		}
		if err := s.scan(ctx, *s.backup, found); err != nil {
			return nil, err
		}
	}
	if err := s.scan(ctx, s.primary, found); err != nil {
		return nil, err
	}
	offsets := []connect.Offset{}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		if found[key].Offset != nil {
			offsets = append(offsets, found[key])
		} else {
			delete(s.keys, key)
		}
	}
	return offsets, nil
}

// scan adds the connector's latest offsets in a topic to found.
func (s *offsetStore) scan(ctx context.Context, topic offsetTopic, found map[string]connect.Offset) error {
	name := asJSON(connect.Data{Value: s.spec.Connector})
	latest := map[string]*kgo.Record{}
	err := client.ScanTopic(ctx, topic.client, topic.name, func(r *kgo.Record) error {
		if bytes.Contains(r.Key, name) {
			if previous := latest[string(r.Key)]; previous == nil || previous.Offset < r.Offset {
				// The copies keep the fetched data from staying in memory.
				latest[string(r.Key)] = &kgo.Record{Value: bytes.Clone(r.Value), Offset: r.Offset}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for key, r := range latest {
		var parts []json.RawMessage
		if json.Unmarshal([]byte(key), &parts) != nil || len(parts) != 2 || !bytes.Equal(parts[0], name) {
			continue
		}
		var offset connect.Offset
		text := fmt.Sprintf(`{"partition":%s,"offset":%s}`, parts[1], cmp.Or(string(r.Value), "null"))
		if err := json.Unmarshal([]byte(text), &offset); err != nil {
			return fmt.Errorf("the offset of %s in the topic %s is malformed: %w. Write a tombstone with this key to "+
				"delete it", key, topic.name, err)
		}
		found[offset.Key()], s.keys[offset.Key()] = offset, []byte(key)
	}
	return nil
}

// store writes offsets, and then calls commit, which must make the producer's records durable.
func (s *offsetStore) store(ctx context.Context, offsets []connect.Offset, commit func() error) error {
	records := make([]*kgo.Record, len(offsets))
	for i, offset := range offsets {
		var err error
		if records[i], err = s.record(offset); err != nil {
			return err
		}
	}
	written := kgo.AbortingFirstErrPromise(s.primary.client)
	for _, r := range records {
		s.primary.client.Produce(ctx, s.primary.address(r), written.Promise())
	}
	if err := s.primary.client.Flush(ctx); err != nil {
		return err
	}
	if err := written.Err(); err != nil {
		return explainKafka(err, "cannot write to the offsets topic %s", s.primary.name)
	}
	if err := commit(); err != nil || s.backup == nil {
		return err
	}
	for _, r := range records {
		s.backup.client.TryProduce(context.WithoutCancel(ctx), s.backup.address(r), nil)
	}
	return nil
}

// address returns a copy of a record for this topic.
func (t *offsetTopic) address(r *kgo.Record) *kgo.Record {
	return &kgo.Record{Topic: t.name, Partition: client.AnyPartition, Key: r.Key, Value: r.Value}
}

func (s *offsetStore) record(offset connect.Offset) (*kgo.Record, error) {
	// Decoding checks the fields, and gives them the types of the data model.
	var normal connect.Offset
	text, err := json.Marshal(offset)
	if err == nil {
		err = json.Unmarshal(text, &normal)
	}
	if err != nil {
		return nil, fmt.Errorf("the offset is invalid: %w", err)
	}
	r := &kgo.Record{Key: s.keys[normal.Key()]}
	if r.Key == nil {
		var partition any
		if normal.Partition != nil {
			partition = normal.Partition
		}
		r.Key = asJSON(connect.Data{Value: []any{s.spec.Connector, partition}})
	}
	if normal.Offset != nil {
		r.Value = asJSON(connect.Data{Value: normal.Offset})
	}
	return r, nil
}
