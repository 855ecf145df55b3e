package worker

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

func TestParseSettingsNamesTheWrongKey(t *testing.T) {
	for _, change := range []string{
		"group.id=", "heartbeat.interval.ms=6000", "exactly.once.source.support=yes", "config.storage.topic=offsets",
		overridePolicyKey + "=com.example.Policy", "config.providers=vault",
	} {
		key, _, _ := strings.Cut(change, "=")
		if _, err := ParseSettings(properties(change)); err == nil || !strings.HasPrefix(err.Error(), key) {
			t.Errorf("%s: got the error %v", change, err)
		}
	}
}

func TestProvidersAreLimitedExceptForTheWorkersOwnProperties(t *testing.T) {
	allowed, other := t.TempDir(), t.TempDir()
	for _, dir := range []string{allowed, other} {
		must.OK(t, os.WriteFile(filepath.Join(dir, "f"), []byte("k=v"), 0o600))
	}
	must.OK(t, os.WriteFile(filepath.Join(allowed, "large"), []byte("k=v\n#"+strings.Repeat("x", 1<<20)), 0o600))
	must.OK(t, os.Symlink(filepath.Join(other, "f"), filepath.Join(allowed, "link")))
	t.Setenv("APP_USER", "u")
	t.Setenv("PRIVATE", "p")
	settings, err := ParseSettings(properties(
		"config.providers=file,dir,env,noenv", "moldau.connect.allowed.paths="+allowed, "group.id=${env:PRIVATE}",
		"config.providers.file.class="+fileProvider, "config.providers.dir.class="+directoryProvider,
		"config.providers.env.class="+envProvider, "config.providers.env.param.allowlist.pattern=APP_.*",
		"config.providers.noenv.class="+envProvider))
	must.OK(t, err)
	if settings.GroupID != "p" {
		t.Errorf("group.id is %q", settings.GroupID)
	}
	for value, want := range map[string]string{
		"${file:" + allowed + "/f:k}-${env:APP_USER}":    "v-u",
		"${dir:" + allowed + ":f}":                       "k=v",
		"${topic} ${vault:k}":                            "${topic} ${vault:k}",
		"${file:" + allowed + "/f:missing}":              "does not have the key",
		"${file:" + other + "/f:k}":                      "permission denied",
		"${dir:" + allowed + ":link}":                    "permission denied",
		"${dir:" + allowed + ":../002/f}":                "permission denied",
		strings.Repeat("${file:"+allowed+"/large:k}", 5): "more than 4 MiB",
		"${env:PRIVATE}":                                 "not allowed",
		"${noenv:APP_USER}":                              "not allowed",
	} {
		resolved, _, err := settings.providers.resolve(map[string]string{"key": value})
		if err == nil && resolved["key"] != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s returns %q and the error %v, want %q", value, resolved["key"], err, want)
		}
	}
}
