package serde

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/registryclient"
)

const (
	// maxFoundSize limits the total source size, in bytes, of the schemas that are remembered for one request or
	// command.
	maxFoundSize = 2 * schema.DefaultCacheSize
	// One Schemas value looks up at most maxLookups schema IDs in the registry per lookupTime. Its cached results also
	// expire after lookupTime. Without the limit, binary data that happens to begin like a schema ID would flood the
	// registry with requests.
	maxLookups = 256
	lookupTime = 30 * time.Second
)

// Cache keeps parsed schemas by their content, so all users can share it. The zero value is an empty cache.
type Cache = schema.Cache[*Schema]

// Version identifies one version of a subject.
type Version = registryclient.Version

// Schemas looks up and parses schemas on behalf of one user, for the duration of one request or command. It returns
// the errors of its transport unchanged. It is not safe for concurrent use.
type Schemas struct {
	ctx    context.Context
	cache  *Cache
	client registryclient.Client

	// found and unique remember the results of ByID and IsUnique. They are reset after lookupTime.
	found  map[lookupKey]lookupResult
	unique map[uniqueKey]bool
	// latest and versions remember the results of ForTopic and IsVersion. They are reset with found.
	latest   map[string]latestResult
	versions map[lookupKey]versionResult
	since    time.Time
	// lookups counts the calls of ByID that have sent a request to the registry since the last reset.
	lookups int
	// foundSize is the total source size, in bytes, of the schemas in found.
	foundSize int
}

type lookupKey struct {
	id      schema.ID
	subject string
}

type lookupResult struct {
	schema *Schema
	// rules is not part of schema, because schemas with the same text share one value.
	rules registryclient.RuleSet
	err   error
}

// uniqueKey is a schema ID together with the hash of one schema that has this ID.
type uniqueKey struct {
	id   schema.ID
	hash schema.Hash
}

// NewSchemas returns a Schemas that sends its requests through transport. All requests use ctx.
func NewSchemas(ctx context.Context, cache *Cache, transport registryclient.Transport) *Schemas {
	return &Schemas{ctx: ctx, cache: cache, client: registryclient.Client{Transport: transport}}
}

// ByID returns the schema with the given ID. The registry searches the context of subject first, unless subject is
// empty. A subject of the form ":.context:" restricts the search to that context.
func (s *Schemas) ByID(id schema.ID, subject string) (*Schema, error) {
	result := s.lookUp(id, subject)
	return result.schema, result.err
}

// CheckWritable returns registryclient.ErrRules if records must not be encoded with a schema. The arguments are those
// of ByID.
func (s *Schemas) CheckWritable(id schema.ID, subject string) error {
	result := s.lookUp(id, subject)
	return cmp.Or(result.err, result.rules.CheckWritable())
}

func (s *Schemas) lookUp(id schema.ID, subject string) lookupResult {
	s.expire()
	key := lookupKey{id, subject}
	if result, known := s.found[key]; known {
		return result
	}
	s.lookups++
	if s.lookups > maxLookups {
		return lookupResult{err: errTooManyIDs}
	}
	result := s.fetch(id, subject)
	if result.err == nil {
		// Limit the total size of the remembered schemas. Otherwise each reader of a topic could keep many large
		// schemas in memory that the shared cache has evicted.
		s.foundSize += result.schema.size
		if s.foundSize > maxFoundSize {
			clear(s.found)
			s.foundSize = result.schema.size
		}
	}
	s.found[key] = result
	return result
}

var errTooManyIDs = errors.New("too many different schema IDs in one read")

// expire forgets all results if lookupTime has passed since it last did so.
func (s *Schemas) expire() {
	if time.Since(s.since) > lookupTime {
		s.found = map[lookupKey]lookupResult{}
		s.unique = map[uniqueKey]bool{}
		s.latest = map[string]latestResult{}
		s.versions = map[lookupKey]versionResult{}
		s.since = time.Now()
		s.lookups = 0
		s.foundSize = 0
	}
}

func (s *Schemas) fetch(id schema.ID, subject string) lookupResult {
	stored, err := s.client.SchemaByID(s.ctx, id.String(), subject)
	if err != nil {
		return lookupResult{err: err}
	}
	// The registry has already accepted the schema, so parse it in lax mode.
	source := schema.Source{Type: schema.Type(stored.Type), Text: stored.Text, Lax: true}
	for _, i := range stored.Imports {
		source.Imports = append(source.Imports, schema.Import(i))
	}
	parsed, err := s.cache.Get(source, parse)
	return lookupResult{parsed, stored.RuleSet, err}
}

// IsUnique reports whether id refers to the same schema in every schema context that uses this ID. The argument found
// is the schema that the preceding ByID call returned. IsUnique returns false if the check fails, for example because
// the user may not read one of the schemas.
func (s *Schemas) IsUnique(id schema.ID, found *Schema) bool {
	key := uniqueKey{id, found.hash}
	unique, known := s.unique[key]
	if !known {
		unique = s.checkUnique(id, found)
		s.unique[key] = unique
	}
	return unique
}

func (s *Schemas) checkUnique(id schema.ID, found *Schema) bool {
	// A GUID is a hash of the schema's text and of the names of its references, but not of their content. It therefore
	// identifies a schema unambiguously only if the schema has no references.
	isGUID := id.GUID != (schema.GUID{})
	if isGUID && !found.hasImports {
		return true
	}
	contexts, err := s.client.ContextsWithID(s.ctx, id.String())
	if err != nil {
		// A registry that does not support contexts responds with status 404.
		return isNotFound(err)
	}
	if isGUID {
		// The registry API cannot look up a GUID in one schema context, so treat the GUID as unique only if a single
		// context has it.
		return len(contexts) == 1
	}
	for _, name := range contexts {
		other, err := s.ByID(id, ":"+name+":")
		if err == nil && other.hash != found.hash || err != nil && !isNotFound(err) {
			return false
		}
	}
	return true
}

func isNotFound(err error) bool { return registryclient.StatusOf(err) == http.StatusNotFound }

// Parse parses a schema that has no references. kind must be Avro, Protobuf or JSONSchema.
func (s *Schemas) Parse(kind Type, text string) (*Schema, error) {
	return s.cache.Get(schema.Source{Type: kind.language(), Text: text}, parse)
}

// Version returns a version of a subject. The number -1 selects the latest version.
func (s *Schemas) Version(subject string, number int) (Version, error) {
	return s.client.Version(s.ctx, subject, number)
}

// VersionOf returns the version of a subject that has the given schema ID, or the zero Version if there is none.
func (s *Schemas) VersionOf(subject string, id int32) (Version, error) {
	return s.client.VersionWithID(s.ctx, subject, id)
}

// Register adds a schema to a subject, unless the subject already has it, and returns its ID.
func (s *Schemas) Register(subject string, parsed *Schema) (int32, error) {
	return s.client.Register(s.ctx, subject, string(parsed.source.Type()), parsed.source.Text())
}
