//go:build noservices

package records

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// errNoServices is for what would bring in most of the services' libraries.
var errNoServices = errors.New("this binary was built with the tag noservices: use the usual one")

func parseExpression(string) (func(*kgo.Record) (bool, error), error) { return nil, errNoServices }

type schemas struct{}

func newSchemas(context.Context, *cmdline.Registry) *schemas { return new(schemas) }
func (*schemas) decode(*kgo.Record, *part) error             { return errNoServices }
func (*schemas) encode(*kgo.Record, *part) error             { return errNoServices }
