package main

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"time"
)

// A turn is a command, and the time for which it may run before the next one does. The command must have a process
// group of its own.
type turn struct {
	cmd    *exec.Cmd
	length time.Duration
}

// runInTurns runs the commands until all have exited. It returns the CPU time of each, including that of its child
// processes. Only one command runs at a time, and the others are stopped.
//
// The speed of a virtual machine can change by a third within minutes. Commands that run one after the other can
// therefore not be compared, but commands that take short turns see the same changes.
func runInTurns(turns ...turn) ([]time.Duration, error) {
	var failure error
	times := make([]time.Duration, len(turns))
	exits := make([]chan error, len(turns))
	ended := make([]bool, len(turns))
	for slices.Contains(ended, false) {
		for i, t := range turns {
			if ended[i] {
				continue
			}
			if exits[i] == nil {
				exits[i] = start(t.cmd)
			} else {
				_ = signalGroup(t.cmd, syscall.SIGCONT) // The command may have ended.
			}
			select {
			case err := <-exits[i]:
				ended[i] = true
				if err != nil {
					failure = errors.Join(failure, fmt.Errorf("%v: %w", t.cmd, err))
				} else {
					times[i] = t.cmd.ProcessState.UserTime() + t.cmd.ProcessState.SystemTime()
				}
			case <-time.After(t.length):
				_ = signalGroup(t.cmd, syscall.SIGSTOP) // The command may have ended.
			}
		}
	}
	return times, failure
}

// start starts a command, and returns the channel that receives its result.
func start(cmd *exec.Cmd) chan error {
	exit := make(chan error, 1)
	if err := cmd.Start(); err != nil {
		exit <- err
	} else {
		go func() { exit <- cmd.Wait() }()
	}
	return exit
}

func signalGroup(cmd *exec.Cmd, signal syscall.Signal) error {
	if cmd.Process == nil {
		return errors.New("the command has not started")
	}
	return syscall.Kill(-cmd.Process.Pid, signal)
}
