package files

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
)

// tailConfig returns a configuration for a pattern in a new directory, and the path of app.log there.
func tailConfig(t *testing.T, pattern string, settings ...string) (config map[string]string, log string) {
	dir := t.TempDir()
	config = map[string]string{"files": filepath.Join(dir, pattern), "topic": "t", "poll.interval.ms": "1"}
	for i := 0; i < len(settings); i += 2 {
		config[settings[i]] = settings[i+1]
	}
	return config, filepath.Join(dir, "app.log")
}

func startTail(t *testing.T, pattern string, settings ...string) (run *connecttest.SourceRun, log string) {
	config, log := tailConfig(t, pattern, settings...)
	return connecttest.StartSource(t, tailPlugin(), config), log
}

func copyFile(t *testing.T, from, to string) {
	data, err := os.ReadFile(from)
	must.OK(t, err)
	must.OK(t, os.WriteFile(to, data, 0o600))
}

func numberedLines(count int) (lines []string) {
	for i := range count {
		lines = append(lines, fmt.Sprintf("this is line %d of the log", i))
	}
	return lines
}

func appendLines(t *testing.T, path string, lines ...string) {
	appendText(t, path, strings.Join(lines, "\n")+"\n")
}

// commitUntilOffsets commits batches until the given number of files have offsets.
func commitUntilOffsets(t *testing.T, run *connecttest.SourceRun, files int) {
	t.Helper()
	for len(run.Offsets) != files+1 { // The start marker is also an offset.
		batch, err := run.Poll()
		must.OK(t, err)
		run.Commit(batch)
	}
}

func TestTailSurvivesCrashes(t *testing.T) {
	config, log := tailConfig(t, "*.log", "batch.size", "7")
	lines := numberedLines(200)
	appendLines(t, log, lines...)
	connecttest.CheckSource(t, tailPlugin(), config, lines...)
}

func TestTailFollowsRotation(t *testing.T) {
	rotations := map[string]func(t *testing.T, log, to string){
		"rename": func(t *testing.T, log, to string) { must.OK(t, os.Rename(log, to)) },
		"copytruncate": func(t *testing.T, log, to string) {
			copyFile(t, log, to)
			must.OK(t, os.Truncate(log, 0))
		},
	}
	for name, rotate := range rotations {
		for _, pattern := range []string{"app.log", "app.log*"} {
			for _, isDown := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s %s down=%t", name, pattern, isDown), func(t *testing.T) {
					run, log := startTail(t, pattern, "batch.size", "9")
					lines := numberedLines(400)
					appendLines(t, log, lines[:2]...)
					expect(t, run, lines[:2]...)
					// Each new file is longer than the old one, so the size does not reveal the rotation.
					for i, cut := range [][3]int{{2, 30, 100}, {100, 130, 400}} {
						appendLines(t, log, lines[cut[0]:cut[1]]...)
						rotate(t, log, fmt.Sprint(log, ".", i))
						appendLines(t, log, lines[cut[1]:cut[2]]...)
						if isDown {
							run.Restart()
						}
						expect(t, run, lines[cut[0]:cut[2]]...)
					}
					for _, record := range run.Records {
						if record.Key.Value != log {
							t.Fatalf("the key is %v, want %s", record.Key.Value, log)
						}
					}
				})
			}
		}
	}
}

func TestTailDoesNotRepeatCopyThatPrecedesTruncation(t *testing.T) {
	run, log := startTail(t, "app.log*")
	lines := numberedLines(100)
	appendLines(t, log, lines...)
	expect(t, run, lines...)
	copyFile(t, log, log+".1")
	run.Restart()
	appendLines(t, log, "between the copy and the truncation")
	expect(t, run, "between the copy and the truncation")
	must.OK(t, os.Truncate(log, 0))
	appendLines(t, log, "after")
	expect(t, run, "after")
	run.Restart()
	appendLines(t, log, "last")
	expect(t, run, "last")
}

