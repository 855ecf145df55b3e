package protocol

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kbin"
)

// principalSchema is the schema of Kafka's DefaultPrincipalData, without the leading version.
var principalSchema = []field{
	{kind: text, last: forever},
	{kind: text, last: forever},
	{kind: fixed1, last: forever},
	{kind: tags, last: forever},
}

// DecodePrincipal decodes the principal of an Envelope request, such as User:alice. It also reports whether the
// principal authenticated with a delegation token.
func DecodePrincipal(data []byte) (principal string, byToken bool, err error) {
	b := kbin.Reader{Src: data}
	if version := b.Int16(); !b.Ok() || version != 0 {
		return "", false, errors.New("unknown principal data version")
	}
	if reason := check(principalSchema, 0, true, b.Src); reason != "" {
		return "", false, errors.New(reason)
	}
	kind := b.CompactString()
	return kind + ":" + b.CompactString(), b.Bool(), nil
}
