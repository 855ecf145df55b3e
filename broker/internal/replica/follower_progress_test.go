package replica

import (
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/loadreport"
)

func TestUnfinishedRoundTripOfAStalledFollowerIsMeasured(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		fx.append(r, 1, AcksLeader)
		size := int64(fx.follow(2, 0).Records.Size)
		expect(t, "the sample with the request", fx.m.SampleFollowers(), nil)
		time.Sleep(time.Second)
		expect(t, "the next sample", fx.m.SampleFollowers(),
			[]loadreport.Follower{{ID: 2, IsStalled: true, RoundTrip: time.Second, Size: size}})
		time.Sleep(time.Second)
		fx.follow(2, 1)
		expect(t, "the sample with the next request", fx.m.SampleFollowers(),
			[]loadreport.Follower{{ID: 2, RoundTrip: 2 * time.Second, Size: size}})
	})
}
