//go:build e2e

package compat

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetch returns a sessionless Fetch request for partition 0 of a topic.
func fetch(id [16]byte, topic string, offset int64) *kmsg.FetchRequest {
	return fetchOf(fetchTopic(id, topic, fetchPartition(0, offset)))
}

func fetchOf(topics ...kmsg.FetchRequestTopic) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(12)
	req.ReplicaID = -1
	req.MaxBytes = 50 << 20
	req.SessionEpoch = -1
	req.Topics = topics
	return req
}

func fetchTopic(id [16]byte, topic string, partitions ...kmsg.FetchRequestTopicPartition) kmsg.FetchRequestTopic {
	t := kmsg.NewFetchRequestTopic()
	t.Topic = topic
	t.TopicID = id
	t.Partitions = partitions
	return t
}

func fetchPartition(partition int32, offset int64) kmsg.FetchRequestTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = partition
	p.FetchOffset = offset
	p.PartitionMaxBytes = 10 << 20
	return p
}

func fetchScenarios() []scenario {
	return []scenario{
		{name: "Fetch: every version", run: fetchVersions},
		{name: "Fetch: offsets", run: fetchOffsets},
		{name: "Fetch: unknown topics and partitions", run: fetchUnknown},
		{name: "Fetch: limits", run: fetchLimits},
		{name: "Fetch: waiting", run: fetchWaiting},
		{name: "Fetch: leader epochs", run: fetchEpochs},
		{name: "Fetch: isolation levels", run: fetchIsolation},
		{name: "Fetch: after records were deleted", run: fetchDeleted},
		{name: "Fetch: sessions with topic ids", run: func(c *client) { fetchSessions(c, 13, "sessions-ids") }},
		{name: "Fetch: sessions with names", run: func(c *client) { fetchSessions(c, 12, "sessions-names") }},
		{name: "Fetch: session errors", run: fetchSessionErrors},
		{name: "Fetch: as a replica", run: fetchReplica},
	}
}

// fill appends single-record batches to partition 0. Each record has a value of size bytes.
func (c *client) fill(topic string, id [16]byte, batches, size int) {
	for range batches {
		c.callUnrecorded(produce(topic, id, -1, encodeBatch(newBatch(value(strings.Repeat("x", size))))))
	}
}

func fetchVersions(c *client) {
	id := c.createTopic("fetch-versions", 1)
	c.fill("fetch-versions", id, 2, 10)
	c.callUnrecorded(produce("fetch-versions", id, -1,
		encodeBatch(withCompression(newBatch(value("a"), value("b")), kgo.ZstdCompression(), 4))))
	c.callEachVersion("from 0", 0, 19, func(int16) kmsg.Request { return fetch(id, "fetch-versions", 0) })
	c.callEachVersion("within a batch", 4, 18, func(int16) kmsg.Request { return fetch(id, "fetch-versions", 3) })
	c.callEachVersion("at the end", 4, 18, func(int16) kmsg.Request { return fetch(id, "fetch-versions", 4) })
	c.callEachVersion("out of range", 4, 18, func(int16) kmsg.Request { return fetch(id, "fetch-versions", 5) })
	c.callEachVersion("unknown", 4, 18, func(int16) kmsg.Request { return fetch([16]byte{1}, "fetch-unknown", 5) })
	c.callEachVersion("with a rack", 11, 18, func(int16) kmsg.Request {
		req := fetch(id, "fetch-versions", 0)
		req.Rack = "rack"
		return req
	})
	c.callEachVersion("with a cluster id", 12, 18, func(int16) kmsg.Request {
		req := fetch(id, "fetch-versions", 0)
		req.ClusterID = kmsg.StringPtr("another")
		return req
	})
}

func fetchOffsets(c *client) {
	id := c.createTopic("fetch-offsets", 1)
	c.fill("fetch-offsets", id, 3, 10)
	for _, offset := range []int64{0, 1, 2, 3, 4, -1, -2, -3, math.MaxInt64, math.MinInt64} {
		c.call(fmt.Sprint(offset), fetch(id, "fetch-offsets", offset))
	}
}

