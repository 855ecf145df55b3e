package pty

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// Open returns the two ends of a new pseudo-terminal with 120 columns that does not echo its input. The program under
// test uses terminal. The test reads the program's output from control, which supports deadlines, and writes key
// presses to it. Both files are closed at the end of the test.
func Open(t testing.TB) (control, terminal *os.File) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("open a pseudo-terminal: %v", err)
		}
	}
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	check(err)
	control = os.NewFile(uintptr(fd), "/dev/ptmx")
	t.Cleanup(func() { _ = control.Close() })
	check(unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	check(unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 50, Col: 120}))
	modes, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	check(err)
	modes.Lflag &^= unix.ECHO
	check(unix.IoctlSetTermios(fd, unix.TCSETS, modes))
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	check(err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)
	t.Cleanup(func() { _ = terminal.Close() })
	return control, terminal
}
