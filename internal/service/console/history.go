package console

import (
	"context"
	"math"
	"net/http"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/service"
)

// trafficHistory is the JSON for the traffic that the brokers have recorded.
type trafficHistory struct {
	// Points holds Unix milliseconds, and the records produced, bytes produced and bytes fetched per second.
	Points [][4]float64 `json:"points"`
	// Incomplete lists the brokers whose share is missing from some points.
	Incomplete []int32 `json:"incomplete"`
}

// readTrafficHistory returns the history of a cluster, or nil if its brokers do not return one for this user.
func readTrafficHistory(ctx context.Context, cl *admin.Client, health *admin.ClusterHealth) *trafficHistory {
	recorded := cl.TrafficHistory(ctx, health.Brokers)
	if recorded == nil {
		return nil
	}
	h := &trafficHistory{Incomplete: append(append([]int32{}, recorded.Incomplete...), health.Fenced...)}
	sorts.Sort(h.Incomplete)
	for _, p := range recorded.Points {
		h.Points = append(h.Points, [4]float64{
			float64(p.Time.UnixMilli()), math.Round(10*p.RecordsIn) / 10, math.Round(p.BytesIn), math.Round(p.BytesOut),
		})
	}
	return h
}

// serveLagHistory responds with the recorded lag of the group in the query. Each point is an age in milliseconds and a
// number of records. The page continues the chart with its own clock, which may differ from that of the server.
func (c *console) serveLagHistory(r *http.Request, id *service.Identity) (any, error) {
	slot, err := c.operationSlots.Acquire(r.Context(), 1)
	if err != nil {
		return nil, err
	}
	defer slot.Release()
	points := [][2]int64{}
	for _, p := range adminClient(id).LagHistory(r.Context(), r.URL.Query().Get("group")) {
		points = append(points, [2]int64{time.Since(p.Time).Milliseconds(), p.Records})
	}
	return points, nil
}
