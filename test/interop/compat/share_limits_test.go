//go:build e2e

package compat

import (
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// newGroup returns a member of a new share group that starts at offset 0 of the same topic. The share partition is
// initialized, and the member has already acquired the first batch of records.
func (s *shareMember) newGroup(name string) *shareMember {
	g := *s
	g.group, g.epoch = name, 0
	g.retryUntil("the group has state", g.initialize(2, 0), func(resp kmsg.Response) bool {
		return resp.(*kmsg.InitializeShareGroupStateResponse).Topics[0].Partitions[0].ErrorCode == 0
	})
	g.do("the first batch", g.fetch(4))
	return &g
}

// fetchAvailable sends a ShareFetch request for a partition that has records available, and records the response.
//
// Apache Kafka sends a ShareFetch response before it releases the partition's fetch lock (DelayedShareFetch). If the
// next request expires before the release, its response lists no topics and acquires nothing. A client cannot observe
// the release, so fetchAvailable repeats the request after such a response from Kafka. Moldau has no such race, so its
// first response is always the one that is compared.
func (s *shareMember) fetchAvailable(name string, req *kmsg.ShareFetchRequest) {
	for deadline := time.Now().Add(responseTimeout); ; req.ShareSessionEpoch = s.epoch {
		resp := s.do(name, req).(*kmsg.ShareFetchResponse)
		foundLocked := s.node.name == kafkaName && resp.ErrorCode == 0 && len(resp.Topics) == 0
		if !foundLocked || time.Now().After(deadline) {
			return
		}
		s.script.steps = s.script.steps[:len(s.script.steps)-1]
	}
}

// shareLimits sends ShareFetch requests with extreme values for fields such as MaxBytes, each in a separate share
// group. A second fetch then shows which records were acquired. If a request must return immediately, its MaxWaitMs
// exceeds the test's response timeout. A broker that waits anyway then fails the test.
func shareLimits(c *client) {
	type request = kmsg.ShareFetchRequest
	const briefly, forever = 200, math.MaxInt32 // These constants are values for the MaxWaitMs field of ShareFetch.
	topic := c.newShareMember("limits", 2)
	try := func(name string, change func(*request)) {
		s := topic.newGroup(name)
		req := s.fetch(10)
		change(req)
		if req.MaxWaitMillis < briefly {
			s.fetchAvailable("the request", req)
		} else {
			s.do("the request", req)
		}
		next := s.fetch(1)
		next.MaxWaitMillis = briefly
		s.do("the next fetch", next)
	}
	for _, n := range []int32{math.MinInt32, -1, 0, 1, 5, 150, math.MaxInt32} {
		try(fmt.Sprint("MaxBytes ", n), func(r *request) { r.MaxBytes = n })
		try(fmt.Sprint("BatchSize ", n), func(r *request) { r.BatchSize = n })
		try(fmt.Sprint("MaxWaitMs ", n), func(r *request) { r.MaxWaitMillis = n })
		try(fmt.Sprint("MinBytes ", n), func(r *request) { r.MinBytes, r.MaxBytes = n, 300 })
		for mode := range int8(2) {
			try(fmt.Sprintf("MaxRecords %d in mode %d", n, mode), func(r *request) {
				r.MaxRecords, r.ShareAcquireMode = n, mode
				if n < 0 {
					r.MaxWaitMillis = briefly
				}
			})
		}
		try(fmt.Sprint("record limit with BatchSize ", n), func(r *request) { r.BatchSize, r.ShareAcquireMode = n, 1 })
	}
	try("MinBytes not reached", func(r *request) { r.MinBytes, r.MaxWaitMillis = math.MaxInt32, briefly })
	try("unknown mode 2", func(r *request) { r.ShareAcquireMode = 2 })
	try("unknown mode -1", func(r *request) { r.ShareAcquireMode = -1 })

	s := topic.newGroup("empty")
	s.do("all other records", s.fetch(100))
	for i, n := range []int32{math.MinInt32, -1, 0} {
		// Acknowledge a record, so that Kafka completes the previous ShareFetch request.
		s.do("accept a record", s.acknowledge(acked(int64(i), int64(i), 1)))
		req := s.fetch(10)
		req.MinBytes, req.MaxWaitMillis = n, forever
		s.do(fmt.Sprint("MinBytes ", n), req)
		req = s.fetch(10)
		req.MaxWaitMillis = n
		s.do(fmt.Sprint("MaxWaitMs ", n), req)
	}

	for _, field := range []string{"MaxBytes", "MaxRecords"} {
		s := topic.newGroup("no " + field)
		nothing := func(acks ...shareAck) *request {
			req := s.fetch(10, acks...)
			req.MaxWaitMillis = forever
			if field == "MaxBytes" {
				req.MaxBytes = 0
			} else {
				req.MaxRecords = 0
			}
			return req
		}
		s.do("acknowledge", nothing(acked(0, 3, 2)))
		s.member, s.epoch = "b", 0
		s.do("open a session", nothing())
		s.do("fetch in that session", s.fetch(4))
		s.topicID = kafka.UUID{1}
		s.do("an unknown topic", nothing())
	}
}

func shareRenewals(c *client) {
	const accept, release, renew = 1, 2, 4
	topic := c.newShareMember("renewals", 2)
	s := topic.newGroup("renew")
	renewal := func(acks ...shareAck) *kmsg.ShareFetchRequest {
		req := s.fetch(0, acks...)
		req.IsRenewAck = true
		req.MaxWaitMillis = 0
		req.MinBytes = 0
		req.MaxBytes = 0
		return req
	}
	for _, n := range []int32{-1, 1} {
		for i := range 5 {
			req := renewal(acked(0, 3, renew))
			*[]*int32{&req.MaxWaitMillis, &req.MinBytes, &req.MaxBytes, &req.MaxRecords, &req.BatchSize}[i] = n
			s.do(fmt.Sprintf("with limit number %d set to %d", i, n), req)
		}
	}
	unknownMode := renewal(acked(0, 3, renew))
	unknownMode.ShareAcquireMode = 2
	s.do("with an unknown mode", unknownMode)
	s.do("without acknowledgements", renewal())
	s.do("without the flag", s.fetch(0, acked(0, 3, renew)))
	s.do("records that were not delivered", renewal(acked(4, 7, renew)))
	s.do("with other types", renewal(acked(0, 3, renew, accept, release, renew)))
	s.do("an accepted record", renewal(acked(1, 1, renew)))
	s.do("a released record", renewal(acked(2, 2, renew)))
	s.do("the flag without a renewal", renewal(acked(0, 0, accept)))
	s.do("the next fetch", s.fetch(1))

	for i, acks := range [][]shareAck{
		{acked(-1, -1, accept)},
		{acked(-1, 3, accept)},
		{acked(-2, 3, accept)},
		{acked(0, math.MaxInt64, accept)},
		{acked(0, math.MaxInt64, accept, accept)},
		{acked(math.MaxInt64, math.MaxInt64, accept)},
		{acked(math.MinInt64, math.MaxInt64, accept)},
		{acked(0, 4, accept)},
		{acked(0, 1, accept), acked(1, 3, accept)},
		{acked(0, 3, -1)},
		{acked(0, 3, math.MaxInt8)},
	} {
		s := topic.newGroup(fmt.Sprint("offsets ", i))
		s.do("acknowledge", s.acknowledge(acks...))
		s.do("release what is still held", s.acknowledge(acked(0, 3, release)))
	}
}
