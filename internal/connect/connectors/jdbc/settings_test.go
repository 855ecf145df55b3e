package jdbc

import (
	"maps"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
)

type settings = map[string]string

func with(base settings, pairs ...string) settings {
	result := maps.Clone(base)
	for i := 0; i < len(pairs); i += 2 {
		result[pairs[i]] = pairs[i+1]
	}
	return result
}

// validate checks settings as a worker without allowed directories does.
func validate(plugin connect.Plugin, values settings) error {
	config, err := connect.NewConfig(plugin.Settings, values)
	switch {
	case err != nil:
	case plugin.NewSink != nil:
		_, err = plugin.NewSink(config)
	default:
		_, err = plugin.NewSource(config)
	}
	return err
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

func TestURLs(t *testing.T) {
	for url, want := range map[string]string{
		"jdbc:postgresql:shop": "",
		"jdbc:postgresql://a,[::1]:6432/shop?targetServerType=primary&currentSchema=x&stringtype=unspecified&ssl": "",
		"jdbc:mysql://db/shop?useSSL=false&allowPublicKeyRetrieval=true&serverTimezone=UTC":                       "",
		"jdbc:mariadb://db:3307/?sslMode=verify-full":                                                             "",

		"jdbc:oracle:thin:scott/hunter2@db":                            "Java worker",
		"postgres://user:hunter2@db/shop":                              "must have the form",
		"jdbc:mysql://user:hunter2@db/shop":                            "must have the form",
		"jdbc:postgresql://%2Fvar%2Frun/shop":                          "must have the form",
		"jdbc:postgresql://db:70000/shop":                              "must have the form",
		"jdbc:postgresql://db/shop?password=hunter2%":                  "must have the form",
		"jdbc:postgresql://db/shop?socketFactory=x&password=hunter2":   "not supported: socketfactory",
		"jdbc:postgresql://db/shop?sslmode=hunter2":                    "supports only",
		"jdbc:postgresql://db/shop?sslrootcert=/etc/passwd":            "permission denied",
		"jdbc:postgresql://db/shop?sslcert=/etc/a&sslkey=/etc/b":       "permission denied",
		"jdbc:mysql://db/shop?trustCertificateKeyStoreUrl=file:/etc/a": "permission denied",
		"jdbc:mysql://db/shop?allowLoadLocalInfile=true":               "supports only these values: false",
		"jdbc:mysql://db/shop?allowAllFiles=true":                      "not supported: allowallfiles",
		"jdbc:mysql://a,b/shop":                                        "only one host",
	} {
		t.Run(url, func(t *testing.T) {
			err := validate(Plugins()[confluent], settings{urlSetting: url, "connection.user": "u"})
			wantError(t, err, want)
			if err != nil && strings.Contains(err.Error(), "hunter2") {
				t.Errorf("the error contains the password: %v", err)
			}
		})
	}
}

func TestTLSModes(t *testing.T) {
	for url, want := range map[string]tlsMode{
		"jdbc:postgresql:a":          tlsPrefer,
		"jdbc:postgresql:a?ssl=true": tlsVerifyFull,
		"jdbc:postgresql:a?ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory": tlsRequire,
		"jdbc:mysql://a":                              tlsPrefer,
		"jdbc:mysql://a?useSSL=false":                 tlsDisable,
		"jdbc:mysql://a?requireSSL=true":              tlsRequire,
		"jdbc:mysql://a?verifyServerCertificate=true": tlsVerifyCA,
		"jdbc:mysql://a?sslMode=VERIFY_IDENTITY":      tlsVerifyFull,
		"jdbc:mariadb://a?useSsl=true":                tlsVerifyFull,
	} {
		u, _ := parseURL(url)
		mode := mySQLTLSMode
		if u.scheme == "postgresql" {
			mode = postgresTLSMode
		}
		if got := mode(u); got != want {
			t.Errorf("%s has the mode %s, want %s", url, got, want)
		}
	}
}

func TestWorkerEnvironmentIsNotUsed(t *testing.T) {
	for _, name := range []string{"PASSWORD", "DATABASE", "OPTIONS", "SSLROOTCERT", "SSLCERT", "SSLMODE", "HOST"} {
		t.Setenv("PG"+name, "from-environment")
	}
	u, _ := parseURL("jdbc:postgresql://db/?user=u")
	db, err := newPostgres(u, nil)
	if err != nil {
		t.Fatal(err)
	}
	if c := db.(*postgres).config; c.Password+c.Database+c.RuntimeParams["options"] != "" || c.Host != "db" {
		t.Errorf("the configuration is %+v", c)
	}
}

func TestSinkSettings(t *testing.T) {
	base := settings{urlSetting: "jdbc:postgresql://db/shop?user=u"}
	for _, test := range []struct {
		vendor vendor
		values settings
		want   string
	}{
		{confluent, with(base, "insert.mode", "UPSERT"), "needs a primary key"},
		{confluent, with(base, "delete.enabled", "true", "pk.mode", "record_value"), "needs the value record_key"},
		{debezium, with(base, "delete.enabled", "true", "primary.key.mode", "record_value"), ""},
		{confluent, with(base, "pk.mode", "kafka", "pk.fields", "a"), "three column names"},
		{confluent, with(base, "connection.socketFactory", "x"), "not supported: socketfactory"},
		{aiven, with(base, "topics.to.tables.mapping", "a"), "topic:table"},
		{aiven, with(base, "db.timezone", "Mars/Olympus"), "db.timezone"},
		{debezium, with(base, "column.naming.strategy", "x"), "not supported"},
	} {
		wantError(t, validate(Plugins()[test.vendor], test.values), test.want)
	}
}

func TestTableNames(t *testing.T) {
	for text, want := range map[string]string{
		"Orders": `"orders"`, "db.public.a": `"public"."a"`, `s."a.b"`: `"s"."a.b"`, `a"; --`: `"a""; --"`,
		"a..b": "", "a.b.c.d": "", `"a"b`: "", "a\x00": "",
	} {
		table, err := parseTableName(&postgres{}, text, false)
		if got := table.sql(&postgres{}); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q is %s with the error %v, want %s", text, got, err, want)
		}
	}
}

