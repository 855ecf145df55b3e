package kafkascripts

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
)

type formatterCase struct {
	class, want string
	key, value  []byte
}

func readFormatterCases(t testing.TB) (cases []formatterCase) {
	text, err := os.ReadFile("testdata/formatters.txt")
	must.OK(t, err)
	decode := func(text string) []byte {
		if text == "null" {
			return nil
		}
		data, err := hex.DecodeString(text)
		must.OK(t, err)
		return data
	}
	for _, paragraph := range strings.Split(string(text), "\n\n")[1:] {
		lines := strings.Split(paragraph, "\n")
		key, value, _ := strings.Cut(lines[1], " ")
		want := strings.ReplaceAll(strings.TrimLeft(lines[2], "> "), `\n`, "\n")
		cases = append(cases, formatterCase{simpleName(lines[0]), want, decode(key), decode(value)})
	}
	return cases
}

func TestFormattersOfInternalTopicsEqualKafkas(t *testing.T) {
	for _, c := range readFormatterCases(t) {
		format := internalTopicFormatter(c.class, false)
		if got, err := format(&kgo.Record{Key: c.key, Value: c.value}); got != c.want || err != nil {
			t.Errorf("%s\ngot  %q (%v)\nwant %q", c.class, got, err, c.want)
		}
		if c.value == nil || c.want == "" {
			continue
		}
		if got, err := format(&kgo.Record{Key: c.key, Value: c.value[:len(c.value)-1]}); err == nil {
			t.Errorf("%s printed %q for a truncated value", c.class, got)
		}
	}
}

func FuzzFormattersOfInternalTopics(f *testing.F) {
	for _, c := range readFormatterCases(f) {
		f.Add(c.class, c.key, c.value)
	}
	f.Fuzz(func(_ *testing.T, class string, key, value []byte) {
		if format := internalTopicFormatter(class, false); format != nil {
			_, _ = format(&kgo.Record{Key: key, Value: value})
		}
	})
}
