// Package masking finds and hides the secrets in the configuration of a connector. A worker uses it for its responses.
// 'moldau apply' and 'moldau export' use it for their output, because a Java worker hides nothing.
package masking

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Mask replaces a secret.
const Mask = "[hidden]"

// secretName matches the keys whose values are secret even if no plug-in declares them as passwords. It looks only at
// the end, because keys such as oauth2.token.url are not secret.
var secretName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)(password|passwd|passphrase|pwd|secret|token|credentials?(\.json)?|authorization|` +
		`jaas\.config|user\.info|connection[._-]?string|keyfile|` +
		`(api|access|secret|account|private|license|keystore|ssl)[._-]?key|` +
		// Any header of an HTTP sink can be a credential, and the connector chooses the separator between them.
		`^headers|^http\.headers\.additional|^oauth2\.client\.headers)$`)
})

// embeddedSecret matches a secret within a value, in the only group that takes part in the match. It finds the password
// of a URL, a parameter of a URL or a JAAS configuration, and an HTTP header.
var embeddedSecret = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)://[^/:@\s]*:([^/\s]+)@` +
		`|[?&]\w*password=([^&]+)` +
		`|(?:password|passwd|pwd|secret|token|api[_-]?key|signature|\bsig)=\s*(?:"([^"]+)"|'([^']+)'|([^&;\s"']+))` +
		`|(?:authorization|api[_-]?key|token|cookie|\bx-[\w-]*(?:auth|key|password|secret))\s*:\s*` +
		`(?:(?:basic|bearer)\s+)?(/?[^|,\r\n/][^|,\r\n]*)`)
})

// urlQuery matches an HTTP URL up to the start of its query.
var urlQuery = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)https?://[^?]*\?`) })

// reference matches ${provider:key} and ${provider:path:key}.
var reference = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}`)
})

// Reference returns the pattern of a reference to a config provider. Its groups are the provider, the path and the key.
func Reference() *regexp.Regexp { return reference() }

// IsSecretName reports whether the name of a key shows that its whole value is secret.
func IsSecretName(key string) bool { return secretName().MatchString(key) }

// IsReference reports whether a text is exactly one reference to a config provider, which is not a secret itself.
func IsReference(text string) bool { return text != "" && reference().FindString(text) == text }

// ReplaceEmbedded replaces each secret within a value with the result of replace.
func ReplaceEmbedded(value string, replace func(secret string) string) string {
	var result strings.Builder
	end := 0
	for _, match := range embeddedSecret().FindAllStringSubmatchIndex(value, -1) {
		for group := range slices.Chunk(match[2:], 2) {
			if group[0] >= 0 && !IsReference(value[group[0]:group[1]]) {
				result.WriteString(value[end:group[0]] + replace(value[group[0]:group[1]]))
				end = group[1]
			}
		}
	}
	return result.String() + value[end:]
}

// Value replaces the secrets in the value of a key with Mask. isSecret says that the whole value is a secret.
//
// Any parameter of an HTTP URL can be a credential, so its whole query is hidden. The URL of a webhook has its secret
// in the path, so the path of an HTTP sink's URL is hidden too.
func Value(key, value string, isSecret bool) string {
	switch {
	case value == "" || IsReference(value):
		return value
	case isSecret:
		return Mask
	}
	value = ReplaceEmbedded(value, func(string) string { return Mask })
	start := 0
	if key == "http.api.url" || key == "http.url" {
		start = endOfHost(value)
	} else if match := urlQuery().FindStringIndex(value); match != nil {
		start = match[1]
	}
	if start == 0 || start == len(value) || IsReference(value[start:]) {
		return value
	}
	return value[:start] + Mask
}

// endOfHost returns the index after the first / or ? that follows the host of a URL, or 0 if there is none.
func endOfHost(url string) int {
	host := 0
	if scheme, _, ok := strings.Cut(url, "://"); ok && !strings.ContainsAny(scheme, "/?") {
		host = len(scheme) + len("://")
	}
	if end := strings.IndexAny(url[host:], "/?"); end >= 0 {
		return host + end + 1
	}
	return 0
}
