package task

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// offsetStore reads and writes the offsets of a source connector in Kafka Connect's format. The key of a record is
// ["CONNECTOR",PARTITION], and its value is the offset or null. Both are JSON without a schema.
//
// The offsets are in the worker's offsets topic, unless the connector has its own (KIP-618). That topic then takes
// precedence, and the worker's topic receives a copy, so that the connector can do without its own topic later.
//
// In Apache Kafka: ConnectorOffsetBackingStore.
type offsetStore struct {
	job      *job
	producer *producer
	// primary is the topic that decides. backup is the worker's topic if the connector has its own, and otherwise nil.
	primary offsetTopic
	backup  *offsetTopic
	worker  *kgo.Client
	// keys maps Offset.Key to the stored keys of that partition. Java looks up offsets by the bytes of their keys, and
	// the order of the fields in a key depends on the Java connector. A partition can therefore have several keys. The
	// latest record decides, and each change is written with all of them.
	keys map[string][]string
}

type offsetTopic struct {
	name   string
	client *kgo.Client
}

// newOffsetStore returns a store that writes through p whenever the offsets must be in the cluster or in the
// transaction of the records. The caller must close it.
func (j *job) newOffsetStore(p *producer) (*offsetStore, error) {
	forCreator, err := j.forCreator()
	if err != nil {
		return nil, err
	}
	s, err := j.newWorkerOffsetStore(forCreator...)
	if err != nil {
		return nil, err
	}
	s.producer = p
	shared := s.primary
	own := cmp.Or(j.Config.String("offsets.storage.topic"), shared.name)
	isElsewhere := j.overrides("producer")["bootstrap.servers"] != ""
	if own != shared.name || isElsewhere && j.spec.Worker.IsExactlyOnce {
		s.primary, s.backup = offsetTopic{own, p.client}, &shared
	} else if j.spec.Worker.IsExactlyOnce {
		s.primary.client = p.client
	}
	return s, nil
}

// newWorkerOffsetStore returns a store that uses only the worker's offsets topic. The caller must close it.
func (j *job) newWorkerOffsetStore(opts ...kgo.Opt) (*offsetStore, error) {
	worker, err := j.newWorkerClient(opts...)
	if err != nil {
		return nil, err
	}
	shared := offsetTopic{j.spec.Worker.OffsetsTopic, worker}
	return &offsetStore{job: j, primary: shared, worker: worker, keys: map[string][]string{}}, nil
}

