//go:build e2e

package compat

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func transactionScenarios() []scenario {
	return []scenario{
		{name: "Transactions: every version", run: transactionVersions},
		{name: "Transactions: invalid requests", run: transactionErrors},
		{name: "Transactions: fencing, recovery, timeouts", run: transactionFencing},
		{name: "Transactions: inter-broker requests", run: transactionsBetweenBrokers},
		{name: "Transactions: lists", run: listTransactions},
		{name: "Transactions: torn by delayed requests", run: tornTransactions},
		{name: "Transactions: a transaction.version upgrade during an open transaction", run: transactionUpgrade},
	}
}

// transactor is a transactional producer. Its transactional ID is also the name of its group and of its two-partition
// topic. A copy of the struct keeps the old ID and epoch, so it acts as a stale producer.
type transactor struct {
	*client
	name     string
	topicID  [16]byte
	id       int64
	epoch    int16
	sequence [2]int32
}

func (c *client) newTransactor(name string) *transactor {
	x := &transactor{client: c, name: name, topicID: c.createTopic(name, 2), id: -1, epoch: -1}
	c.awaitCoordinator(name)
	c.retryUntil("there is a coordinator",
		&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorType: 1, CoordinatorKey: name},
		func(resp kmsg.Response) bool {
			return resp.(*kmsg.FindCoordinatorResponse).ErrorCode == 0
		})
	x.do("init", x.init(5))
	return x
}

// do sends a request and retries it after retriable errors, as clients do. It records the last response as a step and
// updates the producer's ID, epoch and sequence numbers from it.
func (x *transactor) do(name string, req kmsg.Request) {
	var resp kmsg.Response
	x.retryUntil(name+" has a final response", req, func(r kmsg.Response) bool {
		resp = r
		return !x.isRetriable(r)
	})
	x.script.recordResponse(fmt.Sprintf("%s: %s, v%d", x.name, name, req.GetVersion()), x.node, req, resp, nil)
	switch resp := resp.(type) {
	case *kmsg.InitProducerIDResponse:
		if resp.ErrorCode == 0 {
			x.id = resp.ProducerID
			x.epoch = resp.ProducerEpoch
			x.sequence = [2]int32{}
		}
	case *kmsg.EndTxnResponse:
		if resp.ErrorCode == 0 && resp.Version >= 5 {
			x.id = resp.ProducerID
			x.epoch = resp.ProducerEpoch
			x.sequence = [2]int32{}
		}
		x.awaitNot("Prepare")
	case *kmsg.ProduceResponse:
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode == 0 {
			x.sequence[p.Partition]++
		}
	}
}

func (x *transactor) isRetriable(resp kmsg.Response) bool {
	s := newScript()
	s.record("", x.node, resp, nil)
	for _, value := range s.steps[0].fields {
		switch value {
		case kerr.ConcurrentTransactions.Message, kerr.NotEnoughReplicas.Message,
			kerr.CoordinatorLoadInProgress.Message, kerr.CoordinatorNotAvailable.Message, kerr.NotCoordinator.Message:
			return true
		case kerr.UnknownTopicOrPartition.Message:
			return kmsg.Key(resp.Key()) == kmsg.TxnOffsetCommit && resp.GetVersion() < 2
		}
	}
	return false
}

func (x *transactor) describe() *kmsg.DescribeTransactionsRequest {
	return &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{x.name}}
}

func (x *transactor) awaitNot(state string) {
	x.retryUntil("the state is not "+state, x.describe(), func(resp kmsg.Response) bool {
		return !strings.HasPrefix(resp.(*kmsg.DescribeTransactionsResponse).TransactionStates[0].State, state)
	})
}

func (x *transactor) init(v int16) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{
		Version:                  v,
		TransactionalID:          &x.name,
		TransactionTimeoutMillis: 600_000,
		ProducerID:               x.id,
		ProducerEpoch:            x.epoch,
	}
}

