//go:build e2e

package platform

import "context"

// watchDoctor requires that "moldau doctor" has no warning. It skips the checks that are about the test's machine and
// its lack of automatic backups.
func watchDoctor(p *platform) {
	p.addStatus("doctor", func(ctx context.Context) error {
		_, err := p.cluster.tryCommand(ctx,
			"doctor --skip temporary-data,disk-space,skew,backups "+p.cluster.connectFlags(), "")
		return err
	})
}
