//go:build e2e

package compat

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func offsetScenarios() []scenario {
	return []scenario{
		{name: "ListOffsets: every version and special timestamp", run: listOffsetsSpecial},
		{name: "ListOffsets: timestamps", run: listOffsetsTimes},
		{name: "ListOffsets: errors", run: listOffsetsErrors},
		{name: "ListOffsets: an empty log and a deleted start", run: listOffsetsEmpty},
		{name: "OffsetForLeaderEpoch", run: offsetForLeaderEpoch},
		{name: "DeleteRecords", run: deleteRecordsCases},
		{name: "DeleteRecords: topics that forbid it", run: deleteRecordsForbidden},
		{name: "InitProducerId", run: initProducerID},
		{name: "InitProducerId: for an existing producer", run: initProducerAgain},
		{name: "DescribeProducers", run: describeProducers},
	}
}

func listOffsetsSpecial(c *client) {
	id := c.createTopic("list-special", 1)
	c.callUnrecorded(produce("list-special", id, -1,
		encodeBatch(newBatch(value("a"), rec{value: []byte("b"), ms: 100}, rec{value: []byte("c"), ms: 50}))))
	c.callUnrecorded(produce("list-special", id, -1, encodeBatch(newBatch(value("d")))))
	for timestamp := int64(-8); timestamp < 2; timestamp++ {
		c.callEachVersion(fmt.Sprint(timestamp), 0, 12, func(int16) kmsg.Request {
			return listOffsets("list-special", map[int32]int64{0: timestamp})
		})
	}
	for _, isolation := range []int8{1, 2, -1} {
		for _, timestamp := range []int64{-1, -2, -3, startMillis - 10_000} {
			c.callEachVersion(fmt.Sprintf("%s at isolation level %d", formatTimestamp(timestamp), isolation), 2, 11,
				func(int16) kmsg.Request {
					req := listOffsets("list-special", map[int32]int64{0: timestamp})
					req.IsolationLevel = isolation
					return req
				})
		}
	}
}

func listOffsetsTimes(c *client) {
	id := c.createTopic("list-times", 1)
	at := func(first int64, records ...rec) *kmsg.RecordBatch {
		b := newBatch(records...)
		b.MaxTimestamp += first - b.FirstTimestamp
		b.FirstTimestamp = first
		return b
	}
	c.callUnrecorded(produce("list-times", id, -1, encodeBatch(at(startMillis-10_000, value("a"),
		rec{value: []byte("b"), ms: 100}, rec{value: []byte("c"), ms: 50}))))
	c.callUnrecorded(produce("list-times", id, -1, encodeBatch(withCompression(
		at(startMillis-9000, value("d"), rec{value: []byte("e"), ms: 1000}, rec{value: []byte("f"), ms: 500}),
		kgo.Lz4Compression(), 3))))
	c.callUnrecorded(produce("list-times", id, -1, encodeBatch(at(startMillis-8500, value("g")))))
	c.callUnrecorded(produce("list-times", id, -1, encodeBatch(at(-1, value("h")))))
	c.callUnrecorded(produce("list-times", id, -1,
		encodeBatch(at(startMillis-8000, value("i"), rec{value: []byte("j"), ms: 0}))))
	for _, timestamp := range []int64{
		0, startMillis - 20_000, startMillis - 10_000, startMillis - 9999, startMillis - 9900, startMillis - 9899,
		startMillis - 9000, startMillis - 8999, startMillis - 8500, startMillis - 8000, startMillis - 7999,
		math.MaxInt64, -3,
	} {
		for _, v := range []int16{1, 4, 7, 11} {
			req := listOffsets("list-times", map[int32]int64{0: timestamp})
			req.SetVersion(v)
			c.call(fmt.Sprintf("%s, v%d", formatTimestamp(timestamp), v), req)
		}
	}
	appended := c.createTopic("list-append-time", 1, "message.timestamp.type", "LogAppendTime")
	c.callUnrecorded(produce("list-append-time", appended, -1, plain()))
	for _, timestamp := range []int64{0, startMillis - 20_000, startMillis + hour, -3} {
		req := listOffsets("list-append-time", map[int32]int64{0: timestamp})
		req.SetVersion(7)
		c.call(formatTimestamp(timestamp)+" with LogAppendTime", req)
	}
}

