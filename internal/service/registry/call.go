package registry

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/jackson"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// call holds the state of one API request. After a conflicting write, the request's handler runs again with a View of
// the newer registry state.
type call struct {
	view     *catalog.View
	ctx      context.Context
	host     *service.Host
	identity *service.Identity
	route    *route
	// context is the schema context from a path prefix of the form /contexts/{context}/. It is empty if there is no
	// such prefix.
	context string
	path    []string
	query   url.Values
	body    []byte
	// acceptsV8Fields is true if the client accepts the response fields that version 8 of Confluent's registry added.
	acceptsV8Fields bool

	// subject is the subject in the request path, qualified with its context and with any alias resolved.
	subject catalog.Subject
	// beginStep waits until the request may start CPU-intensive work, such as decoding its body or parsing a schema. A
	// handler must authorize the caller first.
	beginStep func() error
	// stable is true if the response can change only when a schema is permanently deleted. The handler sets it. Such a
	// response may be served from memory without reading the latest records of _schemas.
	stable bool
}

// maxBody is the maximum size of a request body in bytes.
const maxBody = schema.MaxSize

func (c *call) dispatch() (any, error) {
	c.subject = c.pathSubject()
	if slices.Contains(c.route.path, "subjects") {
		c.subject = c.view.Unalias(c.subject)
	}
	if c.route.permission != none {
		if err := c.authorizeSubject(c.route.permission); err != nil {
			return nil, err
		}
	}
	return c.route.handle(c)
}

// pathSubject returns the subject in the request path without resolving aliases.
func (c *call) pathSubject() catalog.Subject { return c.qualify(c.segment("{subject}")) }

// authorizeSubject checks that the caller has a permission on c.subject.
func (c *call) authorizeSubject(op kmsg.ACLOperation) error {
	if c.subject != c.pathSubject() {
		return c.authorizeUnnamed(c.subject, op, "the subject that this alias refers to")
	}
	return c.authorize(c.subject, op)
}

// authorizeUnnamed is like authorize, for a subject that the client did not name, such as one found by schema ID. The
// error reveals the subject's name only if the caller may describe its topic. Otherwise the error refers to the subject
// by the text in description.
func (c *call) authorizeUnnamed(subject catalog.Subject, op kmsg.ACLOperation, description string) error {
	err := c.authorize(subject, op)
	if err == nil || subject.Name() == "" ||
		c.identity.IsAllowed(c.ctx, kmsg.ACLResourceTypeTopic, subject.Topic(), kmsg.ACLOperationDescribe) {
		return err
	}
	denied := service.AsError(err)
	if denied.Status() != http.StatusForbidden {
		return err
	}
	return service.Errorf(denied.Code,
		"%s does not have the ACL %v on the topic of %s: ask an administrator to grant it",
		c.identity.Principal, op, description)
}

// authorize checks that the caller may perform op on the topic that the subject belongs to. If subject names a whole
// schema context, it checks the cluster resource instead. Either READ or WRITE on the topic allows reading a subject,
// because producers also look up schemas.
func (c *call) authorize(subject catalog.Subject, op kmsg.ACLOperation) error {
	if subject.Name() == "" {
		return c.identity.Authorize(c.ctx, kmsg.ACLResourceTypeCluster, service.ClusterName, op)
	}
	if (op == read || op == inspect) && c.canRead(subject) {
		return nil
	}
	return c.identity.Authorize(c.ctx, kmsg.ACLResourceTypeTopic, subject.Topic(), op)
}

func (c *call) canRead(subject catalog.Subject) bool {
	topic := subject.Topic()
	return c.identity.IsAllowed(c.ctx, kmsg.ACLResourceTypeTopic, topic, read) ||
		c.identity.IsAllowed(c.ctx, kmsg.ACLResourceTypeTopic, topic, write)
}

func (c *call) segment(name string) string {
	if i := slices.Index(c.route.path, name); i >= 0 {
		return c.path[i]
	}
	return ""
}

func (c *call) qualify(subject string) catalog.Subject {
	return catalog.Subject(subject).InContext(cmp.Or(c.context, catalog.DefaultContext))
}

func (c *call) prefix() catalog.Subject { return c.qualify(c.query.Get("subjectPrefix")) }

func (c *call) flag(name string) bool { return strings.EqualFold(c.query.Get(name), "true") }

