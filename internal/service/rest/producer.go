package rest

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/jackson"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/service"
)

const (
	// maxRecords bounds those of one request that is no stream.
	maxRecords = 100_000
	// maxHeaders bounds theirs together.
	maxHeaders = 5 * maxRecords
	// batchSize is about the largest record, in bytes, that fits a batch of the user's shared client.
	batchSize = 999_000
)

// producer makes and sends the records of one request, to the topic of its path.
type producer struct {
	*call
	topic     *topicMetadata
	registry  *serde.Schemas
	encodings map[schemaChoice]*partEncoding
	// made is the bytes of keys and values that have not been sent yet, and headers the number of theirs.
	made    int64
	headers int
}

func (c *call) newProducer() (*producer, error) {
	topics, err := c.topicsMetadata(kmsg.MetadataRequest{AllowAutoTopicCreation: true}, kmsg.ACLOperationWrite)
	if err != nil {
		return nil, err
	}
	return &producer{call: c, topic: &topics[0], registry: c.schemas(c.r.Context(), c.id), encodings: map[schemaChoice]*partEncoding{}}, nil
}

// envelope is what records of both versions have beside key, value and partition.
type envelope struct {
	// Headers are decoded record by record, and counted.
	Headers   json.RawMessage `json:"headers"`
	Timestamp instant         `json:"timestamp"`
}

// instant is a time of RFC 3339, or milliseconds since 1970.
type instant struct{ time.Time }

func (t *instant) UnmarshalJSON(b []byte) error {
	if ms, err := strconv.ParseInt(string(b), 10, 64); err == nil {
		t.Time = time.UnixMilli(ms)
		return nil
	}
	return t.Time.UnmarshalJSON(b)
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

func (p *producer) record(e envelope, partition *int32) (*kgo.Record, error) {
	r := &kgo.Record{Topic: *p.topic.Topic, Partition: client.AnyPartition, Timestamp: e.Timestamp.Time}
	var headers bounded[struct {
		Name, Key string // Confluent's word, and that of Strimzi's bridge.
		Value     []byte
	}]
	if e.Headers != nil && p.headers <= maxHeaders {
		if err := json.Unmarshal(e.Headers, &headers); err != nil {
			return nil, service.JSONError(err)
		}
	}
	if p.headers += len(headers); p.headers > maxHeaders {
		return nil, service.Errorf(http.StatusRequestEntityTooLarge, "The records have more than %d headers: send fewer at once", maxHeaders)
	}
	for _, h := range headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: cmp.Or(h.Name, h.Key), Value: h.Value})
	}
	if partition == nil {
		return r, nil
	}
	r.Partition = *partition
	return r, checkPartition(p.topic, *partition)
}

// schemaChoice is how a request says in which way a key or value is written.
type schemaChoice struct {
	Type     serde.Type `json:"type"`
	Subject  string     `json:"subject"`
	Strategy string     `json:"subject_name_strategy"`
	ID       int32      `json:"schema_id"`
	Version  int        `json:"schema_version"`
	Text     string     `json:"schema"`
	// part is "key" or "value".
	part string
}

// partEncoding is what has come of a schemaChoice.
type partEncoding struct {
	part    string
	kind    serde.Type
	schema  *serde.Schema
	version serde.Version
}

func (p *producer) choose(choice schemaChoice) (*partEncoding, error) {
	e := &partEncoding{part: choice.part, kind: serde.Type(strings.ToUpper(string(choice.Type)))}
	switch plain := slices.Contains([]serde.Type{serde.Binary, serde.String, serde.JSON}, e.kind); {
	case plain && choice == schemaChoice{Type: choice.Type, part: choice.part}:
		return e, nil
	case !e.kind.HasSchema() && (e.kind != "" || choice.Text != ""):
		return nil, service.Errorf(http.StatusBadRequest, "The type of the %s is BINARY, STRING or JSON, or with a schema AVRO, PROTOBUF or JSONSCHEMA", e.part)
	case p.encodings[choice] != nil:
		return p.encodings[choice], nil
	}
	if err := p.findSchema(e, choice); err != nil {
		if status := service.AsError(err).Status(); status == http.StatusNotFound || status == http.StatusUnprocessableEntity {
			return nil, service.Errorf(42205, "Invalid schema of the %s: %v", e.part, err)
		}
		return nil, err
	}
	e.kind = e.schema.Type() // An id knows better than a media type.
	if len(p.encodings) >= 16 {
		clear(p.encodings)
	}
	p.encodings[choice] = e
	return e, nil
}

func (p *producer) findSchema(e *partEncoding, choice schemaChoice) (err error) {
	subject, id := cmp.Or(choice.Subject, *p.topic.Topic+"-"+e.part), choice.ID
	if id != 0 {
		e.schema, err = p.registry.ByID(schema.ID{Number: id}, subject)
	} else if choice.Text != "" {
		if late := p.compute(func() { e.schema, err = p.registry.Parse(e.kind, choice.Text) }); late != nil {
			return late
		}
		if err != nil {
			err = service.Errorf(http.StatusUnprocessableEntity, "%v", err)
		}
	}
	switch {
	case err != nil:
		return err
	case choice.Strategy == "" || choice.Strategy == "TOPIC_NAME" || choice.Subject != "":
	case choice.Strategy == "RECORD_NAME" && e.schema != nil:
		subject = e.schema.Name()
	case choice.Strategy == "TOPIC_RECORD_NAME" && e.schema != nil:
		subject = *p.topic.Topic + "-" + e.schema.Name()
	default:
		return service.Errorf(http.StatusBadRequest, "subject_name_strategy is TOPIC_NAME, or with schema or schema_id also RECORD_NAME or TOPIC_RECORD_NAME")
	}
	if e.schema == nil {
		if e.version, err = p.registry.Version(subject, cmp.Or(choice.Version, -1)); err == nil {
			e.schema, err = p.registry.ByID(schema.ID{Number: e.version.ID}, subject)
		}
		return err
	}
	if id == 0 {
		if id, err = p.registry.Register(subject, e.schema); err != nil && service.AsError(err).Status() == http.StatusConflict {
			return service.Errorf(40801, "Error when registering schema under %s: %v", subject, err)
		} else if err != nil {
			return err
		}
		// To have registered it is proof enough, also for somebody who may not read the subject.
		e.version, _ = p.registry.VersionOf(subject, id)
		e.version.Subject, e.version.ID = subject, id
		return nil
	}
	if e.version, err = p.registry.VersionOf(subject, id); err == nil && e.version.ID == 0 {
		return service.Errorf(http.StatusNotFound, "%d is no version of the subject %s; register it there", id, subject)
	}
	return err
}