// add returns an AddPartitionsToTxn request. Clients send versions up to 3, and brokers send versions 4 and later.
func (x *transactor) add(v int16, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	return &kmsg.AddPartitionsToTxnRequest{
		Version: v, TransactionalID: x.name, ProducerID: x.id, ProducerEpoch: x.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: x.name, Partitions: partitions}},
		Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{
			TransactionalID: x.name, ProducerID: x.id, ProducerEpoch: x.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: x.name, Partitions: partitions}},
		}},
	}
}

func (x *transactor) write(v int16, partition int32, text string) *kmsg.ProduceRequest {
	b := withProducer(newBatch(value(text)), x.id, x.epoch, x.sequence[partition])
	b.Attributes |= transactionalBit
	req := produce(x.name, x.topicID, -1, encodeBatch(b))
	req.Version = v
	req.TransactionID = &x.name
	req.Topics[0].Partitions[0].Partition = partition
	return req
}

const transactionalBit, controlBit = 0x10, 0x20

func (x *transactor) addOffsets(v int16) *kmsg.AddOffsetsToTxnRequest {
	return &kmsg.AddOffsetsToTxnRequest{
		Version:         v,
		TransactionalID: x.name,
		ProducerID:      x.id,
		ProducerEpoch:   x.epoch,
		Group:           x.name,
	}
}

func (x *transactor) offset(v int16, offset int64) *kmsg.TxnOffsetCommitRequest {
	return &kmsg.TxnOffsetCommitRequest{
		Version: v, TransactionalID: x.name, ProducerID: x.id, ProducerEpoch: x.epoch, Group: x.name, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic:      x.name,
			TopicID:    x.topicID,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}},
		}},
	}
}

func (x *transactor) commit(v int16) *kmsg.EndTxnRequest {
	req := x.abort(v)
	req.Commit = true
	return req
}

func (x *transactor) abort(v int16) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{Version: v, TransactionalID: x.name, ProducerID: x.id, ProducerEpoch: x.epoch}
}

func (x *transactor) read() *kmsg.FetchRequest {
	req := fetchOf(fetchTopic(x.topicID, x.name, fetchPartition(0, 0), fetchPartition(1, 0)))
	req.Version, req.IsolationLevel = 12, 1
	return req
}

func (x *transactor) stableOffset() *kmsg.OffsetFetchRequest {
	req := offsetFetch(x.name, x.name, x.topicID, 0)
	req.Version, req.RequireStable = 7, true
	return req
}

// inspect sends all read requests that expose the state of the transaction.
func (x *transactor) inspect(when string) {
	latest := listOffsets(x.name, map[int32]int64{0: -1})
	latest.Version, latest.IsolationLevel = 7, 1
	producers := &kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{{Topic: x.name, Partitions: []int32{0}}},
	}
	for _, req := range []kmsg.Request{x.describe(), x.read(), latest, x.stableOffset(), producers} {
		x.do(kmsg.NameForKey(req.Key())+" "+when, req)
	}
}

// tryAll sends each kind of request that a transactional producer uses. If the broker's behavior depends on the API
// version, it sends one request for each behavior.
func (x *transactor) tryAll(label string) {
	for _, req := range []kmsg.Request{
		x.add(1, 1), x.add(3, 1), x.add(5, 1), x.addOffsets(1), x.addOffsets(4), x.write(10, 1, "z"),
		x.write(11, 0, "z"), x.write(13, 1, "z"),
		x.offset(3, 9), x.offset(6, 9), x.commit(1), x.abort(4), x.commit(5),
	} {
		x.do(kmsg.NameForKey(req.Key())+" of "+label, req)
	}
}

