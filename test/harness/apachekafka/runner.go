package apachekafka

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed ToolRunner.java
var runnerSource []byte

// ToolRunner runs Apache Kafka's command-line tools in one long-lived JVM, which saves the start of a JVM for each
// command. The tools' logging is off. A ToolRunner is not safe for concurrent use.
//
// A request to the JVM is one marker byte, the main class, the standard input, the number of arguments and the
// arguments. A response is the exit code, the standard output and the standard error. Numbers are big-endian int32
// values, and each string starts with its length.
type ToolRunner struct {
	cmd       *exec.Cmd
	requests  io.Writer
	responses io.Reader
	log       bytes.Buffer // log is the JVM's own standard error. It may be read after cmd.Wait.
}

// ToolResult is the outcome of one run of a tool.
type ToolResult struct {
	Stdout, Stderr string
	ExitCode       int
}

// StartToolRunner starts the JVM in the working directory dir, and writes the runner's source file there. The caller
// must call Close.
func (i *Install) StartToolRunner(dir string) (*ToolRunner, error) {
	source := filepath.Join(dir, "ToolRunner.java")
	if err := os.WriteFile(source, runnerSource, 0o600); err != nil {
		return nil, err
	}
	flags := slices.Concat([]string{"-Xmx512m", "-Dlog4j2.level=OFF", "-Duser.language=en"}, commonFlags)
	r := &ToolRunner{cmd: i.jvm(context.Background(), i.tools, "", flags, source)}
	r.cmd.Dir = dir
	r.cmd.Stderr = &r.log
	var err error
	if r.requests, err = r.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if r.responses, err = r.cmd.StdoutPipe(); err != nil {
		return nil, err
	}
	if err := r.cmd.Start(); err != nil {
		return nil, err
	}
	return r, nil
}

// Run calls the main method of class and waits until the tool exits. A tool that fails is not an error. If ctx ends
// first, Run kills the JVM, and all later calls fail.
func (r *ToolRunner) Run(ctx context.Context, class, stdin string, args ...string) (ToolResult, error) {
	defer context.AfterFunc(ctx, func() { _ = r.cmd.Process.Kill() })()
	request := appendString(appendString([]byte{0}, class), stdin)
	request = binary.BigEndian.AppendUint32(request, uint32(len(args)))
	for _, arg := range args {
		request = appendString(request, arg)
	}
	_, writeErr := r.requests.Write(request)
	var code int32
	codeErr := binary.Read(r.responses, binary.BigEndian, &code)
	stdout, stdoutErr := readString(r.responses)
	stderr, stderrErr := readString(r.responses)
	if err := errors.Join(ctx.Err(), writeErr, codeErr, stdoutErr, stderrErr); err != nil {
		r.Close()
		return ToolResult{}, fmt.Errorf("run %s: %w\n%s", class, err, tail(r.log.String()))
	}
	return ToolResult{Stdout: stdout, Stderr: stderr, ExitCode: int(code)}, nil
}

// Close kills the JVM and waits for it to exit. It is idempotent.
func (r *ToolRunner) Close() {
	_ = r.cmd.Process.Kill()
	_ = r.cmd.Wait()
}

func appendString(b []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(s))), s...)
}

func readString(r io.Reader) (string, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return "", err
	}
	var s strings.Builder
	_, err := io.CopyN(&s, r, int64(size))
	return s.String(), err
}