func FuzzURL(f *testing.F) {
	f.Add("jdbc:postgresql://a,[::1]:1/b?ssl&user=u&connectTimeout=1")
	f.Add("jdbc:mysql://a/b?user=u&sslMode=REQUIRED")
	f.Fuzz(func(_ *testing.T, url string) { _ = validate(Plugins()[confluent], settings{urlSetting: url}) })
}

func TestSourceSettings(t *testing.T) {
	base, plugin := settings{urlSetting: "jdbc:mysql://db/shop?user=u", "mode": "bulk"}, Plugins()[3]
	for want, values := range map[string]settings{
		"":                        with(base, "table.include.list", "shop\\..*"),
		"table.include.list":      with(base, "table.include.list", "("),
		"not both":                with(base, "query", "SELECT 1", "table.whitelist", "a"),
		"name of the topic":       with(base, "query", "SELECT 1"),
		"timestamp.column.name":   with(base, "mode", "timestamp"),
		"a crash can repeat rows": with(base, "exactly.once.support", "required"),
	} {
		wantError(t, validate(plugin, values), want)
	}
}

func FuzzColumnText(f *testing.F) {
	for _, text := range []string{"-1.50", "2024-01-01 10:00:00.5+05:30", "0044-03-15 BC", "24:00:00", `\x00`} {
		f.Add(text, int8(1))
	}
	config := &sourceConfig{zone: time.UTC}
	f.Fuzz(func(t *testing.T, text string, scale int8) {
		for kind := kindBoolean; kind <= kindTimestamp; kind++ {
			field := config.fieldReader(resultColumn{kind: kind, precision: 10, scale: int(scale)})
			if value, err := field.parse(text); err == nil && field.schema.Validate(value) != nil {
				t.Errorf("the kind %d has the value %v", kind, value)
			}
		}
	})
}
