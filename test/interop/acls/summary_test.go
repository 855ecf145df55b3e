package acls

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
	// naming are the fields that say what an element is about.
	naming = []string{
		"Topic", "Group", "GroupID", "Key", "TransactionalID", "PrincipalName", "ResourceType", "ResourceName", "ResourcePatternType",
		"Principal", "Host", "Operation", "PermissionType",
	}
	// bulky are the lists of which it only counts whether they are shown.
	bulky = []string{"Configs", "ApiKeys", "SupportedFeatures", "FinalizedFeatures", "Dirs", "Nodes", "CurrentVoters", "Brokers"}
	fresh = regexp.MustCompile(`\b(new|u)\d+`)
)

// summary has of an answer what rights can change: errors, behind a !, authorized operations, and
// what is shown. An id is a #.
func summary(resp kmsg.Response) string {
	if resp == nil {
		return "!hangs up"
	}
	return fresh.ReplaceAllString(cmp.Or(fieldsOf(reflect.ValueOf(resp).Elem()), "ok"), "$1")
}

func fieldsOf(v reflect.Value) string {
	var told []string
	for field, value := range v.Fields() {
		switch name, value := field.Name, reflect.Indirect(value); {
		case !value.IsValid():
		case strings.HasSuffix(name, "AuthorizedOperations"):
			if value.Int() != math.MinInt32 {
				told = append(told, fmt.Sprint("may=", value.Int()))
			}
		case value.IsZero(), value.Kind() == reflect.Slice && value.Len() == 0:
		case strings.HasSuffix(name, "ErrorCode"):
			told = append(told, strings.TrimSuffix(name, "ErrorCode")+"!"+protocol.ErrorName(int16(value.Int())))
		case name == "TopicID":
			told = append(told, "#")
		case slices.Contains(naming, name):
			told = append(told, fmt.Sprint(value))
		case slices.Contains(bulky, name), name == "RecordBatches", name == "HMAC":
			told = append(told, name)
		case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Struct:
			var elements []string
			for i := range value.Len() {
				elements = append(elements, cmp.Or(fieldsOf(value.Index(i)), "ok"))
			}
			slices.Sort(elements)
			told = append(told, "["+strings.Join(elements, ", ")+"]")
		}
	}
	return strings.Join(told, " ")
}
