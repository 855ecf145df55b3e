package moldautest_test

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/moldautest"
)

// In this test, a new replica copies 2 MB with a throttle of 50 kB per second, after an initial burst of ten seconds'
// worth of quota. The traffic of in-sync replicas counts toward the quota but is not throttled.
func TestReplicationThrottleLimitsReassignmentRate(t *testing.T) {
	t.Parallel()
	const soon = 2 * time.Second
	for name, test := range map[string]struct {
		side, replicas string
		// inSync starts the reassignment while the traffic of the in-sync replicas still counts toward the replication
		// quota.
		//
		// raised increases the throttle rate after five seconds.
		inSync, raised bool
		least, most    time.Duration
	}{
		"by the leader": {
			side:     "leader",
			replicas: "0:1",
			least:    39 * time.Second,
			most:     45 * time.Second,
		},
		"by the follower": {
			side:     "follower",
			replicas: "0:3, 0:2",
			least:    39 * time.Second,
			most:     45 * time.Second,
		},
		"not for other replicas": {side: "leader", replicas: "0:3,1:1", most: soon},
		"leader rate is raised": {
			side:     "leader",
			replicas: "*",
			raised:   true,
			least:    5 * time.Second,
			most:     5*time.Second + soon,
		},
		"follower rate is raised": {
			side:     "follower",
			replicas: "*",
			raised:   true,
			least:    5 * time.Second,
			most:     5*time.Second + soon,
		},
		"in-sync traffic counts against the quota": {
			side:     "leader",
			replicas: "*",
			inSync:   true,
			least:    49 * time.Second,
			most:     56 * time.Second,
		},
		"in-sync replicas are not throttled": {
			side:     "follower",
			replicas: "*",
			inSync:   true,
			least:    39 * time.Second,
			most:     45 * time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			if test.raised || test.inSync {
				testtier.RequireFull(t)
			}
			bubble.Test(t, func(t *testing.T) {
				c := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork(),
					moldautest.WithConfig("replica.fetch.max.bytes=1"),
					moldautest.WithTopic("t", 1, test.side+".replication.throttled.replicas="+test.replicas))
				client := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
				admin := kadm.NewClient(client)
				throttle := func(rate int) {
					got, err := admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{
						Name:  test.side + ".replication.throttled.rate",
						Value: new(fmt.Sprint(rate)),
					}})
					if err != nil || got[0].Err != nil {
						t.Error(got, err)
					}
				}
				reassign(t, admin, 1)
				reassign(t, admin, 1, 2)
				throttle(50_000)
				time.Sleep(time.Second)
				began := time.Now()
				for range 100 {
					err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 20_000)}).
						FirstErr()
					if err != nil {
						t.Fatal(err)
					}
				}
				if took := time.Since(began); took > soon {
					t.Errorf("the producer took %v", took)
				}
				if !test.inSync {
					time.Sleep(12 * time.Second)
				}
				if test.raised {
					defer time.AfterFunc(5*time.Second, func() { throttle(1 << 30) }).Stop()
				}
				if took := reassign(t, admin, 1, 2, 3); took < test.least || took > test.most {
					t.Errorf("the new replica took %v, want %v to %v", took, test.least, test.most)
				}
			})
		})
	}
}

// reassign moves the partition to the given replicas and returns how long that took. It stops waiting after a minute.
func reassign(t *testing.T, admin *kadm.Client, replicas ...int32) time.Duration {
	t.Helper()
	began := time.Now()
	got, err := admin.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"t": {0: replicas}})
	for err = cmp.Or(err, got.Error()); err == nil; time.Sleep(200 * time.Millisecond) {
		var moving kadm.ListPartitionReassignmentsResponses
		moving, err = admin.ListPartitionReassignments(t.Context(), kadm.TopicsSet{"t": {0: {}}})
		if err == nil && len(moving.Sorted()) == 0 || time.Since(began) > time.Minute {
			return time.Since(began)
		}
	}
	t.Fatal(err)
	return 0
}
