//go:build e2e && linux

package dist

import (
	"testing"

	"moldau.dev/moldau/internal/base/version"
)

func TestChecksumsCoverAllFiles(t *testing.T) {
	s := newShell(t)
	s.run(`cd "$DIST"; sha256sum --check SHA256SUMS; diff <(ls -I SHA256SUMS) <(cut -c 67- SHA256SUMS | sort)`)
}

func TestArchiveWorksInAnyDirectory(t *testing.T) {
	s := newShell(t)
	s.run(`tar -xzf "$RELEASE.tar.gz" --strip-components 1; bin/moldau --version`, "moldau "+version.Number+" (commit ")
	s.run(`lib/moldau/bin/kafka-topics.sh --help || true`, "--bootstrap-server")
	s.run(`ls share/man/man1/moldau-start.1.gz share/bash-completion/completions/moldau lib/sysusers.d/moldau.conf`)
	s.run(`cat share/doc/moldau/THIRD-PARTY-LICENSES.txt`, "The Go runtime", "go.etcd.io/raft/v3", "preact/LICENSE")
}
