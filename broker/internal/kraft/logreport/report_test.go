package logreport

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka/extension"
)

func TestReplicaLogsAreComparedByEpochAndEndOffset(t *testing.T) {
	base := Report{LogEndOffset: 100, Epochs: []Epoch{{0, 0}, {2, 50}}}
	for name, test := range map[string]struct {
		log      Report
		order    int
		contains bool
	}{
		"equal":                   {base, 0, true},
		"shorter":                 {Report{LogEndOffset: 99, Epochs: base.Epochs}, -1, false},
		"longer":                  {Report{LogEndOffset: 101, Epochs: base.Epochs}, 1, true},
		"longer in an old epoch":  {Report{LogEndOffset: 500, Epochs: []Epoch{{0, 0}}}, -1, false},
		"continued in epoch 3":    {Report{LogEndOffset: 101, Epochs: []Epoch{{2, 50}, {3, 100}}}, 1, true},
		"diverged in epoch 3":     {Report{LogEndOffset: 101, Epochs: []Epoch{{2, 50}, {3, 99}}}, 1, false},
		"empty":                   {Report{}, -1, false},
		"all deleted, and longer": {Report{LogEndOffset: 200}, 1, true},
	} {
		order, contains := test.log.Compare(&base), test.log.Contains(&base)
		if order != test.order || contains != test.contains {
			t.Errorf("%s: got %d and %t, want %d and %t", name, order, contains, test.order, test.contains)
		}
	}
}

func TestHeartbeatIndicatesSupportForLogReports(t *testing.T) {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	if _, supported, err := Extract(req); supported || err != nil {
		t.Errorf("without the field: %t, %v", supported, err)
	}
	Attach(req, Batch{})
	if _, supported, err := Extract(req); !supported || err != nil {
		t.Errorf("with no reports: %t, %v", supported, err)
	}
	req.UnknownTags.Set(extension.LogReportTag, []byte{1})
	if _, supported, err := Extract(req); !supported || err == nil {
		t.Errorf("without the numbers: got %t, %v, want true and an error", supported, err)
	}
}

func FuzzExtract(f *testing.F) {
	c := flex.Encoder(nil)
	reports := []Report{{PartitionEpoch: 7, State: Lossless, LogEndOffset: 9, Epochs: []Epoch{{1, 4}}}}
	(&Batch{Reports: reports, After: 2, Last: 3}).code(&c)
	f.Add(c.Buffer())
	f.Add([]byte{0xff, 0xff, 0xff, 0x7f})
	f.Fuzz(func(t *testing.T, field []byte) {
		var req, again kmsg.BrokerHeartbeatRequest
		req.UnknownTags.Set(extension.LogReportTag, field)
		reports, _, err := Extract(&req)
		if err != nil {
			return
		}
		Attach(&again, reports)
		decoded, _, err := Extract(&again)
		if diff := cmp.Diff(reports, decoded, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Errorf("%v\n%s", err, diff)
		}
	})
}
