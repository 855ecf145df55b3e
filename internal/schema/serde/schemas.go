package serde

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/internal/schema"
)

const (
	// cacheSize bounds, in bytes of their texts, the schemas that stay parsed.
	cacheSize = 4 << 20
	// maxFoundSize bounds, in bytes of their texts, the schemas that one Schemas keeps.
	maxFoundSize = 2 * cacheSize
	// One Schemas looks up at most maxLookups ids in lookupTime, and then forgets them: binary
	// data that begins like an id must not become a flood of requests.
	maxLookups = 256
	lookupTime = 30 * time.Second
	maxImports = 1000
	// qualified has references name their context.
	qualified = "?referenceFormat=qualified"
)

// Cache keeps schemas parsed, by their content, for all users. The zero value is empty; it is safe
// for concurrent use.
type Cache struct {
	mu     sync.Mutex // Guards the fields below.
	parsed map[[sha256.Size]byte]*Schema
	size   int
}

func (c *Cache) parse(source schema.Source) (*Schema, error) {
	text, _ := json.Marshal(source) // It has only texts.
	key := sha256.Sum256(text)
	c.mu.Lock()
	s := c.parsed[key]
	c.mu.Unlock()
	if s != nil {
		return s, nil
	}
	s, err := parse(source)
	if err != nil {
		return nil, err
	}
	s.hash, s.size = key, len(text)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.size += len(text); c.parsed == nil || c.size > cacheSize {
		c.parsed, c.size = map[[sha256.Size]byte]*Schema{}, len(text)
	}
	c.parsed[key] = s
	return s, nil
}

// Schemas is a registry as one user sees it, for one goroutine. Errors of Ask come back as they are.
type Schemas struct {
	Cache *Cache
	// Ask sends a request of Confluent's API, and reads its answer into out.
	Ask func(method, target string, body []byte, out any) error

	// found and unique remember the results of ByID and isUnique. They are reset after lookupTime.
	found  map[lookup]found
	unique map[meaning]bool
	since  time.Time
	// lookups counts the calls of ByID that have asked the registry since then.
	lookups int
	// foundSize is the size in bytes of the texts of the schemas in found.
	foundSize int
}

type lookup struct {
	id      schema.ID
	subject string
}

// meaning is an ID with the hash of a schema that it stands for.
type meaning struct {
	id   schema.ID
	hash [sha256.Size]byte
}

type found struct {
	schema *Schema
	err    error
}

// Version is a schema under a subject.
type Version struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
	ID      int32  `json:"id"`
}

type stored struct {
	Schema     string      `json:"schema"`
	Type       schema.Type `json:"schemaType,omitempty"`
	References []struct {
		Name, Subject string
		Version       int
	} `json:"references,omitempty"`
}

// ByID returns the schema of an id. The subject, which may be empty, tells in which context to look first.
// A subject of the form ":.context:" restricts the search to that context.
func (s *Schemas) ByID(id schema.ID, subject string) (*Schema, error) {
	if time.Since(s.since) > lookupTime {
		s.found, s.unique = map[lookup]found{}, map[meaning]bool{}
		s.since, s.lookups, s.foundSize = time.Now(), 0, 0
	}
	f, known := s.found[lookup{id, subject}]
	if known {
		return f.schema, f.err
	}
	if s.lookups++; s.lookups > maxLookups {
		return nil, errors.New("too many different ids in one read")
	}
	target := "/schemas/ids/" + id.String()
	if id.GUID != (schema.GUID{}) {
		target = "/schemas/guids/" + id.String()
	}
	target += qualified
	var st stored
	f.err = s.Ask(http.MethodGet, target+"&subject="+url.QueryEscape(subject), nil, &st)
	if f.err != nil && subject != "" && !strings.HasSuffix(subject, ":") {
		f.err = s.Ask(http.MethodGet, target, nil, &st)
	}
	source := schema.Source{Type: cmp.Or(st.Type, schema.Avro), Text: st.Schema, Lax: true}
	if f.err == nil {
		f.err = s.addImports(&source, st, map[string]bool{})
	}
	if f.err == nil {
		f.schema, f.err = s.Cache.parse(source)
	}
	if f.err == nil {
		// Without this bound, each reader could keep maxLookups large schemas in memory that the Cache has dropped.
		if s.foundSize += f.schema.size; s.foundSize > maxFoundSize {
			clear(s.found)
			s.foundSize = f.schema.size
		}
	}
	s.found[lookup{id, subject}] = f
	return f.schema, f.err
}

