package worker_test

import (
	"testing"

	"moldau.dev/moldau/internal/base/testtier"
)

// The files task_*_test.go and connector_*_test.go test Connect's tasks and connectors against a broker. They share the
// worker's test binary, because linking the broker takes longer than most of them run.
func TestMain(m *testing.M) {
	testtier.RaiseParallelism()
	m.Run()
}
