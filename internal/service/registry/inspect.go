package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"moldau.dev/moldau/internal/schema/validation"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

const (
	// maxComplaints bounds the records of a batch that are named.
	maxComplaints = 100
	// maxMarks bounds the different schemas in the keys, or values, of one batch, and so its cost.
	maxMarks = 1000
)

// CatchUp implements validation.Inspector.
func (r *registry) CatchUp(ctx context.Context) error {
	_, err := r.store.catchUpSurely(ctx)
	return err
}

// Inspect implements validation.Inspector.
func (r *registry) Inspect(
	ctx context.Context, topic string, rules *config.SchemaValidation, batch record.Batch,
) (found validation.Findings, late error) {
	view := catalog.View{State: r.store.known(), Parse: func(source schema.Source) (*schema.Schema, error) {
		s, err := r.parseInTurn(ctx, source)
		if errors.Is(err, errNoTurn) {
			late = err
		}
		return s, err
	}}
	keys := inspection{view: &view, topic: topic, part: "key", strategy: rules.KeySubject}
	values := inspection{view: &view, topic: topic, part: "value", strategy: rules.ValueSubject}
	sound := batch.Marks(schema.KeyIDHeader, schema.ValueIDHeader, func(index int32, key, value []byte) {
		if late != nil {
			return
		}
		fault := ""
		if rules.ChecksKeys && !keys.passes(key) {
			fault = keys.judge(key)
		}
		if rules.ChecksValues && fault == "" && !values.passes(value) {
			fault = values.judge(value)
		}
		if fault == "" {
			return
		}
		if found.Count++; found.Count <= maxComplaints {
			found.Errors = append(found.Errors, record.RecordError{Index: index, Message: fmt.Sprintf("Record %d: its %s", index, fault)})
		}
	})
	if late != nil || !sound || found.Count > 0 && !batch.ChecksumHolds() {
		return validation.Findings{}, late
	}
	// Counting must not make producers wait for a topic that is known to be away.
	found.Doubtful = (keys.doubtful || values.doubtful) && (!rules.OnlyCounts || !r.store.failing.Load())
	return found, nil
}

var errNoTurn = errors.New("the registry is busy with other schemas: try again, or send fewer schemas in one request")

// parseInTurn parses a schema, and waits for a turn to work unless the schema is cached. It returns errNoTurn if ctx
// ends first.
func (r *registry) parseInTurn(ctx context.Context, source schema.Source) (*schema.Schema, error) {
	if ctx.Err() != nil { // Even the cache has to hash the whole source.
		return nil, errNoTurn
	}
	return r.parsed.parse(source, func(source schema.Source) (*schema.Schema, error) {
		working, err := r.working.Acquire(ctx, 1)
		if err != nil {
			return nil, errNoTurn
		}
		defer working.Release()
		return schema.Parse(source)
	})
}

// inspection judges the keys, or the values, of one batch.
type inspection struct {
	view        *catalog.View
	topic, part string
	strategy    config.SubjectStrategy
	// good is the last mark that has passed: most batches have no other.
	good     []byte
	faults   map[string]string
	schemas  map[schema.ID]*schema.Schema
	doubtful bool
}

func (i *inspection) passes(b []byte) bool {
	return b == nil || i.good != nil && bytes.HasPrefix(b, i.good)
}

// judge gives what is wrong with a key or value, empty if nothing.
func (i *inspection) judge(b []byte) string {
	id, rest, ok := schema.ReadID(b)
	switch {
	case !ok:
		return i.part + " has no schema id: produce with a serializer of the schema registry"
	case len(i.faults) >= maxMarks:
		return i.part + " has one of too many schemas for one batch: send smaller ones"
	}
	name := i.part
	if i.strategy != config.TopicNameStrategy {
		name, rest = i.recordName(id, rest)
	}
	mark := b[:len(b)-len(rest)]
	fault, judged := i.faults[string(mark)]
	if !judged {
		if fault = i.fault(id, name); fault != "" || i.good != nil {
			if i.faults == nil {
				i.faults = map[string]string{}
			}
			i.faults[string(mark)] = fault
		}
	}
	if fault == "" {
		i.good = mark
	}
	return fault
}

// recordName is empty if the schema is unknown or has no such name. It takes Protobuf's indexes off rest.
func (i *inspection) recordName(id schema.ID, rest []byte) (string, []byte) {
	s, asked := i.schemas[id]
	if v := i.firstUse(id, ""); !asked && v != nil {
		if i.schemas == nil {
			i.schemas = map[schema.ID]*schema.Schema{}
		}
		s, _ = i.view.Schema(v) // What cannot be read has no name.
		i.schemas[id] = s
	}
	switch {
	case s == nil:
		return "", rest
	case s.Type() != schema.Protobuf:
		return s.Name(), rest
	}
	indexes, rest, _ := schema.ReadIndexes(rest) // None name no message.
	message, err := s.Message(indexes)
	if err != nil {
		return "", rest
	}
	return string(message.FullName()), rest
}

func (i *inspection) firstUse(id schema.ID, subject catalog.Subject) *catalog.Version {
	for v := range i.view.Uses(id, subject) {
		return v
	}
	return nil
}

// fault does not say which subject has the schema: the producer may have no right to know.
func (i *inspection) fault(id schema.ID, name string) string {
	subject := catalog.Subject(name)
	if i.strategy != config.RecordNameStrategy {
		subject = catalog.Subject(i.topic + "-" + name)
	}
	subject = i.view.Unalias(subject)
	v := i.firstUse(id, subject)
	if v != nil && v.Subject == subject.In(v.Subject.Context()) {
		return ""
	}
	switch i.doubtful = true; {
	case v == nil:
		return fmt.Sprintf("%s has the schema id %v, which the registry does not know: check the producer's schema.registry.url", i.part, id)
	case name == "":
		return fmt.Sprintf("%s has schema %v, and no record name in it, which the topic's subject name strategy needs", i.part, id)
	case i.strategy != config.TopicNameStrategy: // The subject contains the record name, which is part of the schema.
		return fmt.Sprintf("%s has schema %v, which is not registered under the subject for its record name: "+
			"register it there", i.part, id)
	}
	return fmt.Sprintf("%s has schema %v, which is no version of %s: register it there, or produce to the topic that it belongs to", i.part, id, subject)
}
