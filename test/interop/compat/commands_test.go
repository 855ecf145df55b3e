//go:build e2e

package compat

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/internal/cli/clitest"
	"moldau.dev/moldau/test/harness/apachekafka"
)

func TestMain(m *testing.M) { clitest.Main(m) }

// TestCommandsOnApacheKafka runs the single-node test scripts of package cli against Apache Kafka.
func TestCommandsOnApacheKafka(t *testing.T) {
	install, err := apachekafka.Find()
	if errors.Is(err, apachekafka.ErrNotInstalled) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	work := t.TempDir()
	data := filepath.Join(work, "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	node, err := install.NewNode(apachekafka.Options{
		LogDirs: []string{data},
		WorkDir: work,
		Properties: map[string]string{
			// The scripts write records with timestamps from 2020, which retention would delete. Delay retention, and
			// also the log cleaner, which applies retention to topics with cleanup.policy=compact,delete.
			"log.retention.check.interval.ms": "86400000",
			"log.initial.task.delay.ms":       "86400000",
			"log.cleaner.backoff.ms":          "86400000",
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Format(ctx, "4L6g3nShT-eMCtK--X86sw", ""); err != nil {
		t.Fatal(err)
	}
	running, err := node.Start(ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, "Apache Kafka", running.Stop, running.Output) })
	clitest.Run(t, clitest.Params{
		Dir: "../../../internal/cli/testdata/script", Software: clitest.Kafka, Serial: true,
		Cluster: func(t *testing.T) clitest.Cluster {
			if err := clitest.Clean(t.Context(), node.Addr()); err != nil {
				t.Fatal(err)
			}
			return clitest.Cluster{Address: node.Addr()}
		},
	})
}
