package jdbc

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
)

const offsetTableSetting, defaultOffsetTable = "moldau.offsets.table", "moldau_connect_offsets"

// These are the values of insert.mode and of the key mode.
const (
	modeInsert, modeUpsert, modeUpdate = "insert", "upsert", "update"

	keyNone, keyKafka, keyRecordKey, keyRecordValue = "none", "kafka", "record_key", "record_value"
)

// keySettings returns the names of the settings for the key mode and the key fields.
func keySettings(v vendor) (mode, fields string) {
	if v == debezium {
		return "primary.key.mode", "primary.key.fields"
	}
	return "pk.mode", "pk.fields"
}

func sharedSinkSettings(v vendor, batchSize string, extraModes ...string) []connect.Setting {
	keyMode, keyFields := keySettings(v)
	return []connect.Setting{
		{
			Name:    "insert.mode",
			Default: modeInsert,
			Values:  append([]string{modeInsert, modeUpsert, modeUpdate}, extraModes...),
			Doc:     "How a record is written. An upsert updates the row with the same key, or else inserts one.",
		},
		{
			Name: keyMode, Default: keyNone, Values: []string{keyNone, keyKafka, keyRecordKey, keyRecordValue},
			Doc: "The origin of the primary key. With kafka, it consists of the topic, the partition and the offset.",
		},
		listSetting(
			keyFields,
			"The fields of the primary key; by default, all fields. It names the columns if the key is "+
				"not a struct, or if the key mode is kafka.",
		),
		boolSetting("delete.enabled", "false", "Delete the row of a tombstone."),
		{
			Name: "batch.size", Type: connect.SettingInt, Default: batchSize,
			Doc: "The maximum number of records in a transaction.",
		},
		{
			Name: offsetTableSetting, Default: defaultOffsetTable,
			Doc: "The table that stores Kafka offsets, for exactly-once delivery. An empty value means at-least-once.",
		},
	}
}

func forkSinkSettings() []connect.Setting {
	return append(ignored("max.retries", "retry.backoff.ms"),
		connect.Setting{
			Name:     "table.name.format",
			Default:  "${topic}",
			Required: true,
			Doc:      "The table, optionally as schema.table. ${topic} stands for the topic.",
		},
		listSetting("fields.whitelist", "The fields of the value that are written; by default, all fields."),
		boolSetting("auto.create", "false", "Create a table that is missing."),
		boolSetting("auto.evolve", "false", "Add columns that are missing."),
	)
}

func confluentSinkSettings() []connect.Setting {
	return slices.Concat(forkSettings(confluent), sharedSinkSettings(confluent, "3000"), forkSinkSettings(),
		ignored("mssql.use.merge.holdlock", "table.types"),
		[]connect.Setting{
			boolSetting("replace.null.with.default", "false",
				"Write the default of an optional field instead of null. Confluent's default is true."),
			{
				Name: "string.output.value.column.name", Default: "record_value", Required: true,
				Doc: "The column for a value that is a string instead of a struct.",
			},
			{
				Name: "date.timezone", Default: "DB_TIMEZONE", Values: []string{"DB_TIMEZONE", "UTC"},
				Doc: "The time zone in which a date, which is midnight in UTC, is converted to a calendar day.",
			},
			unsupported("timestamp.fields.list", ""),
			unsupported("timestamp.precision.mode", "microseconds"),
			unsupported("trim.sensitive.log", "false"),
		})
}

func aivenSinkSettings() []connect.Setting {
	return slices.Concat(forkSettings(aiven), sharedSinkSettings(aiven, "3000", "multi"), forkSinkSettings(),
		[]connect.Setting{
			boolSetting("table.name.normalize", "false",
				"In the name of the table, replace each character except ASCII letters and digits with an underscore."),
			listSetting("topics.to.tables.mapping", "Pairs of the form topic:table. They replace table.name.format."),
		})
}

