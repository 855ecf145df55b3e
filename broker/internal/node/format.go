package node

import (
	"context"
	"errors"

	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/broker/internal/security/authn"
	"moldau.dev/moldau/broker/internal/security/certs"
)

// Formatted is the result of Format. broker.Formatted documents the fields.
type Formatted struct {
	ClusterID                        string
	NodeID                           int32
	Dir, DirectoryID, ReleaseVersion string
	Already                          bool
}

// FormatCopy implements broker.FormatCopy.
func FormatCopy(cfg Config, mark logdirs.CopyMark) error {
	resolved, err := cfg.resolve()
	if err != nil {
		return err
	}
	if mark.ClusterID == "" {
		return &classifiedError{ErrInvalidConfig, errors.New("a copy needs a new cluster ID: " +
			"use --cluster-id random for the first node, and the ID that it prints for the others")}
	}
	return classifyLogDirError(logdirs.MarkCopy(resolved.hooks.FS, resolved.static.Broker, mark, resolved.Logger))
}

// Format implements broker.Format.
func Format(ctx context.Context, cfg Config, o logdirs.FormatOptions) (Formatted, error) {
	resolved, err := cfg.resolve()
	if err != nil {
		return Formatted{}, err
	}
	plan, err := logdirs.PlanFormat(resolved.static, o, resolved.Logger)
	if err != nil {
		return Formatted{}, &classifiedError{ErrInvalidConfig, err}
	}
	if plan.CreatesClusterAlone() {
		if err := checkNoRunningCluster(ctx, resolved); err != nil {
			return Formatted{}, err
		}
	}
	result, err := plan.Apply(resolved.hooks.FS, resolved.sources)
	b := resolved.static.Broker
	f := Formatted{
		ClusterID:      result.ClusterID,
		NodeID:         int32(b.NodeID),
		Dir:            b.MetadataDir,
		ReleaseVersion: plan.Version.String(),
		Already:        result.AlreadyFormatted,
	}
	if !result.DirectoryID.IsZero() {
		f.DirectoryID = result.DirectoryID.String()
	}
	return f, classifyLogDirError(err)
}

// checkNoRunningCluster returns an error if the node has no metadata log, and its configuration names a controller of
// a running cluster.
func checkNoRunningCluster(ctx context.Context, cfg *resolvedConfig) error {
	b := cfg.static.Broker
	if formatted, err := quorum.IsFormatted(cfg.hooks.FS, b.MetadataDir); formatted || err != nil {
		return nil //nolint:nilerr // Formatting reports both cases with a better message.
	}
	if membership.KnowsOnlyItself(b) {
		return nil
	}
	keyring, keyringErr := certs.Open(b, cfg.Logger)
	logins, loginsErr := authn.Open(authn.Options{Config: b, Logger: cfg.Logger})
	if err := errors.Join(keyringErr, loginsErr); err != nil {
		// Do not fail, because Kafka lets a node be formatted before its credentials are installed.
		membership.WarnUncheckedCluster(cfg.Logger, err)
		return nil
	}
	return membership.CheckNoRunningCluster(ctx, cfg.controllerPeers(keyring, logins), b.BootstrapServers, cfg.Logger)
}