// newWorkerClient returns a client for the worker's offsets topic.
func (j *job) newWorkerClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return j.host.NewClient(nil, append(opts, kgo.ClientID(j.clientID("offsets")), kgo.ProducerLinger(0),
		client.WatchBrokers(),
		kgo.RecordPartitioner(client.NewPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
}

func (s *offsetStore) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = s.worker.Flush(ctx) // Only copies can be buffered here.
	s.worker.Close()
}

// prepare creates the connector's own topic if necessary. It waits for the worker's topic, because a source would
// otherwise start from its beginning, fail to store an offset, and repeat the same records after each restart.
func (s *offsetStore) prepare(ctx context.Context) error {
	if s.backup != nil || s.primary.client == s.worker {
		if err := s.job.awaitProducerID(ctx, s.worker); err != nil {
			return err
		}
	}
	if s.backup == nil {
		return s.job.retry(ctx, func() error {
			_, err := client.DescribeTopic(ctx, s.primary.client, s.primary.name, false)
			if errors.Is(err, kerr.UnknownTopicOrPartition) {
				return connect.Retriable(fmt.Errorf("the offsets topic %s does not exist. Restore it, or restart a "+
					"worker to create an empty one, with which all sources start over", s.primary.name))
			}
			return explainKafka(err, "cannot look up the offsets topic %s", s.primary.name)
		})
	}
	if err := s.authorizeWrite(ctx); err != nil {
		return err
	}
	return s.producer.prepareAuthorized(ctx, s.primary.name, func(string) *topicSpec {
		return &topicSpec{partitions: 1, replicas: -1, configs: map[string]*string{
			"cleanup.policy": new("compact"), "segment.bytes": new(strconv.Itoa(16 << 20)),
		}}
	})
}

// authorizeWrite checks that the connector may write to its own offsets topic. If its records go to another cluster,
// that topic has the name of the worker's topic by default, although that is a control topic.
func (s *offsetStore) authorizeWrite(ctx context.Context) error {
	p := connect.Permission{
		Operation: kmsg.ACLOperationWrite, Resource: kmsg.ACLResourceTypeTopic, Name: s.primary.name,
	}
	if s.primary.name == s.job.spec.Worker.OffsetsTopic {
		return s.job.host.Authorize(ctx, s.job.spec.Creator, p)
	}
	return s.job.Authorize(ctx, p)
}

// load returns the committed offsets of the connector, sorted by partition.
func (s *offsetStore) load(ctx context.Context) ([]connect.Offset, error) {
	found := map[string]connect.Offset{}
	if s.backup != nil {
		if err := s.job.authorizeTopic(ctx, kmsg.ACLOperationRead, s.primary.name); err != nil {
			return nil, err
		}
	}
	if err := s.scanWorkerTopic(ctx, found); err != nil {
		return nil, err
	}
	if s.backup != nil {
		if err := s.scan(ctx, s.primary, found); err != nil {
			return nil, err
		}
	}
	offsets := []connect.Offset{}
	for _, key := range sorts.SortedKeys(found) {
		if found[key].Offset != nil {
			offsets = append(offsets, found[key])
		}
	}
	return offsets, nil
}

// scanWorkerTopic calls scan for the worker's topic. That topic has the offsets of all users, so the scan must not
// count against the quota of the connector's creator.
func (s *offsetStore) scanWorkerTopic(ctx context.Context, found map[string]connect.Offset) error {
	reader, err := s.job.newWorkerClient()
	if err != nil {
		return err
	}
	defer reader.Close()
	return s.scan(ctx, offsetTopic{s.job.spec.Worker.OffsetsTopic, reader}, found)
}

// scan adds the connector's latest offsets in a topic to found.
func (s *offsetStore) scan(ctx context.Context, topic offsetTopic, found map[string]connect.Offset) error {
	name := asJSON(connect.Data{Value: s.job.spec.Connector})
	latest := map[string]*kgo.Record{}
	err := client.ScanTopic(ctx, topic.client, topic.name, func(r *kgo.Record) error {
		if bytes.Contains(r.Key, name) {
			if previous := latest[string(r.Key)]; previous == nil || isOlder(previous, r) {
				// The copies keep the fetched data from staying in memory.
				latest[string(r.Key)] = &kgo.Record{
					Value: bytes.Clone(r.Value), Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp,
				}
			}
		}
		return nil
	})
	if fetch.IsLoss(err) {
		return connect.Retriable(err) // The next scan finds the offsets that have survived.
	} else if err != nil {
		return err
	}
	byAge := func(a, b string) int { return latest[a].Timestamp.Compare(latest[b].Timestamp) }
	for _, key := range sorts.SortedKeysFunc(latest, byAge) {
		var parts []json.RawMessage
		if json.Unmarshal([]byte(key), &parts) != nil || len(parts) != 2 || !bytes.Equal(parts[0], name) {
			continue
		}
		var offset connect.Offset
		text := fmt.Sprintf(`{"partition":%s,"offset":%s}`, parts[1], cmp.Or(string(latest[key].Value), "null"))
		if err := json.Unmarshal([]byte(text), &offset); err != nil {
			return fmt.Errorf("the offset of %s in the topic %s is malformed: %w. Write a tombstone with this key to "+
				"delete it", key, topic.name, err)
		}
		id := offset.Key()
		found[id] = offset
		if !slices.Contains(s.keys[id], key) {
			s.keys[id] = append(s.keys[id], key)
		}
	}
	return nil
}

// isOlder reports whether a was written before b. They are in different partitions if the topic has been given more
// partitions in between.
func isOlder(a, b *kgo.Record) bool {
	if a.Partition != b.Partition {
		return a.Timestamp.Before(b.Timestamp)
	}
	return a.Offset < b.Offset
}

// store writes each stage of offsets after the previous one has been acknowledged. It then calls commit, which must
// make the producer's records durable.
func (s *offsetStore) store(ctx context.Context, stages [][]connect.Offset, commit func() error) error {
	if s.backup != nil {
		if err := s.authorizeWrite(ctx); err != nil {
			return err
		}
	}
	var written []*kgo.Record
	for _, offsets := range stages {
		records, err := s.records(offsets)
		if err == nil {
			err = s.primary.write(ctx, records)
		}
		if err != nil {
			return err
		}
		written = append(written, records...)
	}
	if err := commit(); err != nil || s.backup == nil {
		return err
	}
	for _, r := range written {
		s.backup.client.TryProduce(context.WithoutCancel(ctx), s.backup.address(r), nil)
	}
	return nil
}

// write returns when the topic has acknowledged the records.
func (t *offsetTopic) write(ctx context.Context, records []*kgo.Record) error {
	written := kgo.AbortingFirstErrPromise(t.client)
	for _, r := range records {
		t.client.Produce(ctx, t.address(r), written.Promise())
	}
	if err := t.client.Flush(ctx); err != nil {
		return err
	}
	return explainKafka(written.Err(), "cannot write to the offsets topic %s", t.name)
}

// address returns a copy of a record for this topic.
func (t *offsetTopic) address(r *kgo.Record) *kgo.Record {
	return &kgo.Record{Topic: t.name, Partition: client.AnyPartition, Key: r.Key, Value: r.Value}
}

// records returns the records that store offsets.
func (s *offsetStore) records(offsets []connect.Offset) (records []*kgo.Record, _ error) {
	for _, offset := range offsets {
		// Decoding checks the fields, and converts them to the types of the data model.
		var normal connect.Offset
		text, err := json.Marshal(offset)
		if err == nil {
			err = json.Unmarshal(text, &normal)
		}
		if err != nil {
			return nil, fmt.Errorf("the offset is invalid: %w", err)
		}
		var value []byte
		if normal.Offset != nil {
			value = asJSON(connect.Data{Value: normal.Offset})
		}
		for _, key := range s.keysOf(normal) {
			records = append(records, &kgo.Record{Key: []byte(key), Value: value})
		}
	}
	return records, nil
}

// keysOf returns the stored keys of an offset, or a new one.
func (s *offsetStore) keysOf(offset connect.Offset) []string {
	if keys := s.keys[offset.Key()]; keys != nil {
		return keys
	}
	var partition any
	if offset.Partition != nil {
		partition = offset.Partition
	}
	return []string{string(asJSON(connect.Data{Value: []any{s.job.spec.Connector, partition}}))}
}
