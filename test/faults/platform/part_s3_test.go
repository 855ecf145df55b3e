//go:build e2e

package platform

import (
	"context"

	"moldau.dev/moldau/test/harness/storeserver"
)

const s3Connector = "s3"

// startS3Sink archives the orders as Parquet files, which it rotates by the clock.
func startS3Sink(p *platform) {
	p.archive = "archive"
	p.cluster.createConnector(s3Connector, sinkSettings(settings{
		"connector.class": "io.confluent.connect.s3.S3SinkConnector", "topics": topicOf("orders"),
		"store.url": p.store.endpoint, "s3.bucket.name": storeserver.Bucket, "s3.region": "us-east-1",
		"aws.access.key.id": storeserver.User, "aws.secret.access.key": storeserver.Secret,
		"format.class": "io.confluent.connect.s3.format.parquet.ParquetFormat", "topics.dir": p.archive,
		"flush.size": "1000", "rotate.schedule.interval.ms": "3000",
	}))
	files := map[[2]string][]record{} // The key of the cache includes the version, because a sink can replace a file.
	read := func(ctx context.Context) (rows, error) {
		objects, err := p.store.list(ctx, p.archive+"/"+topicOf("orders"))
		var records []record
		for url, version := range objects {
			key := [2]string{url, version}
			if files[key] == nil {
				if files[key], err = p.store.readParquet(ctx, url); err != nil {
					return nil, err
				}
			}
			records = append(records, files[key]...)
		}
		return byID(records), err
	}
	p.outputs = append(p.outputs, tableCopy("S3 archive", "orders", read))
}
