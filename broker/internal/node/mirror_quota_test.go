package node_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// A throttled fetch has an empty response, like a fetch from an idle source.
func TestQuotaInSourceMakesLagUnknown(t *testing.T) {
	source, standby := startPair(t, "compression.type=uncompressed")
	standby.mirror(source)
	standby.awaitEnd("a", 0)
	must.OK(t, must.Get(source.kadm.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("moldau-mirror-east")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 1000}},
	}}))(t)[0].Err)
	var written int64
	standby.await("a", "the mirror reports the quota", func(p mirrortag.Partition) bool {
		if p.End == written { // The quota allows one such record in ten seconds.
			source.Produce("a", strings.Repeat("x", 8000))
			written++
		}
		return p.Lag == mirrortag.UnknownLag && strings.Contains(p.Error, "quota")
	})
}
