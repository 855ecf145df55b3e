package jackson

import (
	"encoding/json"
	"fmt"
	"testing"
)

// The results are those of Jackson 2.21 with its default settings.
func TestScalarsAreConverted(t *testing.T) {
	const refused = "refused"
	for value, want := range map[string][3]string{ // As an integer, a boolean and a string.
		`1`:            {"1", "true", `"1"`},
		`0`:            {"0", "false", `"0"`},
		`"1"`:          {"1", refused, `"1"`},
		`" +01 "`:      {"1", refused, `" +01 "`},
		`-1.90`:        {"-1", refused, `"-1.90"`},
		`1e2`:          {"100", refused, `"1e2"`},
		`"1.0"`:        {refused, refused, `"1.0"`},
		`"2147483648"`: {refused, refused, `"2147483648"`},
		`1e30`:         {refused, refused, `"1e30"`},
		`true`:         {refused, "true", `"true"`},
		`"TRUE"`:       {refused, "true", `"TRUE"`},
		`"tRue"`:       {refused, refused, `"tRue"`},
		`""`:           {"null", "null", `""`},
		`"null"`:       {"null", "null", `"null"`},
		`null`:         {"null", "null", "null"},
		`[1]`:          {refused, refused, refused},
	} {
		for i, v := range []any{new(*int32), new(*bool), new(*string)} {
			got := []byte(refused)
			if Unmarshal([]byte(value), v) == nil {
				got, _ = json.Marshal(v)
			}
			if string(got) != want[i] {
				t.Errorf("%s as %T is %s, want %s", value, v, got, want[i])
			}
		}
	}
}

func TestScalarsAreConvertedAtAnyDepth(t *testing.T) {
	type embedded struct{ Version int32 }
	var v struct {
		embedded
		List []struct {
			On bool `json:"is_on,omitempty"`
		}
		Lists map[int32][]string
		Raw   json.RawMessage
	}
	err := Unmarshal([]byte("\ufeff"+` { "other" : [1], "raw" : { "a" : "1" } , "version" : "1" ,
		"list" : [ { "is_on" : "true" } , {} ] , "lists" : { "7" : [ 1 , "b" ] } } `), &v)
	got := fmt.Sprintf("%v %v %v %s", v.Version, v.List, v.Lists, v.Raw)
	if want := `1 [{true} {false}] map[7:[1 b]] { "a" : "1" }`; got != want || err != nil {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
