package streams

import (
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/streams/bridge"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/planstore"
	"moldau.dev/moldau/internal/streams/task"
)

// defaultIdleTimeout is the default of IdleTimeout.
const defaultIdleTimeout = 5 * time.Second

// A Topology describes what an application reads, computes and writes. Create it with [New], add sources with [From],
// [TableFrom] and [GlobalTableFrom], apply operators to them, and call [Topology.Run].
//
// Operators return no errors. The topology collects them, and [Topology.Validate] and [Topology.Run] return them all.
// Build a topology on one goroutine, and do not change it after it has started. Several instances can then run it.
//
// In Apache Kafka: StreamsBuilder and Topology.
type Topology struct {
	handle
	definition *bridge.Definition
	// codecs holds the codecs that UseCodec has set.
	codecs map[reflect.Type]task.Codec
}

// handle hides the name of the embedded field.
type handle = bridge.Handle

// New returns an empty topology for an application. The application ID, which is application.id in Java, names the
// streams group and is the prefix of all internal topics. Processes with the same ID share the work.
func New(applicationID string, options ...TopologyOption) *Topology {
	d := &bridge.Definition{
		Builder: task.NewBuilder(applicationID),
		Config:  task.Config{IdleTimeout: defaultIdleTimeout, AlignTime: true},
		Inputs:  map[string]task.Codecs{},
		Outputs: map[string]task.Codecs{},
	}
	t := &Topology{handle: bridge.NewHandle(d), definition: d, codecs: map[reflect.Type]task.Codec{}}
	for _, apply := range options {
		apply(t)
	}
	d.Builder.ReportUnjoinedRows()
	if d.Config.AlignTime {
		d.Builder.KeepTableHistory()
	}
	return t
}

// Validate returns all mistakes in the topology, such as a name that is used twice or a type without a codec. It does
// not connect to a broker.
func (t *Topology) Validate() error {
	_, _, err := t.build()
	return err
}

// String returns the plan as text: the operators of each subtopology, with their topics, stores and formats. If the
// topology is invalid, it returns the error of [Topology.Validate] as text.
//
// In Apache Kafka: Topology.describe.
func (t *Topology) String() string { return t.describe((*plan.Plan).String) }

// Mermaid is like [Topology.String], but returns a flowchart in the syntax of Mermaid, which GitHub can display.
func (t *Topology) Mermaid() string { return t.describe((*plan.Plan).Mermaid) }

func (t *Topology) describe(format func(*plan.Plan) string) string {
	built, _, err := t.build()
	if err != nil {
		return err.Error()
	}
	return format(built.Plan)
}

// MarshalJSON returns the plan as JSON. If the topology is invalid, it returns the error of [Topology.Validate].
func (t *Topology) MarshalJSON() ([]byte, error) {
	built, _, err := t.build()
	if err != nil {
		return nil, err
	}
	return json.Marshal(built.Plan)
}

func (t *Topology) build() (*task.Topology, task.Config, error) {
	built, err := t.builder().Build()
	if err == nil {
		err = t.checkReservedTopics(built.Plan.Application)
		built.Plan.DeadLetterTopics = t.deadLetterTopics()
	}
	return built, t.definition.Config, err
}

func (t *Topology) deadLetterTopics() (topics []string) {
	policy := t.definition.Config.OnError
	if policy.DeadLetterTopic != "" {
		topics = append(topics, policy.DeadLetterTopic)
	}
	if policy.LateTopic != "" && policy.LateTopic != policy.DeadLetterTopic {
		topics = append(topics, policy.LateTopic)
	}
	return topics
}

// checkReservedTopics returns an error if the plan, the dead letters or the late records would be written to a topic
// with another use.
func (t *Topology) checkReservedTopics(application string) error {
	planTopic, policy := planstore.Topic(application), t.definition.Config.OnError
	_, readsPlan := t.definition.Inputs[planTopic]
	_, writesPlan := t.definition.Outputs[planTopic]
	if readsPlan || writesPlan || policy.DeadLetterTopic == planTopic || policy.LateTopic == planTopic {
		return fmt.Errorf("topology %s is invalid: the application stores its plan in topic %s, "+
			"so it cannot use that topic for records; choose another application ID", application, planTopic)
	}
	if _, isInput := t.definition.Inputs[policy.DeadLetterTopic]; isInput {
		return fmt.Errorf("topology %s is invalid: the dead-letter topic %s is also an input, "+
			"so a record that fails would be read again; choose another topic", application, policy.DeadLetterTopic)
	}
	if _, isInput := t.definition.Inputs[policy.LateTopic]; isInput {
		return fmt.Errorf("topology %s is invalid: the topic %s for late records is also an input, "+
			"so a late record would be read again; choose another topic", application, policy.LateTopic)
	}
	return nil
}

