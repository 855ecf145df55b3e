package jackson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
)

// The expected results come from Jackson 2.21 with its default settings.
func TestJSONScalarsAreConvertedLikeJackson(t *testing.T) {
	const rejected = "rejected"
	for value, want := range map[string][3]string{ // Each value is decoded as an integer, a boolean and a string.
		`1`:            {"1", "true", `"1"`},
		`0`:            {"0", "false", `"0"`},
		`"1"`:          {"1", rejected, `"1"`},
		`" +01 "`:      {"1", rejected, `" +01 "`},
		`-1.90`:        {"-1", rejected, `"-1.90"`},
		`1e2`:          {"100", rejected, `"1e2"`},
		`"1.0"`:        {rejected, rejected, `"1.0"`},
		`"2147483648"`: {rejected, rejected, `"2147483648"`},
		`1e30`:         {rejected, rejected, `"1e30"`},
		`true`:         {rejected, "true", `"true"`},
		`"TRUE"`:       {rejected, "true", `"TRUE"`},
		`"tRue"`:       {rejected, rejected, `"tRue"`},
		`""`:           {"null", "null", `""`},
		`"null"`:       {"null", "null", `"null"`},
		`null`:         {"null", "null", "null"},
		`[1]`:          {rejected, rejected, rejected},
	} {
		for i, v := range []any{new(*int32), new(*bool), new(*string)} {
			got := []byte(rejected)
			if Unmarshal([]byte(value), v) == nil {
				got, _ = json.Marshal(v)
			}
			if string(got) != want[i] {
				t.Errorf("%s as %T is %s, want %s", value, v, got, want[i])
			}
		}
	}
}

func TestNestedJSONScalarsAreConverted(t *testing.T) {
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

// FuzzUnmarshal checks that the scalar conversion keeps JSON valid, and that it does not change the result for input
// that json.Unmarshal already accepts.
func FuzzUnmarshal(f *testing.F) {
	type embedded struct{ E uint8 }
	type document struct {
		embedded
		N int32
		B *bool
		S string
		X float64
		Y []byte
		L []document
		M map[string]*int64
		R json.RawMessage
		A any
	}
	f.Add([]byte(` {"e":"1", "n" : 1.5e1,"b":0,"s":true,"l":[ {"m":{"\u0061":""}} , null],"r":[1],"a":{},"?":2} `))
	f.Add([]byte(`{"e":1,"n":-1,"b":true,"s":"1","x":1.5,"y":"YQ==","l":[{"m":{"a":1}}],"r":"1","a":"1"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var got, want document
		_ = Unmarshal(data, &got)
		if !json.Valid(data) {
			return
		}
		converted := appendConverted(nil, bytes.TrimSpace(data), reflect.TypeOf(&got))
		if !json.Valid(converted) {
			t.Fatalf("%q became %q, which is not JSON", data, converted)
		}
		got = document{}
		err := json.Unmarshal(converted, &got)
		if json.Unmarshal(data, &want) == nil && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("%q became %q, which has another meaning", data, converted)
		}
	})
}
