package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
)

// writeArchive writes a tar.gz file with one directory, which has the same layout as /usr in the packages.
func writeArchive(_ context.Context, w io.Writer, b *build) error {
	var t tree
	b.addInstallation(&t, b.name())
	compressed := gzip.NewWriter(w)
	return errors.Join(t.writeTar(compressed, b.time), compressed.Close())
}

// addProgram adds the binary and the licences below prefix.
func (b *build) addProgram(t *tree, prefix string) {
	t.copyFile(prefix+"/bin/moldau", 0o755, b.binary)
	t.copyFile(prefix+"/share/doc/moldau/LICENSE", 0o644, "LICENSE")
	t.addFile(prefix+"/share/doc/moldau/"+licensesName, 0o644, b.licenses)
}

// addInstallation adds the files that the archives and the packages have in common below prefix.
func (b *build) addInstallation(t *tree, prefix string) {
	b.addProgram(t, prefix)
	// The scripts are not on the default PATH, so that they never replace or hide those of a Kafka installation.
	for _, script := range b.scripts {
		t.addLink(prefix+"/lib/moldau/bin/"+script, prefix+"/bin/moldau")
	}
	t.copyFile(prefix+"/share/doc/moldau/CHANGELOG.md", 0o644, "CHANGELOG.md")
	t.copyFile(prefix+"/share/doc/moldau/server.properties", 0o644, packagedConfig)
	for source, name := range map[string]string{
		"moldau.bash": "bash-completion/completions/moldau",
		"moldau.fish": "fish/vendor_completions.d/moldau.fish",
		"_moldau":     "zsh/site-functions/_moldau",
	} {
		t.copyFile(prefix+"/share/"+name, 0o644, filepath.Join(b.shareDir, "completions", source))
	}
	t.err = errors.Join(t.err, b.addManual(t, prefix+"/share/man/man1"))
	if b.os == "linux" {
		t.copyFile(prefix+"/lib/systemd/system/moldau.service", 0o644, "deploy/systemd/moldau.service")
		t.copyFile(prefix+"/lib/sysusers.d/moldau.conf", 0o644, "deploy/systemd/sysusers.conf")
	}
}

// addManual adds the compressed manual pages to dir.
func (b *build) addManual(t *tree, dir string) error {
	source := filepath.Join(b.shareDir, "man/man1")
	pages, err := os.ReadDir(source)
	if err != nil {
		return err
	}
	for _, page := range pages {
		text, err := os.ReadFile(filepath.Join(source, page.Name()))
		if err != nil {
			return err
		}
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, err = w.Write(text)
		if err := errors.Join(err, w.Close()); err != nil {
			return err
		}
		t.addFile(dir+"/"+page.Name()+".gz", 0o644, compressed.Bytes())
	}
	return nil
}
