package streams

import (
	"errors"

	"moldau.dev/moldau/internal/streams/task"
)

// A RecordError describes a record that could not be decoded, processed or encoded. Unless the topology has the option
// [SkipFailures] or [DeadLetterTopic], [Topology.Run] returns an error that wraps a *RecordError.
type RecordError struct {
	// Operator is the operator that failed, as the plan shows it. An example is "Count counts".
	Operator string
	// Topic, Partition and Offset locate the input record. If a timer or a closing window failed, Topic is empty,
	// Partition is that of the task, and Offset is -1.
	Topic     string
	Partition int32
	Offset    int64
	// Err is the error of the function or the codec. A panic is converted to an error.
	Err error
	// Stack is the stack trace of a panic, and is otherwise empty.
	Stack string
}

// Error returns the operator, the location of the record and the cause.
func (e *RecordError) Error() string { return (*task.RecordError)(e).Error() }

// Unwrap returns Err.
func (e *RecordError) Unwrap() error { return e.Err }

// withRecordError returns an error with the text and the causes of err. If a record has failed, the result also wraps
// the public form of that failure.
func withRecordError(err error) error {
	if failure, ok := errors.AsType[*task.RecordError](err); ok {
		return stopError{err, (*RecordError)(failure)}
	}
	return err
}

// stopError keeps the hint that the runtime has added to the failure of a record.
type stopError struct {
	error
	failure *RecordError
}

func (e stopError) Unwrap() []error { return []error{e.failure, e.error} }

// ErrMispartitioned is the cause of a [RecordError] if an input record of a join is not in the partition that the
// murmur2 hash of its key selects. The join would miss that record. The producers of librdkafka and Sarama use other
// hashes by default. Fix the producer, or use [Repartition] or [StreamOptions.TrustPartitioning].
var ErrMispartitioned = task.ErrMispartitioned

// ErrUnavailable marks an error that is not the record's fault, such as a schema registry that is down. If a function
// or a codec returns an error that wraps it, the record is neither skipped nor written to the dead-letter topic. The
// application discards its uncommitted work and tries again later.
var ErrUnavailable = task.ErrUnavailable
