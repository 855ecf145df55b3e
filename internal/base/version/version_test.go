package version

import (
	"regexp"
	"runtime/debug"
	"testing"
)

// Brokers reject a client software version with other characters (KIP-511), such as the "+" of build metadata.
func TestNumberIsSemanticVersion(t *testing.T) {
	if !regexp.MustCompile(`^\d+\.\d+\.\d+(-[a-z0-9.]+)?$`).MatchString(Number) {
		t.Errorf("Number is %q, want a version such as 1.2.3 or 1.2.3-rc.1", Number)
	}
}

func TestCommitComesFromTheMostReliableSource(t *testing.T) {
	const placeholder = "$placeholder"
	built := func(module, modified string) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Path: module}, Settings: []debug.BuildSetting{
			{Key: "vcs.revision", Value: "0123456789abcdef"},
			{Key: "vcs.modified", Value: modified},
		}}
	}
	for _, c := range []struct {
		name, linked, archived string
		info                   *debug.BuildInfo
		want                   string
	}{
		{"go build in a clone", "", placeholder, built(modulePath, "false"), "0123456789ab"},
		{"uncommitted changes", "", placeholder, built(modulePath, "true"), "0123456789ab-dirty"},
		{"make build", "aaaaaaaaaaaa", placeholder, built(modulePath, "false"), "aaaaaaaaaaaa"},
		{"an archive in another repository", "", "bbbbbbbbbbbbbbbb", built(modulePath, "true"), "bbbbbbbbbbbb"},
		{"a program that embeds Moldau", "", placeholder, built("example.com/shop", "false"), ""},
		{"a copy without Git", "", placeholder, &debug.BuildInfo{Main: debug.Module{Path: modulePath}}, ""},
		{"no build information", "", placeholder, nil, ""},
	} {
		if got := commit(c.linked, c.archived, c.info); got != c.want {
			t.Errorf("%s: the commit is %q, want %q", c.name, got, c.want)
		}
	}
}
