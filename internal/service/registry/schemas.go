package registry

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// readableVersionsWithID returns the versions that have the schema ID in the request path and that the caller may read.
// It returns at least one version or an error. If limit is not 0, it returns at most limit versions.
func (c *call) readableVersionsWithID(limit int) (visible []*catalog.Version, _ error) {
	id, ok := parseID(c.segment("{id}"), c.segment("{guid}"))
	if !ok {
		return nil, statusError(http.StatusNotFound)
	}
	var hidden *catalog.Version
	for v := range c.view.VersionsWithID(id, c.requestedSubject()) {
		if !c.canRead(v.Subject) {
			hidden = cmp.Or(hidden, v)
			continue
		}
		visible = append(visible, v)
		if len(visible) == limit {
			break
		}
	}
	switch {
	case len(visible) > 0:
		return visible, nil
	case hidden != nil:
		return []*catalog.Version{hidden}, c.authorizeUse(hidden)
	}
	return nil, catalog.Errorf(catalog.SchemaNotFound, "Schema %.40s not found", c.path[2])
}

// parseID parses guid as a GUID or, failing that, number as a numeric schema ID. It reports whether either is valid.
func parseID(number, guid string) (schema.ID, bool) {
	if parsed, ok := schema.ParseGUID(guid); ok {
		return schema.ID{GUID: parsed}, true
	}
	parsed, err := strconv.ParseInt(number, 10, 32)
	return schema.ID{Number: int32(parsed)}, err == nil
}

// authorizeUse checks that the caller may read a subject version that it has requested by schema ID.
func (c *call) authorizeUse(v *catalog.Version) error {
	return c.authorizeUnnamed(v.Subject, read, "a subject that has this schema")
}

func (c *call) requestedSubject() catalog.Subject {
	return c.view.Unalias(c.qualify(c.query.Get("subject")))
}

func (c *call) schemaByID() (any, error) {
	uses, err := c.readableVersionsWithID(1)
	if err != nil {
		return nil, err
	}
	s, err := c.render(uses[0], nil)
	if err != nil {
		return nil, err
	}
	requested := c.requestedSubject()
	c.stable = requested.Name() == "" || requested == s.Subject
	if c.flag("fetchMaxId") {
		s.MaxID, c.stable = c.view.HighestID(s.Subject.Context()), false
	}
	s.ID = nil
	if !c.acceptsV8Fields {
		s.Subject, s.Version = "", 0
	}
	return s, nil
}

// listUses returns the subject versions that use the requested schema ID. Each version is converted with the function
// project, and duplicates are removed.
func listUses[T comparable](c *call, f catalog.Filter, project func(*catalog.Version) T) (any, error) {
	uses, err := c.readableVersionsWithID(0)
	sorts.SortFunc(uses, func(a, b *catalog.Version) int {
		return cmp.Or(cmp.Compare(a.Subject.Context(), b.Subject.Context()), cmp.Compare(a.Subject, b.Subject),
			cmp.Compare(a.Version, b.Version))
	})
	var list []T
	for _, v := range uses {
		if f.Matches(v) {
			list = append(list, project(v))
		}
	}
	return page(c, slices.Compact(list)), err
}

func (c *call) subjectsOfID() (any, error) {
	return listUses(c, c.filter(), func(v *catalog.Version) catalog.Subject { return v.Subject })
}

func (c *call) versionsOfID() (any, error) {
	return listUses(c, c.filter(), func(v *catalog.Version) *versionResponse {
		return &versionResponse{Subject: v.Subject, Version: v.Version}
	})
}

func (c *call) idsOfGUID() (any, error) {
	type contextID struct {
		Context string `json:"context"`
		ID      int32  `json:"id"`
	}
	return listUses(c, catalog.All, func(v *catalog.Version) contextID { return contextID{v.Subject.Context(), v.ID} })
}

// maxListed limits the number of schemas in one response, as in Confluent's registry.
const maxListed = 1000

// maxFormatted limits the total size in bytes of reformatted schemas in one response. The limit is needed because
// reformatting can copy one large referenced schema into every schema of the response.
const maxFormatted = 2 * schema.MaxSize

// listing is a response that is encoded one element at a time, because the schemas in it may total hundreds of MiB.
type listing []*versionResponse

func (l listing) write(w io.Writer) {
	var buf bytes.Buffer
	encoder := json.NewEncoder(&buf)
	encoder.SetEscapeHTML(false)
	buf.WriteByte('[')
	for i, s := range l {
		if i > 0 {
			buf.WriteByte(',')
		}
		_ = encoder.Encode(s) // The value was decoded from JSON, so encoding cannot fail.
		buf.Truncate(buf.Len() - len("\n"))
		if _, err := buf.WriteTo(w); err != nil {
			return
		}
	}
	_, _ = w.Write(append(buf.Bytes(), "]\n"...)) // A write error means that the client has disconnected.
}

func (c *call) listSchemas() (any, error) {
	var (
		aliases  map[catalog.Subject][]catalog.Subject
		versions []*catalog.Version
		ruleType = c.query.Get("ruleType")
	)
	if c.flag("aliases") {
		aliases = c.view.Aliases(c.prefix())
	}
	subjects := slices.AppendSeq(c.view.Subjects(c.prefix(), catalog.All), maps.Keys(aliases))
	sorts.Sort(subjects)
	for _, subject := range c.filterReadable(slices.Compact(subjects)) {
		matching, _ := c.view.Versions(subject, c.filter()) // A subject without matching versions is skipped.
		if c.flag("latestOnly") {
			matching = matching[max(0, len(matching)-1):]
		}
		versions = append(versions, slices.DeleteFunc(matching, func(v *catalog.Version) bool {
			return ruleType != "" &&
				!slices.ContainsFunc(v.RuleSet.Rules(), func(r catalog.Rule) bool { return r.Type == ruleType })
		})...)
	}
	versions = page(c, versions)
	list, size := make(listing, min(len(versions), maxListed)), 0
	for i := range list {
		s, err := c.render(versions[i], nil)
		if err != nil {
			return nil, err
		}
		size += len(s.Schema)
		if size > maxFormatted && i > 0 && c.query.Get("format") != "" {
			return nil, catalog.Errorf(catalog.TooLarge, "In this format the schemas are larger than %d bytes: "+
				"request them in pages, and use limit=%d for this page", maxFormatted, i)
		}
		list[i], s.Aliases = s, c.filterReadable(slices.Clone(aliases[s.Subject]))
	}
	return list, nil
}
