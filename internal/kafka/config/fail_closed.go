package config

import (
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/spelling"
)

// protectiveKeys lists the keys that turn on a protection which is off by default.
var protectiveKeys = []string{
	"authorizer.class.name", "ssl.client.auth", "moldau.audit.file", "moldau.audit.topic",
	"moldau.http.masked.fields", "moldau.http.metrics.token", "moldau.http.read.only", "moldau.http.ssl.enable",
}

// checkProtections rejects a configuration that asks for a protection in a way that has no effect.
//
// Differs from Kafka: a node does not start if authorizer.class.name or ssl.client.auth is misspelled or applies to no
// listener, or if super.users is set without authorizer.class.name. Kafka starts without the protection.
func (l *loader) checkProtections(b *Broker) {
	for _, name := range sorts.SortedKeys(l.explicit) {
		if reason := uselessProtectionReason(b, name, l.explicit[name]); reason != "" {
			l.fail(fmt.Errorf("%s (%s) would protect nothing, so correct or remove it: %s",
				name, l.origins[name], reason))
		}
	}
	_, hasDecided := l.explicit["authorizer.class.name"]
	if !hasDecided && javaTrim(l.explicit[SuperUsersKey]) != "" {
		l.fail(fmt.Errorf("super.users (%s) is set, but no ACLs would be enforced: set authorizer.class.name=%s; or, "+
			"only if every client may do everything, set authorizer.class.name= without a value",
			l.origins[SuperUsersKey], StandardAuthorizer))
	}
}

// uselessProtectionReason returns why a setting that seems to ask for a protection has no effect, or "".
func uselessProtectionReason(b *Broker, name, value string) string {
	isOff := slices.Contains([]string{"", "none", "false"}, strings.ToLower(javaTrim(value)))
	key := resembledProtectiveKey(name)
	if _, isKnown := staticKey(name); isKnown || key == "" || isOff {
		return ""
	}
	if strings.HasPrefix(name, "listener.name.") {
		return unusedOverrideReason(name, prefixNames(b))
	}
	return "did you mean " + key + "?"
}

// resembledProtectiveKey returns the protective key that is within two edits of a name, or "". Of a listener's setting,
// it compares only the last three words, because the prefix may be the part that is wrong.
func resembledProtectiveKey(name string) string {
	name = strings.ToLower(name)
	if words := strings.Split(name, "."); strings.HasPrefix(name, "listener.") && len(words) > 3 {
		name = strings.Join(words[len(words)-3:], ".")
	}
	for _, key := range protectiveKeys {
		if spelling.Distance(name, key, 3) < 3 {
			return key
		}
	}
	return ""
}
