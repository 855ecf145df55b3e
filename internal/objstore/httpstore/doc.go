// Package httpstore holds what the stores for S3 and Azure Blob Storage have in common: the HTTP transport, parallel
// uploads with bounded memory, ranges and the form of errors. Each of those stores only implements [Service].
package httpstore