func debeziumSinkSettings() []connect.Setting {
	return slices.Concat(connectionSettings(debezium), sharedSinkSettings(debezium, "500"),
		ignored("connection.provider", "connection.pool.*", "connection.restart.on.errors", "flush.max.retries",
			"flush.retry.delay.ms", "dialect.postgres.unnest.insert.enabled", "dialect.sqlserver.identity.insert",
			"dialect.starrocks.catalog.name", "use.reduction.buffer", "keyed.message.batch.mode", "hibernate.dialect",
			"hibernate.show_sql", "hibernate.format_sql", "hibernate.c3p0.*", "hibernate.agroal.*"),
		[]connect.Setting{
			{
				Name:     "collection.name.format",
				Aliases:  []string{"table.name.format"},
				Default:  "${topic}",
				Required: true,
				Doc: "The name of the table. ${topic} stands for the topic with underscores instead of dots, and " +
					"${source.NAME} for a field of a change event's source.",
			},
			{
				Name: "schema.evolution", Default: "none", Values: []string{"none", "basic"},
				Doc: "With basic, missing tables and columns are created.",
			},
			{
				Name: "use.time.zone", Aliases: []string{"database.time_zone"}, Default: "UTC",
				Doc: "The time zone in which timestamps with a time zone are written.",
			},
			boolSetting("truncate.enabled", "false",
				"Delete all rows of a table for a truncate event. The topic must have one partition."),
			boolSetting("quote.identifiers", "false", "Whether names keep their case in PostgreSQL."),
			listSetting("field.include.list", "The fields that are written, each as field or topic:field."),
			listSetting("field.exclude.list", "The fields that are not written, each as field or topic:field."),
			{Name: "dialect.postgres.postgis.schema", Default: "public", Doc: "The schema of the PostGIS extension."},
			unsupported("collection.naming.strategy", "io.debezium.sink.naming.DefaultCollectionNamingStrategy"),
			unsupported("table.naming.strategy", "io.debezium.connector.jdbc.naming.DefaultTableNamingStrategy"),
			unsupported("column.naming.strategy", "io.debezium.connector.jdbc.naming.DefaultColumnNamingStrategy"),
			unsupported("collection.table.format", "${table}"),
			unsupported("cloud.events.schema.name.pattern", `.*CloudEvents\.Envelope$`),
			unsupported("enable.sces", "false"),
			unsupported("hibernate.*", ""),
		})
}

// sinkConfig holds the settings of a sink, independent of its vendor.
type sinkConfig struct {
	vendor                                        vendor
	insertMode, keyMode                           string
	keyFields                                     []string
	canDelete, canTruncate, canCreate, canAlter   bool
	keepsCase, replacesNull, requiresOffsetsTable bool
	// These are true if the sink skips such change events, although the user has not asked for that.
	skipsDeletesByDefault, skipsTruncatesByDefault bool
	batchSize                                      int
	offsetsTable                                   string
	// tableFor returns the unparsed name of a topic's table, or "" if the topic has no table.
	tableFor func(topic string) string
	// includes reports whether a field of a topic's values is written.
	includes func(topic, field string) bool
	// stringColumn is the column for a value that is a string. It is empty if such values are not allowed.
	stringColumn   string
	postgisSchema  string
	zone, dateZone *time.Location
}

