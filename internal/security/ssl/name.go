package ssl

import (
	"encoding/asn1"
	"encoding/hex"
	"slices"
	"strings"
)

// attributeSET is a relative distinguished name. The suffix SET makes encoding/asn1 decode the type as an ASN.1 SET.
type attributeSET []attribute

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// keywords maps attribute OIDs to their names in RFC 2253. Java prints all other attributes, including email addresses,
// as numeric OIDs.
var keywords = map[string]string{
	"2.5.4.3":                    "CN",
	"2.5.4.6":                    "C",
	"2.5.4.7":                    "L",
	"2.5.4.8":                    "ST",
	"2.5.4.9":                    "STREET",
	"2.5.4.10":                   "O",
	"2.5.4.11":                   "OU",
	"0.9.2342.19200300.100.1.25": "DC",
	"0.9.2342.19200300.100.1.1":  "UID",
}

// Name formats a certificate's RawSubject or RawIssuer like Java's X500Principal.getName, which follows RFC 2253 and
// puts the last attribute first. pkix.Name.String uses a different order.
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
	start := len(value) - len(strings.TrimLeft(value, " \r"))
	end := len(strings.TrimRight(value, " \r"))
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
