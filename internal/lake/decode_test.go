package lake

import (
	"strings"
	"testing"

	"moldau.dev/moldau/internal/kafka/config"
)

func TestLongPartitionValueLeadsToErrorRow(t *testing.T) {
	long := strings.Repeat("a", 1025)
	for transform, want := range map[string]testRow{
		"identity":       {"kafka.error": "truncate(", "kafka.raw_value": long},
		"truncate[2000]": {"kafka.error": "truncate(", "kafka.raw_value": long},
		"truncate[1024]": {"value": long},
		"bucket[4]":      {"value": long},
	} {
		f := newFixture(t, config.TableAppend, 1)
		f.settings.PartitionBy = []config.PartitionField{{Column: valueColumn, Transform: transform}}
		f.produceValues(long, long[1:])
		f.mustIngest()
		f.expectRows(want, testRow{"value": long[1:]})
	}
}
