package cli_test

import (
	"bufio"
	"io"
	"regexp"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/cli"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/test/harness/pty"
)

func TestPromptShowsClusterWithoutContext(t *testing.T) {
	t.Parallel()
	sh := shell{cmdline.BrokersVariable: startNode(t).Address}
	sh.mustRun(t, "topics create orders")
	control, terminal := pty.Open(t)
	control.SetReadDeadline(time.Now().Add(time.Minute))
	control.WriteString("n\n")
	env := cmdline.NewEnv(terminal, io.Discard, terminal)
	env.Getenv = func(name string) string { return sh[name] }
	cli.Execute(t.Context(), env, []string{"topics", "delete", "orders"})
	got, err := bufio.NewReader(control).ReadString('?')
	must.OK(t, err)
	if !regexp.MustCompile(`Cluster: \S+ from \$MOLDAU_BROKERS \(ID \S{22}\)\s+Delete topic orders`).MatchString(got) {
		t.Errorf("the prompt is %q", got)
	}
}
