package worker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
)

const (
	maxNameBytes = 255
	// maxConfigBytes limits the JSON of a configuration, and maxGenerationBytes the copies for all tasks together.
	maxConfigBytes, maxGenerationBytes = 256 << 10, 16 << 20
	maxConfigKeys                      = 2000
)

// validation is the result of checking a configuration. Its texts contain no secrets.
type validation struct {
	spec     task.Spec
	pipeline *catalog.Pipeline
	mistakes []task.Mistake
}

func (v *validation) add(key, format string, args ...any) {
	v.mistakes = append(v.mistakes, task.Mistake{Name: key, Message: v.spec.Redact(fmt.Sprintf(format, args...))})
}

// err returns the mistakes as an error with the status 400, or nil.
func (v *validation) err() error {
	if len(v.mistakes) == 0 {
		return nil
	}
	var lines strings.Builder
	for _, m := range v.mistakes {
		fmt.Fprintf(&lines, "\n%s: %s", m.Name, m.Message)
	}
	return api.Errorf(
		http.StatusBadRequest,
		"Connector configuration is invalid and contains the following %d error(s):%s",
		len(v.mistakes),
		&lines,
	)
}

// build checks a configuration without contacting any other system.
func (w *Worker) build(ctx context.Context, config api.Config, creator string) *validation {
	v := &validation{pipeline: &catalog.Pipeline{}}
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
	if len(v.mistakes) > 0 {
		return v
	}
	converters := connect.ConverterContext{Context: ctx, Registry: w.opts.Host.Registry(creator), IsDryRun: true}
	v.pipeline, err = w.opts.Catalog.Build(v.spec.Config, w.opts.Settings.Environment, converters)
	for _, e := range catalog.SettingErrors(err) {
		if config[e.Name] != v.spec.Config[e.Name] {
			// The error can quote a part of the value, which Redact would not find.
			e.Err = errors.New("the value from the config provider is not valid for this setting")
		}
		v.add(e.Name, "%v", e.Err)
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
	for _, key := range slices.Sorted(maps.Keys(overrides)) {
		if _, name, _ := strings.Cut(key, ".override."); !slices.Contains(allowed, name) {
			v.add(key, "the worker's %s does not allow this override. Remove it", overridePolicyKey)
		}
	}
}

// storedSpec returns the spec of a stored connector. A Java worker, or a worker with other settings, may have accepted
// a configuration that is wrong for this one. The spec can redact messages even if there is an error.
func (w *Worker) storedSpec(ctx context.Context, c *connector) (task.Spec, error) {
	v := w.build(ctx, c.config, c.creator)
	v.spec.Connector = c.name
	return v.spec, v.err()
}

// buildNew is like build, but also applies the limits for a configuration that a request has supplied.
func (w *Worker) buildNew(ctx context.Context, config api.Config, creator string) (*validation, error) {
	size := len(encode(config))
	if size > maxConfigBytes || len(config) > maxConfigKeys {
		return nil, api.Errorf(http.StatusRequestEntityTooLarge, "The configuration is larger than %d KiB or has more "+
			"than %d keys. Move large values into files, and refer to them with a config provider",
			maxConfigBytes>>10, maxConfigKeys)
	}
	v := w.build(ctx, config, creator)
	if name := config["name"]; len(name) > maxNameBytes || name == "." || name == ".." ||
		strings.ContainsFunc(name, unicode.IsControl) {
		v.add(
			"name",
			"a name must have at most %d bytes and no control characters, and must not be . or ..",
			maxNameBytes,
		)
	}
	if v.pipeline.Plugin != nil && size*v.pipeline.Tasks() > maxGenerationBytes {
		v.add("tasks.max", "the configurations of all tasks together are larger than %d MiB. Use fewer tasks",
			maxGenerationBytes>>20)
	}
	for _, key := range slices.Sorted(maps.Keys(config)) {
		if strings.Contains(config[key], api.Mask) {
			v.add(key, "the value contains %s, but is not the masked form of a stored value. Send the secret itself",
				api.Mask)
		} else if match := reference().FindStringSubmatch(v.spec.Config[key]); match != nil &&
			slices.Contains(
				[]string{"file", "directory", "dir", "env"},
				match[1],
			) && config[key] == v.spec.Config[key] {
			v.pipeline.Warnings = append(
				v.pipeline.Warnings,
				fmt.Sprintf(
					"%s is used literally, because the worker's config.providers does not list %s",
					key,
					match[1],
				),
			)
		}
	}
	return v, nil
}

// validate is like buildNew. If it finds no mistake, it also tests the configuration against the other system.
func (w *Worker) validate(ctx context.Context, config api.Config, creator string) (*validation, error) {
	v, err := w.buildNew(ctx, config, creator)
	if err != nil || len(v.mistakes) > 0 {
		return v, err
	}
	v.mistakes, err = callRunner(ctx, w, func(r task.Runner) ([]task.Mistake, error) { return r.Check(ctx, v.spec) })
	if err != nil {
		return nil, fmt.Errorf("cannot test the configuration: %w", err)
	}
	return v, nil
}
