package mysql

import (
	"crypto/tls"
	"errors"
	"math"
	"net"
	"slices"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/security/tlsconfig"
)

// Plugins returns Debezium's connectors for MySQL and MariaDB.
func Plugins() []connect.Plugin {
	return []connect.Plugin{
		plugin("mysql", "MySql", "MySQL", "preferred"),
		plugin("mariadb", "MariaDb", "MariaDB", "disable"),
	}
}

func plugin(name, classPrefix, product, sslMode string) connect.Plugin {
	javaPackage := "io.debezium.connector." + name + "."
	dialect := debezium.Dialect{
		Connector: name, Namespace: "database", TopicNaming: "DefaultTopicNamingStrategy",
		TimeMode: "adaptive_time_microseconds", SourceName: javaPackage + "Source",
		SourceFields: []connect.Field{
			debezium.Optional("table", connect.TypeString), debezium.Required("server_id", connect.TypeInt64),
			debezium.Optional("gtid", connect.TypeString), debezium.Required("file", connect.TypeString),
			debezium.Required("pos", connect.TypeInt64), debezium.Required("row", connect.TypeInt32),
			debezium.Optional("thread", connect.TypeInt64), debezium.Optional("query", connect.TypeString),
		},
	}
	return connect.Plugin{
		Class: javaPackage + classPrefix + "Connector", TaskClass: javaPackage + classPrefix + "ConnectorTask",
		Doc:        "Captures the changes of " + product + " tables from the binlog.",
		HasOneTask: true, IsExactlyOnce: true,
		TakesSnapshots: func(c *connect.Config) bool { return c.String("snapshot.mode") != "initial_only" },
		Settings: slices.Concat(debezium.Settings(dialect), captureSettings(), historySettings(),
			connectionSettings(sslMode), []connect.Setting{
				debezium.Unsupported("sourceinfo.struct.maker", javaPackage+classPrefix+"SourceInfoStructMaker", ""),
			}),
		NewSource: func(settings *connect.Config) (connect.Source, error) {
			c, err := newConfig(dialect, settings)
			return &source{config: c}, err
		},
	}
}

func connectionSettings(sslMode string) []connect.Setting {
	stores := tlsconfig.ClientSettings("database.")
	for _, store := range []string{"database.ssl.keystore", "database.ssl.truststore"} {
		connect.Lookup(stores, store+".location").Aliases = []string{store}
	}
	*connect.Lookup(stores, "database.ssl.endpoint.identification.algorithm") = debezium.Unsupported(
		"database.ssl.endpoint.identification.algorithm", "https", "Use database.ssl.mode.")
	return slices.Concat([]connect.Setting{
		{Name: "database.hostname", Required: true, Doc: "The host name or IP address of the server."},
		{
			Name: "database.port", Type: connect.SettingInt, Default: "3306", Min: 1, Max: math.MaxUint16,
			Doc: "The port of the server.",
		},
		{Name: "database.user", Required: true, Doc: "The user that the connector logs in as."},
		{Name: "database.password", Type: connect.SettingPassword, Doc: "The password of that user."},
		{
			Name: "database.server.id", Type: connect.SettingLong, Required: true, Min: 1, Max: math.MaxUint32,
			Doc: "The connector's ID as a replica. No server, replica or other connector may have the same.",
		},
		{Name: "database.initial.statements", Doc: "Statements that start each connection, separated by semicolons."},
		{
			Name: "database.ssl.mode", Default: sslMode,
			Values: []string{
				"disabled", "preferred", "required", "verify_ca", "verify_identity",
				"disable", "trust", "verify-ca", "verify-full",
			},
			Doc: "Whether to use TLS, and how to check the server's certificate. The last four values are MariaDB's.",
		},
		{
			Name: "connect.timeout.ms", Type: connect.SettingInt, Default: "30000", Min: 1,
			Doc: "The time limit for connecting and logging in.",
		},
		{
			Name: "connect.keep.alive.interval.ms", Type: connect.SettingLong, Default: "60000", Min: 1,
			Doc: "The connector connects again if the server sends neither changes nor heartbeats for this time.",
		},
	}, stores, debezium.Ignored(
		"connect.keep.alive", "connect.keep.alive.max.reconnect.attempts",
		"use.nongraceful.disconnect", "binlog.net.read.timeout", "binlog.net.write.timeout",
		"database.server.id.offset", "database.query.timeout.ms", "database.jdbc.driver", "database.protocol",
		"database.dbname", "database.allowPublicKeyRetrieval", "database.useSSL", "database.connectionTimeZone",
		"database.serverTimezone", "database.characterEncoding", "database.useUnicode", "database.autoReconnect",
		"database.zeroDateTimeBehavior", "database.connectTimeout", "database.socketTimeout", "database.tcpKeepAlive",
		"database.useCursorFetch", "database.fetchSize", "database.responseBuffering", "connector.adapter",
		// Debezium uses these only for databases that have schemas.
		"schema.include.list", "schema.exclude.list", "schema.whitelist", "schema.blacklist",
	), []connect.Setting{
		debezium.Unsupported("database.*", "", "It is an option of the JDBC driver. Remove it."),
		debezium.Unsupported("driver.*", "", "It is an option of the JDBC driver. Remove it."),
	})
}