func transactionVersions(c *client) {
	x := c.newTransactor("versions")
	for v := range int16(7) {
		x.do("init", x.init(min(v, 5)))
		for i, end := range []func(int16) *kmsg.EndTxnRequest{x.abort, x.commit} {
			if v < 5 {
				x.do("add", x.add(min(v, 3), 0, 1))
				x.do("add offsets", x.addOffsets(v))
			}
			x.do("write", x.write(7+v, 0, "a"))
			x.do("write more", x.write(7+v, 0, "b"))
			x.do("write elsewhere", x.write(7+v, 1, "c"))
			x.do("offset", x.offset(v, int64(v)*10+int64(i)))
			x.inspect("while it is open")
			req := end(min(v, 5))
			x.do("end", req)
			x.do("end again", req)
			req.Commit = !req.Commit
			x.do("end with the opposite result", req)
			x.inspect("afterwards")
		}
	}
}

func transactionErrors(c *client) {
	x := c.newTransactor("errors")
	for _, timeout := range []int32{-1, 0, 900_001} {
		req := x.init(5)
		req.TransactionTimeoutMillis = timeout
		x.do(fmt.Sprint("a timeout of ", timeout), req)
	}
	for _, req := range []kmsg.Request{
		x.write(10, 0, "a"), x.write(11, 0, "a"), x.offset(3, 1), x.offset(4, 1), x.commit(4), x.abort(4),
		x.commit(5), x.abort(5),
	} {
		x.do(kmsg.NameForKey(req.Key())+" without a transaction", req)
	}
	x.do("no such partition", x.add(3, 0, 7))
	x.do("no such partition", x.add(5, 0, 7))
	internal := x.add(3, 0)
	internal.Topics[0].Topic = "__consumer_offsets"
	x.do("an internal topic", internal)
	otherID := *x
	ahead := *x
	unknown := *x
	otherID.id += 1 << 20
	otherID.tryAll("another producer id")
	ahead.epoch++
	ahead.tryAll("an epoch that is too new")
	unknown.name = "unknown"
	unknown.do("end", unknown.commit(5))
	unknown.do("describe", unknown.describe())
	for _, v := range []int16{5, 6} {
		unknown.topicID = [16]byte{7}
		unknown.do("offset of no topic", unknown.offset(v, 1))
		req := x.offset(v, 1)
		req.Generation, req.MemberID = 3, "unknown"
		x.do("offset of no member", req)
		req = x.offset(v, 1)
		req.Group = ""
		x.do("offset of no group", req)
	}
	x.inspect("at the end")
}

func transactionFencing(c *client) {
	old := c.newTransactor("fencing")
	old.do("write", old.write(13, 0, "a"))
	old.do("offset", old.offset(6, 1))
	x := *old
	x.do("a successor", x.init(0))
	old.tryAll("a zombie")
	old.do("a zombie comes back", old.init(3))
	old.do("a zombie comes back", old.init(4))
	x.inspect("after fencing")
	x.do("write", x.write(13, 0, "b"))
	again := x.init(5)
	x.do("recover", again)
	x.do("recover again", again)
	for _, resume := range []func() kmsg.Request{
		func() kmsg.Request { return x.abort(5) },
		func() kmsg.Request { return x.init(5) },
	} {
		shortTimeout := x.init(5)
		shortTimeout.TransactionTimeoutMillis = 1
		x.do("a short timeout", shortTimeout)
		x.do("add", x.add(3, 0))
		x.awaitNot("Ongoing")
		x.awaitNot("Prepare")
		x.tryAll("a timed-out producer")
		x.do("continue", resume())
		x.inspect("after a timeout")
	}
}

