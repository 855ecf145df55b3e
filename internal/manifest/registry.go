package manifest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// registeredSchema is a version of a subject, in the JSON form of the registry's API.
type registeredSchema struct {
	Subject    string          `json:"subject,omitempty"`
	Version    int             `json:"version,omitempty"`
	Type       string          `json:"schemaType,omitempty"`
	References []Reference     `json:"references,omitempty"`
	Text       string          `json:"schema"`
	Metadata   json.RawMessage `json:"metadata,omitempty"`
	RuleSet    json.RawMessage `json:"ruleSet,omitempty"`
}

const (
	// schemaPageSize is the number of schemas in one response of the registry.
	schemaPageSize = 500
	// maxSchemas limits the number of versions that are read. It ends the paging if a registry ignores the offset.
	maxSchemas = 1_000_000
)

// readSchemas reads the live versions of all subjects in all contexts, and the compatibility levels that are declared.
// If declared is nil, it reads all levels.
func (c *Cluster) readSchemas(ctx context.Context, s *state, declared []Schema) error {
	s.subjects = map[string][]registeredSchema{}
	for offset, more := 0, true; more; offset += schemaPageSize {
		if offset >= maxSchemas {
			return fmt.Errorf("the registry lists more than %d schemas", maxSchemas)
		}
		var page []registeredSchema
		target := fmt.Sprintf("/schemas?subjectPrefix=:*:&offset=%d&limit=%d", offset, schemaPageSize)
		if err := c.Registry.Do(ctx, http.MethodGet, target, nil, &page); err != nil {
			return fmt.Errorf("list the schemas: %w", err)
		}
		for _, version := range page {
			version.Type = cmp.Or(version.Type, "AVRO")
			s.subjects[version.Subject] = append(s.subjects[version.Subject], version)
		}
		more = len(page) == schemaPageSize
	}
	for _, versions := range s.subjects {
		sorts.SortFunc(versions, func(a, b registeredSchema) int { return cmp.Compare(a.Version, b.Version) })
	}
	var subjects []string
	for _, entry := range declared {
		if entry.Compatibility != "" {
			subjects = append(subjects, entry.Subject)
		}
	}
	if declared == nil {
		subjects = append(sorts.SortedKeys(s.subjects), "")
	}
	return c.readLevels(ctx, s, subjects)
}

// readLevels reads the compatibility levels of subjects. The empty subject stands for the registry's default.
func (c *Cluster) readLevels(ctx context.Context, s *state, subjects []string) error {
	s.levels = map[string]string{}
	for _, subject := range subjects {
		var config struct{ CompatibilityLevel string }
		err := c.Registry.Do(ctx, http.MethodGet, configPath(subject), nil, &config)
		if err != nil && registryclient.StatusOf(err) != http.StatusNotFound {
			return fmt.Errorf("read the compatibility of %s: %w", describeSubject(subject), err)
		}
		s.levels[subject] = config.CompatibilityLevel
	}
	return nil
}

func configPath(subject string) string {
	return strings.TrimSuffix("/config/"+url.PathEscape(subject), "/")
}

type setCompatibility struct{ subject, level string }

func (setCompatibility) validate(context.Context, *Cluster) error { return nil }

func (s setCompatibility) execute(ctx context.Context, c *Cluster) error {
	body := map[string]string{"compatibility": s.level}
	if err := c.Registry.Do(ctx, http.MethodPut, configPath(s.subject), body, new(any)); err != nil {
		return fmt.Errorf("set the compatibility of %s: %w", describeSubject(s.subject), err)
	}
	return nil
}

// registerSchema adds a version to a subject, and stores the number that the registry assigns in the schemaNode.
type registerSchema struct {
	*schemaNode
	// checkable is false if the registry cannot check the compatibility before earlier changes have been made.
	checkable bool
	// force skips the registry's compatibility check.
	force bool
}

func (r registerSchema) body() registeredSchema {
	return registeredSchema{Type: string(r.typ), Text: r.text, References: r.resolvedReferences()}
}

func (r registerSchema) validate(ctx context.Context, c *Cluster) error {
	if !r.checkable {
		return nil
	}
	resp, err := c.Registry.Check(ctx, r.subject, r.body(), nil)
	switch status := registryclient.StatusOf(err); {
	case status == http.StatusNotFound: // Some registries respond in this way for a new subject.
		return nil
	case status >= http.StatusBadRequest && status < http.StatusInternalServerError:
		return rejection{fmt.Errorf("check the schema of subject %s: %w", r.subject, err)}
	case err == nil && !resp.Compatible:
		return rejection{fmt.Errorf("the registry would reject the schema of subject %s: %s",
			r.subject, strings.Join(resp.Messages, " "))}
	}
	return err
}

func (r registerSchema) execute(ctx context.Context, c *Cluster) error {
	path, query := registryclient.SubjectPath(r.subject), ""
	if r.force {
		query = "?force=true"
	}
	var registered registeredSchema
	err := c.Registry.Do(ctx, http.MethodPost, path+"/versions"+query, r.body(), &registered)
	if err == nil && registered.Version == 0 {
		// The response to a registration may contain only the schema ID.
		err = c.Registry.Do(ctx, http.MethodPost, path, r.body(), &registered)
	}
	if err != nil {
		return fmt.Errorf("register the schema of subject %s: %w", r.subject, err)
	}
	r.version = registered.Version
	return nil
}

// deleteSubject soft-deletes a subject, so that records with its schema IDs stay readable.
type deleteSubject string

func (deleteSubject) validate(context.Context, *Cluster) error { return nil }

func (s deleteSubject) execute(ctx context.Context, c *Cluster) error {
	if err := c.Registry.Do(ctx, http.MethodDelete, registryclient.SubjectPath(string(s)), nil, new(any)); err != nil {
		return fmt.Errorf("delete subject %s: %w", s, err)
	}
	return nil
}