func listOffsetsErrors(c *client) {
	c.createTopic("list-errors", 2)
	c.callEachVersion("unknown topic", 1, 11, func(int16) kmsg.Request {
		return listOffsets("list-unknown", map[int32]int64{0: -1})
	})
	c.callEachVersion("unknown partition", 1, 11, func(int16) kmsg.Request {
		return listOffsets("list-errors", map[int32]int64{0: -1, 7: -1, -1: -1})
	})
	c.callEachVersion("invalid topic", 1, 11, func(int16) kmsg.Request {
		return listOffsets("a topic", map[int32]int64{0: -1})
	})
	c.callEachVersion("a partition twice", 1, 11, func(int16) kmsg.Request {
		req := listOffsets("list-errors", map[int32]int64{0: -1, 1: -2})
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, listOffsetsPartition(0, -2))
		return req
	})
	c.callEachVersion("a topic twice", 1, 11, func(int16) kmsg.Request {
		req := listOffsets("list-errors", map[int32]int64{0: -1})
		req.Topics = append(req.Topics, req.Topics[0])
		return req
	})
	c.callEachVersion("no topics", 1, 11, func(int16) kmsg.Request { return &kmsg.ListOffsetsRequest{ReplicaID: -1} })
	c.callEachVersion("no partitions", 1, 11, func(int16) kmsg.Request { return listOffsets("list-errors", nil) })
	for _, leader := range []int32{-1, 0, 1, -2} {
		c.callEachVersion(fmt.Sprintf("leader epoch %d", leader), 4, 11, func(int16) kmsg.Request {
			req := listOffsets("list-errors", map[int32]int64{0: -1})
			req.Topics[0].Partitions[0].CurrentLeaderEpoch = leader
			return req
		})
	}
	for _, replica := range []int32{-3, -2, 0, 1, 5} {
		c.callEachVersion(fmt.Sprintf("replica %d", replica), 1, 11, func(int16) kmsg.Request {
			req := listOffsets("list-errors", map[int32]int64{0: -1})
			req.ReplicaID = replica
			return req
		})
	}
}

func listOffsetsEmpty(c *client) {
	id := c.createTopic("list-empty", 1)
	call := func(name string) {
		for _, timestamp := range []int64{-1, -2, -3, -4, -5, -6, 0, startMillis} {
			req := listOffsets("list-empty", map[int32]int64{0: timestamp})
			req.SetVersion(11)
			c.call(fmt.Sprintf("%s: %s", name, formatTimestamp(timestamp)), req)
		}
	}
	call("empty")
	c.callUnrecorded(produce("list-empty", id, -1, plain()))
	c.callUnrecorded(produce("list-empty", id, -1, plain()))
	c.callUnrecorded(deleteRecords("list-empty", map[int32]int64{0: 1}))
	call("the first record is deleted")
	c.callUnrecorded(deleteRecords("list-empty", map[int32]int64{0: 2}))
	call("the first batch is deleted")
	c.callUnrecorded(deleteRecords("list-empty", map[int32]int64{0: -1}))
	call("all records are deleted")
}

func offsetForLeaderEpoch(c *client) {
	id := c.createTopic("epochs", 1)
	request := func(topic string, partition, current, wanted, replica int32) *kmsg.OffsetForLeaderEpochRequest {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.ReplicaID = replica
		t := kmsg.NewOffsetForLeaderEpochRequestTopic()
		t.Topic = topic
		p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		p.Partition = partition
		p.CurrentLeaderEpoch = current
		p.LeaderEpoch = wanted
		t.Partitions = append(t.Partitions, p)
		req.Topics = append(req.Topics, t)
		return req
	}
	c.callEachVersion("an empty log", 2, 4, func(int16) kmsg.Request { return request("epochs", 0, -1, 0, -1) })
	c.fill("epochs", id, 3, 10)
	for _, wanted := range []int32{-2, -1, 0, 1, 9} {
		for _, current := range []int32{-2, -1, 0, 1} {
			c.callEachVersion(fmt.Sprintf("epoch %d, the leader's %d", wanted, current), 2, 4,
				func(int16) kmsg.Request { return request("epochs", 0, current, wanted, -1) })
		}
	}
	c.callEachVersion("unknown topic", 0, 5, func(int16) kmsg.Request {
		return request("epochs-unknown", 0, -1, 0, -1)
	})
	c.callEachVersion("unknown partition", 2, 4, func(int16) kmsg.Request { return request("epochs", 5, -1, 0, -1) })
	c.callEachVersion("no topics", 2, 4, func(int16) kmsg.Request { return kmsg.NewPtrOffsetForLeaderEpochRequest() })
	c.callEachVersion("a partition twice, and -1", 2, 4, func(int16) kmsg.Request {
		req := request("epochs", 0, -1, 0, -1)
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, req.Topics[0].Partitions[0],
			request("epochs", -1, -1, 0, -1).Topics[0].Partitions[0])
		return req
	})
	for _, replica := range []int32{-2, 0, 1, 7} {
		c.callEachVersion(fmt.Sprintf("replica %d", replica), 3, 4, func(int16) kmsg.Request {
			return request("epochs", 0, -1, 0, replica)
		})
	}
}

