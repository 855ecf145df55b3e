// Package registryclient is the client for schema registries that have Confluent's REST API.
//
// A [Client] builds requests and decodes responses, and its [Transport] delivers them. [HTTP] is the transport for a
// registry at a URL. Services inside a node use a transport that calls the node's registry on behalf of a user.
//
// This package exists because github.com/twmb/franz-go/pkg/sr does not fit. That client supports only HTTP, replaces
// transport errors with its own text, reads responses without a limit, and cannot address subjects named "." or "..".
// Its types also omit or reject data that registries return, such as encoding rules and the mode READONLY_OVERRIDE.
//
// This package does not import package schema, so that commands which only locate a registry do not link the parsers.
package registryclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

const (
	// maxImports limits the number of schemas that one schema refers to, directly or indirectly.
	maxImports = 1000
	// qualified is the URL query string that makes the registry prefix the subject of each schema reference with its
	// schema context.
	qualified = "?referenceFormat=qualified"
)

// Transport sends one request and decodes the JSON response into out. target is the path and query, and body is JSON
// or nil. If the registry rejects the request, the error must wrap an *httperror.Error.
type Transport func(ctx context.Context, method, target string, body []byte, out any) error

// Client sends requests to one schema registry. It caches nothing, and returns the errors of its Transport unchanged.
// It is safe for concurrent use if its Transport is.
type Client struct {
	Transport Transport
}

// StatusOf returns the HTTP status with which the registry rejected a request, or 0 for any other error.
func StatusOf(err error) int {
	var rejected interface{ Status() int }
	if errors.As(err, &rejected) {
		return rejected.Status()
	}
	return 0
}

// IsOutage reports whether a request failed because the registry is unreachable or overloaded.
func IsOutage(err error) bool {
	status := StatusOf(err)
	return err != nil && (status == 0 || status >= http.StatusInternalServerError ||
		status == http.StatusRequestTimeout || status == http.StatusTooManyRequests)
}

// SubjectPath returns the URL path of a subject.
func SubjectPath(subject string) string { return "/subjects/" + url.PathEscape(subject) }

// Do sends a request to any path and query. It encodes in as the JSON body unless in is nil, and decodes the response
// into out.
func (c Client) Do(ctx context.Context, method, target string, in, out any) error {
	if in == nil {
		return c.Transport(ctx, method, target, nil, out)
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return c.Transport(ctx, method, target, body, out)
}

func (c Client) get(ctx context.Context, target string, out any) error {
	return c.Do(ctx, http.MethodGet, target, nil, out)
}

// Version identifies one version of a subject.
type Version struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
	ID      int32  `json:"id"`
}

// content is the JSON form of a schema in requests and responses.
type content struct {
	Schema     string `json:"schema"`
	Type       string `json:"schemaType,omitempty"`
	References []struct {
		Name, Subject string
		Version       int
	} `json:"references,omitempty"`
	RuleSet RuleSet `json:"ruleSet,omitzero"`
}

// RuleSet holds the data contract rules of a schema that a serializer applies to each record.
type RuleSet struct{ DomainRules, EncodingRules []json.RawMessage }

// ErrRules indicates that records must not be encoded with a schema.
var ErrRules = errors.New("the schema has data contract rules, such as field encryption, which Moldau cannot execute")

// RulesHint tells a user what to do about ErrRules.
const RulesHint = "write the records with Confluent's serializers"

// CheckWritable returns ErrRules if there are rules. A rule may encrypt a field, which must not be written as plain
// text instead.
func (r RuleSet) CheckWritable() error {
	if len(r.DomainRules)+len(r.EncodingRules) > 0 {
		return ErrRules
	}
	return nil
}

// Schema is the text of a schema together with all schemas that it refers to.
type Schema struct {
	// Type is "AVRO", "PROTOBUF" or "JSON".
	Type string
	Text string
	// Imports lists the direct and indirect references. Each import precedes the imports that depend on it.
	Imports []Import
	RuleSet RuleSet
}

// Import is the text of a referenced schema, and the name under which it is referenced.
type Import struct{ Name, Text string }

