package jdbc

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/saferegexp"
)

func sharedSourceSettings(batchRows string, numericMappings ...string) []connect.Setting {
	return []connect.Setting{
		{
			Name:     "mode",
			Required: true,
			Values:   []string{"bulk", "incrementing", "timestamp", "timestamp+incrementing"},
			Doc:      "The columns by which new rows are found. With bulk, each poll reads all rows.",
		},
		{
			Name: "incrementing.column.name",
			Doc:  "An integer column that is larger in each new row. The default is the table's auto-increment column.",
		},
		listSetting(
			"timestamp.column.name",
			"Columns with the time of a row's last change. The first one that is not null counts.",
		),
		boolSetting(
			"validate.non.null",
			"true",
			"Fail if the columns of the mode may be null, because such rows would be missed.",
		),
		listSetting("table.whitelist", "The tables to read, with or without their schema; by default, all tables."),
		listSetting("table.blacklist", "The tables not to read."),
		{Name: "catalog.pattern", Doc: "A LIKE pattern for the MySQL databases whose tables are read."},
		{Name: "schema.pattern", Doc: "A LIKE pattern for the PostgreSQL schemas whose tables are read."},
		{
			Name: "table.types", Type: connect.SettingList, Default: "TABLE", Doc: "The kinds of tables to read.",
			Values: []string{"TABLE", "VIEW", "MATERIALIZED VIEW", "PARTITIONED TABLE", "FOREIGN TABLE"},
		},
		{
			Name: "query",
			Doc:  "A query to read instead of tables. Unless the mode is bulk, a WHERE clause is appended to it.",
		},
		{
			Name: "topic.prefix",
			Doc:  "The text before the table's name in the name of a topic. For a query, it is the topic.",
		},
		{
			Name:    "poll.interval.ms",
			Type:    connect.SettingInt,
			Default: "5000",
			Doc:     "The delay between two queries of a table.",
		},
		{
			Name: "table.poll.interval.ms", Type: connect.SettingLong, Default: "60000",
			Doc: "The delay between two searches for new tables.",
		},
		{
			Name: "batch.max.rows", Type: connect.SettingInt, Default: batchRows, Min: 1,
			Doc: "The maximum number of rows that are sent to Kafka together.",
		},
		{
			Name: "timestamp.delay.interval.ms", Type: connect.SettingLong, Default: "0", Min: math.MinInt64,
			Doc: "How old a timestamp must be before its row is read. It should exceed the duration of a transaction.",
		},
		{
			Name:   "numeric.mapping",
			Values: append([]string{"", "none", "precision_only", "best_fit"}, numericMappings...),
			Doc:    "Which of PostgreSQL's numeric columns become integers or doubles instead of decimals.",
		},
		boolSetting("numeric.precision.mapping", "false", "The former way to set numeric.mapping=precision_only."),
	}
}

func confluentSourceSettings() []connect.Setting {
	return slices.Concat(
		forkSettings(confluent),
		sharedSourceSettings("1000", "best_fit_eager_double"),
		ignored(
			"max.buffer.size",
			"poll.linger.ms",
			"query.retry.attempts",
			"table.monitoring.startup.polling.limit.ms",
		),
		[]connect.Setting{
			listSetting(
				"table.include.list",
				"Regular expressions for the tables to read, matched against schema.table.",
			),
			listSetting("table.exclude.list", "Regular expressions for the tables not to read."),
			listSetting(
				"incrementing.column.mapping",
				"Pairs of the form REGEX:column, instead of incrementing.column.name.",
			),
			listSetting(
				"timestamp.columns.mapping",
				"Pairs of the form REGEX:[column|column], instead of timestamp.column.name.",
			),
			{Name: "query.masked", Type: connect.SettingPassword, Doc: "Like query, but the worker does not show it."},
			{Name: "query.suffix", Doc: "SQL that is appended to each query."},
			{
				Name: "timestamp.initial",
				Type: connect.SettingLong,
				Min:  math.MinInt64,
				Doc:  "The milliseconds since 1970 after which a table without an offset is read. -1 is now.",
			},
			{
				Name: "timestamp.granularity", Default: "connect_logical", Doc: "The representation of timestamps.",
				Values: []string{
					"connect_logical", "micros_long", "micros_string", "micros_iso_datetime_string", "nanos_long",
					"nanos_string", "nanos_iso_datetime_string",
				},
			},
			{
				Name: "transaction.isolation.mode", Default: "DEFAULT",
				Values: []string{"DEFAULT", "READ_COMMITTED", "REPEATABLE_READ", "SERIALIZABLE"},
				Doc:    "Has no effect, because each query is its own transaction and reads one snapshot.",
			},
		},
	)
}