func deleteRecords(topic string, offsets map[int32]int64) *kmsg.DeleteRecordsRequest {
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.SetVersion(2)
	req.TimeoutMillis = 5000
	t := kmsg.NewDeleteRecordsRequestTopic()
	t.Topic = topic
	for _, p := range slices.Sorted(maps.Keys(offsets)) {
		part := kmsg.NewDeleteRecordsRequestTopicPartition()
		part.Partition, part.Offset = p, offsets[p]
		t.Partitions = append(t.Partitions, part)
	}
	req.Topics = append(req.Topics, t)
	return req
}

func deleteRecordsCases(c *client) {
	id := c.createTopic("delete", 2)
	for range 3 {
		c.callUnrecorded(produce("delete", id, -1, plain()))
	}
	for _, offset := range []int64{0, 1, 1, 0, 3, 7, -1, 6, -2, math.MaxInt64, 5} {
		c.callEachVersion(fmt.Sprintf("offset %d", offset), 0, 2, func(int16) kmsg.Request {
			return deleteRecords("delete", map[int32]int64{0: offset})
		})
	}
	c.callEachVersion("several", 0, 2, func(int16) kmsg.Request {
		return deleteRecords("delete", map[int32]int64{0: 6, 1: 0, 2: 0})
	})
	c.callEachVersion("unknown topic", 0, 2, func(int16) kmsg.Request {
		return deleteRecords("delete-unknown", map[int32]int64{0: 1})
	})
	c.callEachVersion("invalid topic", 0, 2, func(int16) kmsg.Request {
		return deleteRecords("not a name", map[int32]int64{0: 1})
	})
	c.callEachVersion("no topics", 0, 2, func(int16) kmsg.Request { return kmsg.NewPtrDeleteRecordsRequest() })
	c.callEachVersion("no partitions", 0, 2, func(int16) kmsg.Request { return deleteRecords("delete", nil) })
	c.callEachVersion("partition -1", 0, 2, func(int16) kmsg.Request {
		return deleteRecords("delete", map[int32]int64{-1: 1})
	})
	c.callEachVersion("the metadata log", 0, 2, func(int16) kmsg.Request {
		return deleteRecords("__cluster_metadata", map[int32]int64{0: 1})
	})
	c.callEachVersion("a partition twice", 0, 2, func(int16) kmsg.Request {
		req := deleteRecords("delete", map[int32]int64{1: 0})
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, req.Topics[0].Partitions[0])
		return req
	})
	zero := deleteRecords("delete", map[int32]int64{0: 6})
	zero.TimeoutMillis = 0
	c.call("a timeout of 0", zero)
	zero.TimeoutMillis = -1
	c.call("a timeout of -1", zero)
}

func deleteRecordsForbidden(c *client) {
	compacted := c.createTopic("delete-compact", 1, "cleanup.policy", "compact")
	c.callUnrecorded(produce("delete-compact", compacted, -1, encodeBatch(newBatch(keyed("k", "v")))))
	c.call("compact", deleteRecords("delete-compact", map[int32]int64{0: 1}))
	both := c.createTopic("delete-both", 1, "cleanup.policy", "compact,delete")
	c.callUnrecorded(produce("delete-both", both, -1, encodeBatch(newBatch(keyed("k", "v")))))
	c.call("compact,delete", deleteRecords("delete-both", map[int32]int64{0: 1}))
	none := c.createTopic("delete-none", 1, "cleanup.policy", "")
	c.callUnrecorded(produce("delete-none", none, -1, plain()))
	c.call("no policy", deleteRecords("delete-none", map[int32]int64{0: 1}))
	c.call("an internal topic that is not there", deleteRecords("__transaction_state", map[int32]int64{0: 1}))
}

