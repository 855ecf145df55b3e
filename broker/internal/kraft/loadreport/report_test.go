package loadreport

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

var example = &Report{
	Interval:    time.Minute,
	Directories: []Directory{{ID: kafka.UUID{1}, LogBytes: 2, FreeBytes: 3}},
	Topics:      []Topic{{ID: kafka.UUID{4}, Partitions: []Partition{{ID: 5, SizeBytes: 6, TrafficBytes: 7}}}},
}

func TestHeartbeatCarriesSupportAndReport(t *testing.T) {
	if _, supported, err := Extract(kmsg.NewPtrBrokerHeartbeatRequest()); supported || err != nil {
		t.Errorf("without the field: %t, %v", supported, err)
	}
	for _, want := range []*Report{nil, example} {
		var sent, received kmsg.BrokerHeartbeatRequest
		Attach(&sent, want)
		if err := received.ReadFrom(sent.AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
		got, supported, err := Extract(&received)
		if diff := cmp.Diff(want, got); !supported || err != nil || diff != "" {
			t.Errorf("supported %t, error %v\n%s", supported, err, diff)
		}
	}
}

func FuzzExtract(f *testing.F) {
	c := flex.Encoder(nil)
	example.code(&c)
	f.Add(c.Buffer())
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0x7f})
	f.Fuzz(func(t *testing.T, field []byte) {
		var req, again kmsg.BrokerHeartbeatRequest
		req.UnknownTags.Set(extension.LoadReportTag, field)
		report, _, err := Extract(&req)
		if err != nil {
			return
		}
		Attach(&again, report)
		decoded, _, err := Extract(&again)
		if diff := cmp.Diff(report, decoded, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Errorf("%v\n%s", err, diff)
		}
	})
}