func transactionsBetweenBrokers(c *client) {
	x, y := c.newTransactor("brokers"), c.newTransactor("brokers-too")
	for v := int16(1); v <= 2; v++ {
		x.do("add", x.add(3+v, 0))
		both := x.add(3+v, 0, 1)
		both.Transactions[0].VerifyOnly = true
		both.Transactions = append(both.Transactions, y.add(5, 1).Transactions...)
		x.do("verify one, add to another", both)
		x.do("write", x.write(13, 0, "a"))
		marker := func(epoch int16, coordinatorEpoch int32, partitions ...int32) kmsg.Request {
			return &kmsg.WriteTxnMarkersRequest{Version: v, Markers: []kmsg.WriteTxnMarkersRequestMarker{{
				ProducerID: x.id, ProducerEpoch: epoch, CoordinatorEpoch: coordinatorEpoch, TransactionVersion: 2,
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: x.name, Partitions: partitions}},
			}}}
		}
		x.do("a marker of the same epoch", marker(x.epoch, 0, 0))
		x.do("a marker of the next epoch", marker(x.epoch+1, 0, 0))
		x.do("a marker of an old epoch", marker(x.epoch, 0, 0, 7))
		x.do("a marker of an old coordinator", marker(x.epoch+1, -1, 0))
		x.do("abort", x.abort(5))
		x.inspect("afterwards")
	}
}

func listTransactions(c *client) {
	x := c.newTransactor("listed")
	x.do("add", x.add(3, 0))
	c.newTransactor("listed-empty")
	for i, req := range []kmsg.ListTransactionsRequest{
		{},
		{StateFilters: []string{"Ongoing", "Empty"}},
		{StateFilters: []string{"ongoing", "Dead", "ongoing"}},
		{ProducerIDFilters: []int64{x.id, -5}},
		{DurationFilterMillis: time.Hour.Milliseconds()},
		{TransactionalIDPattern: new("")},
		{TransactionalIDPattern: new("list")},
		{TransactionalIDPattern: new("l|list.*?")},
		{TransactionalIDPattern: new("(")},
	} {
		if req.DurationFilterMillis == 0 {
			req.DurationFilterMillis = -1
		}
		c.callEachVersion(fmt.Sprint("filter ", i), 0, 2, func(int16) kmsg.Request { return &req })
	}
}

// tornTransactions reproduces KAFKA-17754 with transaction protocol version 1. A request on the producer's old
// connection arrives after the producer has begun its next transaction. Consumers then read different records on Apache
// Kafka and Moldau. This difference is intentional and is listed in deviations_test.go.
func tornTransactions(c *client) {
	// delay moves the producer to a new connection. It returns a function that delivers req on the old connection.
	delay := func(x *transactor, req kmsg.Request) (deliver func()) {
		old := *c
		c.conn = nil
		return func() {
			old.callUnrecorded(req)
			old.close()
			x.awaitNot("Prepare")
		}
	}
	x := c.newTransactor("late-commit")
	x.do("add", x.add(3, 0))
	x.do("write", x.write(9, 0, "first"))
	deliver := delay(x, x.commit(3))
	x.do("commit", x.commit(3))
	x.do("add", x.add(3, 0))
	x.do("write", x.write(9, 0, "debit"))
	deliver()
	x.do("add", x.add(3, 1))
	x.do("write", x.write(9, 1, "credit"))
	x.do("abort", x.abort(3))
	x.noteCommitted()

	x = c.newTransactor("late-write")
	x.do("add", x.add(3, 0))
	deliver = delay(x, x.write(9, 0, "aborted"))
	x.do("abort", x.abort(3))
	x.do("add", x.add(3, 0, 1))
	deliver()
	x.do("write", x.write(9, 1, "committed"))
	x.do("commit", x.commit(3))
	x.noteCommitted()

	x = c.newTransactor("late-offset")
	x.do("add", x.addOffsets(3))
	deliver = delay(x, x.offset(3, 1))
	x.do("offset", x.offset(3, 1))
	x.do("commit", x.commit(3))
	x.do("add", x.addOffsets(3))
	x.do("offset", x.offset(3, 2))
	deliver()
	x.do("commit", x.commit(3))
	c.script.note(x.name, c.callUnrecorded(x.stableOffset()).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset)
}

