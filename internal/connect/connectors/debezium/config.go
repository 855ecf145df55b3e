package debezium

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
)

const overridesKey, addedTablesKey = "snapshot.select.statement.overrides", "moldau.snapshot.added.tables"

// Config holds the parsed common settings.
type Config struct {
	// Prefix is topic.prefix, which is also the logical name of the database server.
	Prefix string
	// HeartbeatInterval is 0 if heartbeats are disabled.
	HeartbeatInterval time.Duration
	// HeartbeatQuery may be empty.
	HeartbeatQuery string
	MaxBatchSize   int
	// Placeholder stands for a value that the log does not contain.
	Placeholder []byte
	// SignalTable is the name of the signal table, or "" if that channel is not used.
	SignalTable string

	settings                    *connect.Config
	dialect                     Dialect
	namespaces, tables, columns Filter
	snapshotTables              patterns
	keyColumns                  patterns
	rules                       []columnRule
	skipped                     []string
	// signalTopic is empty if that channel is not used.
	signalTopic string
}

// NewConfig parses a configuration that matches Settings.
func NewConfig(d Dialect, settings *connect.Config) (*Config, error) {
	c := &Config{
		Prefix: settings.String("topic.prefix"), HeartbeatInterval: settings.Millis("heartbeat.interval.ms"),
		HeartbeatQuery: settings.String("heartbeat.action.query"), MaxBatchSize: settings.Int("max.batch.size"),
		settings: settings, dialect: d, skipped: settings.List("skipped.operations"),
	}
	var errs [9]error
	errs[8] = c.parseSignalSettings()
	c.namespaces, errs[0] = NewFilter(settings, d.Namespace)
	c.tables, errs[1] = NewFilter(settings, "table")
	c.columns, errs[2] = NewFilter(settings, "column")
	c.snapshotTables, errs[3] = settingPatterns(settings, "snapshot.include.collection.list")
	c.keyColumns, errs[4] = parseKeyColumns(settings.String("message.key.columns"))
	c.rules, errs[5] = parseColumnRules(settings)
	c.Placeholder, errs[6] = parsePlaceholder(settings.String("unavailable.value.placeholder"))
	if sanitizeTopic(c.Prefix) != c.Prefix {
		errs[7] = connect.Invalidf("topic.prefix", "use only letters, digits, dots, hyphens and underscores")
	}
	return c, errors.Join(errs[:]...)
}

func (c *Config) parseSignalSettings() error {
	channels := c.settings.List("signal.enabled.channels")
	if slices.Contains(channels, "kafka") {
		c.signalTopic = cmp.Or(c.settings.String("signal.kafka.topic"), c.Prefix+"-signal")
	}
	if slices.Contains(channels, "source") {
		c.SignalTable = strings.ReplaceAll(c.settings.String("signal.data.collection"), `"`, "")
	}
	switch {
	case sanitizeTopic(c.signalTopic) != c.signalTopic && c.settings.IsSet("signal.kafka.topic"):
		return connect.Invalidf("signal.kafka.topic", "use only letters, digits, dots, hyphens and underscores")
	case c.SignalTable != "" && !strings.Contains(c.SignalTable, "."):
		return connect.Invalidf("signal.data.collection", "the name must have the form %s.table", c.dialect.Namespace)
	}
	return nil
}

func parsePlaceholder(text string) ([]byte, error) {
	digits, isHex := strings.CutPrefix(text, "hex:")
	if !isHex {
		return []byte(text), nil
	}
	placeholder, err := hex.DecodeString(digits)
	if err != nil {
		return nil, connect.Invalidf("unavailable.value.placeholder", "hex: must be followed by pairs of hex digits")
	}
	return placeholder, nil
}

// parseKeyColumns returns one pattern for each column in message.key.columns.
func parseKeyColumns(text string) (patterns, error) {
	const key = "message.key.columns"
	var expressions []string
	for entry := range strings.SplitSeq(text, ";") {
		if strings.TrimSpace(entry) == "" {
			continue
		}
		table, columns, _ := strings.Cut(entry, ":")
		if table == "" || columns == "" {
			return nil, connect.Invalidf(key, "%q does not have the form table:column,column", entry)
		}
		for column := range strings.SplitSeq(columns, ",") {
			expressions = append(expressions, strings.TrimSpace(table)+"."+strings.TrimSpace(column))
		}
	}
	return compilePatterns(key, expressions)
}

// HasSignals reports whether the settings name a signal table or topic.
func (c *Config) HasSignals() bool { return c.SignalTable != "" || c.signalTopic != "" }

// Partition returns the partition of the offset that holds the position of the stream.
func (c *Config) Partition() map[string]any { return map[string]any{"server": c.Prefix} }

// Skips reports whether skipped.operations contains an operation: c, u, d or t.
func (c *Config) Skips(operation string) bool { return slices.Contains(c.skipped, operation) }

// TableID identifies a table.
type TableID struct {
	// Namespace is the schema in PostgreSQL, and the database in MySQL.
	Namespace string
	Name      string
}

// String returns the name that settings match, such as public.orders.
func (id TableID) String() string { return id.Namespace + "." + id.Name }

