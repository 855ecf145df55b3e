//go:build e2e

package platform

import "strconv"

// changeSettings changes settings of a topic, of the brokers and of a connector that must not affect any result.
func changeSettings(p *platform) {
	p.cluster.command("topics alter %s -c compression.type=%s -c segment.ms=%d", topicOf(pick(p, "orders", "stock")),
		pick(p, "gzip", "lz4", "zstd", "uncompressed"), pick(p, 5000, 10000))
	p.cluster.command("configs set broker default num.replica.fetchers=%d log.cleaner.threads=%d",
		pick(p, 1, 2), pick(p, 1, 2))
	c := pick(p, p.connectors...)
	change := settings{"tasks.max": strconv.Itoa(pick(p, 1, 2, 3))}
	if c.name == captureConnector {
		// Small batches divide the transactions of the source.
		change = settings{"max.batch.size": strconv.Itoa(pick(p, 7, 500))}
	}
	p.logf("%s gets %v", c.name, change)
	c.alter(change)
}