// isUnique reports whether all contexts that have id agree with found, which ByID has just returned for it. It reports
// false if that cannot be established, for example because the user may not read one of the schemas.
func (s *Schemas) isUnique(id schema.ID, found *Schema) bool {
	key := meaning{id, found.hash}
	unique, known := s.unique[key]
	if !known {
		unique = s.askUnique(id, found)
		s.unique[key] = unique
	}
	return unique
}

func (s *Schemas) askUnique(id schema.ID, found *Schema) bool {
	// A GUID is a hash of the schema's text and of the names of its references, but not of the referenced schemas.
	isGUID := id.GUID != (schema.GUID{})
	if isGUID && !found.hasImports {
		return true
	}
	// Confluent's registry ignores the parameter and lists all contexts. A registry without contexts returns 404.
	var contexts []string
	if err := s.Ask(http.MethodGet, "/contexts?schemaId="+id.String(), nil, &contexts); err != nil {
		return isNotFound(err)
	}
	if isGUID { // A GUID cannot be looked up in one context.
		return len(contexts) == 1
	}
	for _, context := range contexts {
		other, err := s.ByID(id, ":"+context+":")
		if err == nil && other.hash != found.hash || err != nil && !isNotFound(err) {
			return false
		}
	}
	return true
}

func isNotFound(err error) bool {
	var refusal interface{ Status() int }
	return errors.As(err, &refusal) && refusal.Status() == http.StatusNotFound
}

func (s *Schemas) addImports(source *schema.Source, of stored, seen map[string]bool) error {
	for _, ref := range of.References {
		if seen[ref.Name] {
			continue
		}
		if seen[ref.Name] = true; len(seen) > maxImports {
			return fmt.Errorf("the schema refers to more than %d others", maxImports)
		}
		var st stored
		if err := s.Ask(http.MethodGet, versionsOf(ref.Subject)+"/"+strconv.Itoa(ref.Version)+qualified+"&deleted=true", nil, &st); err != nil {
			return err
		}
		if err := s.addImports(source, st, seen); err != nil {
			return err
		}
		source.Imports = append(source.Imports, schema.Import{Name: ref.Name, Text: st.Schema})
	}
	return nil
}

func versionsOf(subject string) string { return "/subjects/" + url.PathEscape(subject) + "/versions" }

// Parse reads a schema without references; kind is one of those that have a schema.
func (s *Schemas) Parse(kind Type, text string) (*Schema, error) {
	return s.Cache.parse(schema.Source{Type: kind.language(), Text: text})
}

// Version returns a version of a subject; -1 is the latest.
func (s *Schemas) Version(subject string, number int) (v Version, err error) {
	err = s.Ask(http.MethodGet, versionsOf(subject)+"/"+strconv.Itoa(number), nil, &v)
	return v, err
}

// VersionOf returns the version of a subject that has an id; the zero value if there is none.
func (s *Schemas) VersionOf(subject string, id int32) (Version, error) {
	var all []Version
	err := s.Ask(http.MethodGet, fmt.Sprintf("/schemas/ids/%d/versions", id), nil, &all)
	if i := slices.IndexFunc(all, func(v Version) bool { return v.Subject == subject }); i >= 0 {
		return Version{subject, all[i].Version, id}, err
	}
	return Version{}, err
}

// Register adds a schema to a subject, unless that has it, and gives its id.
func (s *Schemas) Register(subject string, parsed *Schema) (int32, error) {
	body, _ := json.Marshal(stored{Schema: parsed.source.Text(), Type: parsed.source.Type()}) // It has only texts.
	var v Version
	err := s.Ask(http.MethodPost, versionsOf(subject), body, &v)
	return v.ID, err
}
