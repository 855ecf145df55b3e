package logdirs

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/config"
)

// Kafka 4.3.1 wrote the file for --release-version 4.1 and --add-scram with the user admin.
func TestDirectoryFormattedByOlderKafkaKeepsItsVersionAndUsers(t *testing.T) {
	file, err := os.ReadFile("testdata/bootstrap.checkpoint")
	if err != nil {
		t.Fatal(err)
	}
	d := &Dirs{
		fs: memfs.New(), config: &config.Broker{MetadataDir: "/a"}, logger: slog.New(slog.DiscardHandler),
		dirs: make([]logDir, 1),
	}
	err = errors.Join(d.fs.MkdirAll("/a", 0o755), vfs.WriteFileAtomic(d.fs, "/a/bootstrap.checkpoint", file),
		d.InitMetadataLog(membership.Outcome{}, nil))
	if err != nil {
		t.Fatal(err)
	}
	first, err := snapshot.Read(d.fs, filepath.Join("/a", metadatalog.DirName), snapshot.Bootstrap)
	if err != nil {
		t.Fatal(err)
	}
	version, _ := first.Records[0].(*metadata.FeatureLevelRecord)
	user, _ := first.Records[len(first.Records)-1].(*metadata.UserScramCredentialRecord)
	if version == nil || version.Level != 27 || user == nil || user.Name != "admin" {
		t.Errorf("the cluster starts with version %+v and user %+v, want level 27 and admin", version, user)
	}
}
