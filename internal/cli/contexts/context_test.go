package contexts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

func TestSetMakesPathsAbsolute(t *testing.T) {
	for _, test := range []struct{ key, value, want string }{
		{"ssl.truststore.location", "certs/ca.pem", "/d/certs/ca.pem"},
		{"moldau.ssl.key.file", "/etc/a.key", "/etc/a.key"},
		{"ssl.keystore.location", "${env:STORE}", "${env:STORE}"},
		{"ssl.key.password", "${file:secrets:key} ${env:A}", "${file:/d/secrets:key} ${env:A}"},
		{"sasl.jaas.config", `M required keyTab="a.keytab";`, `M required keyTab="/d/a.keytab";`},
		{"client.id", "a/b", "a/b"},
	} {
		var c Context
		c.Set(test.key, test.value, "/d")
		if got := c.Properties[test.key]; got != test.want {
			t.Errorf("%s=%s is stored as %s, want %s", test.key, test.value, got, test.want)
		}
	}
}

func TestMaskedPropertiesHaveNoSecrets(t *testing.T) {
	c := Context{Properties: map[string]string{"connect.url": "https://alice:hunter2@worker"}}
	for key := range strings.FieldsSeq(`sasl.jaas.config ssl.key.password ssl.keystore.key ssl.truststore.password
		basic.auth.user.info sql.bearer.auth.token sasl.oauthbearer.client.credentials.client.secret
		sasl.oauthbearer.assertion.private.key.passphrase`) {
		c.Properties[key] = "hunter2"
	}
	if text := fmt.Sprint(c.MaskedProperties()); strings.Contains(text, "hunter2") {
		t.Error(text)
	}
}

func TestStoreIsPrivateAndStaysInItsDirectory(t *testing.T) {
	home := t.TempDir()
	store := NewStore(func(name string) string { return map[string]string{"HOME": home}[name] })
	must.OK(t, store.Save(&Context{Name: "a", Properties: map[string]string{BrokersKey: "a:1"}}))
	dir := filepath.Join(home, ".config/moldau/contexts")
	for path, want := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, "a.json"): 0o600} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: got %v, %v, want the mode %v", path, info, err, want)
		}
	}
	const outside = "../contexts/a"
	if err := store.Delete(outside); !errors.Is(err, ErrNotFound) || store.CheckUnused(outside) == nil {
		t.Errorf("a name with a slash is accepted: %v", err)
	}
}