func TestTailDistinguishesFilesWithEqualStart(t *testing.T) {
	run, log := startTail(t, "*")
	banner := strings.Repeat("=", 2*window)
	appendLines(t, log, banner, "first")
	expect(t, run, banner, "first")
	appendLines(t, log+"2", banner, "second")
	expect(t, run, banner, "second")

	// An equal file is read when it is too old to be part of a rotation.
	copyFile(t, log, log+"3")
	must.OK(t, os.Chtimes(log+"3", time.Time{}, time.Now().Add(-2*copyWait)))
	expect(t, run, banner, "first")
	run.Restart()
	appendLines(t, log+"3", "third")
	expect(t, run, "third")
}

func TestTailFinishesDeletedFileAndDeletesItsOffset(t *testing.T) {
	run, log := startTail(t, "*.log", "rotation.wait.ms", "0")
	appendLines(t, log, "one")
	expect(t, run, "one")
	appendText(t, log, "two\nunterminated")
	must.OK(t, os.Remove(log))
	expect(t, run, "two", "unterminated")
	commitUntilOffsets(t, run, 0)
}

func TestTailKeepsOffsetOfMissingFileForRetention(t *testing.T) {
	config, log := tailConfig(t, "*.log")
	run := connecttest.StartSource(t, tailPlugin(), config)
	appendLines(t, log, "one")
	expect(t, run, "one")
	away := filepath.Join(t.TempDir(), "away")
	must.OK(t, os.Rename(log, away))
	run.Restart()
	appendLines(t, away, "two")
	must.OK(t, os.Rename(away, log))
	expect(t, run, "two")

	must.OK(t, os.Remove(log))
	config["missing.file.retention.ms"] = "0"
	commitUntilOffsets(t, connecttest.StartSource(t, tailPlugin(), config, connecttest.WithOffsets(run.Offsets...)), 0)
}

func TestTailReportsUnreadBytesOfLostFile(t *testing.T) {
	for _, isDown := range []bool{false, true} {
		for read, want := range map[int]string{1: "at least 8 B of ", 3: ""} {
			t.Run(fmt.Sprintf("down=%t read=%d", isDown, read), func(t *testing.T) {
				run, log := startTail(t, "*.log", "batch.size", "1", "missing.file.retention.ms", "0")
				lines := []string{"one", "two", "six"}
				appendLines(t, log, lines...)
				expect(t, run, lines[:read]...)
				must.OK(t, os.WriteFile(log, []byte("new\n"), 0o600))
				if isDown {
					run.Restart()
				}
				expect(t, run, "new")
				if got := run.Alert("records_missed"); !strings.Contains(got, want) || (got == "") != (want == "") {
					t.Errorf("got the alert %q, want %q", got, want)
				}
			})
		}
	}
}

func TestTailReportsFileThatIsTruncatedBeforeItsFirstEvent(t *testing.T) {
	config, log := tailConfig(t, "*.log")
	appendText(t, log, "unterminated")
	run := connecttest.StartSource(t, tailPlugin(), config)
	must.OK(t, os.WriteFile(log, []byte("new\n"), 0o600))
	expect(t, run, "new")
	appendLines(t, filepath.Join(filepath.Dir(log), "other.log"), "scanned")
	expect(t, run, "scanned")
	if got := run.Alert("records_missed"); !strings.Contains(got, "at least 8 B of ") {
		t.Errorf("got the alert %q", got)
	}
}

func TestTailDoesNotReportFileThatPatternsNoLongerSelect(t *testing.T) {
	for _, setting := range []string{"files", "files.exclude"} {
		t.Run(setting, func(t *testing.T) {
			config, log := tailConfig(t, "*.log", "missing.file.retention.ms", "0")
			appendText(t, log, "one\nunterminated")
			run := connecttest.StartSource(t, tailPlugin(), config)
			expect(t, run, "one")
			config[setting] = map[string]string{"files": log + "2", "files.exclude": "app.*"}[setting]
			run = connecttest.StartSource(t, tailPlugin(), config, connecttest.WithOffsets(run.Offsets...))
			commitUntilOffsets(t, run, 0)
			if alert := run.Alert("records_missed"); alert != "" {
				t.Errorf("got the alert %q", alert)
			}
		})
	}
}

