package mysql

import (
	"maps"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/go-mysql-org/go-mysql/replication"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

func minimalSettings() map[string]string {
	return map[string]string{
		"database.hostname": "db", "database.user": "u", "database.server.id": "5", "database.server.name": "p",
		"database.history.kafka.topic": "history",
	}
}

func TestSettings(t *testing.T) {
	for setting, isValid := range map[string]bool{
		"database.whitelist=shop":                             true,
		"database.history.kafka.bootstrap.servers=kafka:9092": true,
		"database.history.kafka.recovery.attempts=4":          true,
		"database.history.producer.sasl.jaas.config=secret":   true,
		"database.allowPublicKeyRetrieval=true":               true,
		"database.tinyInt1isBit=false":                        false,
		"database.history.kafka.topic=":                       false,
		"time.precision.mode=adaptive":                        false,
		"database.ssl.truststore=/outside":                    false,
		"gtid.source.includes=3e11fa47-.*":                    false,
	} {
		for _, plugin := range Plugins() {
			values := minimalSettings()
			key, value, _ := strings.Cut(setting, "=")
			maps.Copy(values, map[string]string{key: value, "database.ssl.mode": "required"})
			settings, err := connect.NewConfig(plugin.Settings, values)
			if err == nil {
				_, err = plugin.NewSource(settings)
			}
			if (err == nil) != isValid || len(settings.Unknown()) > 0 {
				t.Errorf("%s: got the error %v and the unknown keys %v", setting, err, settings.Unknown())
			}
		}
	}
}

// FuzzValues checks that every conversion either fails or matches its schema.
func FuzzValues(f *testing.F) {
	created, err := Plugins()[0].NewSource(connecttest.Config(f, Plugins()[0], minimalSettings()))
	statements, readErr := os.ReadFile("testdata/tables.sql")
	if err != nil || readErr != nil {
		f.Fatal(err, readErr)
	}
	var types []columnType
	for statement := range strings.SplitSeq(string(statements)+"CREATE TABLE t (v VECTOR(2), u UUID, i INET4)", ";") {
		changes, err := ddl.NewCatalog(ddl.Dialect{}).Apply(statement, ddl.Session{})
		if err != nil {
			f.Fatal(err)
		}
		if table := changes[0].Table; table != nil {
			for i := range table.Columns {
				types = append(types, created.(*source).config.typeOf(&table.Columns[i]))
			}
		}
	}
	for _, seed := range []string{"", "-1.5e3", "2020-00-01 10:00:00.5", "-838:59:59", strings.Repeat("\x01", 25)} {
		f.Add(seed, int64(3))
	}
	f.Fuzz(func(t *testing.T, text string, number int64) {
		sessionOf(&replication.QueryEvent{StatusVars: []byte(text)})
		for _, c := range types {
			check := func(value any, err error) {
				if err == nil && value != nil && c.schema.Validate(value) != nil {
					t.Errorf("the value %v does not match the schema %+v", value, c.schema)
				}
			}
			check(c.fromText(text))
			check(c.fromLog(text))
			check(c.fromLog(number))
			if c.fromLiteral != nil {
				check(c.fromLiteral(text))
			}
		}
	})
}

func TestRoundedRealIsReported(t *testing.T) {
	realType := new(config).typeOf(&ddl.Column{TypeName: "REAL"})
	for value, isRounded := range map[float64]bool{0.1: false, 12.34000015258789: false, 1234567.89: true, 1e39: true} {
		_, logErr := realType.fromLog(value)
		_, textErr := realType.fromText(strconv.FormatFloat(value, 'g', -1, 64))
		if (logErr != nil) != isRounded || (textErr != nil) != isRounded {
			t.Errorf("%v: got the errors %v and %v", value, logErr, textErr)
		}
	}
}

func TestTimeOutsideItsTypeIsReported(t *testing.T) {
	for mode, wraps := range map[string]bool{"connect": true, "isostring": true, "microseconds": false} {
		values := minimalSettings()
		values["time.precision.mode"] = mode
		created := must.Get(Plugins()[0].NewSource(connecttest.Config(t, Plugins()[0], values)))(t)
		timeType := created.(*source).config.typeOf(&ddl.Column{TypeName: "TIME"})
		_, shortErr := timeType.fromText("23:59:59")
		if _, err := timeType.fromText("838:59:59"); (err != nil) != wraps || shortErr != nil {
			t.Errorf("%s: got the errors %v and %v", mode, shortErr, err)
		}
	}
}

func TestTextIsExactOrReported(t *testing.T) {
	for _, c := range []struct {
		charset, logged, want string
		isExact               bool
	}{
		{"latin1", "\xe9\x80\x81\x8d\x8f\x90\x9d", "é€\u0081\u008d\u008f\u0090\u009d", true},
		{"utf8mb4", "\ufffd", "\ufffd", true},
		{"utf16", "\xff\xfd", "\ufffd", true},
		{"ascii", "caf\xe9", "caf\ufffd", false},
		{"cp1250", "a\x81", "a\ufffd", false},
	} {
		got, err := textType(c.charset).fromLog(c.logged)
		if got != c.want || (err == nil) != c.isExact || !debezium.HasResult(err) {
			t.Errorf("%q in %s: got %q and %v", c.logged, c.charset, got, err)
		}
	}
}