func fetchUnknown(c *client) {
	id := c.createTopic("fetch-known", 2)
	for _, v := range []int16{4, 12, 13, 18} {
		call := func(name string, topics ...kmsg.FetchRequestTopic) {
			req := fetchOf(topics...)
			req.SetVersion(v)
			c.call(fmt.Sprintf("%s, v%d", name, v), req)
		}
		call("nothing")
		call("a topic without partitions", fetchTopic(id, "fetch-known"))
		call("unknown topic", fetchTopic([16]byte{1}, "unknown", fetchPartition(0, 0)))
		call("the zero id", fetchTopic([16]byte{}, "", fetchPartition(0, 0)))
		call("unknown partition", fetchTopic(id, "fetch-known", fetchPartition(2, 0)))
		call("partition -1", fetchTopic(id, "fetch-known", fetchPartition(-1, 0)))
		call("known and unknown",
			fetchTopic(id, "fetch-known", fetchPartition(1, 0), fetchPartition(7, 0), fetchPartition(0, 0)),
			fetchTopic([16]byte{1}, "unknown", fetchPartition(0, 0)))
		call("a topic twice",
			fetchTopic(id, "fetch-known", fetchPartition(0, 0)), fetchTopic(id, "fetch-known", fetchPartition(1, 0)))
	}
}

func fetchLimits(c *client) {
	id := c.createTopic("fetch-limits", 3)
	for p := range int32(3) {
		for range 3 {
			req := produce("", id, -1, nil)
			req.Topics[0] = produceTopic("fetch-limits", id, map[int32][]byte{
				p: encodeBatch(newBatch(value(strings.Repeat("x", 1000)))),
			})
			c.callUnrecorded(req)
		}
	}
	three := func(partitionMax int32) *kmsg.FetchRequest {
		var partitions []kmsg.FetchRequestTopicPartition
		for p := range int32(3) {
			part := fetchPartition(p, 0)
			part.PartitionMaxBytes = partitionMax
			partitions = append(partitions, part)
		}
		return fetchOf(fetchTopic(id, "fetch-limits", partitions...))
	}
	for _, maxBytes := range []int32{-1, 0, 1, 500, 1068, 1100, 2200, 3300, 4000, math.MaxInt32} {
		for _, partitionMax := range []int32{-1, 0, 1, 500, 1068, 1100, 2136, 3000, math.MaxInt32} {
			req := three(partitionMax)
			req.MaxBytes = maxBytes
			c.call(fmt.Sprintf("at most %d bytes, %d of a partition", maxBytes, partitionMax), req)
		}
	}
	req := three(1)
	req.Topics[0].Partitions[0].FetchOffset = 3
	req.MaxBytes = 1
	c.call("the first partition is empty", req)
	req.Topics[0].Partitions[0].FetchOffset = 9
	c.call("the first partition is out of range", req)
	req = three(1 << 20)
	req.Topics[0].Partitions[0] = req.Topics[0].Partitions[2]
	req.Topics[0].Partitions[2] = req.Topics[0].Partitions[0]
	req.MaxBytes = 4000
	c.call("in another order", req)
}

func fetchWaiting(c *client) {
	id := c.createTopic("fetch-waiting", 2)
	c.fill("fetch-waiting", id, 1, 100)
	for _, test := range []struct {
		name                        string
		offset                      int64
		minBytes, maxBytes, maxWait int32
		waits                       bool
	}{
		{"enough data", 0, 1, 1000, 5000, false},
		{"min bytes 0", 1, 0, 1000, 5000, false},
		{"min bytes -1", 1, -1, 1000, 5000, false},
		{"no wait", 1, 1, 1000, 0, false},
		{"negative wait", 1, 1, 1000, -1, false},
		{"at the end", 1, 1, 1000, 300, true},
		{"too little data", 0, 10_000, 100_000, 300, true},
		{"min bytes above max bytes", 0, 10_000, 50, 5000, false},
		{"out of range", 7, 1, 1000, 5000, false},
	} {
		req := fetch(id, "fetch-waiting", test.offset)
		req.MinBytes = test.minBytes
		req.MaxBytes = test.maxBytes
		req.MaxWaitMillis = test.maxWait
		start := time.Now()
		c.call(test.name, req)
		c.script.note(test.name+": it waited", isLongWait(start, test.maxWait))
	}
	req := fetchOf(fetchTopic(id, "fetch-waiting", fetchPartition(1, 0)),
		fetchTopic([16]byte{1}, "unknown", fetchPartition(0, 0)))
	req.MinBytes, req.MaxWaitMillis = 1, 5000
	start := time.Now()
	c.call("another topic is unknown", req)
	c.script.note("another topic is unknown: it waited", isLongWait(start, req.MaxWaitMillis))
	c.longPoll(id)
}

