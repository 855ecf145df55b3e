package serde_test

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema/serde"
)

func TestToolCodecEqualsJavas(t *testing.T) {
	text, err := os.ReadFile("testdata/tool_codec.txt")
	must.OK(t, err)
	var (
		codec          serde.ToolCodec
		s              *serde.Schema
		input          string
		encoded, javas []byte
	)
	for line := range strings.SplitSeq(string(text), "\n") {
		switch marker, rest, _ := strings.Cut(line, " "); marker {
		case "AVRO", "PROTOBUF":
			s, err = serde.NewSchemas(t.Context(), new(serde.Cache), nil).Parse(serde.Type(marker), rest)
			must.OK(t, err)
		case "<":
			input = rest
			encoded, err = codec.Encode(s, 1, []byte(input))
		case "!":
			if err == nil {
				t.Errorf("%s was accepted", input)
			}
		case "=":
			if got := hex.EncodeToString(encoded); err != nil || got != "0000000001"+rest {
				t.Errorf("%s\ngot  %s (%v)\nwant 0000000001%s", input, got, err, rest)
			}
			javas, _ = hex.DecodeString(rest)
		case ">":
			if got, err := codec.Decode(s, javas); err != nil || string(got) != rest {
				t.Errorf("%s\ngot  %s (%v)\nwant %s", input, got, err, rest)
			}
		}
	}
}
