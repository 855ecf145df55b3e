package config

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/kafka/tableconfig"
)

// icebergTopicKeys are the topic keys for Iceberg tables. Apache Kafka does not have them.
var icebergTopicKeys = []Key{
	{
		Name: "iceberg.enable", Type: Boolean, Default: false, Importance: Medium, MoldauOnly: true,
		Doc: "Whether the brokers copy the topic's records to an Iceberg table in the object store. " +
			"Retention and compaction keep each record until it is in the table.",
	},
	{
		Name: "iceberg.mode", Type: String, Default: string(tableconfig.Append), Importance: Medium, MoldauOnly: true,
		Validator: oneOf{string(tableconfig.Append), string(tableconfig.Upsert), string(tableconfig.Debezium)},
		Doc: "How records become rows: append adds a row for each record, upsert replaces or deletes the row with " +
			"the record's key, and debezium applies change events by key. The mode of a table cannot change.",
	},
	{
		Name: "iceberg.partition.by", Type: String, Default: "auto", Importance: Medium, MoldauOnly: true,
		Validator: partitioningValidator{},
		Doc: "The partition spec of the table, such as 'hour(kafka.timestamp), bucket(8, user_id), country', or " +
			"none. The value auto means day(kafka.timestamp) in the mode append, and none in the other modes.",
	},
	{
		Name: "iceberg.schema.enable", Type: Boolean, Default: true, Importance: Low, MoldauOnly: true,
		Doc: "Whether values are decoded into columns with the schemas in the registry. " +
			"If false, each value is stored in one column.",
	},
	{
		Name: "iceberg.commit.interval.ms", Type: Long, Default: int64(30_000), Importance: Low, MoldauOnly: true,
		Validator: between{100, 3_600_000},
		Doc: "The time in milliseconds between two commits of a broker to the table. " +
			"Maintenance runs at ten times this interval.",
	},
	{
		Name: "iceberg.snapshot.retention.ms", Type: Long, Default: int64(3_600_000), Importance: Low, MoldauOnly: true,
		Validator: between{1000, 30 * 86_400_000},
		Doc: "The time in milliseconds for which a snapshot stays readable after a newer one has replaced it. " +
			"It limits time travel and the duration of queries. At least ten commit intervals are always kept.",
	},
}

// icebergKeys are the broker keys for Iceberg tables.
var icebergKeys = []Key{
	{
		Name: "moldau.iceberg.catalog.url", Type: String, Default: "", Importance: Medium, MoldauOnly: true,
		Validator: httpURL,
		Doc: "The URL of an external Iceberg REST catalog, without /v1. If empty, the built-in catalog is used. " +
			"Set the same value on all brokers.",
	},
	{
		Name: "moldau.iceberg.catalog.warehouse", Type: String, Default: "", Importance: Low, MoldauOnly: true,
		Doc: "The warehouse to request from the external catalog.",
	},
	{
		Name: "moldau.iceberg.catalog.namespace", Type: String, Default: TableNamespace, Importance: Low,
		MoldauOnly: true, Validator: nonEmptyText{},
		Doc: "The namespace of the tables in the external catalog. Each cluster needs its own.",
	},
	{
		Name: "moldau.iceberg.catalog.token", Type: Password, Importance: Low, MoldauOnly: true,
		Doc: "The bearer token for the external catalog.",
	},
	{
		Name: "moldau.iceberg.catalog.credential", Type: Password, Importance: Low, MoldauOnly: true,
		Doc: "The OAuth client credentials for the external catalog, as CLIENT_ID:CLIENT_SECRET.",
	},
	{
		Name: "moldau.iceberg.catalog.oauth2.url", Type: String, Default: "", Importance: Low, MoldauOnly: true,
		Validator: httpURL,
		Doc: "The token endpoint for moldau.iceberg.catalog.credential. " +
			"If empty, it is /v1/oauth/tokens below the URL of the catalog.",
	},
	{
		Name: "moldau.iceberg.catalog.scope", Type: String, Default: "catalog", Importance: Low, MoldauOnly: true,
		Doc: "The OAuth scope for moldau.iceberg.catalog.credential.",
	},
}

// TableNamespace is the namespace of the tables in the built-in catalog.
const TableNamespace = "moldau"

func icebergSettings(v values) tableconfig.Broker {
	return tableconfig.Broker{
		Catalog: tableconfig.Catalog{
			URL:        strings.TrimSuffix(v.text("moldau.iceberg.catalog.url"), "/"),
			Warehouse:  v.text("moldau.iceberg.catalog.warehouse"),
			Namespace:  v.text("moldau.iceberg.catalog.namespace"),
			Token:      v.text("moldau.iceberg.catalog.token"),
			Credential: v.text("moldau.iceberg.catalog.credential"),
			OAuth2URL:  v.text("moldau.iceberg.catalog.oauth2.url"),
			Scope:      v.text("moldau.iceberg.catalog.scope"),
		},
	}
}

