// Package schemas implements the command `moldau schemas`. It uses only Confluent's REST API, so it works with any
// compatible schema registry, and the user needs no permission on the topic _schemas.
package schemas