// noteCommitted reads the topic and adds the values of the committed records to the results that are compared between
// Apache Kafka and Moldau.
func (x *transactor) noteCommitted() {
	var committed []string
	resp := x.callUnrecorded(x.read()).(*kmsg.FetchResponse)
	x.script.normalizeFetch(resp)
	for _, p := range resp.Topics[0].Partitions {
		var open []string
		var b kmsg.RecordBatch
		var r kmsg.Record
		for rest := p.RecordBatches; b.ReadFrom(rest) == nil &&
			r.ReadFrom(b.Records) == nil; rest = rest[12+b.Length:] {
			switch {
			case b.Attributes&controlBit == 0:
				open = append(open, string(r.Value))
			case kmsg.ControlRecordKeyType(r.Key[3]) == kmsg.ControlRecordKeyTypeCommit:
				committed, open = append(committed, open...), nil
			default:
				open = nil
			}
		}
	}
	x.script.note(x.name, strings.Join(committed, " "))
}

func transactionUpgrade(c *client) {
	level := func(to int16, upgradeType int8) {
		c.call(fmt.Sprint("to level ", to), &kmsg.UpdateFeaturesRequest{
			Version:       2,
			TimeoutMillis: 60_000,
			FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
				{Feature: "transaction.version", MaxVersionLevel: to, UpgradeType: upgradeType},
			},
		})
		c.retryUntil("the broker knows",
			&kmsg.ApiVersionsRequest{Version: 4, ClientSoftwareName: "a", ClientSoftwareVersion: "1"},
			func(resp kmsg.Response) bool {
				for _, f := range resp.(*kmsg.ApiVersionsResponse).FinalizedFeatures {
					if f.Name == "transaction.version" {
						return f.MaxVersionLevel == to
					}
				}
				return to == 0
			})
	}
	const upgrade, downgrade = 1, 2
	level(0, downgrade)
	x := c.newTransactor("upgrade")
	x.do("add", x.add(3, 0))
	x.do("a successor", x.init(0))
	x.do("add", x.add(3, 0))
	x.do("write", x.write(11, 0, "before"))
	level(2, upgrade)
	x.do("write", x.write(11, 0, "meanwhile"))
	x.do("commit", x.commit(4))
	x.do("init", x.init(5))
	x.do("write", x.write(13, 0, "after"))
	x.do("commit", x.commit(5))
	x.inspect("afterwards")
}

// normalizeTransactions sorts the topics, partitions and transactions in the responses of the transaction APIs.
func normalizeTransactions(resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.AddPartitionsToTxnResponse:
		for _, t := range r.Topics {
			sortBy(t.Partitions, func(p kmsg.AddPartitionsToTxnResponseTopicPartition) string {
				return sortableNumber(p.Partition)
			})
		}
		for _, x := range r.Transactions {
			for _, t := range x.Topics {
				sortBy(t.Partitions, func(p kmsg.AddPartitionsToTxnResponseTransactionTopicPartition) string {
					return sortableNumber(p.Partition)
				})
			}
		}
		sortBy(r.Transactions, func(x kmsg.AddPartitionsToTxnResponseTransaction) string { return x.TransactionalID })
	case *kmsg.WriteTxnMarkersResponse:
		for _, m := range r.Markers {
			for _, t := range m.Topics {
				sortBy(t.Partitions, func(p kmsg.WriteTxnMarkersResponseMarkerTopicPartition) string {
					return sortableNumber(p.Partition)
				})
			}
		}
	case *kmsg.DescribeTransactionsResponse:
		for _, x := range r.TransactionStates {
			for _, t := range x.Topics {
				sortBy(t.Partitions, sortableNumber)
			}
			sortBy(x.Topics, func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) string { return t.Topic })
		}
	case *kmsg.ListTransactionsResponse:
		sortBy(r.TransactionStates,
			func(x kmsg.ListTransactionsResponseTransactionState) string { return x.TransactionalID })
	}
}
