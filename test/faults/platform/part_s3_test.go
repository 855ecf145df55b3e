//go:build e2e

package platform

import (
	"context"

	"github.com/minio/minio-go/v7"

	"moldau.dev/moldau/test/harness/storeserver"
)

// startS3Sink archives the orders as Parquet files, which it rotates by the clock.
func startS3Sink(p *platform) {
	p.cluster.createConnector("s3", sinkSettings(settings{
		"connector.class": "io.confluent.connect.s3.S3SinkConnector", "topics": topicOf("orders"),
		"store.url": p.store.Endpoint, "s3.bucket.name": storeserver.Bucket, "s3.region": "us-east-1",
		"aws.access.key.id": storeserver.User, "aws.secret.access.key": storeserver.Secret,
		"format.class": "io.confluent.connect.s3.format.parquet.ParquetFormat", "topics.dir": "archive",
		"flush.size": "1000", "rotate.schedule.interval.ms": "2000",
	}))
	files := map[[2]string][]record{} // The cache is keyed by the key and the ETag, because a sink can replace a file.
	read := func(ctx context.Context) (_ rows, err error) {
		var records []record
		for object := range p.store.client.ListObjectsIter(ctx, storeserver.Bucket,
			minio.ListObjectsOptions{Prefix: "archive/" + topicOf("orders") + "/", Recursive: true}) {
			if object.Err != nil {
				return nil, object.Err
			}
			version := [2]string{object.Key, object.ETag}
			if files[version] == nil {
				if files[version], err = p.store.readParquet(ctx, object.Key); err != nil {
					return nil, err
				}
			}
			records = append(records, files[version]...)
		}
		return byID(records), nil
	}
	p.outputs = append(p.outputs, output{name: "S3 archive", read: read, want: copyOf("orders"), listsOrders: true})
}
