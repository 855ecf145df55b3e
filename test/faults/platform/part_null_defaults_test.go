//go:build e2e

package platform

// addColumnDefault sets a default for a column into which the load writes NULL. The copies must keep the NULL.
func addColumnDefault(p *platform) { p.source.exec("ALTER TABLE stock ALTER note SET DEFAULT 'none'") }
