package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/validation"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

const (
	// maxRecordErrors limits the number of invalid records that are reported individually for one batch.
	maxRecordErrors = 100
	// maxPrefixes limits the number of distinct schema ID prefixes among the keys of one batch, and separately among
	// its values. This bounds the cost of validating the batch.
	maxPrefixes = 1000
)

// CatchUp implements validation.Inspector.
func (r *registry) CatchUp(ctx context.Context) error {
	_, err := r.store.catchUpConfirmed(ctx)
	return err
}

// Inspect implements validation.Inspector.
func (r *registry) Inspect(
	ctx context.Context, topic string, rules *config.SchemaValidation, batch record.Batch,
) (found validation.Findings, timeoutErr error) {
	view := catalog.View{State: r.store.knownState(), Parse: func(source schema.Source) (*schema.Schema, error) {
		s, err := r.parseThrottled(ctx, source)
		if errors.Is(err, errParseTimeout) {
			timeoutErr = err
		}
		return s, err
	}}
	keys := idValidator{view: &view, topic: topic, part: "key", strategy: rules.KeySubject}
	values := idValidator{view: &view, topic: topic, part: "value", strategy: rules.ValueSubject}
	wellFormed := batch.VisitSchemaIDSources(schema.KeyIDHeader, schema.ValueIDHeader,
		func(index int32, key, value []byte) {
			if timeoutErr != nil {
				return
			}
			problem := ""
			if rules.ChecksKeys && !keys.isKnownValid(key) {
				problem = keys.validate(key)
			}
			if rules.ChecksValues && problem == "" && !values.isKnownValid(value) {
				problem = values.validate(value)
			}
			if problem == "" {
				return
			}
			found.Count++
			if found.Count <= maxRecordErrors {
				found.Errors = append(found.Errors, record.RecordError{
					Index:   index,
					Message: fmt.Sprintf("Record %d: its %s", index, problem),
				})
			}
		})
	if timeoutErr != nil || !wellFormed || found.Count > 0 && !batch.HasValidChecksum() {
		return validation.Findings{}, timeoutErr
	}
	// A topic can be configured to count invalid schema IDs without rejecting the records. Producers to such a topic
	// should not wait for _schemas while it is unavailable.
	found.NeedsCatchUp = (keys.needsRefresh || values.needsRefresh) && (!rules.OnlyCounts || !r.store.failing.Load())
	return found, nil
}

var errParseTimeout = errors.New(
	"the registry is busy with other schemas: try again, or send fewer schemas in one request")

// parseThrottled returns a schema from the cache, or parses it within the registry's CPU limit. It returns
// errParseTimeout if ctx ends first.
func (r *registry) parseThrottled(ctx context.Context, source schema.Source) (*schema.Schema, error) {
	if ctx.Err() != nil { // Check for a timeout first, because even a cache lookup has to hash the whole schema text.
		return nil, errParseTimeout
	}
	return r.parsed.Get(source, func(source schema.Source) (*schema.Schema, error) {
		lease, err := r.cpuPool.Acquire(ctx, 1)
		if err != nil {
			return nil, errParseTimeout
		}
		defer lease.Release()
		return schema.Parse(source)
	})
}

// idValidator validates the schema IDs in either the keys or the values of one batch.
type idValidator struct {
	view        *catalog.View
	topic, part string
	strategy    config.SubjectStrategy
	// lastValid is the last schema ID prefix of a key or value that passed validation. Remembering it saves work,
	// because most batches use only one schema.
	lastValid    []byte
	problems     map[string]string
	schemas      map[schema.ID]*schema.Schema
	needsRefresh bool
}

func (i *idValidator) isKnownValid(b []byte) bool {
	return b == nil || i.lastValid != nil && bytes.HasPrefix(b, i.lastValid)
}

// validate returns a description of the problem with a key or value, or "" if its schema ID is valid.
func (i *idValidator) validate(b []byte) string {
	id, rest, ok := schema.ReadID(b)
	switch {
	case !ok:
		return i.part + " has no schema id: produce with a serializer of the schema registry"
	case len(i.problems) >= maxPrefixes:
		return i.part + " exceeds the limit on different schemas in one batch: send smaller batches"
	}
	name := i.part
	if i.strategy != config.TopicNameStrategy {
		name, rest = i.recordName(id, rest)
	}
	prefix := b[:len(b)-len(rest)]
	problem, checked := i.problems[string(prefix)]
	if !checked {
		problem = i.checkSubject(id, name)
		if problem != "" || i.lastValid != nil {
			if i.problems == nil {
				i.problems = map[string]string{}
			}
			i.problems[string(prefix)] = problem
		}
	}
	if problem == "" {
		i.lastValid = prefix
	}
	return problem
}

// recordName returns the record name of the schema with the given ID, or "" if the schema is unknown or has no name.
// rest holds the bytes after the schema ID. The second result is rest with any leading Protobuf message indexes
// removed.
func (i *idValidator) recordName(id schema.ID, rest []byte) (string, []byte) {
	s, cached := i.schemas[id]
	if v := i.firstUse(id, ""); !cached && v != nil {
		if i.schemas == nil {
			i.schemas = map[schema.ID]*schema.Schema{}
		}
		s, _ = i.view.Schema(v) // A schema that cannot be parsed has no record name.
		i.schemas[id] = s
	}
	switch {
	case s == nil:
		return "", rest
	case s.Type() != schema.Protobuf:
		return s.Name(), rest
	}
	// Ignore malformed Protobuf message indexes here, because looking up the message then fails.
	indexes, rest, _ := schema.ReadIndexes(rest)
	message, err := s.Message(indexes)
	if err != nil {
		return "", rest
	}
	return string(message.FullName()), rest
}

func (i *idValidator) firstUse(id schema.ID, subject catalog.Subject) *catalog.Version {
	for v := range i.view.VersionsWithID(id, subject) {
		return v
	}
	return nil
}

// checkSubject returns a description of the problem if the schema is not registered under the expected subject, and ""
// otherwise. The text does not name the schema's actual subject, because the producer may not be allowed to know it.
func (i *idValidator) checkSubject(id schema.ID, name string) string {
	subject := catalog.Subject(name)
	if i.strategy != config.RecordNameStrategy {
		subject = catalog.Subject(i.topic + "-" + name)
	}
	subject = i.view.Unalias(subject)
	v := i.firstUse(id, subject)
	if v != nil && v.Subject == subject.InContext(v.Subject.Context()) {
		return ""
	}
	i.needsRefresh = true
	switch {
	case v == nil:
		return fmt.Sprintf(
			"%s has the schema id %v, which the registry does not know: check the producer's schema.registry.url",
			i.part, id)
	case name == "":
		return fmt.Sprintf(
			"%s has schema %v, which has no record name, but the topic's subject name strategy needs one", i.part, id)
	case i.strategy != config.TopicNameStrategy:
		// Omit the expected subject from the error. It contains the record name, which the producer may not be allowed
		// to know.
		return fmt.Sprintf("%s has schema %v, which is not registered under the subject for its record name: "+
			"register it there", i.part, id)
	}
	return fmt.Sprintf("%s has schema %v, which is not a version of %s: "+
		"register it there, or produce to the topic that it belongs to", i.part, id, subject)
}