// CapturesNamespace reports whether the include and exclude lists select a schema or database.
func (c *Config) CapturesNamespace(name string) (bool, error) { return c.namespaces.Selects(name) }

// Captures reports whether the include and exclude lists select a table. The caller must rule out system tables.
func (c *Config) Captures(id TableID) (bool, error) {
	if selected, err := c.CapturesNamespace(id.Namespace); !selected {
		return false, err
	}
	return c.tables.Selects(id.String())
}

// CapturesColumn reports whether the include and exclude lists select a column. It is true if a match fails, because
// Emitter.NewTable reports that error.
func (c *Config) CapturesColumn(id TableID, column string) bool {
	selected, err := c.columns.Selects(id.String() + "." + column)
	return selected || err != nil
}

// HasKeyColumns reports whether message.key.columns selects one of the columns of a table.
func (c *Config) HasKeyColumns(id TableID, columns []string) bool {
	return slices.ContainsFunc(columns, func(column string) bool {
		matches, _ := c.keyColumns.matches(id.String() + "." + column) // Emitter.NewTable reports the error.
		return matches
	})
}

// KeyColumns returns the names of the columns in the key of a table's events. key is that of the table itself.
func (c *Config) KeyColumns(id TableID, columns, key []string) (names []string) {
	t := &Table{ID: id, Columns: make([]Column, len(columns))}
	for i, name := range columns {
		t.Columns[i].Name = name
	}
	positions, _ := c.keyOf(t, key) // Emitter.NewTable reports the error.
	for _, i := range positions {
		names = append(names, columns[i])
	}
	return names
}

// FeedsOutbox reports whether a connector has the transform EventRouter. That applies to all its tables, because only
// the worker can evaluate the transform's predicate.
func FeedsOutbox(settings *connect.Config) bool {
	names, _ := settings.Raw("transforms")
	return slices.ContainsFunc(strings.Split(names, ","), func(name string) bool {
		class, _ := settings.Raw("transforms." + strings.TrimSpace(name) + ".type")
		return strings.Contains(strings.ToLower(class), "eventrouter")
	})
}

// SnapshotOrder returns those of the captured tables that a snapshot reads. They are sorted by their position in
// table.include.list, and then by name.
func (c *Config) SnapshotOrder(captured []TableID) ([]TableID, error) {
	var ids []TableID
	ranks := map[TableID]int{}
	for _, id := range captured {
		selected, err := c.snapshotIncludes(id)
		if selected {
			ids = append(ids, id)
			ranks[id], err = c.tables.include.index(id.String())
		}
		if err != nil {
			return nil, err
		}
	}
	sorts.SortFunc(ids, func(a, b TableID) int {
		return cmp.Or(cmp.Compare(ranks[a], ranks[b]), cmp.Compare(a.String(), b.String()))
	})
	return ids, nil
}

// SnapshotsWhenAdded reports whether a table gets a snapshot when it joins the stream. The caller must also check that
// snapshot.mode reads rows.
func (c *Config) SnapshotsWhenAdded(id TableID) (bool, error) {
	selected, err := c.snapshotIncludes(id)
	return selected && c.settings.Bool(addedTablesKey), err
}

func (c *Config) snapshotIncludes(id TableID) (bool, error) {
	return Filter{include: c.snapshotTables}.Selects(id.String())
}

// Selection returns a value for incremental.Survey.Selection. It is a hash of the lists that select tables, and of
// further values that do so in the database.
func (c *Config) Selection(further ...any) string {
	hash := sha256.New()
	for _, kind := range []string{c.dialect.Namespace, "table"} {
		include, exclude := c.settings.String(kind+".include.list"), c.settings.String(kind+".exclude.list")
		_, _ = fmt.Fprintf(hash, "%q%q", include, exclude)
	}
	_, _ = fmt.Fprintln(hash, further...)
	return hex.EncodeToString(hash.Sum(nil)[:8])
}

// SharedTopicAlert is the name of the alert for the error of CheckTopics.
const SharedTopicAlert = "shared_topic"

// CheckTopics returns an error if two of the tables have the same topic.
func (c *Config) CheckTopics(tables []TableID) error {
	counts, shared := make(map[string]int, len(tables)), ""
	for _, id := range tables {
		topic := c.topicOf(id)
		counts[topic]++
		if counts[topic] > 1 {
			shared = max(shared, topic) // The message must not depend on the order of the tables.
		}
	}
	if shared == "" {
		return nil
	}
	var names []string
	for _, id := range tables {
		if c.topicOf(id) == shared {
			names = append(names, id.String())
		}
	}
	sorts.Sort(names)
	return connect.Invalidf("table.include.list", "the tables %s and %s have the same topic %s, so their rows would "+
		"overwrite each other. Rename one, or capture it with another connector", names[0], names[1], shared)
}

// SnapshotQuery returns the statement that the user has configured for the snapshot of a table, or "".
func (c *Config) SnapshotQuery(id TableID) string { return c.snapshotQuery(id.String()) }

func (c *Config) snapshotQuery(table string) string {
	for _, name := range c.settings.List(overridesKey) {
		if strings.ReplaceAll(name, `"`, "") == table {
			return strings.TrimRight(c.settings.WithPrefix(overridesKey + ".")[name], "; \t\r\n")
		}
	}
	return ""
}
