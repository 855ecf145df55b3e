package main

import (
	"fmt"
	"os/exec"
)

// maxBrokersPerCPU is the number of brokers that can share a CPU with default settings. A cluster with more is
// crowded: when all brokers have work, each thread waits for seconds, and every timeout would count as a failure.
const maxBrokersPerCPU = 20

// crowdedSettings keep the brokers of a crowded cluster from counting as failed or sick while they wait for a CPU. They
// do not delay the detection of a killed process.
var crowdedSettings = map[string]string{
	"broker.session.timeout.ms":              "120000",
	"controller.quorum.election.timeout.ms":  "10000",
	"controller.quorum.request.timeout.ms":   "60000",
	"initial.broker.registration.timeout.ms": "900000",
	"moldau.demotion.auto.enable":            "false",
	"replica.lag.time.max.ms":                "600000",
	"replica.socket.timeout.ms":              "300000",
}

// crowd changes the command of one of the given number of brokers, so that it takes only its share of the machine.
//
// The broker runs only when the controllers do not, as if they had machines of their own. Its timers may be 20 ms late,
// because Go's monitor thread would otherwise use a quarter of the CPU time to watch threads that wait for a CPU.
func crowd(cmd *exec.Cmd, brokers int) {
	const (
		script = `echo 20000000 >/proc/self/timerslack_ns && exec chrt --idle 0 "$@"`
		// others is the memory in bytes that is left for the controllers, the commands and the kernel.
		others = 4 << 30
	)
	cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", script, "sh", cmd.Path}, cmd.Args[1:]...)
	// The brokers do not know that they share a machine, and would together let their heaps grow beyond it.
	cmd.Env = append(cmd.Env, "GOMAXPROCS=1", fmt.Sprint("GOMEMLIMIT=", (memory()-others)/int64(brokers)))
}
