// Package stores tests the clients for S3 and Azure Blob Storage against MinIO and Azurite. Run it with
// "make store-test".
package stores
