package main

import (
	"archive/tar"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

const (
	packagedConfig = "deploy/packages/server.properties"
	summary        = "Apache Kafka-compatible broker and tools in one binary"
)

func writeDeb(_ context.Context, w io.Writer, b *build) error {
	var t tree
	b.addInstallation(&t, "usr")
	// Debian's zsh does not read /usr/share/zsh/site-functions.
	t.addLink("usr/share/zsh/vendor-completions/_moldau", "usr/share/zsh/site-functions/_moldau")
	t.addLink("usr/share/doc/moldau/copyright", "usr/share/doc/moldau/LICENSE")
	info, err := b.packageInfo(&t)
	if err != nil {
		return err
	}
	info.Deb.Predepends = []string{"passwd"}
	return deb.Default.Package(info, w)
}

func writeRPM(_ context.Context, w io.Writer, b *build) error {
	var t tree
	b.addInstallation(&t, "usr")
	info, err := b.packageInfo(&t)
	if err != nil {
		return err
	}
	info.Depends = []string{"/usr/sbin/useradd"}
	// The default is the name of this machine, which is not reproducible.
	info.RPM.BuildHost = "localhost"
	return rpm.DefaultRPM.Package(info, w)
}

// packageInfo describes a package with the files of t, the configuration file and the directories of the service.
func (b *build) packageInfo(t *tree) (*nfpm.Info, error) {
	contents, err := b.stage(t)
	if err != nil {
		return nil, err
	}
	owned := func(owner string, mode fs.FileMode) *files.ContentFileInfo {
		return &files.ContentFileInfo{Owner: owner, Group: "moldau", Mode: mode, MTime: b.time}
	}
	contents = append(contents, files.Contents{
		{Destination: "/etc/moldau", Type: files.TypeDir, FileInfo: owned("root", 0o755)},
		{
			Destination: "/etc/moldau/server.properties",
			Type:        files.TypeConfigNoReplace,
			Source:      packagedConfig,
			FileInfo:    owned("root", 0o640),
		},
		{Destination: "/etc/moldau/tls", Type: files.TypeDir, FileInfo: owned("root", 0o750)},
		{Destination: "/var/lib/moldau", Type: files.TypeDir, FileInfo: owned("moldau", 0o750)},
		{Destination: "/var/log/moldau", Type: files.TypeDir, FileInfo: owned("moldau", 0o750)},
	}...)
	return nfpm.WithDefaults(&nfpm.Info{
		Name:            "moldau",
		Version:         b.version,
		Release:         "1",
		Arch:            b.arch,
		Section:         "net",
		Priority:        "optional",
		Maintainer:      "The Moldau authors",
		License:         "Apache-2.0",
		Description:     summary + "\nIt includes a schema registry, a REST proxy and a web console.",
		MTime:           b.time,
		DisableGlobbing: true,
		Overridables: nfpm.Overridables{
			Contents: contents,
			Scripts: nfpm.Scripts{
				PreInstall:  "deploy/packages/create-user",
				PostInstall: "deploy/packages/reload-units",
				PreRemove:   "deploy/packages/stop-service",
				PostRemove:  "deploy/packages/reload-units",
			},
		},
	}), nil
}

// stage writes the files of t to a temporary directory, because nfpm reads them from disk. It returns their list.
func (b *build) stage(t *tree) (files.Contents, error) {
	if t.err != nil {
		return nil, t.err
	}
	dir, err := os.MkdirTemp(b.tempDir, "package")
	if err != nil {
		return nil, err
	}
	var contents files.Contents
	for i, name := range t.names() {
		e := t.entries[name]
		c := &files.Content{
			Destination: "/" + name,
			FileInfo:    &files.ContentFileInfo{Mode: fs.FileMode(e.mode), MTime: b.time},
		}
		switch e.kind {
		case tar.TypeDir:
			// Directories such as /usr/bin belong to other packages.
			if !strings.Contains(name, "moldau") {
				continue
			}
			c.Type = files.TypeDir
		case tar.TypeSymlink:
			c.Type = files.TypeSymlink
			c.Source = e.target
		default:
			c.Source = filepath.Join(dir, strconv.Itoa(i))
			if err := os.WriteFile(c.Source, e.data, 0o600); err != nil {
				return nil, err
			}
		}
		contents = append(contents, c)
	}
	return contents, nil
}
