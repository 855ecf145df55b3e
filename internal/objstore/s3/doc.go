// Package s3 implements objstore.Store for Amazon S3 and compatible servers.
package s3
