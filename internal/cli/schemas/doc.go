// Package schemas is `moldau schemas`. It speaks only Confluent's HTTP API, so it works with any
// schema registry, and its user needs no right on the topic _schemas.
package schemas
