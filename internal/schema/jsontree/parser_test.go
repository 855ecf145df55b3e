package jsontree

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestNestingIsLimited(t *testing.T) {
	for depth, wantOK := range map[int]bool{MaxDepth: true, MaxDepth + 1: false} {
		if _, err := Parse([]byte(strings.Repeat("[", depth) + strings.Repeat("]", depth))); (err == nil) != wantOK {
			t.Errorf("depth %d: got the error %v", depth, err)
		}
	}
}

// FuzzParse compares the parser and AppendString with package encoding/json.
func FuzzParse(f *testing.F) {
	seeds := []string{`{"a":[1,-2.5e3,true,null],"b\n":{}}`, `"\ud83d\ude00\ud800\u0041é😀\/"`, `[1,]`, "01"}
	for _, seed := range seeds {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		node, err := Parse(input)
		if err != nil {
			if json.Valid(input) && utf8.Valid(input) && len(input) <= maxNumberSize {
				t.Fatal(err)
			}
			return
		}
		checkStrings(t, node)
	})
}

func checkStrings(t *testing.T, node Node) {
	for element := range node.Elements() {
		checkStrings(t, element)
	}
	if node.Kind() != String {
		return
	}
	for _, text := range [][]byte{node.Source(), AppendString(nil, node.Text())} {
		var want string
		if err := json.Unmarshal(text, &want); err != nil || node.Text() != want {
			t.Fatalf("%s: got %q, want %q, %v", text, node.Text(), want, err)
		}
	}
}
