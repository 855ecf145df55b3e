package protocol

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kbin"
)

// principalSchema is that of Kafka's DefaultPrincipalData, behind its version.
var principalSchema = []field{
	{kind: text, last: forever}, {kind: text, last: forever}, {kind: fixed1, last: forever}, {kind: tags, last: forever},
}

// DecodePrincipal reads a user, such as User:alice, as brokers tell of him in an Envelope, and
// whether he has logged in with a delegation token.
func DecodePrincipal(data []byte) (principal string, byToken bool, err error) {
	b := kbin.Reader{Src: data}
	if version := b.Int16(); !b.Ok() || version != 0 {
		return "", false, errors.New("its version is unknown")
	}
	if reason := check(principalSchema, 0, true, b.Src); reason != "" {
		return "", false, errors.New(reason)
	}
	kind := b.CompactString()
	return kind + ":" + b.CompactString(), b.Bool(), nil
}
