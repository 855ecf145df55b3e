package config

import "slices"

// SchemaValidation says which schema ids a topic checks when records are produced.
type SchemaValidation struct {
	KeySubject, ValueSubject SubjectStrategy
	// ChecksKeys and ChecksValues are confluent.key.schema.validation and confluent.value.schema.validation.
	ChecksKeys, ChecksValues bool
	// OnlyCounts lets bad records in.
	OnlyCounts bool
}

// Enabled reports whether anything is checked.
func (v *SchemaValidation) Enabled() bool { return v.ChecksKeys || v.ChecksValues }

// SubjectStrategy says under which subject a record's schema must be registered.
type SubjectStrategy int8

// The strategies.
const (
	TopicNameStrategy       SubjectStrategy = iota // orders-key, orders-value
	RecordNameStrategy                             // shop.Order
	TopicRecordNameStrategy                        // orders-shop.Order
)

const strategyPackage = "io.confluent.kafka.serializers.subject."

var subjectStrategies = oneOf{strategyPackage + "TopicNameStrategy", strategyPackage + "RecordNameStrategy", strategyPackage + "TopicRecordNameStrategy"}

// schemaKeys are keys of a topic that Apache Kafka lacks. They are described only where they are
// set, so that tools which copy a topic's configuration can take it there.
var schemaKeys = []Key{
	{
		Name: "confluent.key.schema.validation", Type: Boolean, Default: false, Importance: Medium, Own: true,
		Doc: "Whether a key that is not null must have the id of a schema of its subject, in front or in the header __key_schema_id.",
	},
	{
		Name: "confluent.value.schema.validation", Type: Boolean, Default: false, Importance: Medium, Own: true,
		Doc: "Whether a value that is not null must have the id of a schema of its subject, in front or in the header __value_schema_id.",
	},
	{
		Name: "confluent.key.subject.name.strategy", Type: String, Default: subjectStrategies[0], Valid: subjectStrategies, Importance: Low, Own: true,
		Doc: "Whether the subject of keys is named after the topic, the record type, or both.",
	},
	{
		Name: "confluent.value.subject.name.strategy", Type: String, Default: subjectStrategies[0], Valid: subjectStrategies, Importance: Low, Own: true,
		Doc: "Whether the subject of values is named after the topic, the record type, or both.",
	},
	{
		Name: "moldau.schema.validation.count.only", Type: Boolean, Default: false, Importance: Low, Own: true,
		Doc: "Whether records that fail schema validation are taken all the same, and only counted in moldau_schema_invalid_records_total.",
	},
}

func newSchemaValidation(v values) SchemaValidation {
	strategy := func(key string) SubjectStrategy { return SubjectStrategy(slices.Index(subjectStrategies, v.text(key))) }
	return SchemaValidation{
		ChecksKeys: v.bool("confluent.key.schema.validation"), KeySubject: strategy("confluent.key.subject.name.strategy"),
		ChecksValues: v.bool("confluent.value.schema.validation"), ValueSubject: strategy("confluent.value.subject.name.strategy"),
		OnlyCounts: v.bool("moldau.schema.validation.count.only"),
	}
}
