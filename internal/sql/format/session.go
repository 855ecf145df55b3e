package format

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/task"
)

// requestTimeout limits one request to the registry.
const requestTimeout = 10 * time.Second

// session sends the requests of one operation on a Registry. It is not safe for concurrent use.
type session struct {
	ctx      context.Context
	registry *Registry
	client   registryclient.Client
	schemas  *serde.Schemas
	// outage is the error of the last request that found the registry unavailable.
	outage error
}

// blockingError is an error that the record did not cause. It matches task.ErrUnavailable, so that a query retries
// instead of skipping all its records.
type blockingError struct{ error }

func (e blockingError) Unwrap() []error { return []error{e.error, task.ErrUnavailable} }

// rejection is an error response of the registry, with a class for the user and the cause for StatusOf.
type rejection struct {
	error
	cause error
}

func (e rejection) Unwrap() []error { return []error{e.error, e.cause} }

func (r *Registry) session(ctx context.Context) *session {
	s := &session{ctx: ctx, registry: r}
	s.client.Transport = s.send
	var parsed *serde.Cache
	if r != nil {
		parsed = &r.parsed
	}
	s.schemas = serde.NewSchemas(ctx, parsed, s.send)
	return s
}

func (r *Registry) codecSession() *session {
	if r == nil {
		return r.session(context.Background())
	}
	return r.session(r.ctx)
}

// send is a Transport that classifies its errors.
func (s *session) send(ctx context.Context, method, target string, body []byte, out any) error {
	if s.registry == nil {
		return blockingError{types.ErrInvalid.Errorf("no schema registry is configured").
			WithHint("configure a registry, or use a format that needs none, such as JSON")}
	}
	if s.outage != nil {
		// The client repeats a failed lookup without its subject, which could find a schema of another context.
		return s.outage
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := s.registry.transport(ctx, method, target, body, out)
	switch status := registryclient.StatusOf(err); {
	case err == nil:
		return nil
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return blockingError{types.ErrDenied.Errorf("%v", err)}
	case registryclient.IsOutage(err) && !errors.Is(err, registryclient.ErrOtherTopic):
		s.outage = blockingError{types.ErrUnavailable.Errorf("the schema registry is unavailable: %v", err)}
		return s.outage
	}
	return rejection{types.ErrInvalid.Errorf("%v", err), err}
}

// byID returns a schema, and checks that it has the part's format if that is set.
func (s *session) byID(p Part, id schema.ID) (*serde.Schema, error) {
	found, err := s.schemas.ByID(id, p.Subject())
	if err != nil {
		return nil, fmt.Errorf("get the schema with the ID %s: %w", id, err)
	}
	if name := formatOf(found.Parsed().Type()); p.Format.Name != "" && name != p.Format.Name {
		return nil, types.ErrInvalid.Errorf("the schema with the ID %s is for %s, not for %s", id, name, p.Format.Name).
			WithHint("set %s='%s'", p.property("FORMAT"), name)
	}
	return found, nil
}

func (s *session) latestID(p Part) (int32, error) {
	version, err := s.client.Version(s.ctx, p.Subject(), -1)
	switch {
	case s.registry == nil || registryclient.StatusOf(err) == http.StatusNotFound:
		return 0, fmt.Errorf("%w under the subject %s", ErrNoSchema, p.Subject())
	case err != nil:
		return 0, fmt.Errorf("get the latest schema of the subject %s: %w", p.Subject(), err)
	}
	return version.ID, nil
}

// existing returns the schema with the part's SchemaID, or else the latest schema of its subject.
func (s *session) existing(p Part) (id int32, _ *schema.Schema, err error) {
	id = int32(p.Format.SchemaID)
	if id == 0 {
		if id, err = s.latestID(p); err != nil {
			return 0, nil, err
		}
	}
	found, err := s.byID(p, schema.ID{Number: id})
	if err != nil {
		return 0, nil, err
	}
	return id, found.Parsed(), nil
}

// writer returns the writer for the part's SchemaID. Without one, it registers the schema of the columns.
func (s *session) writer(p Part) (*schemaWriter, error) {
	if p.Format.SchemaID != 0 {
		return s.existingWriter(p)
	}
	generated, err := p.Schema()
	if err != nil {
		return nil, err
	}
	id, err := s.client.Register(s.ctx, p.Subject(), string(generated.Type()), generated.Text())
	if err != nil {
		return nil, fmt.Errorf("register the schema under the subject %s: %w", p.Subject(), err)
	}
	write, err := newPayloadWriter(p, p.connectSchema(), generated)
	return &schemaWriter{id, write}, err
}

func (s *session) existingWriter(p Part) (*schemaWriter, error) {
	id, target, err := s.existing(p)
	if err != nil {
		return nil, err
	}
	w := &schemaWriter{id: id}
	derived, err := p.derive(target)
	if err == nil && p.Format.Name == Avro {
		err = checkRequiredFields(p.rootType(), derived)
	}
	if err == nil {
		w.write, err = newPayloadWriter(p, derived, target)
	}
	if err != nil {
		return nil, types.ErrInvalid.Errorf("the %s columns do not fit the schema with the ID %d: %v",
			p.name(), id, err)
	}
	return w, nil
}

// addToSubject registers the schema with the part's SchemaID, including its references, under the part's subject.
func (s *session) addToSubject(p Part) error {
	var content struct {
		Schema     string          `json:"schema"`
		Type       string          `json:"schemaType,omitempty"`
		References json.RawMessage `json:"references,omitempty"`
	}
	err := s.client.Do(s.ctx, http.MethodGet, fmt.Sprint("/schemas/ids/", p.Format.SchemaID), nil, &content)
	if err == nil {
		target := registryclient.SubjectPath(p.Subject()) + "/versions"
		err = s.client.Do(s.ctx, http.MethodPost, target, content, new(registryclient.Version))
	}
	if err != nil {
		return fmt.Errorf("register the schema %d under the subject %s: %w", p.Format.SchemaID, p.Subject(), err)
	}
	return nil
}

func (p Part) derive(source *schema.Schema) (*connect.Schema, error) {
	s, err := p.Language().Derive(source, p.Format.SchemaName)
	if s == nil && err == nil {
		return nil, errUntyped
	}
	return s, err
}
