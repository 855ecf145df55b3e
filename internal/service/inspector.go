package service

import (
	"context"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// Inspector is what a registry does for the broker around it: it judges the schema ids of records.
type Inspector interface {
	// Inspect judges a batch by what is known now. It finds nothing in one that is malformed, which the log will
	// refuse. To parse a schema for its record name, it waits for a turn on behalf of the context's fair.Client. It
	// returns an error only if ctx ends before it has all the names.
	Inspect(ctx context.Context, topic string, rules *config.SchemaValidation, batch record.Batch) (Findings, error)
	// CatchUp learns of all schemas that any node has acknowledged.
	CatchUp(ctx context.Context) error
}

// Findings are the bad records of a batch.
type Findings struct {
	// Count counts them, and Errors has the first ones.
	Count  int
	Errors []record.RecordError
	// Doubtful says that some may be good after CatchUp, and that it is worth waiting for.
	Doubtful bool
}

// Inspector wakes the built-in registry, which the host must have.
// That reads _schemas also if moldau.registry.url names who writes it.
func (h *Host) Inspector() (Inspector, error) {
	handler, err := h.ownRegistry.wake(h)
	if err != nil {
		return nil, err
	}
	return handler.(Inspector), nil
}
