package javatime

import (
	"testing"
	"time"
)

// test/interop/connect/data compares SimpleDateFormat with Java. These tests cover the other dialects.

func TestFormat(t *testing.T) {
	prague, err := Zone("Europe/Prague")
	if err != nil {
		t.Fatal(err)
	}
	sunday := time.Date(2023, time.December, 31, 0, 5, 9, 123456789, prague)
	for _, c := range []struct {
		dialect       Dialect
		pattern, want string
	}{
		{Joda, "'year'=YYYY/'month'=MM/'day'=dd/'hour'=HH", "year=2023/month=12/day=31/hour=00"},
		{Joda, "xxxx-ww-e S SSS Z ZZ ZZZ", "2023-52-7 1 123 +0100 +01:00 Europe/Prague"},
		{SimpleDateFormat, "YYYY-ww-W S", "2024-01-6 123"},
		{JavaTime, "uuuu-MM-dd['T'kk:mm] SSSSSS n Q", "2023-12-31T24:05 123456 123456789 4"},
		{JavaTime, "X XXX VV z", "+01 +01:00 Europe/Prague CET"},
	} {
		if got := MustCompile(c.dialect, c.pattern).Format(sunday); got != c.want {
			t.Errorf("%s: got %q, want %q", c.pattern, got, c.want)
		}
	}
}

func TestParse(t *testing.T) {
	const optional = "yyyy-MM-dd['T'HH:mm:ss[.SSS]XXX]"
	for _, c := range []struct {
		dialect             Dialect
		pattern, text, want string
	}{
		{JavaTime, optional, "2024-02-29", "2024-02-29T00:00:00Z"},
		{JavaTime, optional, "2024-02-29T01:02:03.450-02:30", "2024-02-29T03:32:03.45Z"},
		{JavaTime, optional, "2023-02-29", ""},
		{JavaTime, optional, "2024-2-29", ""},
		{JavaTime, optional, "2024-02-29 rest", ""},
		{JavaTime, "yy-MM-dd HH:mm VV", "99-07-01 12:00 Asia/Tokyo", "2099-07-01T03:00:00Z"},
		{Joda, "YYYY-M-d h:mm a", "2024-3-1 12:15 pm", "2024-03-01T12:15:00Z"},
		{Joda, "HH:mm", "24:00", ""},
		{SimpleDateFormat, "YYYY-MM-dd", "2024-03-01", ""},
	} {
		var got string
		if parsed, err := MustCompile(c.dialect, c.pattern).Parse(c.text, time.UTC); err == nil {
			got = parsed.UTC().Format(time.RFC3339Nano)
		}
		if got != c.want {
			t.Errorf("%s with %s: got %q, want %q", c.text, c.pattern, got, c.want)
		}
	}
}

func TestInvalidPatternsAndZonesAreRejected(t *testing.T) {
	for _, pattern := range []string{"yyyy-MM-ddTHH", "'open", "HH]", "zzzz"} {
		if _, err := Compile(JavaTime, pattern); err == nil {
			t.Errorf("the pattern %s was accepted", pattern)
		}
	}
	for _, id := range []string{"", "Local", "Europe/Nowhere", "+25:00"} {
		if _, err := Zone(id); err == nil {
			t.Errorf("the zone %q was accepted", id)
		}
	}
}

func FuzzLayout(f *testing.F) {
	f.Add(uint8(JavaTime), "yyyy[-MM]'x'EEE a Z", "2024xTue AM +0100", int64(-1e14))
	f.Fuzz(func(t *testing.T, dialect uint8, pattern, text string, millis int64) {
		if layout, err := Compile(Dialect(dialect%3), pattern); err == nil {
			_, _ = layout.Parse(text, time.UTC)
			layout.Format(time.UnixMilli(millis))
		}
		// Both calendars of SimpleDateFormat must convert in both directions.
		layout := MustCompile(SimpleDateFormat, "G yyyy-MM-dd HH:mm:ss.SSS")
		want := time.UnixMilli(millis % 1e15).UTC()
		if got, err := layout.Parse(layout.Format(want), time.UTC); err != nil || !got.Equal(want) {
			t.Fatalf("got %v, %v, want %v", got, err, want)
		}
	})
}