func aivenSourceSettings() []connect.Setting {
	return slices.Concat(forkSettings(aiven), sharedSourceSettings("100"), []connect.Setting{
		{
			Name: "timestamp.initial.ms", Type: connect.SettingLong, Default: "0", Min: math.MinInt64,
			Doc: "The milliseconds since 1970 after which a table without an offset is read.",
		},
		{
			Name: "incrementing.initial", Type: connect.SettingLong, Default: "-1", Min: math.MinInt64,
			Doc: "The value of the incrementing column after which a table without an offset is read.",
		},
		unsupported("table.names.qualify", "true"),
	})
}

// sourceConfig holds the settings of a source, independent of its vendor.
type sourceConfig struct {
	vendor                                    vendor
	usesID, usesTimestamp                     bool
	idColumns, timestampColumns               columnChoice
	rejectsNullable, keepsCase                bool
	query, suffix, topicPrefix                string
	catalogPattern, schemaPattern             string
	tableTypes, whitelist, blacklist          []string
	included, excluded                        []*regexp.Regexp
	pollInterval, listInterval, timestampWait time.Duration
	batchRows                                 int
	numericMapping, granularity               string
	hasChosenGranularity                      bool
	zone                                      *time.Location
	// initial is the position in a table without an offset. If startsNow is true, its timestamp is the current time.
	initial   position
	startsNow bool
}

// columnChoice names columns either for all tables, or for each table that matches a pattern.
type columnChoice struct {
	all      []string
	patterns []*regexp.Regexp
	columns  [][]string
}

func newSourceConfig(v vendor, config *connect.Config) (*sourceConfig, error) {
	mode := config.String("mode")
	c := &sourceConfig{
		vendor:           v,
		usesID:           strings.Contains(mode, "incrementing"),
		usesTimestamp:    strings.Contains(mode, "timestamp"),
		idColumns:        columnChoice{all: config.List("incrementing.column.name")},
		timestampColumns: columnChoice{all: config.List("timestamp.column.name")},
		rejectsNullable:  config.Bool("validate.non.null"),
		keepsCase:        keepsCase(v, config),
		query:            config.String("query"),
		topicPrefix:      config.String("topic.prefix"),
		catalogPattern:   config.String("catalog.pattern"),
		schemaPattern:    config.String("schema.pattern"),
		tableTypes:       config.List("table.types"),
		whitelist:        config.List("table.whitelist"),
		blacklist:        config.List("table.blacklist"),
		pollInterval:     config.Millis("poll.interval.ms"),
		listInterval: config.Millis(
			"table.poll.interval.ms",
		),
		timestampWait:  config.Millis("timestamp.delay.interval.ms"),
		batchRows:      config.Int("batch.max.rows"),
		numericMapping: config.String("numeric.mapping"),
	}
	if c.numericMapping == "" && config.Bool("numeric.precision.mapping") {
		c.numericMapping = "precision_only"
	}
	var zoneErr, vendorErr error
	c.zone, zoneErr = timeZone(config, "db.timezone")
	if v == aiven {
		c.initial = position{time.UnixMilli(config.Long("timestamp.initial.ms")), config.Long("incrementing.initial")}
	} else {
		vendorErr = c.readConfluent(config)
	}
	c.query = strings.TrimRight(c.query, "; \t\r\n")
	return c, errors.Join(zoneErr, vendorErr, c.check(config))
}

