package moldautest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// maxErrorCode is larger than every Kafka error code.
const maxErrorCode = 1000

// lookupError returns the Kafka error with the given name.
func lookupError(name string) (*kerr.Error, error) {
	byName := map[string]*kerr.Error{}
	for code := int16(-1); code < maxErrorCode; code++ {
		if err := kerr.TypedErrorForCode(code); err != nil && err.Code == code {
			byName[protocol.ErrorName(code)] = err
		}
	}
	return lookupByName("error", name, byName)
}

// lookupAPI returns the key of the Kafka API with the given name.
func lookupAPI(name string) (kmsg.Key, error) {
	byName := map[string]kmsg.Key{}
	for key := range int16(protocol.MaxKey + 1) {
		byName[protocol.KeyName(key)] = kmsg.Key(key)
	}
	return lookupByName("API", name, byName)
}

// lookupByName looks up a name, ignoring case. If the name is unknown, the error suggests similar names.
func lookupByName[T any](kind, name string, byName map[string]T) (T, error) {
	var near []string
	for known, value := range byName {
		if strings.EqualFold(known, name) {
			return value, nil
		}
		if name != "" && strings.Contains(strings.ToLower(known), strings.ToLower(name)) {
			near = append(near, known)
		}
	}
	if closest, ok := spelling.Nearest(name, slices.Sorted(maps.Keys(byName))); ok && !slices.Contains(near, closest) {
		near = append(near, closest)
	}
	slices.Sort(near)
	var none T
	if len(near) == 0 {
		return none, fmt.Errorf("%q is not a Kafka %s", name, kind)
	}
	return none, fmt.Errorf("%q is not a Kafka %s; did you mean %s?", name, kind, strings.Join(near, " or "))
}