// isLongWait reports whether a fetch took more than two thirds of its maximum wait time.
func isLongWait(start time.Time, maxWait int32) bool {
	return maxWait > 0 && time.Since(start) > time.Duration(maxWait)*time.Millisecond*2/3
}

// longPoll sends a fetch that has to wait, and then produces a record that completes it.
func (c *client) longPoll(id [16]byte) {
	reader := c.newConnection("reader")
	defer reader.close()
	req := fetch(id, "fetch-waiting", 1)
	req.MinBytes, req.MaxWaitMillis = 1, 10_000
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID("reader"))
	if err := reader.write(formatter.AppendRequest(nil, req, reader.last+1)); err != nil {
		c.fail("%v", err)
	}
	c.callUnrecorded(produce("fetch-waiting", id, -1, encodeBatch(newBatch(value("late")))))
	resp, err := reader.read(req)
	c.script.recordResponse("records arrive while it waits", c.node, req, resp, err)
}

func fetchEpochs(c *client) {
	id := c.createTopic("fetch-epochs", 1)
	c.fill("fetch-epochs", id, 2, 10)
	for _, v := range []int16{9, 12, 16, 18} {
		for _, current := range []int32{-1, 0, 1, 5, -2} {
			req := fetch(id, "fetch-epochs", 0)
			req.SetVersion(v)
			req.Topics[0].Partitions[0].CurrentLeaderEpoch = current
			c.call(fmt.Sprintf("leader epoch %d, v%d", current, v), req)
		}
		for _, last := range []int32{-1, 0, 1, -2} {
			for _, offset := range []int64{0, 2, 3} {
				req := fetch(id, "fetch-epochs", offset)
				req.SetVersion(v)
				req.Topics[0].Partitions[0].LastFetchedEpoch = last
				c.call(fmt.Sprintf("from %d, last epoch %d, v%d", offset, last, v), req)
			}
		}
	}
}

func fetchIsolation(c *client) {
	id := c.createTopic("fetch-isolation", 1)
	c.fill("fetch-isolation", id, 2, 10)
	for _, level := range []int8{0, 1, 2, -1} {
		c.callEachVersion(fmt.Sprintf("level %d", level), 4, 18, func(int16) kmsg.Request {
			req := fetch(id, "fetch-isolation", 0)
			req.IsolationLevel = level
			return req
		})
	}
}

func fetchDeleted(c *client) {
	id := c.createTopic("fetch-deleted", 1)
	c.fill("fetch-deleted", id, 2, 10)
	c.callUnrecorded(produce("fetch-deleted", id, -1, plain()))
	c.callUnrecorded(deleteRecords("fetch-deleted", map[int32]int64{0: 3}))
	for _, offset := range []int64{0, 2, 3, 4, 5} {
		c.call(fmt.Sprint(offset), fetch(id, "fetch-deleted", offset))
	}
}

// sessionOf returns the session ID of a Fetch response, or 0 if there is no response.
func sessionOf(resp kmsg.Response) int32 {
	if r, ok := resp.(*kmsg.FetchResponse); ok {
		return r.SessionID
	}
	return 0
}