func newSinkConfig(v vendor, config *connect.Config) (*sinkConfig, error) {
	keyMode, keyFields := keySettings(v)
	c := &sinkConfig{
		vendor: v, insertMode: config.String("insert.mode"), keyMode: config.String(keyMode),
		keyFields: config.List(keyFields), canDelete: config.Bool("delete.enabled"), keepsCase: keepsCase(v, config),
		batchSize: max(1, config.Int("batch.size")), offsetsTable: config.String(offsetTableSetting),
		requiresOffsetsTable: config.IsSet(offsetTableSetting),
	}
	var errs []error
	if v == debezium {
		errs = append(errs, c.readDebezium(config))
	} else {
		errs = append(errs, c.readFork(config))
	}
	if c.insertMode != modeInsert && c.keyMode == keyNone {
		errs = append(errs, connect.Invalidf(keyMode, "insert.mode=%s needs a primary key. Set this to %s or %s",
			c.insertMode, keyRecordKey, keyRecordValue))
	}
	if c.canDelete && c.keyMode != keyRecordKey && (v != debezium || c.keyMode != keyRecordValue) {
		errs = append(errs, connect.Invalidf(keyMode, "delete.enabled=true needs the value %s", keyRecordKey))
	}
	if c.keyMode == keyKafka && (c.keyFields == nil || v == debezium) {
		c.keyFields = []string{"__connect_topic", "__connect_partition", "__connect_offset"}
	}
	if c.keyMode == keyKafka && len(c.keyFields) != 3 {
		errs = append(errs, connect.Invalidf(keyFields, "the key mode kafka needs three column names, or none"))
	}
	return c, errors.Join(errs...)
}

func (c *sinkConfig) readFork(config *connect.Config) (err error) {
	c.canCreate, c.canAlter = config.Bool("auto.create"), config.Bool("auto.evolve")
	format, fields := config.String("table.name.format"), config.List("fields.whitelist")
	c.tableFor = func(topic string) string { return strings.ReplaceAll(format, "${topic}", topic) }
	c.includes = func(_, field string) bool { return fields == nil || slices.Contains(fields, field) }
	c.zone, err = timeZone(config, "db.timezone")
	c.dateZone = c.zone
	if c.vendor == aiven {
		return errors.Join(err, c.readAiven(config))
	}
	c.replacesNull = config.Bool("replace.null.with.default")
	c.stringColumn = config.String("string.output.value.column.name")
	if config.String("date.timezone") == "UTC" {
		c.dateZone = time.UTC
	}
	return err
}

func (c *sinkConfig) readAiven(config *connect.Config) error {
	if c.insertMode == "multi" {
		c.insertMode = modeInsert
	}
	if config.Bool("table.name.normalize") {
		formatted, special := c.tableFor, regexp.MustCompile(`\W`)
		c.tableFor = func(topic string) string { return special.ReplaceAllString(formatted(topic), "_") }
	}
	tables := map[string]string{}
	for _, pair := range config.List("topics.to.tables.mapping") {
		topic, table, ok := strings.Cut(pair, ":")
		if !ok {
			return connect.Invalidf("topics.to.tables.mapping", "%q does not have the form topic:table", pair)
		}
		tables[strings.TrimSpace(topic)] = strings.TrimSpace(table)
		c.tableFor = func(topic string) string { return tables[topic] }
	}
	return nil
}

func (c *sinkConfig) readDebezium(config *connect.Config) (err error) {
	c.canCreate = config.String("schema.evolution") == "basic"
	c.canAlter, c.canTruncate = c.canCreate, config.Bool("truncate.enabled")
	c.skipsDeletesByDefault = !config.IsSet("delete.enabled")
	c.skipsTruncatesByDefault = !config.IsSet("truncate.enabled")
	c.postgisSchema = config.String("dialect.postgres.postgis.schema")
	format := config.String("collection.name.format")
	c.tableFor = func(topic string) string {
		return strings.ReplaceAll(format, "${topic}", strings.ReplaceAll(topic, ".", "_"))
	}
	included, excluded := config.List("field.include.list"), config.List("field.exclude.list")
	if included != nil && excluded != nil {
		return connect.Invalidf("field.exclude.list", "set either this or field.include.list, but not both")
	}
	c.includes = func(topic, field string) bool {
		matches := func(entry string) bool { return entry == field || entry == topic+":"+field }
		return (included == nil || slices.ContainsFunc(included, matches)) && !slices.ContainsFunc(excluded, matches)
	}
	c.dateZone = time.UTC
	c.zone, err = timeZone(config, "use.time.zone")
	return err
}
