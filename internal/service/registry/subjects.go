package registry

import (
	"cmp"
	"errors"
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// filterReadable removes the subjects that the caller may not read from the slice, in place.
func (c *call) filterReadable(subjects []catalog.Subject) []catalog.Subject {
	return slices.DeleteFunc(subjects, func(s catalog.Subject) bool { return !c.canRead(s) })
}

func (c *call) listSubjects() (any, error) {
	prefix := c.prefix()
	if !c.query.Has("subjectPrefix") {
		// Without the parameter subjectPrefix, GET /subjects lists the subjects of all schema contexts. GET /schemas
		// has no such default.
		prefix = catalog.Subject("").InContext(cmp.Or(c.context, catalog.AnyContext))
	}
	return page(c, c.filterReadable(c.view.Subjects(prefix, c.filter()))), nil
}

func (c *call) versionNumbers(versions []*catalog.Version, err error) (any, error) {
	numbers := make([]int32, len(versions))
	for i, v := range versions {
		numbers[i] = v.Version
		if v.Deleted && c.flag("deletedAsNegative") {
			numbers[i] = -v.Version
		}
	}
	return page(c, numbers), err
}

func (c *call) listVersions() (any, error) {
	return c.versionNumbers(c.view.Versions(c.subject, c.filter()))
}

// version returns the version of subject whose number is in the request path.
func (c *call) version(subject catalog.Subject, f catalog.Filter) (*catalog.Version, error) {
	number, err := c.versionNumber()
	if err != nil {
		return nil, err
	}
	return c.view.Version(subject, number, f)
}

func (c *call) showVersion() (any, error) {
	return c.render(c.version(c.view.Locate(c.subject), c.filter()))
}

func (c *call) versionByMetadata() (any, error) {
	versions, err := c.view.Versions(c.view.Locate(c.subject), c.filter())
	if err != nil {
		return nil, err
	}
	for _, v := range slices.Backward(versions) {
		if v.Metadata != nil &&
			slices.EqualFunc(c.query["key"], c.query["value"], func(key, value string) bool {
				return string(v.Metadata.Property(key)) == value
			}) {
			return c.render(v, nil)
		}
	}
	return nil, catalog.ErrNoSchema
}

func (c *call) referencedBy() (any, error) {
	v, err := c.version(c.subject, catalog.All)
	if err != nil {
		return nil, err
	}
	var ids []int32
	for _, from := range c.view.ReferringVersions(v.Subject, v.Version, c.filter()) {
		if c.canRead(from.Subject) {
			ids = append(ids, from.ID)
		}
	}
	sorts.Sort(ids)
	return page(c, slices.Compact(ids)), nil
}

// decodeProposal decodes the schema in the request body. The caller needs read permission on each referenced subject,
// because a schema exposes the content of its references.
func (c *call) decodeProposal() (catalog.Proposal, error) {
	p := catalog.Proposal{Normalize: c.flag("normalize"), Force: c.flag("force")}
	if err := c.decode(&p); err != nil {
		return p, err
	}
	if len(p.References) > catalog.MaxImports {
		// Limit the number of schema references first, because authorizing each one may require a request to the
		// cluster.
		return p, catalog.ErrTooManyImports
	}
	for _, r := range p.References {
		if err := c.authorize(r.Subject, read); err != nil {
			return p, err
		}
	}
	if p.Force {
		return p, c.authorizeSubject(configure)
	}
	return p, nil
}

func (c *call) lookUp() (any, error) {
	p, err := c.decodeProposal()
	if err != nil {
		return nil, err
	}
	return c.render(c.view.Lookup(c.view.Locate(c.subject), p, c.filter()))
}

func (c *call) register() (any, error) {
	p, err := c.decodeProposal()
	if err != nil {
		return nil, err
	}
	return c.registerResponse(c.view.Register(c.subject, p))
}

// registerResponse builds the response to a schema registration. Clients that do not accept the fields added in
// Confluent Platform 8 get only the ID, unless the schema has metadata or rules.
func (c *call) registerResponse(v *catalog.Version, err error) (any, error) {
	s, err := c.render(v, err)
	if err != nil {
		return nil, err
	}
	s.Subject = ""
	if !c.acceptsV8Fields && v.Metadata == nil && v.RuleSet == nil {
		s = &versionResponse{ID: s.ID}
	}
	return s, nil
}

func (c *call) retag() (any, error) {
	var r catalog.RetagRequest
	if err := c.decode(&r); err != nil {
		return nil, err
	}
	v, err := c.version(c.subject, catalog.Live)
	if err != nil {
		return nil, err
	}
	return c.registerResponse(c.view.Retag(v, r))
}

func (c *call) check() (any, error) {
	number, err := c.versionNumber()
	if err != nil {
		return nil, err
	}
	p, err := c.decodeProposal()
	if err != nil {
		return nil, err
	}
	messages, err := c.view.Check(c.subject, number, p)
	if e, ok := errors.AsType[*catalog.Error](err); ok && e.Code == catalog.InvalidSchema && c.flag("verbose") {
		messages, err = []string{e.Message}, nil
	}
	resp := object{"is_compatible": len(messages) == 0}
	if c.flag("verbose") {
		resp["messages"] = append([]string{}, messages...)
	}
	return resp, err
}

func (c *call) deleteSubject() (any, error) {
	if c.flag("permanent") {
		return c.versionNumbers(c.view.PurgeSubject(c.subject))
	}
	return c.versionNumbers(c.view.DeleteSubject(c.subject))
}

func (c *call) deleteVersion() (any, error) {
	number, err := c.versionNumber()
	if err != nil {
		return nil, err
	}
	deleteVersion := c.view.DeleteVersion
	if c.flag("permanent") {
		deleteVersion = c.view.PurgeVersion
	}
	v, err := deleteVersion(c.subject, number)
	if err != nil {
		return nil, err
	}
	return v.Version, nil
}
