package queueheader

import (
	"strconv"
	"testing"

	"moldau.dev/moldau/internal/kafka/record"
)

func TestDueTimeIsRoundedUp(t *testing.T) {
	for _, c := range []struct {
		key, value string
		want       int64
	}{
		{DeliverAt, "1803891600000", 1803891600000},
		{DeliverAt, "2027-03-01T10:00:00+01:00", 1803891600000},
		{DeliverAt, "2027-03-01T09:00:00.000001Z", 1803891600001},
		{DeliverAfter, "0", 1000},
		{DeliverAfter, "1us", 1001},
		{DeliverAfter, "1d1s", 86_402_000},
	} {
		if got, err := Parse([]record.Header{{Key: c.key, Value: []byte(c.value)}}, 1000); got.Due != c.want {
			t.Errorf("%s=%s: got %d and %v, want %d", c.key, c.value, got.Due, err, c.want)
		}
	}
}

func FuzzParsedValuesAreValidAsMilliseconds(f *testing.F) {
	for _, seed := range []string{"", "7d", "9223372036854775807", "9999-12-31T23:59:59.9999Z", "2562047h47m16.854s"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		for _, parse := range []func([]byte) (int64, error){ParseTime, ParseDelay} {
			if ms, err := parse(value); err == nil {
				if again, err := parse(strconv.AppendInt(nil, ms, 10)); err != nil || again != ms {
					t.Errorf("%q is %d, which is parsed as %d with the error %v", value, ms, again, err)
				}
			}
		}
	})
}
