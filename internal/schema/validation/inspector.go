package validation

import (
	"context"
	"errors"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// ErrNoRegistry indicates that the broker is embedded in a program that has no schema registry. A retry cannot succeed.
var ErrNoRegistry = errors.New("this program embeds the broker without a schema registry")

// Inspector validates the schema IDs of records. The schema registry implements it.
type Inspector interface {
	// Inspect validates the schema IDs in a batch against the schemas that this node currently knows. It reports no
	// findings for a malformed batch, because the log rejects such a batch anyway. If it must parse a schema to get its
	// record name, it waits for the registry's CPU limiter, as the fair.Client in ctx. It returns an error only if ctx
	// ends during that wait.
	Inspect(ctx context.Context, topic string, rules *config.SchemaValidation, batch record.Batch) (Findings, error)
	// CatchUp waits until this node knows every schema that any node has acknowledged.
	CatchUp(ctx context.Context) error
}

// Findings describes the records of a batch that fail validation.
type Findings struct {
	// Count is the number of invalid records.
	Count int
	// Errors describes the first few invalid records of the batch.
	Errors []record.RecordError
	// NeedsCatchUp is true if a record may be invalid only because this node's copy of the schemas is out of date. The
	// caller should then call CatchUp and inspect the batch again.
	NeedsCatchUp bool
}
