package offline

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"strings"
	"unicode"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Redacted is the placeholder that replaces credentials in the output.
const Redacted = "[hidden]"

// recordName returns Kafka's name for the type of a metadata record.
func recordName(r metadata.Record) string {
	name := reflect.TypeOf(r).Elem().Name()
	if name == "ProducerIDsRecord" {
		return "ProducerIdsRecord"
	}
	return name
}

// metadataJSON returns a metadata record as JSON with Kafka's field names.
func metadataJSON(r metadata.Record, secrets bool) json.RawMessage {
	if !secrets {
		r = redact(r)
	}
	return toJSON(r)
}

// redact returns a copy of a record without its credentials.
func redact(r metadata.Record) metadata.Record {
	hidden := Redacted
	switch r := r.(type) {
	case *metadata.UserScramCredentialRecord:
		c := *r
		c.Salt = nil
		c.StoredKey = nil
		c.ServerKey = nil
		return &c
	case *metadata.ConfigRecord:
		if r.Value != nil && isSecret(r.ResourceType, r.Name) {
			c := *r
			c.Value = &hidden
			return &c
		}
	}
	return r
}

// isSecret reports whether a config key may hold a password. Unknown broker keys are treated as secret.
func isSecret(t metadata.ResourceType, name string) bool {
	if t != metadata.ResourceBroker {
		return false
	}
	if rest, ok := strings.CutPrefix(name, "listener.name."); ok {
		// The key has the form listener.name.<listener>.[<SASL mechanism>.]<config>. Strip one element at a time until
		// a known config name remains.
		for ok {
			_, rest, ok = strings.Cut(rest, ".")
			if k, known := config.BrokerKeys().Lookup(rest); known {
				return k.Sensitive()
			}
		}
		return true
	}
	if _, ok := config.DynamicQuotaKeys().Lookup(name); ok {
		return false
	}
	k, ok := config.BrokerKeys().Lookup(name)
	return !ok || k.Sensitive()
}

// toJSON marshals a value to JSON with the field names and value encodings of Kafka's message schemas.
func toJSON(v any) json.RawMessage {
	var b bytes.Buffer
	writeJSON(&b, reflect.ValueOf(v))
	return b.Bytes()
}

func writeJSON(b *bytes.Buffer, v reflect.Value) {
	if v.IsValid() && v.CanInterface() {
		switch x := v.Interface().(type) {
		case kafka.UUID:
			b.Write(quoteJSON(x.String()))
			return
		case []byte:
			b.Write(quoteJSON(base64.StdEncoding.EncodeToString(x)))
			return
		}
	}
	switch v.Kind() {
	case reflect.Invalid:
		b.WriteString("null")
	case reflect.Pointer, reflect.Interface:
		writeJSON(b, v.Elem())
	case reflect.Struct:
		b.WriteByte('{')
		first := true
		for i := range v.NumField() {
			f := v.Type().Field(i)
			isRecordVersion := first && f.Name == "Version" && strings.HasSuffix(v.Type().Name(), "Record")
			if !f.IsExported() || isRecordVersion {
				// Omit unexported fields and the metadata record's Version field, which the output shows separately.
				continue
			}
			if isUnsetExtension(f, v.Field(i)) {
				continue
			}
			if !first {
				b.WriteByte(',')
			}
			first = false
			b.Write(quoteJSON(fieldName(v.Type().Name(), f.Name)))
			b.WriteByte(':')
			writeJSON(b, v.Field(i))
		}
		b.WriteByte('}')
	case reflect.Slice:
		if v.IsNil() {
			b.WriteString("null")
			return
		}
		b.WriteByte('[')
		for i := range v.Len() {
			if i > 0 {
				b.WriteByte(',')
			}
			writeJSON(b, v.Index(i))
		}
		b.WriteByte(']')
	case reflect.String:
		b.Write(quoteJSON(v.String()))
	default:
		// Marshaling a number or boolean fails only for values such as infinity.
		data, err := json.Marshal(v.Interface())
		if err != nil {
			data = quoteJSON(err.Error())
		}
		b.Write(data)
	}
}

// isUnsetExtension reports whether a field is a Moldau extension to Kafka's schema and is not set. Such a field is
// omitted from the output.
func isUnsetExtension(f reflect.StructField, v reflect.Value) bool {
	return (f.Name == "FormerISR" || f.Name == "MoveReason" || f.Name == "UserCreatedMs") && v.IsZero()
}

// kafkaName returns Kafka's name for a field, and reports whether that name differs from the Go name by more than
// capitalization.
func kafkaName(of, name string) (string, bool) {
	switch name {
	case "ELR":
		return "eligibleLeaderReplicas", true
	case "LastKnownELR":
		return "lastKnownElr", true
	case "Level":
		if of == "KRaftVersion" {
			return "kRaftVersion", true
		}
		return "featureLevel", true
	case "Min":
		return "minSupportedVersion", true
	case "Max":
		return "maxSupportedVersion", true
	case "Endpoints":
		if of != "voterJSON" {
			return "endPoints", true
		}
	}
	return "", false
}

// fieldName returns Kafka's spelling of a Go field name, such as topicId for TopicID.
func fieldName(of, name string) string {
	if other, ok := kafkaName(of, name); ok {
		return other
	}
	for _, initialism := range []string{"ID", "ISR", "ACL"} {
		name = strings.ReplaceAll(name, initialism, initialism[:1]+strings.ToLower(initialism[1:]))
	}
	runes := []rune(name)
	runes[0] = unicode.ToLower(runes[0])
	return string(runes)
}

// fieldsNode converts a struct to a Node of the metadata tree, with one child per struct field.
func fieldsNode(name string, v any) *Node {
	n := dirNode(name)
	s := reflect.ValueOf(v).Elem()
	for i := range s.NumField() {
		f := s.Type().Field(i)
		if f.IsExported() && f.Name != "Version" && !isUnsetExtension(f, s.Field(i)) {
			var b bytes.Buffer
			writeJSON(&b, s.Field(i))
			n.add(&Node{Name: fieldName(s.Type().Name(), f.Name), Value: b.Bytes()})
		}
	}
	return n
}
