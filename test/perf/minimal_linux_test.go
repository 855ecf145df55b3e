package main

import (
	"context"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client/loadgen"
)

// The C program must keep up with changes to the requests that the load generator sends.
func TestMinimalProgramServesLoadGenerator(t *testing.T) {
	if _, err := exec.LookPath("cc"); err != nil {
		t.Skip("the test requires a C compiler")
	}
	b, err := (&installation{dir: t.TempDir()}).newMinimal(t.Context())
	if err == nil {
		err = b.start(anyCPU)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.kill() })
	err = b.retry(t.Context(), pollInterval, "readiness", func(ctx context.Context) error {
		return b.withAdmin(func(admin *kadm.Client) error { return probe(ctx, admin, "probe") })
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := loadgen.Open(t.Context(), loadgen.Config{Options: []kgo.Opt{kgo.SeedBrokers(b.addr)}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	r, err := c.Consume(t.Context(), loadgen.ConsumeOptions{
		Topic: loadgen.Topic{Partitions: 2}, Window: loadgen.Window{Bytes: 10e6}, Consumers: 2, FetchBytes: 1 << 20,
		Fill: 3e6, RecordSize: 1 << 10, BatchSize: 64 << 10,
	})
	if err != nil {
		t.Fatal(err, b.logTail())
	}
	if r.Bytes < 10e6 || r.Records < r.Bytes/1100 {
		t.Errorf("read %d records in %d bytes", r.Records, r.Bytes)
	}
}