func (t *Topology) builder() *task.Builder { return t.definition.Builder }

// A TopologyOption is an argument of [New]. These settings affect the results, so they belong to the topology and also
// apply in tests. The settings of a deployment are in [Config].
type TopologyOption func(*Topology)

// SkipFailures makes the application log and count a record that fails, and continue with the next one. By default, the
// application stops with a [RecordError].
//
// In Apache Kafka: LogAndContinueExceptionHandler and LogAndContinueProcessingExceptionHandler.
func SkipFailures() TopologyOption {
	return func(t *Topology) { t.definition.Config.OnError.Continue = true }
}

// DeadLetterTopic is like [SkipFailures], but also writes the input record that failed to a topic, in the same
// transaction as the other output. The record keeps its key, value and headers. Additional headers, whose names start
// with "__streams.errors.", give the error and the position of the record (KIP-1034).
//
// A record that fails several times is written once, with its first error. If it exceeds [Config.MaxRecordSize], it
// loses its value, and if necessary its own headers and its key. A timer or a closing window has no input record, so
// the letter for its failure has only the key.
func DeadLetterTopic(topic string) TopologyOption {
	return func(t *Topology) {
		if err := kafka.ValidateTopicName(topic); err != nil {
			t.builder().Errorf("dead-letter topic: %w", err)
		}
		t.definition.Config.OnError.Continue, t.definition.Config.OnError.DeadLetterTopic = true, topic
	}
}

// LateRecordsTopic writes each input record that is too late for a window or a join to a topic, in the same transaction
// as the other output. The records have the headers that [DeadLetterTopic] describes, and the two options may name the
// same topic. After [GroupBy] or [Repartition], the input record is that of the repartition topic.
//
// A record is written even if only some of its windows are closed, or if a join still finds partners for it. The result
// of a timer or of a closing window has no input record, so that result itself is written, with the codecs of its
// stream. It fails if it cannot be encoded or is too large. To get every record as the operator has received it, use
// [WindowedStream.Late] or [Stream.Late].
func LateRecordsTopic(topic string) TopologyOption {
	return func(t *Topology) {
		if err := kafka.ValidateTopicName(topic); err != nil {
			t.builder().Errorf("topic for late records: %w", err)
		}
		t.definition.Config.OnError.LateTopic = topic
	}
}

// KafkaStreamsSemantics makes the application treat time as Kafka Streams does. Use it to compare the results with
// those of a Java application. They then depend on the speed of the tasks, and a backlog can lose records:
//
//   - Each record advances stream time at once, even if older records are still on their way.
//   - The records of a repartition are processed in the order of their arrival, and no store is added to sort them.
//   - A stream that is joined with a table does not wait for the rows that are on their way.
//   - A left or outer join emits an out-of-order record without a partner at once if its window has ended, although
//     the grace period has not.
//   - The idle timeout is 0, unless a later [IdleTimeout] sets it.
func KafkaStreamsSemantics() TopologyOption {
	return func(t *Topology) { t.definition.Config.AlignTime, t.definition.Config.IdleTimeout = false, 0 }
}

// IdleTimeout sets how long an operator must be without input before its stream time advances with the wall clock. It
// applies only to an operator that holds back a result: a final window, a record without a partner in a left or outer
// join, or a timer. Stream time never passes a record that this application or an earlier one has yet to process.
//
// The application cannot know about records that a producer has not sent yet. If such a record belongs to a final
// result that has been emitted, it is dropped with a warning, and is counted with the reason late_after_idle. The
// timeout should therefore be longer than the longest time for which a producer buffers records.
//
// The default is 5 seconds. A timeout of 0 turns this off: only records advance stream time, as in Kafka Streams.
func IdleTimeout(timeout time.Duration) TopologyOption {
	return func(t *Topology) {
		if timeout < 0 {
			t.builder().Errorf("the idle timeout %v is negative; use 0 to turn it off", timeout)
		}
		t.definition.Config.IdleTimeout = timeout
	}
}

// UseCodec replaces the default codec of the type T, for keys and values in the whole topology. A codec that is passed
// to an operator takes precedence over it.
func UseCodec[T any](codec Codec[T]) TopologyOption {
	return func(t *Topology) { t.codecs[reflect.TypeFor[T]()] = adapt(codec) }
}
