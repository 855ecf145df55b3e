package tiering

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func onlyCompact(c *config.Topic) { c.Cleanup = config.Cleanup{Compact: true} }

// remoteRecords returns the records of the tier with their offsets, such as "0:a1 1:b- 2:marker".
func (f *fixture) remoteRecords() string {
	var words []string
	for _, p := range f.term().view().Pieces {
		c := tierCleaning{term: f.term()}
		f.ok(c.eachBatch(f.t.Context(), p, p.From, func(b record.Batch) (bool, error) {
			for r, err := range b.Records(record.MaxStoredDecompressed) {
				f.ok(err)
				text := string(r.Key) + cmp.Or(string(r.Value), "-")
				if b.IsControl() {
					text = "marker"
				}
				words = append(words, fmt.Sprintf("%d:%s", b.Offset(&r), text))
			}
			return true, nil
		}))
	}
	return strings.Join(words, " ")
}

func TestCompactionSurvivesAFailureOfEachRequest(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 b1 | T:c1 abort a2 | elect b- T:d1 commit |")
		f.alter(onlyCompact)
		for failing, err := int32(1), errInjected; err != nil && failing < 50; failing++ {
			f.repairStore()
			f.want("pieces before the first complete pass", len(f.term().view().Pieces), 3)
			var requests atomic.Int32
			f.store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
				if op.Kind != memstore.Delete && requests.Add(1) == failing {
					return memstore.FailBefore
				}
				return memstore.None
			}})
			if err = f.term().compact(f.t.Context()); err != nil && !errors.Is(err, memstore.ErrInjected) {
				f.t.Fatal(err)
			}
		}
		f.repairStore()
		f.maintain()
		f.wantTier("0-8")
		f.want("records", f.remoteRecords(), "3:marker 4:a2 5:b- 6:d1 7:marker")
		f.want("epochs", f.segments()[0].Epochs(), "[{0 0} {1 5}]")
		f.want("cleaned end", f.term().view().CleanedEnd, 8)
		aborted := must.Get(f.m.cache.Aborted(f.t.Context(), f.term().remoteLog(), 0, 8))(f.t)
		f.want("aborted transactions", len(aborted), 1)
	})
}

func TestCompactionRewritesOnlyChangedAndPartlyHiddenSegmentsAndTheLast(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 | b1 | b2 | c1 d1 | e1 f1 | g1 |")
		f.ok(f.term().uploadRange(f.t.Context(), uploadPlan{from: 4, to: 5}, false))
		f.ok(f.term().uploadRange(f.t.Context(), uploadPlan{from: 5, to: 6}, false))
		f.alter(onlyCompact)
		f.alter(func(c *config.Topic) { c.SegmentBytes = 1 })
		f.maintain()
		replaced := strings.Fields(ranges(f.term().view().Superseded))
		f.want("replaced segments", slices.Sorted(slices.Values(replaced)), "[1-2 3-5 5-7 7-8]")
		f.want("records", f.remoteRecords(), "0:a1 2:b2 3:c1 4:d1 5:e1 6:f1 7:g1")
		f.logged.Want(f.t, fmt.Sprintf("startBytes=%d endBytes=%d", 8*batchSize, 7*batchSize+record.HeaderSize), 1)
	})
}

func TestCompactionWithLittleMemoryNeedsSeveralPasses(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.configure(func(c *config.Broker) {
			c.LogCleanerDedupeBufferSize = 512
			c.LogCleanerThreads = 8
		})
		f.upload("a1 b1 c1 d1 e1 | f1 a2 |")
		f.alter(onlyCompact)
		f.alter(func(c *config.Topic) { c.MinCleanableDirtyRatio = 0 })
		f.ok(f.term().compact(f.t.Context()))
		f.want("the first pass is complete", f.term().view().CleanedEnd == 7, false)
		for range 3 {
			f.ok(f.term().compact(f.t.Context()))
		}
		f.want("records", f.remoteRecords(), "1:b1 2:c1 3:d1 4:e1 5:f1 6:a2")
	})
}

func TestCompactionStopsWhenTheSettingsForbidIt(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 a2 |")
		f.alter(onlyCompact)
		allowed := f.log.Config()
		for _, forbid := range []func(*config.Topic){
			func(c *config.Topic) { c.Tier.Enabled = false },
			func(c *config.Topic) { c.Cleanup.Compact = false },
			func(c *config.Topic) { c.MinCompactionLagMs++ },
			func(c *config.Topic) { c.Table.Enabled = true },
		} {
			f.log.UpdateConfig(allowed)
			f.before(memstore.Open, ".log", func() { f.alter(forbid) })
			f.wantIs(f.term().compact(f.t.Context()), errSuperseded)
			f.ok(f.term().compact(f.t.Context()))
		}
		f.log.Hold(storage.Table, 2)
		f.configure(func(c *config.Broker) { c.LogCleanerEnable = false })
		f.maintain()
		f.want("records without a cleaner", f.remoteRecords(), "0:a1 1:a2")
		f.configure(func(c *config.Broker) { c.LogCleanerEnable = true })
		f.maintain()
		f.want("records that the table has", f.remoteRecords(), "1:a2")
	})
}