func initProducerID(c *client) {
	c.newProducerID()
	request := func(id int64, epoch int16) *kmsg.InitProducerIDRequest {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.ProducerID = id
		req.ProducerEpoch = epoch
		req.TransactionTimeoutMillis = 60_000
		return req
	}
	c.callEachVersion("a new id", 0, 5, func(int16) kmsg.Request { return request(-1, -1) })
	c.callEachVersion("id 5 and epoch 5", 0, 5, func(int16) kmsg.Request { return request(5, 5) })
	c.callEachVersion("id 5 without epoch", 0, 5, func(int16) kmsg.Request { return request(5, -1) })
	c.callEachVersion("epoch 5 without id", 0, 5, func(int16) kmsg.Request { return request(-1, 5) })
	c.callEachVersion("id -2", 0, 5, func(int16) kmsg.Request { return request(-2, -2) })
	c.callEachVersion("an empty transactional id", 0, 5, func(int16) kmsg.Request {
		req := request(-1, -1)
		req.TransactionalID = kmsg.StringPtr("")
		return req
	})
	for _, timeout := range []int32{0, -1, math.MaxInt32} {
		c.callEachVersion(fmt.Sprintf("a timeout of %d", timeout), 0, 5, func(int16) kmsg.Request {
			req := request(-1, -1)
			req.TransactionTimeoutMillis = timeout
			return req
		})
	}
}

// initProducerAgain calls InitProducerId with an existing producer ID and epoch (KIP-360), and then produces with both
// the old and the new ID.
func initProducerAgain(c *client) {
	id := c.createTopic("again", 1)
	call := func(name string, producer int64, epoch int16, sequence int32) {
		c.call(name, produce("again", id, -1,
			encodeBatch(withProducer(newBatch(value("a"), value("b")), producer, epoch, sequence))))
	}
	again := func(name string, producer int64, epoch int16) int64 {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.SetVersion(4)
		req.ProducerID, req.ProducerEpoch = producer, epoch
		resp := c.call(name, req).(*kmsg.InitProducerIDResponse)
		c.script.note(name+": another id", fmt.Sprint(resp.ProducerID != producer, resp.ProducerEpoch, resp.ErrorCode))
		return resp.ProducerID
	}
	first := c.newProducerID()
	call("the first batch", first, 0, 0)
	second := again("init with the current id and epoch", first, 0)
	call("the first batch of the new id", second, 0, 0)
	call("the old id continues", first, 0, 2)
	call("the old id bumps its own epoch", first, 1, 0)
	call("the old epoch is fenced", first, 0, 4)
	third := again("init with a stale epoch", first, 0)
	call("the first batch of the third id", third, 0, 0)
	again("init with a future epoch", first, 7)
	call("the maximum epoch minus 1", first, math.MaxInt16-1, 0)
	again("init with the maximum epoch minus 1", first, math.MaxInt16-1)
	call("the maximum epoch", first, math.MaxInt16, 0)
	again("init with the maximum epoch", first, math.MaxInt16)
	call("the next batch in the maximum epoch", first, math.MaxInt16, 2)
	c.call("log contents", fetch(id, "again", 0))
}

func describeProducers(c *client) {
	id := c.createTopic("producers", 2)
	first, second := c.newProducerID(), c.newProducerID()
	c.callUnrecorded(produce("producers", id, -1,
		encodeBatch(withProducer(newBatch(value("a"), value("b")), first, 3, 0))))
	c.callUnrecorded(produce("producers", id, -1, encodeBatch(withProducer(newBatch(value("a")), first, 3, 2))))
	request := func(topic string, partitions ...int32) *kmsg.DescribeProducersRequest {
		req := kmsg.NewPtrDescribeProducersRequest()
		t := kmsg.NewDescribeProducersRequestTopic()
		t.Topic, t.Partitions = topic, partitions
		req.Topics = append(req.Topics, t)
		return req
	}
	c.call("one producer", request("producers", 0))
	c.call("none", request("producers", 1))
	c.callUnrecorded(produce("producers", id, -1, encodeBatch(withProducer(newBatch(value("a")), second, 0, 9))))
	c.script.note("two producers", len(c.callUnrecorded(request("producers",
		0)).(*kmsg.DescribeProducersResponse).Topics[0].Partitions[0].ActiveProducers))
	c.call("unknown partition", request("producers", 1, 5, -1))
	c.call("unknown topic", request("producers-unknown", 0))
	c.call("invalid topic", request("not a name", 0))
	c.call("empty topic", request("", 0))
	c.call("no partitions", request("producers"))
	c.call("a partition twice", request("producers", 1, 1))
	c.call("no topics", kmsg.NewPtrDescribeProducersRequest())
}
