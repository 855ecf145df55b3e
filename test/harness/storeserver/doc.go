// Package storeserver runs real object stores on the loopback interface for tests: MinIO for S3, and Azurite for Azure
// Blob Storage. The commands minio and azurite-blob must be in the PATH. If one is missing, the test fails.
package storeserver
