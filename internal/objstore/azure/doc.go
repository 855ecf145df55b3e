// Package azure implements objstore.Store for Azure Blob Storage.
package azure
