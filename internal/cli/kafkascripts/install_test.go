package kafkascripts

import (
	"os"
	"path/filepath"
	"testing"
)

func createFile(t *testing.T, dir, name string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(name), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func checkInstall(t *testing.T, binary, dir string, opts InstallOptions, wantCount int, wantTarget string) {
	t.Helper()
	if n, err := Install(binary, dir, opts); n != wantCount || err != nil {
		t.Fatalf("Install created %d links with error %v, want %d", n, err, wantCount)
	}
	for _, name := range LinkNames() {
		if target, err := os.Readlink(filepath.Join(dir, name)); target != wantTarget {
			t.Fatalf("%s links to %q (%v), want %q", name, target, err, wantTarget)
		}
	}
}

func TestInstallIsIdempotentAndFollowsAMovedBinary(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bin")
	elsewhere := createFile(t, t.TempDir(), "moldau")
	checkInstall(t, elsewhere, dir, InstallOptions{}, len(LinkNames()), elsewhere)
	checkInstall(t, elsewhere, dir, InstallOptions{}, 0, elsewhere)
	checkInstall(t, createFile(t, dir, "moldau"), dir, InstallOptions{}, len(LinkNames()), "moldau")
}

func TestInstallReplacesOtherFilesOnlyIfForced(t *testing.T) {
	dir := t.TempDir()
	binary := createFile(t, dir, "moldau")
	createFile(t, dir, "kafka-topics.sh")
	_, err := Install(binary, dir, InstallOptions{})
	if entries, _ := os.ReadDir(dir); err == nil || len(entries) != 2 {
		t.Fatalf("Install returned %v and left %d files, want an error and no change", err, len(entries))
	}
	checkInstall(t, binary, dir, InstallOptions{Force: true}, len(LinkNames()), "moldau")
}

func TestInstallKeepsAScriptThatMoldauLacks(t *testing.T) {
	dir := t.TempDir()
	binary := createFile(t, dir, "moldau")
	kafkas := createFile(t, dir, "kafka-dump-log.sh")
	for _, opts := range []InstallOptions{{}, {Force: true}} {
		_, err := Install(binary, dir, opts)
		if _, linkErr := os.Readlink(kafkas); err != nil || linkErr == nil {
			t.Errorf("with %+v, Install returned %v, or replaced Kafka's script", opts, err)
		}
	}
}
