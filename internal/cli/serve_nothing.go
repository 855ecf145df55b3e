//go:build noservices

package cli

import (
	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/service"
)

// services are left out by the tag noservices, beside which the benchmark measures what they cost.
func services() service.Services { return service.Services{} }

func addServices(*cobra.Command, *cmdline.Env) {}