func captureSettings() []connect.Setting {
	return slices.Concat([]connect.Setting{
		{
			Name: "snapshot.mode", Default: "initial",
			Values: []string{
				"initial", "initial_only", "always", "when_needed", "no_data", "recovery", "never",
				"schema_only", "schema_only_recovery",
			},
			Doc: "When the connector copies the existing rows. initial copies them if there is no offset.",
		},
		{
			Name:    "snapshot.locking.mode",
			Default: "minimal",
			Values:  []string{"minimal", "extended", "none"},
			Doc:     "Whether a snapshot blocks writes only at its start, until its end, or not at all.",
		},
		{
			Name: "snapshot.lock.timeout.ms", Type: connect.SettingLong, Default: "10000",
			Doc: "The time for which a snapshot waits for a lock.",
		},
		boolean(
			"include.schema.changes",
			true,
			"Write an event for each DDL statement to the topic named topic.prefix.",
		),
		boolean("include.query", false, "Add the statement to source.query, if the binlog contains it."),
		boolean("enable.time.adjuster", true, "Treat the years from 0 to 99 as 1970 to 2069."),
		boolean(
			"gtid.ignore.on.recovery",
			false,
			"Continue at the file and position of the offset, and not at its GTIDs.",
		),
		{
			Name: "bigint.unsigned.handling.mode", Default: "long", Values: []string{"long", "precise"},
			Doc: "The type of BIGINT UNSIGNED. With long, values from 2^63 become negative. precise is a Decimal.",
		},
		{
			Name:    "inconsistent.schema.handling.mode",
			Default: "fail",
			Values:  []string{"fail", "warn", "skip", "ignore"},
			Doc:     "What happens to a change of a captured table whose definition is unknown. All but fail skip it.",
		},
		debezium.Unsupported("event.deserialization.failure.handling.mode", "fail",
			"Use event.processing.failure.handling.mode."),
		debezium.Unsupported("binlog.buffer.size", "0", ""),
		debezium.Unsupported("gtid.source.includes", "", ""),
		debezium.Unsupported("gtid.source.excludes", "", ""),
		debezium.Unsupported("resolve.create.table.like.schema", "false", ""),
		debezium.Unsupported("snapshot.new.tables", "off", ""),
	}, debezium.Ignored("gtid.source.filter.dml.events", "gtid.new.channel.position", "ddl.parser.type",
		"ddl.parser.mode", "min.row.count.to.stream.results", "snapshot.mode.configuration.based.*"))
}

func boolean(name string, isSet bool, doc string, aliases ...string) connect.Setting {
	setting := connect.Setting{Name: name, Aliases: aliases, Type: connect.SettingBool, Default: "false", Doc: doc}
	if isSet {
		setting.Default = "true"
	}
	return setting
}

