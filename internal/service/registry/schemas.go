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

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// uses returns the versions with the id of the path that the caller may read: at least one, and no
// more than most unless that is 0.
func (c *call) uses(most int) (visible []*catalog.Version, _ error) {
	id, ok := parseID(c.segment("{id}"), c.segment("{guid}"))
	if !ok {
		return nil, statusError(http.StatusNotFound)
	}
	var hidden *catalog.Version
	for v := range c.Uses(id, c.askedSubject()) {
		if !c.sees(v.Subject) {
			hidden = cmp.Or(hidden, v)
		} else if visible = append(visible, v); len(visible) == most {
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

// parseID reports whether number is a schema ID or guid is a GUID, and returns it.
func parseID(number, guid string) (schema.ID, bool) {
	if parsed, ok := schema.ParseGUID(guid); ok {
		return schema.ID{GUID: parsed}, true
	}
	parsed, err := strconv.ParseInt(number, 10, 32)
	return schema.ID{Number: int32(parsed)}, err == nil
}

// authorizeUse checks that the caller may read a version that it has asked for by ID.
func (c *call) authorizeUse(v *catalog.Version) error {
	return c.authorizeUnnamed(v.Subject, read, "a subject that has this schema")
}

func (c *call) askedSubject() catalog.Subject { return c.Unalias(c.qualify(c.query.Get("subject"))) }

func (c *call) schemaByID() (any, error) {
	uses, err := c.uses(1)
	if err != nil {
		return nil, err
	}
	s, err := c.show(uses[0], nil)
	if err != nil {
		return nil, err
	}
	asked := c.askedSubject()
	c.timeless = asked.Name() == "" || asked == s.Subject
	if c.flag("fetchMaxId") {
		s.MaxID, c.timeless = c.HighestID(s.Subject.Context()), false
	}
	if s.ID = nil; !c.modern {
		s.Subject, s.Version = "", 0
	}
	return s, nil
}

// listUses lists something of each use of the id, once each.
func listUses[T comparable](c *call, f catalog.Filter, of func(*catalog.Version) T) (any, error) {
	uses, err := c.uses(0)
	slices.SortFunc(uses, func(a, b *catalog.Version) int {
		return cmp.Or(cmp.Compare(a.Subject.Context(), b.Subject.Context()), cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	})
	var list []T
	for _, v := range uses {
		if f.Takes(v) {
			list = append(list, of(v))
		}
	}
	return page(c, slices.Compact(list)), err
}

func (c *call) subjectsOfID() (any, error) {
	return listUses(c, c.filter(), func(v *catalog.Version) catalog.Subject { return v.Subject })
}

func (c *call) versionsOfID() (any, error) {
	return listUses(c, c.filter(), func(v *catalog.Version) *shown { return &shown{Subject: v.Subject, Version: v.Version} })
}

func (c *call) idsOfGUID() (any, error) {
	type contextID struct {
		Context string `json:"context"`
		ID      int32  `json:"id"`
	}
	return listUses(c, catalog.All, func(v *catalog.Version) contextID { return contextID{v.Subject.Context(), v.ID} })
}

// maxListed bounds the schemas of one answer, as in Confluent's registry.
const maxListed = 1000

// maxFormatted bounds in bytes those that are printed for it: each may write the same reference out.
const maxFormatted = 2 * schema.MaxSize

// listing is sent one by one. Its texts are those of the state, which may have hundreds of MiB.
type listing []*shown

func (l listing) write(w io.Writer) {
	var one bytes.Buffer
	encoder := json.NewEncoder(&one)
	encoder.SetEscapeHTML(false)
	one.WriteByte('[')
	for i, s := range l {
		if i > 0 {
			one.WriteByte(',')
		}
		_ = encoder.Encode(s) // It has been JSON.
		one.Truncate(one.Len() - len("\n"))
		if _, err := one.WriteTo(w); err != nil {
			return
		}
	}
	_, _ = w.Write(append(one.Bytes(), "]\n"...)) // Whoever asked is gone otherwise.
}

func (c *call) listSchemas() (any, error) {
	var (
		aliases  map[catalog.Subject][]catalog.Subject
		versions []*catalog.Version
		ruleType = c.query.Get("ruleType")
	)
	if c.flag("aliases") {
		aliases = c.Aliases(c.prefix())
	}
	subjects := slices.AppendSeq(c.Subjects(c.prefix(), catalog.All), maps.Keys(aliases))
	slices.Sort(subjects)
	for _, subject := range c.visible(slices.Compact(subjects)) {
		own, _ := c.Versions(subject, c.filter()) // None are none.
		if c.flag("latestOnly") {
			own = own[max(0, len(own)-1):]
		}
		versions = append(versions, slices.DeleteFunc(own, func(v *catalog.Version) bool {
			return ruleType != "" && !slices.ContainsFunc(v.RuleSet.Rules(), func(r catalog.Rule) bool { return r.Type == ruleType })
		})...)
	}
	versions = page(c, versions)
	list, size := make(listing, min(len(versions), maxListed)), 0
	for i := range list {
		s, err := c.show(versions[i], nil)
		if err != nil {
			return nil, err
		}
		if size += len(s.Schema); size > maxFormatted && i > 0 && c.query.Get("format") != "" {
			return nil, catalog.Errorf(catalog.TooLarge, "In this format the schemas have more than %d bytes: ask for them in pages, this one with limit=%d", maxFormatted, i)
		}
		list[i], s.Aliases = s, c.visible(slices.Clone(aliases[s.Subject]))
	}
	return list, nil
}
