package metrics

import (
	"cmp"
	"strconv"

	"moldau.dev/moldau/broker/internal/replica/scrub"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
)

// maxDamagedRanges limits the number of series that name damaged offsets.
const maxDamagedRanges = 100

// writeScrub writes the metrics of the scrub.
func writeScrub(e *exposition, s scrub.Stats) {
	e.writeSingle(scrubBytes, float64(s.BytesRead))
	e.writeSingle(scrubRepairs, float64(s.Repairs))
	e.writeSingle(scrubCompleted, float64(max(s.Completed.Unix(), 0)))
	e.writeSingle(scrubDamagedSegments, float64(len(s.Damaged)))
	sorts.SortFunc(s.Damaged, func(a, b scrubtag.Damage) int { return cmp.Compare(a.File, b.File) })
	e.begin(scrubDamagedOffsets)
	written := 0
	for _, d := range s.Damaged {
		for _, r := range d.Offsets[:min(len(d.Offsets), maxDamagedRanges-written)] {
			offsets := scrubtag.FormatOffsets([]scrubtag.OffsetRange{r})
			e.sample(float64(r.Last-r.First+1), d.Topic, strconv.Itoa(int(d.Partition)), offsets)
			written++
		}
	}
}
