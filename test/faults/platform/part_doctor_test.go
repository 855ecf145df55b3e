//go:build e2e

package platform

import "context"

// watchDoctor requires that "moldau doctor" has no warning. It skips the checks that are about the test's machine and
// its lack of automatic backups.
func watchDoctor(p *platform) {
	p.addStatus("doctor", func(ctx context.Context) error {
		skipped := "temporary-data,disk-space,skew,backups"
		if p.operator.hasRestored {
			skipped += ",connectors,tables" // They report the loss. Their own statuses cover all other problems.
		}
		_, err := p.cluster.tryCommand(ctx, "doctor --skip "+skipped+" "+p.cluster.connectFlags(), "")
		return err
	})
}
