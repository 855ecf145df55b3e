package worker

import (
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
)

// secretName matches the keys whose values are secret even if no plug-in declares them as passwords. It looks only at
// the end, because keys such as oauth2.token.url are not secret.
var secretName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)(password|passwd|passphrase|pwd|secret|token|credentials?(\.json)?|authorization|` +
		`jaas\.config|user\.info|connection[._-]?string|keyfile|` +
		`(api|access|secret|account|private|license|keystore|ssl)[._-]?key)$`)
})

// embeddedSecret matches a secret within a value, in the only group that takes part in the match. It finds the password
// of a URL, a parameter of a URL or a JAAS configuration, and an HTTP header.
var embeddedSecret = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)://[^/:@\s]*:([^/\s]+)@` +
		`|(?:password|passwd|pwd|secret|token|api[_-]?key|signature|\bsig)=\s*(?:"([^"]+)"|'([^']+)'|([^&;\s"']+))` +
		`|(?:authorization|api[_-]?key|token)\s*:\s*(?:(?:basic|bearer)\s+)?([^|,\r\n/@]+[^|,\r\n]*)`)
})

// isSecretKey reports whether the whole value of a key is secret.
func isSecretKey(plugins catalog.Catalog, key string) bool {
	if secretName().MatchString(key) {
		return true
	}
	// The key of a converter or a transform has a prefix. A password of any plug-in counts, so that the result does not
	// depend on the rest of the configuration, which may be wrong.
	for i := range plugins {
		for j := range plugins[i].Settings {
			s := &plugins[i].Settings[j]
			if s.Type == connect.SettingPassword && (s.Matches(key) || strings.HasSuffix(key, "."+s.Name)) {
				return true
			}
		}
	}
	return false
}

// isReference reports whether a text is exactly one reference to a config provider, which is not a secret itself.
func isReference(text string) bool { return text != "" && reference().FindString(text) == text }

// replaceEmbedded replaces each secret within a value with the result of replace.
func replaceEmbedded(value string, replace func(secret string) string) string {
	var result strings.Builder
	end := 0
	for _, match := range embeddedSecret().FindAllStringSubmatchIndex(value, -1) {
		for group := range slices.Chunk(match[2:], 2) {
			if group[0] >= 0 && !isReference(value[group[0]:group[1]]) {
				result.WriteString(value[end:group[0]] + replace(value[group[0]:group[1]]))
				end = group[1]
			}
		}
	}
	return result.String() + value[end:]
}

// maskValue returns a value as responses show it.
func maskValue(plugins catalog.Catalog, key, value string) string {
	switch {
	case value == "" || isReference(value):
		return value
	case isSecretKey(plugins, key):
		return api.Mask
	}
	return replaceEmbedded(value, func(string) string { return api.Mask })
}

// mask returns a configuration as responses show it.
//
// Differs from Kafka: responses never contain secrets. Kafka returns a configuration as it was stored.
func mask(plugins catalog.Catalog, config api.Config) api.Config {
	masked := make(api.Config, len(config))
	for key, value := range config {
		masked[key] = maskValue(plugins, key, value)
	}
	return masked
}

// unmask returns a copy of config with the stored values in place of their masked forms. stored may be nil.
func unmask(plugins catalog.Catalog, config, stored api.Config) api.Config {
	restored := maps.Clone(config)
	for key, value := range config {
		if original, ok := stored[key]; ok && value == maskValue(plugins, key, original) {
			restored[key] = original
		}
	}
	return restored
}

// findSecrets returns the secrets in a configuration.
func findSecrets(plugins catalog.Catalog, config map[string]string) (secrets []string) {
	for key, value := range config {
		if !isReference(value) && isSecretKey(plugins, key) {
			secrets = append(secrets, value)
		}
		replaceEmbedded(value, func(secret string) string {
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
		decoded, _ := url.PathUnescape(secret) // An error gives an empty string, which is removed below.
		all = append(all, secret, quoted[1:len(quoted)-1], decoded, url.QueryEscape(secret))
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(s string) bool { return len(s) < minSecretLength })
}
