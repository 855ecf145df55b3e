//go:build noservices

package data

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"
)

// parseExpression would bring in most of the services' libraries.
func parseExpression(string) (func(*kgo.Record) (bool, error), error) {
	return nil, errors.New("this binary was built with the tag noservices: use --grep")
}
