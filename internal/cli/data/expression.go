//go:build !noservices

package data

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/serde"
)

// parseExpression reads a filter as the REST proxy and the console take it.
func parseExpression(text string) (func(*kgo.Record) (bool, error), error) {
	filter, err := serde.NewFilter(text)
	return func(r *kgo.Record) (bool, error) { return filter.Matches(new(serde.View).Show(r)) }, err
}
