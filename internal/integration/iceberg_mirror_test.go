package integration

import (
	"cmp"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/mirrortest"
)

func TestTableOfMirroredTopicContinuesAfterFailover(t *testing.T) {
	t.Parallel()
	source, standby := startIceberg(t, withStore(t)), startIceberg(t, withStore(t))
	produce := func(c *icebergCluster) {
		must.OK(t, c.kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("x")}).FirstErr())
	}
	source.createTable("orders")
	produce(source)
	mirror := mirrortest.Create(t, standby.kafka, source.Kafka)
	must.Eventually(t, "the table is enabled", func() error {
		altered, err := standby.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{
			{Name: "iceberg.enable", Value: new("true")}, {Name: "iceberg.commit.interval.ms", Value: new("100")},
		}, "orders")
		result, missing := altered.On("orders", nil)
		return cmp.Or(err, missing, result.Err)
	})
	standby.await(tablesPath+"/orders", "", `"total-records":"1"`)
	mirror.FailOver()
	produce(standby)
	standby.await(tablesPath+"/orders", "", `"total-records":"2"`)
}