// SchemaByID returns the schema with the given ID, which is a decimal number or a GUID. The registry searches the
// context of subject first, unless subject is empty. A subject of the form ":.context:" restricts the search to that
// context.
func (c Client) SchemaByID(ctx context.Context, id, subject string) (Schema, error) {
	target := "/schemas/ids/" + id + qualified
	if _, err := strconv.ParseInt(id, 10, 32); err != nil {
		target = "/schemas/guids/" + url.PathEscape(id) + qualified
	}
	var resp content
	err := c.get(ctx, target+"&subject="+url.QueryEscape(subject), &resp)
	if err != nil && subject != "" && !strings.HasSuffix(subject, ":") {
		err = c.get(ctx, target, &resp)
	}
	if err != nil {
		return Schema{}, err
	}
	result := Schema{Type: cmp.Or(resp.Type, "AVRO"), Text: resp.Schema, RuleSet: resp.RuleSet}
	err = c.addImports(ctx, &result, resp, map[string]bool{})
	return result, err
}

func (c Client) addImports(ctx context.Context, result *Schema, parent content, seen map[string]bool) error {
	for _, ref := range parent.References {
		if seen[ref.Name] {
			continue
		}
		seen[ref.Name] = true
		if len(seen) > maxImports {
			return fmt.Errorf("the schema refers to more than %d other schemas", maxImports)
		}
		var resp content
		if err := c.get(ctx, versionPath(ref.Subject, ref.Version)+qualified+"&deleted=true", &resp); err != nil {
			return err
		}
		if err := c.addImports(ctx, result, resp, seen); err != nil {
			return err
		}
		result.Imports = append(result.Imports, Import{Name: ref.Name, Text: resp.Schema})
	}
	return nil
}

func versionPath(subject string, number int) string {
	return SubjectPath(subject) + "/versions/" + strconv.Itoa(number)
}

// Version returns a version of a subject. The number -1 selects the latest version.
func (c Client) Version(ctx context.Context, subject string, number int) (Version, error) {
	var v Version
	err := c.get(ctx, versionPath(subject, number), &v)
	return v, err
}

// VersionWithID returns the version of a subject that has the given schema ID, or the zero Version if there is none.
func (c Client) VersionWithID(ctx context.Context, subject string, id int32) (Version, error) {
	var versions []Version
	err := c.get(ctx, fmt.Sprintf("/schemas/ids/%d/versions", id), &versions)
	for _, v := range versions {
		if v.Subject == subject {
			return Version{Subject: subject, Version: v.Version, ID: id}, err
		}
	}
	return Version{}, err
}

// Register adds a schema without references to a subject, unless the subject already has it, and returns its ID.
func (c Client) Register(ctx context.Context, subject, schemaType, text string) (int32, error) {
	var v Version
	err := c.Do(ctx, http.MethodPost, SubjectPath(subject)+"/versions", content{Schema: text, Type: schemaType}, &v)
	return v.ID, err
}

// Compatibility is the result of a compatibility check.
type Compatibility struct {
	Compatible bool `json:"is_compatible"`
	// Messages lists the reasons why the schema is not compatible.
	Messages []string `json:"messages"`
}

// Check asks whether a schema could be registered as the next version of a subject. proposal is encoded as the body of
// a registration, and query holds further URL parameters or is nil.
func (c Client) Check(ctx context.Context, subject string, proposal any, query url.Values) (Compatibility, error) {
	target := "/compatibility" + SubjectPath(subject) + "/versions?verbose=true"
	if len(query) > 0 {
		target += "&" + query.Encode()
	}
	var result Compatibility
	err := c.Do(ctx, http.MethodPost, target, proposal, &result)
	return result, err
}

// ContextsWithID returns the contexts that have a schema with the given ID. Confluent's registry ignores the ID and
// returns all contexts. A registry that does not support contexts responds with status 404.
func (c Client) ContextsWithID(ctx context.Context, id string) ([]string, error) {
	var contexts []string
	err := c.get(ctx, "/contexts?schemaId="+url.QueryEscape(id), &contexts)
	return contexts, err
}

// ClusterID returns the ID of the Kafka cluster in which the registry stores its schemas. It returns "" if the
// registry does not report a cluster ID.
func (c Client) ClusterID(ctx context.Context) (string, error) {
	var resp struct {
		Scope struct{ Clusters map[string]string }
	}
	err := c.get(ctx, "/v1/metadata/id", &resp)
	if StatusOf(err) == http.StatusNotFound {
		return "", nil
	}
	return resp.Scope.Clusters["kafka-cluster"], err
}
