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

// parseExpression compiles a filter expression in the syntax of the REST proxy and the console.
func parseExpression(text string) (func(*kgo.Record) (bool, error), error) {
	filter, err := serde.NewFilter(text)
	return func(r *kgo.Record) (bool, error) {
		// The filter needs no cancelable context, because it limits its own evaluation cost per record.
		return filter.Matches(context.Background(), new(serde.View).Decode(r))
	}, err
}

// schemas serializes and deserializes record keys and values with schemas from the schema registry.
type schemas struct {
	*serde.Schemas
	// latest caches the latest schema ID of each subject. An entry is fetched on first use and never refreshed.
	latest map[string]int32
}

func newSchemas(ctx context.Context, registry *cmdline.Service) *schemas {
	return &schemas{serde.NewSchemas(ctx, new(serde.Cache), registry.Send), map[string]int32{}}
}

func (s *schemas) decode(r *kgo.Record, p *part) error {
	single := kgo.Record{Topic: r.Topic, Headers: r.Headers}
	*p.field(&single) = *p.field(r)
	shown := (&serde.View{Schemas: s.Schemas}).Decode(&single)
	d, header := shown.Value, schema.ValueIDHeader
	if d == nil {
		d, header = shown.Key, schema.KeyIDHeader
	}
	if d.Problem != "" {
		return errors.New(d.Problem)
	}
	// Remove the schema ID, whether it was a prefix or a header, because it does not describe the decoded bytes.
	*p.field(r) = d.Bytes
	r.Headers = slices.DeleteFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == header })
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
	writer, err := s.ByID(schema.ID{Number: id}, subject)
	if err != nil {
		return err
	}
	if *p.field(r), err = writer.Encode(id, *p.field(r)); err != nil {
		return cmdline.WithHint(fmt.Errorf("the data does not match schema %d: %w", id, err),
			"'moldau schemas show --id %d' prints the schema", id)
	}
	return nil
}
