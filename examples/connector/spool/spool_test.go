package spool

import (
	"os"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/connect/connecttest"
)

func TestEachFileIsWrittenOnceDespiteCrashes(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a.xml", "b.xml", "c.xml", "d.xml", "e.partial"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("in "+name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	config := map[string]string{"pattern": filepath.Join(dir, "*.xml"), "topic": "invoices"}
	connecttest.CheckSource(t, Plugins()[0], config, "in a.xml", "in b.xml", "in c.xml", "in d.xml")
}
