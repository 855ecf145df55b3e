package node_test

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/protocol"
)

var (
	// identityFields are the response fields that identify a resource. A summary includes their values.
	identityFields = []string{
		"Topic", "Group", "GroupID", "Key", "TransactionalID", "PrincipalName", "ResourceType", "ResourceName",
		"ResourcePatternType",
		"Principal", "Host", "Operation", "PermissionType",
	}
	// bulkyFields are the response fields that hold long lists. The golden files record only whether these lists are
	// empty.
	bulkyFields = []string{
		"Configs", "ApiKeys", "SupportedFeatures", "FinalizedFeatures", "Dirs", "Nodes", "CurrentVoters", "Brokers",
	}
	generatedName = regexp.MustCompile(`\b(new|u)\d+`)
)

// summary formats the parts of a response that depend on permissions: error codes (prefixed with "!"), authorized
// operations, and the visible resources. A topic ID is shown as "#".
func summary(resp kmsg.Response) string {
	if resp == nil {
		return "!hangs up"
	}
	return generatedName.ReplaceAllString(cmp.Or(fieldsOf(reflect.ValueOf(resp).Elem()), "ok"), "$1")
}

func fieldsOf(v reflect.Value) string {
	var parts []string
	for field, value := range v.Fields() {
		switch name, value := field.Name, reflect.Indirect(value); {
		case !value.IsValid():
		case strings.HasSuffix(name, "AuthorizedOperations"):
			if value.Int() != math.MinInt32 {
				parts = append(parts, fmt.Sprint("may=", value.Int()))
			}
		case value.IsZero(), value.Kind() == reflect.Slice && value.Len() == 0:
		case strings.HasSuffix(name, "ErrorCode"):
			parts = append(parts, strings.TrimSuffix(name, "ErrorCode")+"!"+protocol.ErrorName(int16(value.Int())))
		case name == "TopicID":
			parts = append(parts, "#")
		case slices.Contains(identityFields, name):
			parts = append(parts, fmt.Sprint(value))
		case slices.Contains(bulkyFields, name), name == "RecordBatches", name == "HMAC":
			parts = append(parts, name)
		case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Struct:
			var elements []string
			for i := range value.Len() {
				elements = append(elements, cmp.Or(fieldsOf(value.Index(i)), "ok"))
			}
			slices.Sort(elements)
			parts = append(parts, "["+strings.Join(elements, ", ")+"]")
		}
	}
	return strings.Join(parts, " ")
}
