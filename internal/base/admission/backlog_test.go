package admission

import (
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

func TestJobIsUrgentOnlyIfItWouldNotCatchUp(t *testing.T) {
	const pacedRate, urgentRate = 10, 100
	for _, producerRate := range []int64{0, pacedRate - 1, pacedRate, 2 * pacedRate, urgentRate - 10} {
		bubble.Test(t, func(t *testing.T) {
			var b Backlog
			wasUrgent, began := false, time.Now()
			for size := int64(5000); size > 0; size += producerRate - pacedRate {
				if b.Update(size) {
					size, wasUrgent = size-(urgentRate-pacedRate), true
				}
				time.Sleep(time.Second)
				if time.Since(began) > 2*time.Hour {
					t.Fatalf("at the rate %d, the job does not catch up", producerRate)
				}
			}
			if wasUrgent != (producerRate >= pacedRate) || b.Update(0) {
				t.Errorf("at the rate %d, the job was urgent: %t", producerRate, wasUrgent)
			}
		})
	}
}
