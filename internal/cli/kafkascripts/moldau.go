package kafkascripts

import (
	"context"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// Moldau holds the operations that start or format a node. The caller provides them, so that this package does not
// depend on package broker.
type Moldau struct {
	// Execute runs a moldau command line and returns its exit code.
	Execute func(ctx context.Context, env *cmdline.Env, args []string) int
	// Format calls broker.Format for the node with the given properties file.
	Format func(ctx context.Context, env *cmdline.Env, file string, opts FormatOptions) (Formatted, error)
}

// FormatOptions is convertible to broker.FormatOptions, which documents the fields.
type FormatOptions struct {
	ClusterID            string
	Standalone           bool
	InitialControllers   []string
	NoInitialControllers bool
	AddSCRAM             []string
	IgnoreFormatted      bool
	ReleaseVersion       string
	Features             []string
	DryRun               bool
}

// Formatted is convertible from broker.Formatted, which documents the fields.
type Formatted struct {
	ClusterID      string
	NodeID         int32
	Dir            string
	DirectoryID    string
	ReleaseVersion string
	Already        bool
}
