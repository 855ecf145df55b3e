package integration

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"moldau.dev/moldau/internal/base/testtier"
	connectprocess "moldau.dev/moldau/internal/connect/process"
	"moldau.dev/moldau/internal/service/sql"
	sqlprocess "moldau.dev/moldau/internal/sql/process"
)

func TestMain(m *testing.M) {
	if connectprocess.IsChild() {
		os.Exit(connectprocess.Main(idlePlugins()))
	}
	if sqlprocess.IsChild() {
		os.Exit(sqlprocess.Main(sql.NewEngine))
	}
	testtier.RaiseParallelism()
	goleak.VerifyTestMain(m)
}
