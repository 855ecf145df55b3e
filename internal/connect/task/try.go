package task

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/schema/converters"
)

// maxSampleBytes limits the size of the result of Try.
const maxSampleBytes = 4 << 20

// errEnoughSamples ends a trial.
var errEnoughSamples = errors.New("the trial has enough records")

// Try implements Runner. A source starts without offsets. A sink is not opened, and its topics are read from the start.
func (l *Local) Try(ctx context.Context, spec Spec, limit int, wait time.Duration) (_ []Sample, err error) {
	defer spec.redactError(&err)
	spec.Index, spec.Count = 0, 1
	life, end := context.WithTimeout(ctx, wait)
	defer end()
	j, err := l.newJob(spec, true)
	if err != nil {
		return nil, err
	}
	t := trial{lifecycle: lifecycle{job: j, end: end}, limit: limit, samples: []Sample{}}
	if j.Kind == catalog.Source {
		err = t.trySource(life)
	} else {
		err = t.trySink(life)
	}
	isTimeout := errors.Is(life.Err(), context.DeadlineExceeded) && (t.hasStarted || errors.Is(err, life.Err()))
	if errors.Is(err, errEnoughSamples) || isTimeout {
		return t.samples, ctx.Err()
	}
	return nil, err
}

// trial collects the samples of one call of Try.
type trial struct {
	lifecycle   lifecycle
	limit, size int
	samples     []Sample
	// hasStarted is true when the trial only waits for records, so that a timeout is not an error.
	hasStarted bool
}

func (t *trial) trySource(ctx context.Context) error {
	defer t.lifecycle.closeConnector(t.lifecycle.Source)
	task := &connect.SourceTask{Task: t.lifecycle.connectorTask(), IsDryRun: true}
	if err := t.lifecycle.Source.Open(ctx, task); err != nil {
		return err
	}
	for t.hasStarted = true; ; {
		batch, err := t.lifecycle.Source.Poll(ctx)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		for _, r := range batch.Records {
			origin := r.Topic
			keep, failure := t.lifecycle.transform(ctx, &r)
			if keep {
				failure = t.lifecycle.encode(ctx, &r, new(kgo.Record))
			}
			if err := t.add(origin, &r, keep, failure); err != nil {
				return err
			}
		}
	}
}

func (t *trial) trySink(ctx context.Context) error {
	if err := t.lifecycle.authorizeSink(ctx); err != nil {
		return err
	}
	consumer, err := t.lifecycle.newConsumer(kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer consumer.Close()
	topics, missing, err := t.lifecycle.findTopics(ctx, consumer)
	if err != nil {
		return err
	}
	if len(topics) == 0 {
		return fmt.Errorf("there is no topic to read. Create %s",
			cmp.Or(strings.Join(missing, ", "), "a matching topic"))
	}
	consumer.AddConsumeTopics(topics.Names()...)
	for t.hasStarted = true; ; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return explainKafka(err, "cannot read the topics")
		}
		for fetched := range fetches.RecordsAll() {
			var r connect.SinkRecord
			keep, failure := false, t.lifecycle.decode(ctx, fetched, &r)
			if failure == nil {
				keep, failure = t.lifecycle.transform(ctx, &r.Record)
			}
			if err := t.add(fetched.Topic, &r.Record, keep, failure); err != nil {
				return err
			}
		}
	}
}

// add appends a sample for a record that is kept or has failed. It returns errEnoughSamples after the last one.
// origin is the topic of the record before the transforms.
func (t *trial) add(origin string, r *connect.Record, keep bool, failure *recordError) error {
	if !keep && failure == nil {
		return nil
	}
	sample := Sample{Topic: r.Topic, Partition: r.Partition, Key: asJSON(r.Key), Value: asJSON(r.Value)}
	t.size += len(sample.Key) + len(sample.Value)
	for _, h := range r.Headers {
		if sample.Headers == nil {
			sample.Headers = map[string]json.RawMessage{}
		}
		sample.Headers[h.Key] = asJSON(h.Data)
		t.size += len(sample.Headers[h.Key])
	}
	if failure != nil {
		sample.Error = t.lifecycle.spec.Redact(failure.Error())
	}
	if t.isMasked(origin) || t.isMasked(r.Topic) {
		sample = hide(origin, sample)
	}
	t.samples = append(t.samples, sample)
	if len(t.samples) >= t.limit || t.size >= maxSampleBytes {
		return errEnoughSamples
	}
	return nil
}

func (t *trial) isMasked(topic string) bool {
	return slices.ContainsFunc(t.lifecycle.spec.MaskedTopics, func(pattern string) bool {
		matches, _ := path.Match(pattern, topic) // The patterns were validated with the worker's settings.
		return matches
	})
}

// hide returns a sample without any content of its record. A transform can move a masked field anywhere, even into the
// name of the topic, so masking single fields would not be enough.
func hide(origin string, s Sample) Sample {
	placeholder := json.RawMessage(`"***"`)
	hidden := Sample{Topic: origin, Key: placeholder, Value: placeholder}
	if s.Error != "" {
		hidden.Error = "the reason is hidden, because the topic has masked fields"
	}
	return hidden
}

// asJSON returns data as JSON without a schema, as Kafka's JsonConverter writes it. If the value does not match its
// schema, the result is a string that says so.
func asJSON(data connect.Data) []byte {
	text, err := converters.AppendJSON(nil, data)
	if err != nil {
		text, _ = json.Marshal(err.Error())
	}
	return text
}
