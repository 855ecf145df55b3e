//go:build noservices

package cli

import (
	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/web"
)

// services are left out by the tag noservices, beside which the benchmark measures what they cost.
func services() web.Services { return web.Services{} }

func addServices(*cobra.Command, *cmdline.Env) {}
