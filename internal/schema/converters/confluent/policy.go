package confluent

import (
	"fmt"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// Policy describes how a serializer chooses the subject and the schema of keys or of values.
type Policy struct {
	// At most one of Registers, UsesLatest and FixedID >= 0 applies. Without any, the schema must be registered.
	Registers, UsesLatest bool
	FixedID               int32
	// strategy is the simple class name of the subject name strategy, and suffix is "-key" or "-value".
	strategy, suffix string
	// isStrict is true if a schema from the registry must be backward compatible with the record's own.
	isStrict bool
}

// newPolicy returns the policy for the part "key" or "value".
func newPolicy(config *connect.Config, part string) Policy {
	p := Policy{
		FixedID: -1, suffix: "-" + part,
		strategy: strings.TrimPrefix(config.String(part+".subject.name.strategy"), strategyPackage),
	}
	switch id := config.Int("use.schema.id"); {
	case config.Bool("auto.register.schemas"):
		p.Registers = true
	case id >= 0:
		p.FixedID, p.isStrict = int32(id), config.Bool("id.compatibility.strict")
	case config.Bool("use.latest.version"):
		p.UsesLatest, p.isStrict = true, config.Bool("latest.compatibility.strict")
	}
	return p
}

// Subject returns the subject for a record. recordName is empty if the record's schema has no name.
func (p Policy) Subject(topic, recordName string) (string, error) {
	switch {
	case p.strategy != "RecordNameStrategy" && p.strategy != "TopicRecordNameStrategy":
		return topic + p.suffix, nil
	case recordName == "":
		return "", fmt.Errorf("%s needs a record with a name. Use TopicNameStrategy instead", p.strategy)
	case p.strategy == "RecordNameStrategy":
		return recordName, nil
	}
	return topic + "-" + recordName, nil
}

// CheckCompatible returns an error if the policy forbids writing a record that has the schema own with the schema
// target, which has the given ID.
func (p Policy) CheckCompatible(id schema.ID, target, own *schema.Schema) error {
	if !p.isStrict {
		return nil
	}
	differences := schema.Check(target, own, schema.Strict)
	if len(differences) == 0 {
		return nil
	}
	return fmt.Errorf("the schema with the ID %s is not backward compatible with the record's schema: %s %s. To write "+
		"the record anyway, set latest.compatibility.strict or id.compatibility.strict to false",
		id, differences[0].Path, differences[0].Cause)
}

// SerializerConfig holds the settings that the converters share with Confluent's serializers and deserializers, for a
// caller that encodes the records itself.
type SerializerConfig struct {
	// Transport reaches the registry, with retries. It is not safe for concurrent use.
	Transport  registryclient.Transport
	Key, Value Policy
	// Normalizes is the value of normalize.schemas.
	Normalizes bool
}

// ParseSerializerConfig checks the properties of a serializer or deserializer, and ignores those that it does not know.
// It sends no request. The properties may name any file, so they must come from the user who runs the process.
func ParseSerializerConfig(properties map[string]string) (SerializerConfig, error) {
	config, err := connect.NewConfig(commonSettings(), properties)
	if err != nil {
		return SerializerConfig{}, err
	}
	config.Files = connect.Files{"/"}
	transports, err := httpTransports(config)
	if err == nil && len(transports) == 0 {
		err = connect.Invalidf(urlKey, "a value is required")
	}
	return SerializerConfig{
		Transport:  withRetries(config, transports),
		Key:        newPolicy(config, "key"),
		Value:      newPolicy(config, "value"),
		Normalizes: config.Bool("normalize.schemas"),
	}, err
}
