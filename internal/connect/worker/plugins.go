package worker

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
)

// Plugins lists the connectors of this worker, or all its plug-ins.
func (w *Worker) Plugins(connectorsOnly bool) []api.Plugin {
	plugins := []api.Plugin{}
	for _, p := range w.opts.Catalog {
		kind := catalog.KindOf(&p)
		if connectorsOnly && kind != catalog.Source && kind != catalog.Sink {
			continue
		}
		plugin := api.Plugin{Class: p.Class, Type: string(kind), Version: version.Number, Description: p.Doc}
		plugins = append(plugins, plugin)
		if kind == catalog.Converter {
			plugin.Type = "header_converter"
			plugins = append(plugins, plugin)
		}
	}
	sorts.SortStableFunc(plugins, func(a, b api.Plugin) int {
		return cmp.Or(strings.Compare(a.Type, b.Type), strings.Compare(a.Class, b.Class))
	})
	return slices.CompactFunc(plugins, func(a, b api.Plugin) bool { return a.Type == b.Type && a.Class == b.Class })
}

// PluginSettings describes the supported settings of a plug-in. For a connector, they include the common ones.
func (w *Worker) PluginSettings(class string) ([]api.Definition, error) {
	p, err := w.opts.Catalog.Find(class,
		catalog.Source, catalog.Sink, catalog.Converter, catalog.Transform, catalog.Predicate)
	if err != nil {
		return nil, api.Errorf(http.StatusNotFound, "Unknown plugin %s: %v", class, err)
	}
	settings := p.Settings
	if kind := catalog.KindOf(p); kind == catalog.Source || kind == catalog.Sink {
		settings = slices.Concat(catalog.CommonSettings(kind), settings)
	}
	definitions := []api.Definition{}
	for _, s := range listed(settings) {
		definitions = append(definitions, define(s.Name, s))
	}
	return definitions, nil
}

// listed returns the first declaration of each supported key that is not a family.
func listed(settings []connect.Setting) (result []*connect.Setting) {
	seen := map[string]bool{}
	for i, s := range settings {
		if s.Support == connect.Supported && !strings.Contains(s.Name, "*") && !seen[s.Name] {
			seen[s.Name], result = true, append(result, &settings[i])
		}
	}
	return result
}

// define describes a key. Except for the group, the fields for the layout have the defaults of Kafka's ConfigDef.
func define(key string, s *connect.Setting) api.Definition {
	d := api.Definition{
		Name: key, Type: s.Type.String(), Required: s.Required, Importance: "MEDIUM", Documentation: s.Doc,
		Group: new(catalog.GroupOf(s)), Width: "NONE", DisplayName: key, Dependents: []string{}, Order: -1,
	}
	if s.Required || *d.Group == catalog.CommonGroup {
		d.Importance = "HIGH"
	}
	if s.Default != "" {
		d.DefaultValue = &s.Default
	}
	return d
}

// Validate checks a configuration as Put does, and stores nothing. It also returns the warnings.
func (w *Worker) Validate(ctx context.Context, class string, config api.Config, principal string, scope Scope) (
	*api.Validation, []string, error,
) {
	if config["connector.class"] == "" {
		return nil, nil, api.Errorf(http.StatusBadRequest, "Connector config contains no connector type")
	}
	plugin, err := w.opts.Catalog.Find(config["connector.class"], catalog.Source, catalog.Sink)
	if err != nil {
		return nil, nil, api.Errorf(http.StatusBadRequest, "%v", err)
	}
	if !strings.HasSuffix(strings.TrimSuffix(plugin.Class, "Connector"), strings.TrimSuffix(class, "Connector")) {
		return nil, nil, api.Errorf(http.StatusBadRequest, "Included connector type %s does not match request type %s",
			config["connector.class"], class)
	}
	if config, err = w.unmaskStored(ctx, config); err != nil {
		return nil, nil, err
	}
	v, err := w.validate(ctx, config, principal, scope)
	if err != nil {
		return nil, nil, err
	}
	return v.describe(mask(w.opts.Catalog, config)), v.Warnings, nil
}

// unmaskStored restores the masked values of a configuration from the stored connector with the same name.
func (w *Worker) unmaskStored(ctx context.Context, config api.Config) (api.Config, error) {
	if !slices.ContainsFunc(
		slices.Collect(maps.Values(config)),
		func(v string) bool { return strings.Contains(v, api.Mask) },
	) {
		return config, nil
	}
	_, c, err := w.lookup(ctx, config["name"])
	if err != nil || c == nil {
		return config, err
	}
	return unmask(w.opts.Catalog, config, c.config), nil
}

// describe returns one entry for each supported setting, and for each other key with a mistake. A setting has the name
// that the configuration uses for it. Otherwise a form would offer an empty field whose value overrides the alias.
func (v *validation) describe(masked api.Config) *api.Validation {
	result := &api.Validation{Name: masked["connector.class"], ErrorCount: len(v.Mistakes), Groups: []string{}}
	positions := map[string]int{}
	add := func(key string, s *connect.Setting) {
		entry := api.ValidatedSetting{Definition: define(key, s)}
		entry.Value = api.Value{
			Name: key, Value: entry.Definition.DefaultValue, RecommendedValues: append([]string{}, s.Values...),
			Errors: []string{}, Visible: true,
		}
		if value, ok := masked[key]; ok {
			entry.Value.Value = &value
		}
		positions[key], result.Configs = len(result.Configs), append(result.Configs, entry)
		if group := *entry.Definition.Group; !slices.Contains(result.Groups, group) {
			result.Groups = append(result.Groups, group)
		}
	}
	for i, s := range listed(v.Settings) {
		add(keyIn(masked, s), s)
		positions[s.Name], result.Configs[i].Definition.Order = i, i
	}
	for _, m := range v.Mistakes {
		if _, ok := positions[m.Name]; !ok {
			add(m.Name, cmp.Or(connect.Lookup(v.Settings, m.Name), &connect.Setting{}))
		}
		value := &result.Configs[positions[m.Name]].Value
		value.Errors = append(value.Errors, m.Message)
	}
	return result
}

// keyIn returns the name or alias of a setting that takes effect in a configuration, or the name if there is none.
func keyIn(config api.Config, s *connect.Setting) string {
	for _, key := range append([]string{s.Name}, s.Aliases...) {
		if _, ok := config[key]; ok {
			return key
		}
	}
	return s.Name
}