func TestTailStartsAtEndOnlyOnce(t *testing.T) {
	config, log := tailConfig(t, "*", "start.position", "end")
	appendText(t, log, "old\nhal")
	run := connecttest.StartSource(t, tailPlugin(), config)
	commitUntilOffsets(t, run, 1)
	appendLines(t, log, "f")
	run.Restart()
	expect(t, run, "half")
	appendLines(t, log+"2", "written while the task was down")
	run.Restart()
	expect(t, run, "written while the task was down")
}

func TestTailJoinsLinesOfEvent(t *testing.T) {
	config, log := tailConfig(t, "*", "multiline.start.pattern", `^\d`, "multiline.timeout.ms", "3600000")
	run := connecttest.StartSource(t, tailPlugin(), config)
	appendLines(t, log, "1 ok", "2 panic", "\tat a")
	expect(t, run, "1 ok")
	run.Restart()
	appendLines(t, log, "\tat b", "3 last", "\tat c")
	expect(t, run, "2 panic\n\tat a\n\tat b")

	config["multiline.timeout.ms"] = "5"
	run = connecttest.StartSource(t, tailPlugin(), config, connecttest.WithOffsets(run.Offsets...))
	expect(t, run, "3 last\n\tat c")
}

func TestTailSplitsLongLinesAndSkipsHoles(t *testing.T) {
	run, log := startTail(t, "*", "max.record.bytes", "16")
	appendText(t, log, strings.Repeat("\x00", 2*streamChunk)+"123456789012345žx\n1234567890123456\r\n")
	expect(t, run, "123456789012345", "žx", "1234567890123456")
}

func TestTailLeavesOutFiles(t *testing.T) {
	run, log := startTail(t, "*", "files.exclude", "*.tmp", "max.files", "1")
	appendLines(t, log+".gz", "\x1f\x8b compressed")
	appendLines(t, log+".tmp", "excluded")
	appendLines(t, log, "one")
	expect(t, run, "one")
	appendLines(t, log+"2", "over the limit")
	run.Restart()
	if alert := run.Alert("file_not_read"); !strings.Contains(alert, "max.files") {
		t.Errorf("the alert is %q, want a hint about max.files", alert)
	}
}

// FuzzSplitter checks that events are bounded, that they lose only terminators, and that they do not depend on how much
// of the file is visible.
func FuzzSplitter(f *testing.F) {
	f.Add([]byte("1 a\n b\r\n2 ččččččččččččččččččččččč\n c\n\n3 0123456789abcd\r\n4"), true)
	f.Add([]byte("0123456789abcdef\r\n0123456789abcdefg\n\r"), false)
	f.Fuzz(func(t *testing.T, data []byte, isMultiline bool) {
		s := splitter{maxBytes: 16}
		if isMultiline {
			s.start = regexp.MustCompile(`^\d`)
		}
		for len(data) > 0 {
			event, size := s.next(data, endsFile)
			rest, ok := bytes.CutPrefix(data[:size], event)
			if size == 0 || len(event) > s.maxBytes || !ok || !strings.HasSuffix("\r\n", string(rest)) {
				t.Fatalf("next(%q) = %q, %d", data, event, size)
			}
			for visible := range min(len(data), s.lookahead()) + 1 {
				_, early := s.next(data[:visible], mayContinue)
				if early != size && (early != 0 || visible == s.lookahead()) {
					t.Fatalf("next(%q) has the size %d, but %d after %d bytes", data, size, early, visible)
				}
			}
			data = data[size:]
		}
	})
}

func TestTailWritesLastEventOfRotatedFileFirst(t *testing.T) {
	run, log := startTail(t, "app.log*", "multiline.start.pattern", `^\d`, "multiline.timeout.ms", "3600000")
	appendLines(t, log, "1", "2", " trace")
	expect(t, run, "1")
	must.OK(t, os.Rename(log, log+".1"))
	appendLines(t, log, "3", "4")
	expect(t, run, "2\n trace", "3")
}
