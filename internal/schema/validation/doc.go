// Package validation is the interface between the produce path, which validates the schema IDs of records, and the
// schema registry, which knows the schemas.
//
// It is separate from package schema so that a program that embeds a broker does not link the schema parsers.
package validation
