package integration

import (
	"testing"

	"moldau.dev/moldau/internal/base/testtier"
)

func TestMain(m *testing.M) {
	testtier.RaiseParallelism()
	m.Run()
}
