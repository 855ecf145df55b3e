// Package version identifies this build of Moldau. The command line, the metrics, the Kafka clients inside Moldau and
// the release packages all take the version from here.
package version

import (
	"runtime/debug"
	"strings"
)

// Number is the semantic version of this release, without a leading "v".
const Number = "0.4.0"

const modulePath = "moldau.dev/moldau"

// linkedCommit is set by the Makefile with the linker's -X flag. The go command does not record the commit in a linked
// Git worktree.
var linkedCommit string

// archivedCommit is replaced with the commit by 'git archive', because .gitattributes marks this file as export-subst.
const archivedCommit = "$Format:%H$"

// Commit returns the first 12 digits of the Git commit that the binary was built from, followed by "-dirty" if the
// source had uncommitted changes. It returns "" if the commit is unknown.
func Commit() string {
	info, _ := debug.ReadBuildInfo()
	return commit(linkedCommit, archivedCommit, info)
}

func commit(linked, archived string, info *debug.BuildInfo) string {
	if linked != "" {
		return linked
	}
	// An unpacked archive may be inside another repository, whose commit the go command would record.
	if !strings.HasPrefix(archived, "$") {
		return abbreviate(archived)
	}
	// In a program that embeds Moldau, the recorded commit belongs to that program.
	if info == nil || info.Main.Path != modulePath {
		return ""
	}
	var revision, suffix string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			revision = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			suffix = "-dirty"
		}
	}
	if revision == "" {
		return ""
	}
	return abbreviate(revision) + suffix
}

func abbreviate(hash string) string { return hash[:min(len(hash), 12)] }
