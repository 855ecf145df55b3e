package worker

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/security/masking"
)

const (
	maxNameBytes = 255
	// maxConfigBytes limits the JSON of a configuration, and maxGenerationBytes the copies for all tasks together.
	maxConfigBytes, maxGenerationBytes = 256 << 10, 16 << 20
	maxConfigKeys                      = 2000
)

// Scope says how far a validation goes.
type Scope uint8

const (
	// Online also checks the creator's permissions, and lets the connector contact its external system.
	Online Scope = iota
	// Offline checks only the configuration. It is safe for an incomplete one: a half-typed host name receives no
	// password, and a half-typed password locks no account.
	Offline
)

// validation is the result of checking a configuration. Its texts contain no secrets.
type validation struct {
	spec task.Spec
	task.Verdict
}

func (v *validation) add(key, format string, args ...any) {
	v.Mistakes = append(v.Mistakes, task.Mistake{Name: key, Message: v.spec.Redact(fmt.Sprintf(format, args...))})
}

// err returns the mistakes as an error with the status 400, or nil.
func (v *validation) err() error {
	if len(v.Mistakes) == 0 {
		return nil
	}
	var lines strings.Builder
	for _, m := range v.Mistakes {
		fmt.Fprintf(&lines, "\n%s: %s", m.Name, m.Message)
	}
	return api.Errorf(
		http.StatusBadRequest,
		"Connector configuration is invalid and contains the following %d error(s):%s",
		len(v.Mistakes),
		&lines,
	)
}

// resolve creates the spec of a configuration, and applies the worker's policies to it.
func (w *Worker) resolve(config api.Config, creator string) *validation {
	v := &validation{}
	var err error
	v.spec, err = w.newSpec(config, creator)
	for _, e := range catalog.SettingErrors(err) {
		v.add(e.Name, "%v", e.Err)
	}
	// The values of these keys become parts of other keys, or must be the same on all workers.
	for _, key := range []string{
		"name", "connector.class", "tasks.max", "transforms", "predicates", "topic.creation.groups",
	} {
		if w.opts.Settings.providers.isReferencedBy(config[key]) {
			v.add(key, "this setting cannot come from a config provider. Write its value into the configuration")
		}
	}
	w.checkOverrides(v)
	return v
}

// checkOverrides applies connector.client.config.override.policy (KIP-458).
func (w *Worker) checkOverrides(v *validation) {
	allowed := w.opts.Settings.allowedOverrides
	if allowed == nil {
		return
	}
	overrides := withPrefixes(v.spec.Config, "producer.override.", "consumer.override.", "admin.override.")
	for _, key := range sorts.SortedKeys(overrides) {
		if _, name, _ := strings.Cut(key, ".override."); !slices.Contains(allowed, name) {
			v.add(key, "the worker's %s does not allow this override. Remove it", overridePolicyKey)
		}
	}
}

// storedSpec returns the spec of a stored connector. A Java worker, or a worker with other settings, may have accepted
// a configuration that is wrong for this one. The spec can redact messages even if there is an error.
func (w *Worker) storedSpec(c *connector) (task.Spec, error) {
	v := w.resolve(c.config, c.creator)
	v.spec.Connector = c.name
	return v.spec, v.err()
}

// checkNew applies the rules for a configuration that a request has supplied. It returns the warnings.
func (v *validation) checkNew(config api.Config) (warnings []string) {
	if name := config["name"]; len(name) > maxNameBytes || name == "." || name == ".." ||
		strings.ContainsFunc(name, unicode.IsControl) {
		v.add("name", "a name must have at most %d bytes and no control characters, and must not be . or ..",
			maxNameBytes)
	}
	for _, key := range sorts.SortedKeys(config) {
		if strings.Contains(config[key], api.Mask) {
			v.add(key, "the value contains %s, but is not the masked form of a stored value. Send the secret itself",
				api.Mask)
		} else if match := masking.Reference().FindStringSubmatch(config[key]); match != nil &&
			config[key] == v.spec.Config[key] &&
			slices.Contains([]string{"file", "directory", "dir", "env"}, match[1]) {
			warnings = append(warnings, fmt.Sprintf(
				"%s is used literally, because the worker's config.providers does not list %s", key, match[1]))
		}
	}
	return warnings
}

// validate checks a configuration that a request has supplied. If the worker finds no mistake, the runner continues.
func (w *Worker) validate(ctx context.Context, config api.Config, creator string, scope Scope) (*validation, error) {
	size := len(encode(config))
	if size > maxConfigBytes || len(config) > maxConfigKeys {
		return nil, api.Errorf(http.StatusRequestEntityTooLarge, "The configuration is larger than %d KiB or has more "+
			"than %d keys. Move large values into files, and refer to them with a config provider",
			maxConfigBytes>>10, maxConfigKeys)
	}
	v, c := w.resolve(config, creator), newConnector(w.opts.Catalog, config["name"], config)
	v.spec.IsOffline = scope == Offline
	warnings := v.checkNew(config)
	if size*c.parallelism > maxGenerationBytes {
		v.add("tasks.max", "the configurations of all tasks together are larger than %d MiB. Use fewer tasks",
			maxGenerationBytes>>20)
	}
	if c.plugin == nil {
		v.add("connector.class", "%v", c.classError)
	} else if len(v.Mistakes) > 0 {
		v.Settings = slices.Concat(catalog.CommonSettings(c.kind()), c.plugin.Settings)
	} else {
		var err error
		v.Verdict, err = callRunner(ctx, w, func(r task.Runner) (task.Verdict, error) { return r.Check(ctx, v.spec) })
		if err != nil {
			return nil, fmt.Errorf("cannot test the configuration: %w", err)
		}
	}
	v.Warnings = append(v.Warnings, warnings...)
	return v, nil
}
