package integration

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/connect/process"
)

func TestMain(m *testing.M) {
	if process.IsChild() {
		os.Exit(process.Main(idlePlugins()))
	}
	testtier.RaiseParallelism()
	goleak.VerifyTestMain(m)
}