func topicTable(v values) tableconfig.Topic {
	t := tableconfig.Topic{
		Enabled:        v.bool("iceberg.enable"),
		Mode:           tableconfig.Mode(v.text("iceberg.mode")),
		UsesSchemas:    v.bool("iceberg.schema.enable"),
		CommitInterval: v.duration("iceberg.commit.interval.ms", time.Millisecond),
	}
	t.MaintenanceInterval = 10 * t.CommitInterval
	t.SnapshotRetention = max(v.duration("iceberg.snapshot.retention.ms", time.Millisecond), t.MaintenanceInterval)
	text := v.text("iceberg.partition.by")
	if text == "auto" && t.Mode == tableconfig.Append {
		text = "day(kafka.timestamp)"
	}
	t.PartitionBy, _ = parsePartitioning(text) // The key's validator has accepted the text.
	return t
}

// checkTable checks the constraints on a topic with iceberg.enable=true. v holds all values of the topic, and existing
// its former overrides.
func checkTable(broker, v values, existing map[string]string) error {
	if !broker.hasStore() {
		return messageError("iceberg.enable=true needs an object store for the table, but the cluster has none. " +
			"Start all nodes with --store URL, or set moldau.store.url. The URL can be a directory.")
	}
	was := topicValues(broker, existing)
	if mode := was.text("iceberg.mode"); was.bool("iceberg.enable") && mode != v.text("iceberg.mode") {
		return messageError("iceberg.mode cannot change, because the topic has a table in the mode %s. "+
			"To rebuild the table, set iceberg.enable=false, delete the table, and enable it with the new mode.", mode)
	}
	return nil
}

// ValidateTableTopic returns INVALID_CONFIG if the overrides enable a table for a topic that cannot have one.
func (b *Broker) ValidateTableTopic(name string, overrides map[string]string) error {
	if isSystemTopic(name) && b.ResolveTopic(overrides).Table.Enabled {
		return invalidConfig(messageError("%s cannot have iceberg.enable=true, because it is an internal topic.", name))
	}
	return nil
}

// maxPartitionFields is the maximum number of elements in iceberg.partition.by.
const maxPartitionFields = 8

// partitionField matches the first element of a partition spec. Its groups are the transform, the transform's number,
// the column in parentheses, and a column without a transform.
var partitionField = regexp.MustCompile(
	`^\s*(?:(\w+)\s*\(\s*(?:(\d+)\s*,\s*)?([^\s(),]+)\s*\)|([^\s(),]+))\s*(?:,|$)`)

// parsePartitioning parses a partition spec in the syntax of Spark's PARTITIONED BY.
func parsePartitioning(text string) (fields []tableconfig.PartitionField, _ error) {
	if text == "auto" || text == "none" {
		return nil, nil
	}
	seen := map[tableconfig.PartitionField]bool{}
	for text != "" || fields == nil {
		m := partitionField.FindStringSubmatch(text)
		if m == nil {
			return nil, errors.New("it is not a list of columns and transforms")
		}
		text = text[len(m[0]):]
		name, width := strings.ToLower(m[1]), m[2]
		field := tableconfig.PartitionField{Column: m[3] + m[4], Transform: strings.TrimSuffix(name, "s")}
		kind := field
		switch field.Transform {
		case "year", "month", "day", "hour":
			kind.Transform = "time" // Iceberg allows only one of these for a column.
			if width != "" {
				return nil, fmt.Errorf("%s takes only a column", name)
			}
		case "bucket", "truncate":
			n, err := strconv.ParseInt(width, 10, 32)
			if err != nil || n < 1 {
				return nil, fmt.Errorf("%s takes a positive number and a column", name)
			}
			field.Transform = fmt.Sprintf("%s[%d]", field.Transform, n)
		default:
			if name != "" {
				return nil, fmt.Errorf("%.40s is not one of year, month, day, hour, bucket and truncate", name)
			}
			field.Transform = "identity"
		}
		if seen[kind] {
			return nil, fmt.Errorf("the column %.80s has two transforms of the same kind", field.Column)
		}
		seen[kind] = true
		fields = append(fields, field)
		if len(fields) > maxPartitionFields {
			return nil, fmt.Errorf("it has more than %d fields", maxPartitionFields)
		}
	}
	return fields, nil
}

type partitioningValidator struct{}

func (partitioningValidator) Check(name string, value any) error {
	text, _ := value.(string)
	if _, err := parsePartitioning(text); err != nil {
		return valueError(name, text, "The partition spec is invalid, because "+err.Error()+
			". Use auto, none, or a list such as hour(kafka.timestamp), bucket(8, user_id), country")
	}
	return nil
}

func (partitioningValidator) String() string {
	return "auto, none, or a list of columns and transforms"
}