func fetchSessions(c *client, version int16, topic string) {
	id, otherID := c.createTopic(topic, 3), c.createTopic(topic+"-other", 2)
	c.fill(topic, id, 1, 10)
	session, epoch := int32(0), int32(0)
	call := func(
		name string, forgotten []kmsg.FetchRequestForgottenTopic, topics ...kmsg.FetchRequestTopic,
	) kmsg.Response {
		req := fetchOf(topics...)
		req.SetVersion(version)
		req.SessionID = session
		req.SessionEpoch = epoch
		req.ForgottenTopics = forgotten
		resp := c.call(name, req)
		epoch++
		return resp
	}
	forget := func(id [16]byte, topic string, partitions ...int32) []kmsg.FetchRequestForgottenTopic {
		return []kmsg.FetchRequestForgottenTopic{{Topic: topic, TopicID: id, Partitions: partitions}}
	}
	all := fetchTopic(id, topic, fetchPartition(0, 0), fetchPartition(1, 0), fetchPartition(2, 0))
	session = sessionOf(call("a new session", nil, all))
	call("no change, records still unread", nil)
	call("records were read", nil, fetchTopic(id, topic, fetchPartition(0, 1)))
	call("nothing new", nil)
	c.fill(topic, id, 1, 10)
	call("new records", nil)
	call("the new records were read", nil, fetchTopic(id, topic, fetchPartition(0, 2)))
	call("another topic", nil, fetchTopic(otherID, topic+"-other", fetchPartition(1, 0), fetchPartition(0, 0)))
	call("an unknown topic", nil, fetchTopic([16]byte{9}, "unknown", fetchPartition(0, 0)))
	call("the topic is still unknown", nil)
	call("the unknown topic is forgotten", forget([16]byte{9}, "unknown", 0))
	call("an unknown partition", nil, fetchTopic(id, topic, fetchPartition(9, 0)))
	call("the error is repeated", nil)
	call("the unknown partition is forgotten", forget(id, topic, 9))
	call("a partition outside the session is forgotten", forget(id, topic, 8))
	call("out of range", nil, fetchTopic(id, topic, fetchPartition(0, 99)))
	call("still out of range", nil)
	call("in range again", nil, fetchTopic(id, topic, fetchPartition(0, 0)))
	call("forgotten and added at once", forget(id, topic, 0), fetchTopic(id, topic, fetchPartition(0, 0)))
	call("after that", nil)
	c.callUnrecorded(deleteRecords(topic, map[int32]int64{0: 1}))
	call("the log start offset moved", nil, fetchTopic(id, topic, fetchPartition(0, 2)))
	call("all partitions are forgotten", append(forget(id, topic, 0, 1, 2), forget(otherID, topic+"-other", 0, 1)...))
	call("an empty session", nil)
	old := session
	epoch = 0
	session = sessionOf(call("a new session in place of the old", nil, all))
	c.script.note("the new session has a different ID", session != old && session != 0)
	epoch = -1
	call("the session is closed", nil, all)
	epoch = 2
	call("the closed session", nil)
}

func fetchSessionErrors(c *client) {
	id := c.createTopic("session-errors", 1)
	topic := fetchTopic(id, "session-errors", fetchPartition(0, 0))
	call := func(name string, version int16, session, epoch int32, topics ...kmsg.FetchRequestTopic) int32 {
		req := fetchOf(topics...)
		req.SetVersion(version)
		req.SessionID, req.SessionEpoch = session, epoch
		return sessionOf(c.call(name, req))
	}
	for _, v := range []int16{7, 12, 13, 18} {
		step := func(name string) string { return fmt.Sprintf("%s, v%d", name, v) }
		call(step("unknown session"), v, 12345, 1)
		call(step("unknown session, first epoch"), v, 12345, 0, topic)
		call(step("unknown session, last epoch"), v, 12345, -1, topic)
		call(step("no session, epoch 1"), v, 0, 1, topic)
		call(step("no session, epoch -2"), v, 0, -2, topic)
		call(step("no partitions"), v, 0, 0)
		session := call(step("new"), v, 0, 0, topic)
		call(step("epoch too high"), v, session, 2)
		call(step("epoch too low"), v, session, -5)
		call(step("the correct epoch after an error"), v, session, 1)
		call(step("the same epoch again"), v, session, 1)
		other := int16(13)
		if v >= 13 {
			other = 12
		}
		call(step("switch between topic names and IDs"), other, session, 2)
		call(step("switch back"), v, session, 2)
		call(step("the next epoch after switching back"), v, session, 3)
		call(step("closed"), v, session, -1)
		call(step("closed twice"), v, session, -1)
		call(step("after it is closed"), v, session, 4)
	}
}

func fetchReplica(c *client) {
	id := c.createTopic("fetch-replica", 1)
	c.fill("fetch-replica", id, 2, 10)
	for _, replica := range []int32{-2, 0, 1, 2, 99} {
		c.callEachVersion(fmt.Sprintf("replica %d", replica), 4, 18, func(v int16) kmsg.Request {
			req := fetch(id, "fetch-replica", 0)
			req.ReplicaID = replica
			if v >= 15 {
				req.ReplicaState.ID = replica
			}
			return req
		})
	}
}
