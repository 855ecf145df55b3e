// Package pty opens pseudo-terminals on Linux, for tests of programs that behave differently on a terminal.
package pty