func (c *sourceConfig) readConfluent(config *connect.Config) error {
	c.query, c.suffix = cmp.Or(config.String("query.masked"), c.query), config.String("query.suffix")
	c.granularity = config.String("timestamp.granularity")
	c.hasChosenGranularity = c.vendor == confluent && config.IsSet("timestamp.granularity")
	initial := config.Long("timestamp.initial")
	c.initial, c.startsNow = position{time.UnixMilli(initial), -1}, initial == -1
	var errs []error
	compile := func(name, expression string) *regexp.Regexp {
		pattern, err := saferegexp.CompileJavaFullMatch(strings.TrimSpace(expression))
		if err != nil {
			errs = append(errs, &connect.SettingError{Name: name, Err: err})
		}
		return pattern
	}
	for name, patterns := range map[string]*[]*regexp.Regexp{
		"table.include.list": &c.included, "table.exclude.list": &c.excluded,
	} {
		for _, expression := range config.List(name) {
			*patterns = append(*patterns, compile(name, expression))
		}
	}
	for name, choice := range map[string]*columnChoice{
		"incrementing.column.mapping": &c.idColumns, "timestamp.columns.mapping": &c.timestampColumns,
	} {
		for _, pair := range config.List(name) {
			expression, columns, ok := strings.Cut(pair, ":")
			if !ok {
				errs = append(
					errs,
					connect.Invalidf(name, "%q needs a colon between the expression and the columns", pair),
				)
			}
			choice.patterns = append(choice.patterns, compile(name, expression))
			choice.columns = append(choice.columns, strings.Split(strings.Trim(columns, "[] "), "|"))
		}
	}
	return errors.Join(errs...)
}

func (c *sourceConfig) check(config *connect.Config) error {
	hasTableList := c.whitelist != nil || c.blacklist != nil || c.included != nil || c.excluded != nil
	switch {
	case c.whitelist != nil && c.blacklist != nil:
		return connect.Invalidf("table.blacklist", "set either this or table.whitelist, but not both")
	case c.query != "" && hasTableList:
		return connect.Invalidf("query", "set either a query or a list of tables, but not both")
	case c.query != "" && c.topicPrefix == "":
		return connect.Invalidf("topic.prefix", "a query needs this setting, because it is the name of the topic")
	case c.query != "" && c.usesID && c.idColumns.all == nil:
		return connect.Invalidf("incrementing.column.name", "this mode needs the name of a column of the query")
	case c.usesTimestamp && c.timestampColumns.all == nil && (c.query != "" || c.timestampColumns.patterns == nil):
		return connect.Invalidf("timestamp.column.name", "this mode needs the name of a column")
	case !c.usesID && strings.EqualFold(config.WithPrefix("")["exactly.once.support"], "required"):
		return connect.Invalidf(
			"mode",
			"a crash can repeat rows in this mode, but exactly.once.support is required. Use "+
				"incrementing or timestamp+incrementing",
		)
	}
	return nil
}

// selects reports whether the lists of tables select a table.
func (c *sourceConfig) selects(db database, table tableName) bool {
	isNamed := func(name string) bool { return name == table.name || name == table.String() || name == table.sql(db) }
	matches := func(pattern *regexp.Regexp) bool { return pattern.MatchString(table.String()) }
	if c.whitelist == nil && table.name == defaultOffsetTable {
		return false
	}
	return (c.whitelist == nil || slices.ContainsFunc(c.whitelist, isNamed)) &&
		!slices.ContainsFunc(c.blacklist, isNamed) &&
		(c.included == nil || slices.ContainsFunc(c.included, matches)) &&
		!slices.ContainsFunc(c.excluded, matches)
}

func (c columnChoice) of(table tableName) (columns []string, _ error) {
	if c.patterns == nil {
		return c.all, nil
	}
	matches := 0
	for i, pattern := range c.patterns {
		if pattern.MatchString(table.String()) {
			columns, matches = c.columns[i], matches+1
		}
	}
	if matches != 1 {
		return nil, fmt.Errorf("a column mapping must match the table exactly once, but matches %d times", matches)
	}
	return columns, nil
}
