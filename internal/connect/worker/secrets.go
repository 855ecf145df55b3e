package worker

import (
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/security/masking"
)

// isSecretKey reports whether the whole value of a key in a connector's configuration is secret.
func isSecretKey(plugins catalog.Catalog, config map[string]string, key string) bool {
	if masking.IsSecretName(key) {
		return true
	}
	// Connectors disagree about keys such as connection.url, so the connector's own declaration takes precedence.
	if plugin, err := plugins.Find(config["connector.class"], catalog.Source, catalog.Sink); err == nil {
		if s := connect.Lookup(plugin.Settings, key); s != nil && s.Name == key && s.Support == connect.Supported {
			return s.Type == connect.SettingPassword
		}
	}
	// The key of a converter or a transform has a prefix. A password of any plug-in counts, so that the result does not
	// depend on the rest of the configuration, which may be wrong.
	for i := range plugins {
		for j := range plugins[i].Settings {
			s := &plugins[i].Settings[j]
			if s.Type == connect.SettingPassword && matchesWithAnyPrefix(s, key) {
				return true
			}
		}
	}
	return false
}

// matchesWithAnyPrefix reports whether a setting declares a key, or the part of the key after one of its dots.
func matchesWithAnyPrefix(s *connect.Setting, key string) bool {
	matches := func(name string) bool {
		if strings.Contains(name, "*") {
			return (&connect.Setting{Name: "*." + name}).Matches(key)
		}
		return strings.HasSuffix(key, "."+name) // This is much faster than a pattern if the key is long.
	}
	return s.Matches(key) || matches(s.Name) || slices.ContainsFunc(s.Aliases, matches)
}

// maskValue returns the value of a key as responses show it.
func maskValue(plugins catalog.Catalog, config api.Config, key string) string {
	return masking.Value(key, config[key], isSecretKey(plugins, config, key))
}

// mask returns a configuration as responses show it.
//
// Differs from Kafka: responses never contain secrets. Kafka returns a configuration as it was stored.
func mask(plugins catalog.Catalog, config api.Config) api.Config {
	masked := make(api.Config, len(config))
	for key := range config {
		masked[key] = maskValue(plugins, config, key)
	}
	return masked
}

// unmask returns a copy of config with the stored values in place of their masked forms. stored may be nil.
func unmask(plugins catalog.Catalog, config, stored api.Config) api.Config {
	restored := maps.Clone(config)
	for key, value := range config {
		if original, ok := stored[key]; ok && value == maskValue(plugins, stored, key) {
			restored[key] = original
		}
	}
	return restored
}

// findSecrets returns the secrets in a configuration.
func findSecrets(plugins catalog.Catalog, config map[string]string) (secrets []string) {
	for key, value := range config {
		if !masking.IsReference(value) && isSecretKey(plugins, config, key) {
			secrets = append(secrets, value)
		}
		masking.ReplaceEmbedded(value, func(secret string) string {
			secrets = append(secrets, secret)
			return ""
		})
	}
	return secrets
}

// minSecretLength is the length below which a secret is not removed from messages. Its removal would make them
// unreadable, and the gaps would reveal it anyway.
const minSecretLength = 3

// spellings returns the forms in which secrets can appear in a message, for task.Spec.Secrets.
func spellings(secrets []string) (all []string) {
	for _, secret := range secrets {
		secret = strings.TrimSpace(secret)
		quoted := strconv.Quote(secret)
		decoded, _ := url.PathUnescape(secret) // An error leaves an empty string, which is removed below.
		all = append(all, secret, quoted[1:len(quoted)-1], decoded, url.QueryEscape(secret))
	}
	sorts.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(s string) bool { return len(s) < minSecretLength })
}

// splitSecrets returns the values of task.Spec.Secrets and task.Spec.VisibleSecrets.
func splitSecrets(plugins catalog.Catalog, config api.Config, secrets []string) (hidden, visible []string) {
	isVisible := map[string]bool{}
	for _, value := range mask(plugins, config) {
		for part := range strings.FieldsFuncSeq(value, func(r rune) bool { return strings.ContainsRune("/:@,?", r) }) {
			isVisible[part] = true
		}
	}
	for _, secret := range secrets {
		if isVisible[secret] {
			visible = append(visible, secret)
		} else {
			hidden = append(hidden, secret)
		}
	}
	return spellings(hidden), spellings(visible)
}
