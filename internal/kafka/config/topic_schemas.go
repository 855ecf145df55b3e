package config

import "slices"

// SchemaValidation specifies which schema IDs the broker validates when records are produced to a topic.
type SchemaValidation struct {
	KeySubject, ValueSubject SubjectStrategy
	// ChecksKeys and ChecksValues are the values of confluent.key.schema.validation and
	// confluent.value.schema.validation.
	ChecksKeys, ChecksValues bool
	// OnlyCounts is true if records that fail schema validation are only counted, and not rejected.
	OnlyCounts bool
}

// Enabled reports whether schema validation is enabled for record keys or record values.
func (v *SchemaValidation) Enabled() bool { return v.ChecksKeys || v.ChecksValues }

// SubjectStrategy determines the subject under which a record's schema must be registered.
type SubjectStrategy int8

// These are the subject name strategies.
const (
	// TopicNameStrategy names the subject after the topic, as in orders-key and orders-value.
	TopicNameStrategy  SubjectStrategy = iota
	RecordNameStrategy                 // RecordNameStrategy names the subject after the record type, as in shop.Order.
	// TopicRecordNameStrategy names the subject after the topic and the record type, as in orders-shop.Order.
	TopicRecordNameStrategy
)

const strategyPackage = "io.confluent.kafka.serializers.subject."

var subjectStrategies = oneOf{
	strategyPackage + "TopicNameStrategy", strategyPackage + "RecordNameStrategy",
	strategyPackage + "TopicRecordNameStrategy",
}

// schemaKeys are the topic keys for schema validation, which Apache Kafka does not have. DescribeConfigs lists them
// only if they are set, so that tools can copy a topic's configuration to an Apache Kafka cluster.
var schemaKeys = []Key{
	{
		Name: "confluent.key.schema.validation", Type: Boolean, Default: false, Importance: Medium, MoldauOnly: true,
		Doc: "Whether each non-null key must carry the ID of a schema registered under its subject, either as a " +
			"prefix or in the __key_schema_id header.",
	},
	{
		Name: "confluent.value.schema.validation", Type: Boolean, Default: false, Importance: Medium, MoldauOnly: true,
		Doc: "Whether each non-null value must carry the ID of a schema registered under its subject, either as a " +
			"prefix or in the __value_schema_id header.",
	},
	{
		Name:       "confluent.key.subject.name.strategy",
		Type:       String,
		Default:    subjectStrategies[0],
		Validator:  subjectStrategies,
		Importance: Low,
		MoldauOnly: true,
		Doc: "The subject name strategy for keys. " +
			"The subject is derived from the topic name, the record name, or both.",
	},
	{
		Name:       "confluent.value.subject.name.strategy",
		Type:       String,
		Default:    subjectStrategies[0],
		Validator:  subjectStrategies,
		Importance: Low,
		MoldauOnly: true,
		Doc: "The subject name strategy for values. " +
			"The subject is derived from the topic name, the record name, or both.",
	},
	{
		Name: "moldau.schema.validation.count.only", Type: Boolean, Default: false, Importance: Low, MoldauOnly: true,
		Doc: "Whether records that fail schema validation are accepted and only counted in " +
			"moldau_schema_invalid_records_total.",
	},
}

func newSchemaValidation(v values) SchemaValidation {
	strategy := func(key string) SubjectStrategy {
		return SubjectStrategy(slices.Index(subjectStrategies, v.text(key)))
	}
	return SchemaValidation{
		ChecksKeys:   v.bool("confluent.key.schema.validation"),
		KeySubject:   strategy("confluent.key.subject.name.strategy"),
		ChecksValues: v.bool("confluent.value.schema.validation"),
		ValueSubject: strategy("confluent.value.subject.name.strategy"),
		OnlyCounts:   v.bool("moldau.schema.validation.count.only"),
	}
}
