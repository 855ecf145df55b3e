package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/serde"
)

// parseExpression reads a filter as the REST proxy and the console take it.
func parseExpression(text string) (func(*kgo.Record) (bool, error), error) {
	filter, err := serde.NewFilter(text)
	return func(r *kgo.Record) (bool, error) {
		// The budget of one record is short enough for a command to wait for.
		return filter.Matches(context.Background(), new(serde.View).Show(r))
	}, err
}

// schemas does the work of a codec.
type schemas struct {
	*serde.Schemas
	// latest has the id of each subject as it was when it was first needed.
	latest map[string]int32
}

func newSchemas(ctx context.Context, registry *cmdline.Registry) *schemas {
	return &schemas{serde.NewSchemas(ctx, new(serde.Cache), registry.Send), map[string]int32{}}
}

func (s *schemas) decode(r *kgo.Record, p *part) error {
	alone := kgo.Record{Topic: r.Topic, Headers: r.Headers}
	*p.of(&alone) = *p.of(r)
	shown := (&serde.View{Schemas: s.Schemas}).Show(&alone)
	d, header := shown.Value, schema.ValueIDHeader
	if d == nil {
		d, header = shown.Key, schema.KeyIDHeader
	}
	if d.Problem != "" {
		return errors.New(d.Problem)
	}
	// The id goes with the bytes that it was about, whether it was in front or in a header.
	*p.of(r), r.Headers = d.Bytes, slices.DeleteFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == header })
	return nil
}

func (s *schemas) encode(r *kgo.Record, p *part) error {
	subject := r.Topic + "-" + p.name
	id := cmp.Or(p.id, s.latest[subject])
	if id == 0 {
		version, err := s.Version(subject, -1)
		if err != nil {
			return err
		}
		id, s.latest[subject] = version.ID, version.ID
	}
	by, err := s.ByID(schema.ID{Number: id}, subject)
	if err != nil {
		return err
	}
	if *p.of(r), err = by.Encode(id, *p.of(r)); err != nil {
		return cmdline.WithHint(fmt.Errorf("it does not fit schema %d: %w", id, err), "'moldau schemas show --id %d' prints that", id)
	}
	return nil
}
