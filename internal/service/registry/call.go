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

// call is one request. Its handler may run several times, each time with a newer View.
type call struct {
	*catalog.View
	ctx   context.Context
	host  *service.Host
	who   *service.Identity
	route *route
	// context is that of /contexts/{context}/ in front of path, or empty.
	context string
	path    []string
	query   url.Values
	body    []byte
	// modern says that the client bears the fields of version 8.
	modern bool

	// subject is that of the path, in its context, and what it is an alias for.
	subject catalog.Subject
	// work waits for a turn to work on schemas. Only an authorized call may ask for one.
	work func() error
	// timeless is set by a handler whose answer no later record but a permanent delete would change.
	timeless bool
}

// maxBody bounds a request in bytes.
const maxBody = schema.MaxSize

func (c *call) answer() (any, error) {
	if c.subject = c.pathSubject(); slices.Contains(c.route.path, "subjects") {
		c.subject = c.Unalias(c.subject)
	}
	if c.route.needs != none {
		if err := c.authorizeSubject(c.route.needs); err != nil {
			return nil, err
		}
	}
	return c.route.handle(c)
}

// pathSubject returns the subject as the path names it, which may be an alias.
func (c *call) pathSubject() catalog.Subject { return c.qualify(c.segment("{subject}")) }

// authorizeSubject checks a permission on c.subject.
func (c *call) authorizeSubject(op kmsg.ACLOperation) error {
	if c.subject != c.pathSubject() {
		return c.authorizeUnnamed(c.subject, op, "the subject that this alias refers to")
	}
	return c.authorize(c.subject, op)
}

// authorizeUnnamed is authorize for a subject that the registry has looked up and that the request does not name.
// Unless the caller may describe the subject's topic, the error contains description instead of the name.
func (c *call) authorizeUnnamed(subject catalog.Subject, op kmsg.ACLOperation, description string) error {
	err := c.authorize(subject, op)
	if err == nil || subject.Name() == "" ||
		c.who.May(c.ctx, kmsg.ACLResourceTypeTopic, subject.Topic(), kmsg.ACLOperationDescribe) {
		return err
	}
	refusal := service.AsError(err)
	if refusal.Status() != http.StatusForbidden {
		return err
	}
	return service.Errorf(refusal.Code, "%s lacks the ACL %v on the topic of %s: ask an administrator for it",
		c.who.Principal, op, description)
}

// authorize checks a right on a subject's topic, or on the cluster for a context. To look, it is
// enough to read or to write the topic: serializers look schemas up too.
func (c *call) authorize(subject catalog.Subject, op kmsg.ACLOperation) error {
	if subject.Name() == "" {
		return c.who.Authorize(c.ctx, kmsg.ACLResourceTypeCluster, service.ClusterName, op)
	}
	if (op == read || op == inspect) && c.sees(subject) {
		return nil
	}
	return c.who.Authorize(c.ctx, kmsg.ACLResourceTypeTopic, subject.Topic(), op)
}

func (c *call) sees(subject catalog.Subject) bool {
	topic := subject.Topic()
	return c.who.May(c.ctx, kmsg.ACLResourceTypeTopic, topic, read) || c.who.May(c.ctx, kmsg.ACLResourceTypeTopic, topic, write)
}

func (c *call) segment(name string) string {
	if i := slices.Index(c.route.path, name); i >= 0 {
		return c.path[i]
	}
	return ""
}

func (c *call) qualify(subject string) catalog.Subject {
	return catalog.Subject(subject).In(cmp.Or(c.context, catalog.DefaultContext))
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

// number returns the version of the path, and 0 if that has none.
func (c *call) number() (int32, error) {
	text := strings.TrimSpace(c.segment("{version}"))
	switch n, err := strconv.ParseInt(text, 10, 32); {
	case strings.EqualFold(text, "latest") || n == int64(catalog.Latest):
		return catalog.Latest, nil
	case text == "" || err == nil && n > 0:
		return int32(n), nil
	}
	return 0, catalog.Errorf(catalog.InvalidVersion, `The specified version '%.40s' is not a valid version id. Allowed values are between [1, 2^31-1] and the string "latest"`, text)
}

func (c *call) decode(v any) error {
	if len(c.body) == 0 {
		return service.Errorf(http.StatusUnprocessableEntity, "The request needs a body in JSON")
	}
	if err := c.work(); err != nil { // Decoded, the body may be a hundred times as large.
		return err
	}
	return service.JSONError(jackson.Unmarshal(c.body, v))
}

// page returns the part of a list that offset and limit ask for; never nil.
func page[T any](c *call, list []T) []T {
	offset, _ := strconv.Atoi(c.query.Get("offset")) // What is no number counts as not given.
	limit, _ := strconv.Atoi(c.query.Get("limit"))
	if list = list[min(max(offset, 0), len(list)):]; limit > 0 {
		list = list[:min(limit, len(list))]
	}
	return append([]T{}, list...)
}

// shown is a version as clients get it.
type shown struct {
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

// show returns a version as format, referenceFormat and findTags ask. It passes an error on.
func (c *call) show(v *catalog.Version, err error) (*shown, error) {
	if err != nil {
		return nil, err
	}
	s := &shown{Subject: v.Subject, Version: v.Version, ID: &v.ID, Content: v.Content}
	if c.modern {
		s.GUID, s.Type, s.TimestampMs, s.Deleted = v.GUID.String(), cmp.Or(v.Type, schema.Avro), v.TimestampMs, &v.Deleted
	}
	if strings.EqualFold(c.query.Get("referenceFormat"), "qualified") {
		s.References = slices.Clone(s.References)
		for i, r := range s.References {
			s.References[i].Subject = r.Subject.In(v.Subject.Context())
		}
	}
	format, wanted := strings.ToLower(c.query.Get("format")), c.query["findTags"]
	if format == "" && wanted == nil {
		return s, nil
	}
	parsed, err := c.Schema(v)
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
		if t.Tags = slices.DeleteFunc(t.Tags, func(tag string) bool { return !slices.Contains(wanted, tag) && !slices.Contains(wanted, "*") }); len(t.Tags) > 0 {
			s.Tags = append(s.Tags, t)
		}
	}
	return s, nil
}

// textOf gives only the schema of what a handler shows.
func textOf(handle func(*call) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		answer, err := handle(c)
		if err != nil {
			return nil, err
		}
		return bareText(answer.(*shown).Schema), nil
	}
}
