package debezium

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// maxSignalAge is the age of the oldest signal that a connector handles when it first reads the topic. Older signals
// were probably meant for a connector that it replaces.
const maxSignalAge = time.Hour

// signalTopic reads the signals in signal.kafka.topic, with the permissions of the connector's creator.
type signalTopic struct {
	name, key string
	task      *connect.Task
	inbox     chan<- delivery
	client    *kgo.Client
	position  topicPosition
	// delivered is the encoded position of the latest delivery.
	delivered string
}

// topicPosition identifies the history of the topic, so that a restored or recreated topic is noticed.
type topicPosition struct {
	TopicID    string                      `json:"topicId"`
	Partitions map[int32]partitionPosition `json:"partitions"`
	// A partition without a position starts after the timestamp Start. Latest is that of the latest signal. Both are in
	// milliseconds.
	Start  int64 `json:"start"`
	Latest int64 `json:"latest"`
	// HasLoss is true if unread records have been deleted, and that has not been reported yet.
	HasLoss bool `json:"loss,omitempty"`
}

type partitionPosition struct {
	Offset int64 `json:"offset"`
	// Epoch is the leader epoch of the record before Offset.
	Epoch int32 `json:"epoch"`
}

func newSignalTopic(o SnapshotOptions, task *connect.Task, stored string, inbox chan<- delivery) *signalTopic {
	t := &signalTopic{name: o.SignalTopic, key: o.SignalKey, task: task, inbox: inbox}
	if json.Unmarshal([]byte(stored), &t.position) != nil || t.position.Partitions == nil {
		t.position = topicPosition{Latest: time.Now().Add(-maxSignalAge).UnixMilli()}
		t.position.rewind("")
	}
	return t
}

// rewind continues after the time of the latest signal, because the offsets have lost their meaning.
func (p *topicPosition) rewind(topicID string) {
	p.TopicID, p.Partitions, p.Start = topicID, map[int32]partitionPosition{}, p.Latest
}

// listenToTopic passes the signals after the stored position to inbox, until ctx ends.
func listenToTopic(ctx context.Context, o SnapshotOptions, task *connect.Task, stored string, inbox chan<- delivery) {
	t := newSignalTopic(o, task, stored, inbox)
	// Storing the start keeps a connector that is stopped for hours from skipping the signals of that time.
	for err := t.deliver(ctx, signal{}); err == nil; err = pause.For(ctx, o.PollInterval) {
		var alert string
		if err := t.read(ctx); ctx.Err() != nil {
			break
		} else if err != nil {
			alert = fmt.Sprintf("The signals in the topic %s cannot be read: %v. The topic must be in the worker's "+
				"cluster, and the creator of the connector needs the permission Read.", t.name, err)
		}
		t.task.Monitor.SetAlert("signal_topic_unreadable", alert)
	}
	if t.client != nil {
		t.client.Close()
	}
}

// read delivers the signals up to the current end of the topic.
func (t *signalTopic) read(ctx context.Context) (err error) {
	if err := t.authorize(ctx); err != nil {
		return err
	}
	if t.client == nil {
		if t.client, err = connect.NewPrivilegedClient(t.task.Cluster); err != nil {
			return err
		}
	}
	const retries, maxBatchSize = 10, 16 << 20
	options := fetch.Options{Retries: retries, MaxBatchSize: maxBatchSize}
	topic, err := fetch.Lookup(ctx, t.client, t.name, options)
	if err != nil {
		return err
	}
	if id := uuid.UUID(topic.ID).String(); id != t.position.TopicID {
		t.position.rewind(id)
	}
	ranges, err := topic.Ranges(ctx)
	for i := 0; i < len(ranges) && err == nil; i++ {
		err = t.readPartition(ctx, topic, ranges[i])
	}
	if _, isTruncated := errors.AsType[*fetch.TruncatedError](err); isTruncated {
		t.task.Logger.Warn("The signal topic has lost records, and is read again", "error", err)
		t.position.rewind(t.position.TopicID)
		return nil
	}
	if err != nil {
		return err
	}
	return t.finishRead(ctx)
}

// finishRead stores the position, so that the deletion of records that have been read does not count as a loss. It
// reports a loss after the remaining signals, because each of them would clear the alert.
func (t *signalTopic) finishRead(ctx context.Context) error {
	if !t.position.HasLoss {
		return t.deliver(ctx, signal{})
	}
	t.position.HasLoss = false
	return t.deliver(ctx, signal{id: t.name, err: errors.New("records of this topic were deleted before the " +
		"connector could read them. Repeat the signals that had no effect, and increase the topic's retention")})
}

func (t *signalTopic) authorize(ctx context.Context) error {
	return t.task.Cluster.Authorize(ctx, connect.Permission{
		Operation: kmsg.ACLOperationRead, Resource: kmsg.ACLResourceTypeTopic, Name: t.name,
	})
}

func (t *signalTopic) readPartition(ctx context.Context, topic *fetch.Topic, r fetch.Range) error {
	from := fetch.NewPosition(r.Start, -1)
	stored, hasStarted := t.position.Partitions[r.Partition]
	if hasStarted {
		from = fetch.NewPosition(stored.Offset, stored.Epoch)
	}
	for isFirst := true; isFirst || from.Offset < r.End; isFirst = false { // The first fetch detects a truncation.
		chunk, err := topic.Next(ctx, r.Partition, from, r.End)
		if err != nil {
			return err
		}
		if chunk.SkipsDeleted && hasStarted {
			t.position.HasLoss = true
		}
		for _, record := range chunk.Records {
			if err := t.handle(ctx, r.Partition, record); err != nil {
				return err
			}
		}
		from = chunk.Next
	}
	t.position.Partitions[r.Partition] = partitionPosition{from.Offset, from.Epoch()}
	return nil
}

func (t *signalTopic) handle(ctx context.Context, partition int32, record *kgo.Record) error {
	p, timestamp := &t.position, record.Timestamp.UnixMilli()
	if _, hasStarted := p.Partitions[partition]; !hasStarted && timestamp <= p.Start {
		return nil
	}
	p.Partitions[partition] = partitionPosition{record.Offset + 1, record.LeaderEpoch}
	// As in Debezium, the key selects the connector, so that several connectors can share the topic.
	if string(record.Key) != t.key || record.Value == nil {
		return nil
	}
	p.Latest = max(p.Latest, min(timestamp, time.Now().UnixMilli()))
	value := struct {
		ID, Type string
		Data     json.RawMessage
	}{ID: fmt.Sprintf("%s-%d@%d", t.name, partition, record.Offset)}
	if err := json.Unmarshal(record.Value, &value); err != nil {
		return t.deliver(ctx, signal{id: value.ID, err: errors.New("it is not a JSON object with a type and data")})
	}
	return t.deliver(ctx, parseSignal(t.task.Logger, value.ID, value.Type, value.Data))
}

// deliver passes a signal to the task. It omits an empty signal unless the position has changed.
func (t *signalTopic) deliver(ctx context.Context, s signal) error {
	position, _ := json.Marshal(t.position) // Strings and integers cannot fail.
	if s.id == "" && string(position) == t.delivered {
		return nil
	}
	t.delivered = string(position)
	return send(ctx, t.inbox, delivery{signal: s, topicPosition: t.delivered})
}
