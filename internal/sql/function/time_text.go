package function

import (
	"sync"
	"time"

	"moldau.dev/moldau/internal/schema/javatime"
	"moldau.dev/moldau/internal/sql/types"
)

// timeTextFunctions returns the functions that format and parse with Java's date patterns.
//
// Differs from ksqlDB: TIMESTAMPTOSTRING, STRINGTOTIMESTAMP and UNIX_DATE use UTC if no time zone is given. ksqlDB uses
// the zone of the server, so that the result depends on the node that computes it.
func timeTextFunctions() []*Function {
	return []*Function{
		define("FORMAT_TIMESTAMP", "Formats a timestamp.",
			`FORMAT_TIMESTAMP('2026-03-01T12:00', 'd MMM HH:mm', 'Europe/Prague')`, `"1 Mar 13:00"`,
			formatVariant("time TIMESTAMP, pattern STRING, zone STRING?")),
		define("FORMAT_DATE", "Formats a date.", `FORMAT_DATE('2026-03-01', 'EEEE')`, `"Sunday"`,
			formatVariant("date DATE, pattern STRING")),
		define("FORMAT_TIME", "Formats a time.", `FORMAT_TIME('15:30', 'h:mm a')`, `"3:30 PM"`,
			formatVariant("time TIME, pattern STRING")),
		define("TIMESTAMPTOSTRING", "Formats milliseconds since 1970, such as ROWTIME.",
			`TIMESTAMPTOSTRING(90000, 'HH:mm:ss')`, `"00:01:30"`,
			formatVariant("milliseconds BIGINT, pattern STRING, zone STRING?")),
		define("DATETOSTRING", "Formats days since 1970.", `DATETOSTRING(31, 'dd.MM.yyyy')`, `"01.02.1970"`,
			formatVariant("days INTEGER, pattern STRING")),
		define("PARSE_TIMESTAMP", "Parses a timestamp. A zone in the text takes precedence over the argument.",
			`PARSE_TIMESTAMP('1.3.2026 13:00', 'd.M.yyyy HH:mm', 'Europe/Prague')`, `"2026-03-01T12:00:00.000"`,
			layoutVariant("text STRING, pattern STRING, zone STRING? -> TIMESTAMP", javatime.JavaTime, parseTime)),
		define("PARSE_DATE", "Parses a date with a pattern of Java's SimpleDateFormat, and ignores any text after it.",
			`PARSE_DATE('1.3.2026', 'd.M.yyyy')`, `"2026-03-01"`,
			layoutVariant("text STRING, pattern STRING -> DATE", javatime.SimpleDateFormat, parseTime)),
		define("PARSE_TIME", "Parses a time.", `PARSE_TIME('3:30 PM', 'h:mm a')`, `"15:30:00"`,
			layoutVariant("text STRING, pattern STRING -> TIME", javatime.JavaTime, parseTime)),
		define("STRINGTOTIMESTAMP", "Parses a timestamp and returns its milliseconds since 1970.",
			`STRINGTOTIMESTAMP('1970-01-02', 'yyyy-MM-dd')`, `86400000`,
			layoutVariant("text STRING, pattern STRING, zone STRING? -> BIGINT", javatime.JavaTime, parseTime)),
		define("STRINGTODATE", "Parses a date and returns its days since 1970.",
			`STRINGTODATE('19700201', 'yyyyMMdd')`, `31`,
			layoutVariant("text STRING, pattern STRING -> INTEGER", javatime.JavaTime, parseTime)),
	}
}

type layoutFunc func(v any, layout *javatime.Layout, location *time.Location, result *types.Type) (any, error)

// layoutVariant returns a variant whose arguments are a value, a pattern and an optional time zone.
func layoutVariant(signature string, dialect javatime.Dialect, eval layoutFunc) Variant {
	compile := func(pattern string) (*javatime.Layout, error) {
		layout, err := javatime.Compile(dialect, pattern)
		if err != nil {
			return nil, invalid("%v", err)
		}
		return layout, nil
	}
	return prepared(signature, func(c *Call) error {
		var cache patternCache[*javatime.Layout]
		c.Eval = func(b *Budget, a Args) (any, error) {
			layout, err := cache.get(b, a.text(1), compile)
			if err != nil {
				return nil, err
			}
			location, err := zone(optional(a, 2, "UTC"))
			if err != nil {
				return nil, err
			}
			return eval(a[0], layout, location, c.Type)
		}
		return nil
	}).checking(parses(compile), 1).checking(parses(zone), 2)
}

func formatVariant(parameters string) Variant {
	return layoutVariant(parameters+" -> STRING", javatime.JavaTime, formatTime)
}

func formatTime(v any, layout *javatime.Layout, location *time.Location, _ *types.Type) (any, error) {
	return layout.Format(time.UnixMilli(millis(v)).In(location)), nil
}

func parseTime(v any, layout *javatime.Layout, location *time.Location, result *types.Type) (any, error) {
	t, err := layout.Parse(v.(string), location)
	switch {
	case err != nil:
		return nil, invalid("%v", err)
	case result.Kind == types.DateKind && timeOf(t.UnixMilli()) != 0,
		result.Kind == types.TimeKind && dateOf(t.UnixMilli()) != 0:
		return nil, types.ErrData.Errorf("the text has both a date and a time").WithHint("use PARSE_TIMESTAMP")
	}
	return fromMillis(t.UnixMilli(), result), nil
}

// isoLayouts holds the layouts of casts from STRING. A space may replace the T, as PostgreSQL's clients write it.
var isoLayouts = sync.OnceValue(func() map[types.Kind]*javatime.Layout {
	return map[types.Kind]*javatime.Layout{
		types.DateKind: javatime.MustCompile(javatime.JavaTime, "uuuu[-MM[-dd]]"),
		types.TimeKind: javatime.MustCompile(javatime.JavaTime, "HH:mm[:ss[.S]]"),
		types.TimestampKind: javatime.MustCompile(javatime.JavaTime,
			"uuuu[-MM[-dd['T'][ ][HH[:mm[:ss[.S]]]][ ][XXX]]]"),
	}
})

func parseISO(text string, to *types.Type) (any, error) {
	const maxYear, exampleMs = 9999, 1772368200000
	t, err := isoLayouts()[to.Kind].Parse(text, time.UTC)
	if err != nil || t.Year() > maxYear || to.Kind == types.TimeKind && t.Day() > 1 {
		return nil, types.ErrData.Errorf("the text is not a valid %s", to).
			WithHint("write it as in '%s', or use PARSE_%s with a pattern", fromMillis(exampleMs, to), to)
	}
	return fromMillis(t.UnixMilli(), to), nil
}
