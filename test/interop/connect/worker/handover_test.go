//go:build e2e

package worker

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
)

// testHandover copies a growing file through a topic into another file, while the workers change. A record that the
// source or the sink loses or repeats shows in the second file.
func testHandover(t *testing.T, b *broker) {
	const group = "handover"
	dir := t.TempDir()
	expand := strings.NewReplacer("SIDE", group, "DIR", dir).Replace
	finishInput := appendNumbers(t, filepath.Join(dir, "in"))
	output := func() []string {
		data, _ := os.ReadFile(filepath.Join(dir, "out")) // The sink may not have created the file yet.
		lines := strings.Fields(string(data[:bytes.LastIndexByte(data, '\n')+1]))
		for i, line := range lines {
			if line != strconv.Itoa(i) {
				t.Fatalf("line %d of the output is %s", i, line)
			}
		}
		return lines
	}
	awaitLines := func(count int) {
		t.Helper()
		must.Eventually(t, "the output", func() error {
			if got := len(output()); got < count {
				return fmt.Errorf("the output has %d lines, want %d", got, count)
			}
			return nil
		})
	}
	awaitProgress := func(s *server) {
		t.Helper()
		s.await(t, "GET /connectors/in/status", `(RUNNING.*){2}`)
		s.await(t, "GET /connectors/out/status", `(RUNNING.*){3}`)
		awaitLines(len(output()) + 200)
	}

	java := b.startJava(t, group)
	java.await(t, expand("PUT /connectors/in/config "+source), `"source"`)
	java.await(t, expand("PUT /connectors/out/config "+sink), `"sink"`)
	java.await(t, expand(`POST /connectors {"name":"idle","initial_state":"STOPPED","config":`+source+`}`), `"source"`)
	awaitProgress(java)
	if err := b.newWorker(t, group, "early").Run(t.Context()); err == nil || !strings.Contains(err.Error(), "Java") {
		t.Errorf("beside a Java worker, Run returned %v", err)
	}
	java.stop()

	first := b.startMoldau(t, group, "first")
	awaitProgress(first)
	first.await(t, "GET /connectors/idle/status", "STOPPED")
	second := b.startMoldau(t, group, "second")
	// These requests write Moldau's own fields and records, which Java must skip.
	second.await(t, `PATCH /connectors/in/config {"tasks.max":"7"}`, `"7"`)
	second.await(t, "POST /connectors/out/tasks/0/restart", "^$")
	second.await(t, "PUT /connectors/idle/pause", "^$")
	awaitProgress(second)
	first.await(t, "GET /connectors?expand=explain", `("report".*){3}`)
	first.stop()
	awaitProgress(second)
	second.stop()

	java = b.startJava(t, group)
	awaitProgress(java)
	java.await(t, "GET /connectors/in/config", `"tasks.max":"7"`)
	java.await(t, "GET /connectors/idle/status", "PAUSED")
	total := finishInput()
	awaitLines(total)
	java.stop()
	t.Logf("%d lines were copied", len(output()))
}

// appendNumbers writes the lines 0, 1, 2 and so on to a file, until finish is called. finish returns their number.
func appendNumbers(t *testing.T, path string) (finish func() int) {
	file, err := os.Create(path)
	must.OK(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	var count int
	writer.Go(func() {
		defer file.Close()
		for ; ctx.Err() == nil; count++ {
			if _, err := fmt.Fprintln(file, count); err != nil {
				t.Error(err)
				return
			}
			time.Sleep(2 * time.Millisecond)
		}
	})
	t.Cleanup(writer.Wait)
	return func() int {
		cancel()
		writer.Wait()
		return count
	}
}
