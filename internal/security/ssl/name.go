package ssl

import (
	"encoding/asn1"
	"encoding/hex"
	"slices"
	"strings"
)

// attributeSET is a relative distinguished name. encoding/asn1 reads the end of the type's name.
type attributeSET []attribute

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// keywords are the attributes that RFC 2253 has names for. Java writes all others, e-mail
// addresses too, as numbers.
var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

// Name writes a certificate's RawSubject or RawIssuer as Java's X500Principal.getName does: by
// RFC 2253, the last attribute first. pkix.Name.String has an order of its own.
func Name(raw []byte) string {
	var sets []attributeSET
	if _, err := asn1.Unmarshal(raw, &sets); err != nil {
		return "#" + hex.EncodeToString(raw)
	}
	var parts []string
	for _, set := range slices.Backward(sets) {
		var attributes []string
		for _, a := range set {
			attributes = append(attributes, a.text())
		}
		parts = append(parts, strings.Join(attributes, "+"))
	}
	return strings.Join(parts, ",")
}

func (a attribute) text() string {
	keyword, known := keywords[a.Type.String()]
	if !known {
		keyword = a.Type.String()
	}
	var value string
	if _, err := asn1.Unmarshal(a.Value.FullBytes, &value); err != nil || !known {
		return keyword + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	start, end := len(value)-len(strings.TrimLeft(value, " \r")), len(strings.TrimRight(value, " \r"))
	text := []byte(keyword + "=")
	for i, c := range []byte(value) {
		switch {
		case c == 0:
			text = append(text, `\00`...)
		case i < start || i >= end || strings.IndexByte(`,=+<>#;"\`, c) >= 0:
			text = append(text, '\\', c)
		default:
			text = append(text, c)
		}
	}
	return string(text)
}
