// Package stores tests the clients for S3 and Azure Blob Storage, and a node that uses them, against MinIO and Azurite.
// Run it with "make store-test".
package stores
