//go:build e2e

package platform

import "time"

// interruptStore makes the store unavailable to tiered storage, the tables and the S3 sink.
func interruptStore(p *platform) {
	resume := p.store.Interrupt()
	p.hold(3*time.Second, 7*time.Second)
	resume()
}
