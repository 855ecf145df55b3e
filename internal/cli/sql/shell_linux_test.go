package sql

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/test/harness/pty"
)

// user operates a shell through a pseudo-terminal.
type user struct {
	t       *testing.T
	control *os.File
	unread  string
	exited  chan int
}

func startShell(t *testing.T, url, home string) *user {
	control, terminal := pty.Open(t)
	control.SetReadDeadline(time.Now().Add(time.Minute))
	u := &user{t: t, control: control, exited: make(chan int, 1)}
	go func() {
		variables := map[string]string{"HOME": home, "NO_COLOR": "1"}
		u.exited <- run(t, cmdline.NewEnv(terminal, terminal, terminal), variables, "--server", url)
	}()
	u.sees(firstPrompt)
	return u
}

func (u *user) types(keys string) *user {
	u.control.WriteString(keys)
	return u
}

// sees waits until the shell has printed the texts in order.
func (u *user) sees(texts ...string) {
	u.t.Helper()
	buffer := make([]byte, 4096)
	for _, text := range texts {
		for !strings.Contains(u.unread, text) {
			n, err := u.control.Read(buffer)
			if err != nil {
				u.t.Fatalf("waiting for %q after %q: %v", text, u.unread, err)
			}
			u.unread += strings.ReplaceAll(string(buffer[:n]), "\r", "")
		}
		_, u.unread, _ = strings.Cut(u.unread, text)
	}
}

func (u *user) leaves(keys string) {
	u.t.Helper()
	if code := <-u.types(keys).exited; code != cmdline.ExitOK {
		u.t.Errorf("exit code %d", code)
	}
}

func TestShellRecallsStatementOfSeveralLinesAfterRestart(t *testing.T) {
	url, home := startService(t, nil), t.TempDir()
	u := startShell(t, url, home)
	u.types("selct 1;\r").sees("did you mean SELECT?", firstPrompt)
	u.types("discarded\rtoo;\x03").sees(continuationPrompt, "^C", firstPrompt)
	u.types("\x1b[200~show\t\rstreams;\x1b[201~\r").sees(continuationPrompt, "ORDERS", firstPrompt)
	u.leaves("exit\r")

	u = startShell(t, url, home)
	u.types("\x1b[A\r").sees("show streams;", "ORDERS", firstPrompt)
	u.leaves("\x04")
}

func TestShellCompletesKeywordsAndNames(t *testing.T) {
	u := startShell(t, startService(t, nil), t.TempDir())
	for keys, want := range map[string]string{
		"SEL\t uc\t":                     "SELECT ucase",
		"show st\t":                      "show streams",
		"select * from m\t":              "from `my table`",
		"select qua\t":                   "quality  quantity",
		"select * from o\t\rwhere qua\t": "where quantity",
	} {
		u.types(keys).sees(want)
		u.types("\x03").sees("^C", firstPrompt)
	}
	u.leaves("\x04")
}

func TestShellRedrawsTableUntilInterrupted(t *testing.T) {
	live := make(chan string, 100)
	u := startShell(t, startService(t, live), t.TempDir())
	u.types("select live;\r").sees("Waiting for rows")
	live <- `{"row":["a",1],"key":"a"}`
	live <- `{"row":["b",1],"key":"b"}`
	u.sees("K  N\na  1\nb  1\n")
	live <- `{"row":["a",2],"key":"a"}`
	u.sees("\x1b[4A\x1b[JK  N\na  2\nb  1\n")
	live <- `{"warning":"late"}`
	u.sees("\x1b[4A\x1b[Jwarning: late\nK  N\n")
	live <- `{"row":["a",null],"key":"a","deleted":true}`
	u.sees("K  N\nb  1\nRows: 1.")
	for i := range 60 {
		live <- fmt.Sprintf(`{"row":["%s",%d],"key":"%[2]d"}`, strings.Repeat("x", 200), i)
	}
	u.sees("x…  59\nOnly the most recently changed rows fit.")
	// The pseudo-terminal does not control this process, so it cannot send the signal of Ctrl-C.
	syscall.Kill(os.Getpid(), syscall.SIGINT)
	u.sees("Interrupted.", firstPrompt)
	syscall.Kill(os.Getpid(), syscall.SIGINT)
	u.types("show streams;\r").sees("ORDERS", firstPrompt)
	u.leaves("\x04")
}