// These are the prefixes of the schema history's settings, since and before Debezium 2.0.
const (
	historyKey    = "schema.history.internal"
	oldHistoryKey = "database.history"
)

func historySettings() []connect.Setting {
	const kafka = "io.debezium.storage.kafka.history.KafkaSchemaHistory"
	settings := []connect.Setting{
		{
			Default: kafka, Doc: "Where the connector stores the definitions of tables: a topic, a file, or memory.",
			Values: []string{
				kafka,
				"io.debezium.storage.file.history.FileSchemaHistory",
				"io.debezium.relational.history.MemorySchemaHistory",
				"io.debezium.relational.history.KafkaDatabaseHistory",
				"io.debezium.relational.history.FileDatabaseHistory",
				"io.debezium.relational.history.MemoryDatabaseHistory",
			},
		},
		{Name: ".kafka.topic", Doc: "The topic of the schema history. The connector creates it if it is missing."},
		{
			Name: ".kafka.bootstrap.servers", Type: connect.SettingList,
			Doc: "The cluster of that topic. The default is the worker's cluster.",
		},
		{Name: ".file.filename", Doc: "The file of the schema history."},
		boolean(
			".skip.unparseable.ddl",
			false,
			"Continue after DDL that cannot be applied. Its table is then unknown.",
		),
		boolean(".store.only.captured.tables.ddl", false, "Record and report only the DDL of captured tables.",
			oldHistoryKey+".store.only.monitored.tables.ddl"),
		boolean(".store.only.captured.databases.ddl", false, "Record and report only the DDL of captured databases."),
		debezium.Unsupported(".ddl.filter", "", ""),
	}
	for i := range settings {
		s := &settings[i]
		s.Name, s.Aliases = historyKey+s.Name, append(s.Aliases, oldHistoryKey+s.Name)
	}
	for _, prefix := range []string{historyKey, oldHistoryKey} {
		for _, secret := range []string{".*.sasl.jaas.config", ".*.password", ".*.key", ".*.secret"} {
			settings = append(settings, connect.Setting{
				Name: prefix + secret, Type: connect.SettingPassword, Doc: "A secret for the cluster of the history.",
			})
		}
		settings = append(settings, connect.Setting{
			Name: prefix + ".producer.*", Doc: "The security properties for reading and writing in another cluster.",
		})
		settings = append(settings, debezium.Ignored(prefix+".consumer.*", prefix+".kafka.*", prefix+".name",
			prefix+".prefer.ddl", prefix+".memory.optimization", prefix+".connector.*")...)
	}
	return append(settings, debezium.Unsupported("internal."+historyKey+".ddl.filter", "", ""))
}

// config holds the parsed settings of a connector.
type config struct {
	*debezium.Config
	settings *connect.Config
	// connector is mysql or mariadb. It appears in events, and says nothing about the server.
	connector    string
	address      string
	tls          *tls.Config // nil disables TLS
	snapshotMode string
}

func newConfig(dialect debezium.Dialect, settings *connect.Config) (*config, error) {
	c := &config{
		settings: settings, connector: dialect.Connector, snapshotMode: settings.String("snapshot.mode"),
		address: net.JoinHostPort(settings.String("database.hostname"), settings.String("database.port")),
	}
	switch c.snapshotMode {
	case "schema_only":
		c.snapshotMode = "no_data"
	case "schema_only_recovery":
		c.snapshotMode = "recovery"
	}
	var commonErr, tlsErr, timeErr error
	c.Config, commonErr = debezium.NewConfig(dialect, settings)
	c.tls, tlsErr = newTLSConfig(settings)
	if settings.String("time.precision.mode") == "adaptive" {
		timeErr = connect.Invalidf("time.precision.mode", "adaptive cannot hold every TIME. Use %s", dialect.TimeMode)
	}
	return c, errors.Join(commonErr, tlsErr, timeErr, checkHistorySettings(settings))
}
