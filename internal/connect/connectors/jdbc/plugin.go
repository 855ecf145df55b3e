package jdbc

import (
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/javatime"
)

// vendor is the author of a Java connector. The vendors differ in their settings, defaults and column types.
type vendor uint8

const (
	confluent vendor = iota
	aiven
	debezium
)

// Plugins returns the SQL connectors.
func Plugins() []connect.Plugin {
	return []connect.Plugin{
		sinkPlugin(confluent, "io.confluent.connect.jdbc.", "sink.JdbcSinkTask", confluentSinkSettings()),
		sinkPlugin(aiven, "io.aiven.connect.jdbc.", "sink.JdbcSinkTask", aivenSinkSettings()),
		sinkPlugin(debezium, "io.debezium.connector.jdbc.", "JdbcSinkConnectorTask", debeziumSinkSettings()),
		sourcePlugin(confluent, "io.confluent.connect.jdbc.", confluentSourceSettings()),
		sourcePlugin(aiven, "io.aiven.connect.jdbc.", aivenSourceSettings()),
	}
}

func sinkPlugin(v vendor, javaPackage, task string, settings []connect.Setting) connect.Plugin {
	return connect.Plugin{
		Class:         javaPackage + "JdbcSinkConnector",
		TaskClass:     javaPackage + task,
		Settings:      settings,
		IsExactlyOnce: true,
		Doc:           "Writes records to the tables of PostgreSQL, MySQL or MariaDB.",
		NewSink:       func(config *connect.Config) (connect.Sink, error) { return newSink(v, config) },
	}
}

func sourcePlugin(v vendor, javaPackage string, settings []connect.Setting) connect.Plugin {
	return connect.Plugin{
		Class:         javaPackage + "JdbcSourceConnector",
		TaskClass:     javaPackage + "source.JdbcSourceTask",
		Settings:      settings,
		Doc:           "Reads the rows of tables or of a query from PostgreSQL, MySQL or MariaDB at intervals.",
		IsExactlyOnce: true, // newSourceConfig rejects exactly.once.support=required in the modes that are not.
		NewSource:     func(config *connect.Config) (connect.Source, error) { return newSource(v, config) },
	}
}

const urlSetting = "connection.url"

// connectionSettings returns the settings that all the connectors have.
func connectionSettings(v vendor) []connect.Setting {
	user := connect.Setting{Name: "connection.user", Doc: "The database user."}
	if v == debezium {
		user.Name = "connection.username"
	}
	return []connect.Setting{
		{
			Name: urlSetting, Type: connect.SettingPassword, Required: true,
			Doc: "A URL that starts with jdbc:postgresql:, jdbc:mysql: or jdbc:mariadb:.",
		},
		user,
		{Name: "connection.password", Type: connect.SettingPassword, Doc: "The password of the database user."},
	}
}

// forkSettings returns the settings that the sources and sinks of Confluent and Aiven share. Aiven's connectors are a
// fork of Confluent's.
func forkSettings(v vendor) []connect.Setting {
	settings := append(connectionSettings(v), connect.Setting{
		Name: "db.timezone", Default: "UTC", Doc: "The time zone of columns whose type has no time zone.",
	}, connect.Setting{
		Name: "dialect.name", Values: []string{"", "PostgreSqlDatabaseDialect", "MySqlDatabaseDialect"},
		Doc: "Has no effect, because the URL determines the dialect.",
	})
	settings = append(settings, ignored("connection.attempts", "connection.backoff.ms")...)
	const quoteDoc = "Whether names keep their case in PostgreSQL. Otherwise they are converted to lower case."
	if v == aiven {
		return append(settings, boolSetting("sql.quote.identifiers", "true", quoteDoc))
	}
	return append(
		settings,
		connect.Setting{
			Name: "quote.sql.identifiers", Default: "always", Values: []string{"always", "never"}, Doc: quoteDoc,
		},
		connect.Setting{
			Name: "date.calendar.system", Default: "LEGACY", Values: []string{"LEGACY", "PROLEPTIC_GREGORIAN"},
			Doc: "Has no effect. Dates before October 1582 always use the proleptic Gregorian calendar.",
		},
		unsupported("jdbc.credentials.provider.class", "io.confluent.connect.jdbc.util.DefaultJdbcCredentialsProvider"),
		unsupported("jdbc.credentials.provider.*", ""),
		connect.Setting{
			Name: "connection.*assword",
			Type: connect.SettingPassword,
			Doc:  "Secret parameters of the URL.",
		},
		connect.Setting{Name: "connection.*", Doc: "Further parameters of the URL, such as connection.sslmode."},
	)
}

func boolSetting(name, value, doc string) connect.Setting {
	return connect.Setting{Name: name, Type: connect.SettingBool, Default: value, Doc: doc}
}

func listSetting(name, doc string) connect.Setting {
	return connect.Setting{Name: name, Type: connect.SettingList, Doc: doc}
}

func unsupported(name, value string) connect.Setting {
	return connect.Setting{Name: name, Default: value, Support: connect.Unsupported}
}

func ignored(names ...string) (settings []connect.Setting) {
	for _, name := range names {
		settings = append(settings, connect.Setting{Name: name, Support: connect.Ignored})
	}
	return settings
}

// keepsCase reports whether the settings ask for quoted identifiers.
func keepsCase(v vendor, config *connect.Config) bool {
	switch v {
	case confluent:
		return config.String("quote.sql.identifiers") == "always"
	case aiven:
		return config.Bool("sql.quote.identifiers")
	default:
		return config.Bool("quote.identifiers")
	}
}

func timeZone(config *connect.Config, name string) (*time.Location, error) {
	zone, err := javatime.Zone(config.String(name))
	if err != nil {
		return nil, &connect.SettingError{Name: name, Err: err}
	}
	return zone, nil
}