func isNull(data json.RawMessage) bool { return len(data) == 0 || string(data) == "null" }

// encode returns the bytes of a key or value that is not null.
func (p *producer) encode(e *partEncoding, data json.RawMessage) (b []byte, err error) {
	switch e.kind {
	case serde.JSON:
		b, err = serde.Compact(nil, data)
	case serde.String, serde.Binary:
		var text string
		err = json.Unmarshal(data, &text)
		if b = []byte(text); err == nil && e.kind == serde.Binary {
			b, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
		}
	default:
		if late := p.compute(func() { b, err = e.schema.Encode(e.version.ID, data) }); late != nil {
			return nil, late
		}
		if err != nil {
			return nil, service.Errorf(p.byVersion(42203, http.StatusBadRequest), "The %s does not fit schema %d: %v", e.part, e.version.ID, err)
		}
	}
	if err != nil {
		return nil, service.Errorf(http.StatusBadRequest, "The %s is not of the type %s (STRING is a string of JSON, BINARY one with Base64): %v", e.part, e.kind, err)
	}
	if p.made += int64(len(b)); p.made > 2*p.host.Config.MaxRequestBytes { // The defaults of a schema add to it.
		return nil, &http.MaxBytesError{Limit: p.host.Config.MaxRequestBytes}
	}
	return b, p.r.Context().Err()
}

// send produces records in order, and gives the error of each. Those without one have their
// partition, offset and timestamp then; the others are not to be touched.
func (p *producer) send(records []*kgo.Record) []error {
	ctx, cancel := context.WithTimeout(p.r.Context(), patience)
	defer cancel()
	p.made, p.headers = 0, 0
	var errs []error
	if slices.ContainsFunc(records, func(r *kgo.Record) bool { return sizeOf(r) > batchSize }) {
		errs = p.sendLarge(ctx, records)
	} else if shared, done, err := p.id.Producer(p.topic); err != nil {
		errs = slices.Repeat([]error{err}, len(records))
	} else {
		errs = produce(ctx, shared, records)
		done(cmp.Or(errs...))
	}
	for i, err := range errs {
		if errors.Is(err, kerr.ClusterAuthorizationFailed) { // Who may write to no topic gets no producer id.
			err = kerr.TopicAuthorizationFailed
		}
		if sentence := p.id.Refusals.Sentence(records[i], p.topic.TopicID, err); sentence != "" {
			err = fmt.Errorf("%w Of its batch the broker says: %s", err, sentence)
		}
		errs[i] = p.onTopic(err, *p.topic.Topic, kmsg.ACLOperationWrite)
	}
	return errs
}

// sendLarge makes a batch of each record: the topic's max.message.bytes is for batches.
func (p *producer) sendLarge(ctx context.Context, records []*kgo.Record) []error {
	size := int32(min(2*p.host.Config.MaxRequestBytes+batchSize, 1<<30))
	large, err := p.id.NewClient(kgo.ProducerBatchMaxBytes(size), kgo.BrokerMaxWriteBytes(size))
	if err != nil {
		return slices.Repeat([]error{err}, len(records))
	}
	defer large.Close()
	return each(records, func(r *kgo.Record) error { return produce(ctx, large, []*kgo.Record{r})[0] })
}

func sizeOf(r *kgo.Record) int {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value) + 10
	}
	return size
}

// produce returns when ctx ends, which an idempotent producer with a request under way does not.
func produce(ctx context.Context, by *kgo.Client, records []*kgo.Record) []error {
	late := service.Errorf(50003, "The cluster has not responded in time, and may or may not have the record: %s",
		service.HealthHint)
	errs := slices.Repeat([]error{late}, len(records))
	outcomes := make(chan func(), len(records))
	for i, r := range records {
		if ctx.Err() != nil {
			break
		}
		r.Context = context.Background() // Its end would fail the records of other requests behind it.
		by.Produce(ctx, r, func(_ *kgo.Record, err error) { outcomes <- func() { errs[i] = err } })
	}
	for range records {
		select {
		case note := <-outcomes:
			note()
		case <-ctx.Done():
			return errs
		}
	}
	return errs
}

// bounded is a list of at most maxRecords: three bytes of JSON make a record of hundreds.
type bounded[T any] []T

func (l *bounded[T]) UnmarshalJSON(b []byte) error {
	var count []struct{}
	if err := json.Unmarshal(b, &count); err != nil {
		return service.Errorf(http.StatusBadRequest, "Records and headers are lists of objects")
	}
	if len(count) > maxRecords {
		return service.Errorf(http.StatusRequestEntityTooLarge, "A list has more than %d elements: send fewer at once", maxRecords)
	}
	return jackson.Unmarshal(b, (*[]T)(l))
}