func (c *call) filter() catalog.Filter {
	switch {
	case c.flag("deletedOnly"):
		return catalog.DeletedOnly
	case c.flag("deleted"):
		return catalog.All
	}
	return catalog.Live
}

// versionNumber returns the version number in the request path, or 0 if the path has none.
func (c *call) versionNumber() (int32, error) {
	text := strings.TrimSpace(c.segment("{version}"))
	switch n, err := strconv.ParseInt(text, 10, 32); {
	case strings.EqualFold(text, "latest") || n == int64(catalog.Latest):
		return catalog.Latest, nil
	case text == "" || err == nil && n > 0:
		return int32(n), nil
	}
	return 0, catalog.Errorf(catalog.InvalidVersion, `The specified version '%.40s' is not a valid version id. `+
		`Allowed values are between [1, 2^31-1] and the string "latest"`, text)
}

func (c *call) decode(v any) error {
	if len(c.body) == 0 {
		return service.Errorf(http.StatusUnprocessableEntity, "The request needs a JSON body")
	}
	if err := c.beginStep(); err != nil {
		// beginStep waits for CPU and memory capacity. It must succeed before decoding, because the decoded body may be
		// a hundred times as large as its text.
		return err
	}
	return service.JSONError(jackson.Unmarshal(c.body, v))
}

// page returns the part of a list that the query parameters offset and limit select. The result is never nil.
func page[T any](c *call, list []T) []T {
	offset, _ := strconv.Atoi(c.query.Get("offset")) // Treat an offset or limit that is not a number as absent.
	limit, _ := strconv.Atoi(c.query.Get("limit"))
	list = list[min(max(offset, 0), len(list)):]
	if limit > 0 {
		list = list[:min(limit, len(list))]
	}
	return append([]T{}, list...)
}

// versionResponse is the JSON form of a schema version in API responses.
type versionResponse struct {
	Subject catalog.Subject `json:"subject,omitempty"`
	Version int32           `json:"version,omitempty"`
	ID      *int32          `json:"id,omitempty"`
	GUID    string          `json:"guid,omitempty"`
	catalog.Content
	Tags        []schema.Tags     `json:"schemaTags,omitempty"`
	Aliases     []catalog.Subject `json:"aliases,omitempty"`
	MaxID       int32             `json:"maxId,omitempty"`
	TimestampMs int64             `json:"ts,omitempty"`
	Deleted     *bool             `json:"deleted,omitempty"`
}

// render builds the response for a version according to the query parameters format, referenceFormat and findTags. If
// err is not nil, render returns it.
func (c *call) render(v *catalog.Version, err error) (*versionResponse, error) {
	if err != nil {
		return nil, err
	}
	s := &versionResponse{Subject: v.Subject, Version: v.Version, ID: &v.ID, Content: v.Content}
	if c.acceptsV8Fields {
		s.GUID = v.GUID.String()
		s.Type = cmp.Or(v.Type, schema.Avro)
		s.TimestampMs = v.TimestampMs
		s.Deleted = &v.Deleted
	}
	if strings.EqualFold(c.query.Get("referenceFormat"), "qualified") {
		s.References = slices.Clone(s.References)
		for i, r := range s.References {
			s.References[i].Subject = r.Subject.InContext(v.Subject.Context())
		}
	}
	format, wanted := strings.ToLower(c.query.Get("format")), c.query["findTags"]
	if format == "" && wanted == nil {
		return s, nil
	}
	parsed, err := c.view.Schema(v)
	if err != nil {
		return nil, err
	}
	if format != "" {
		s.Schema = parsed.Format(format)
	}
	if wanted == nil {
		return s, nil
	}
	for _, t := range parsed.Tags() {
		t.Tags = slices.DeleteFunc(t.Tags, func(tag string) bool {
			return !slices.Contains(wanted, tag) && !slices.Contains(wanted, "*")
		})
		if len(t.Tags) > 0 {
			s.Tags = append(s.Tags, t)
		}
	}
	return s, nil
}

// schemaTextOnly wraps a handler so that it responds with only the text of the schema.
func schemaTextOnly(handle func(*call) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		resp, err := handle(c)
		if err != nil {
			return nil, err
		}
		return plainText(resp.(*versionResponse).Schema), nil
	}
}
