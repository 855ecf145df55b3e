package moldautest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// maxErrorCode is above all codes that Kafka has.
const maxErrorCode = 1000

// errorNamed finds the error that Kafka has that name for.
func errorNamed(name string) (*kerr.Error, error) {
	byName := map[string]*kerr.Error{}
	for code := int16(-1); code < maxErrorCode; code++ {
		if err := kerr.TypedErrorForCode(code); err != nil && err.Code == code {
			byName[protocol.ErrorName(code)] = err
		}
	}
	return named("an error", name, byName)
}

// apiNamed finds the API that Kafka has that name for.
func apiNamed(name string) (kmsg.Key, error) {
	byName := map[string]kmsg.Key{}
	for key := range int16(protocol.MaxKey + 1) {
		byName[protocol.KeyName(key)] = kmsg.Key(key)
	}
	return named("an API", name, byName)
}

// named looks a name up, in any case of letters. The error tells which ones are near.
func named[T any](what, name string, byName map[string]T) (T, error) {
	var near []string
	for known, value := range byName {
		if strings.EqualFold(known, name) {
			return value, nil
		}
		if name != "" && strings.Contains(strings.ToLower(known), strings.ToLower(name)) {
			near = append(near, known)
		}
	}
	if closest, ok := config.Nearest(name, func(yield func(string) bool) {
		for known := range byName {
			if !yield(known) {
				return
			}
		}
	}); ok && !slices.Contains(near, closest) {
		near = append(near, closest)
	}
	slices.Sort(near)
	var none T
	if len(near) == 0 {
		return none, fmt.Errorf("%q is not the name of %s of Kafka", name, what)
	}
	return none, fmt.Errorf("%q is not the name of %s of Kafka; did you mean %s?", name, what, strings.Join(near, " or "))
}
