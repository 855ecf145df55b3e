//go:build e2e

package compat

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// quotaWindow is the length of a quota sample window. It is so long that the running time of a scenario does not affect
// throttle times, which the test rounds to tenths of the window. With this window, a quota of 1 byte per second allows
// a burst of 100,000 bytes.
const quotaWindow = 10_000 * time.Second

func tenthsOfQuotaWindow(ms int64) float64 {
	return math.Round(float64(10*ms) / float64(quotaWindow.Milliseconds()))
}

func quotaScenarios() []scenario {
	return []scenario{
		{name: "AlterClientQuotas", run: alterClientQuotas},
		{
			name: "AlterClientQuotas, on the controller's listener",
			run:  func(c *client) { alterClientQuotas(c.atController()) },
		},
		{name: "DescribeClientQuotas", run: describeClientQuotas},
		{name: "Quotas: throttle times of bytes and of request time", run: throttledBytes},
		{name: "Quotas: partitions created and deleted", run: throttledMutations},
	}
}

// alterQuota returns a request that sets one quota. The entity has the form "user=alice client-id", where a type
// without a name selects the default entity.
func alterQuota(entity, key string, value float64) *kmsg.AlterClientQuotasRequest {
	entry := kmsg.AlterClientQuotasRequestEntry{Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: value}}}
	for part := range strings.FieldsSeq(entity) {
		entityType, name, named := strings.Cut(part, "=")
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: entityType})
		if named {
			entry.Entity[len(entry.Entity)-1].Name = &name
		}
	}
	return &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
}

// describeQuotas returns a DescribeClientQuotas request. The filter has the same form as the entity of alterQuota, and
// the name "*" matches any name.
func describeQuotas(filter string, strict bool) *kmsg.DescribeClientQuotasRequest {
	req := &kmsg.DescribeClientQuotasRequest{Strict: strict}
	for _, part := range alterQuota(filter, "", 0).Entries[0].Entity {
		c := kmsg.DescribeClientQuotasRequestComponent{EntityType: part.Type, Match: part.Name}
		if part.Name == nil {
			c.MatchType = kmsg.QuotasMatchTypeDefault
		} else if *part.Name == "*" {
			c.MatchType, c.Match = kmsg.QuotasMatchTypeAny, nil
		}
		req.Components = append(req.Components, c)
	}
	return req
}

// setQuota sets a client quota on an entity that has no other quota, and waits until the broker has applied it. The
// returned function removes the quota.
func (c *client) setQuota(entity, key string, value float64) (remove func()) {
	req := alterQuota(entity, key, value)
	alter := func(entries int) {
		c.callUnrecorded(req)
		c.retryUntil("the quota is known", describeQuotas(entity, true), func(r kmsg.Response) bool {
			return len(r.(*kmsg.DescribeClientQuotasResponse).Entries) == entries
		})
	}
	alter(1)
	req.Entries[0].Ops[0].Remove = true
	return func() { alter(0) }
}

func normalizeQuotas(resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.AlterClientQuotasResponse:
		for _, e := range r.Entries {
			sortBy(e.Entity, func(p kmsg.AlterClientQuotasResponseEntryEntity) string { return p.Type })
		}
	case *kmsg.DescribeClientQuotasResponse:
		for _, e := range r.Entries {
			sortBy(e.Entity, func(p kmsg.DescribeClientQuotasResponseEntryEntity) string { return p.Type })
		}
		sortBy(r.Entries, func(e kmsg.DescribeClientQuotasResponseEntry) string { return fmt.Sprint(e.Values) })
	}
}

func alterClientQuotas(c *client) {
	defer c.close()
	validate := func(name string, req *kmsg.AlterClientQuotasRequest) {
		req.ValidateOnly = true
		c.callEachVersion(name, 0, 1, func(int16) kmsg.Request { return req })
	}
	for _, entity := range []string{
		"user=a", "user client-id=b", "ip", "ip=::1", "ip=192.0.2.1 user=a", "host=a", "user=", "", "user=a user=b",
	} {
		for _, key := range []string{
			"producer_byte_rate", "request_percentage", "controller_mutation_rate", "connection_creation_rate", "speed",
		} {
			for _, value := range []float64{-1, 0, 1.5, 7, 1e30} {
				validate(fmt.Sprintf("%s: %s=%v", entity, key, value), alterQuota(entity, key, value))
			}
		}
	}
	req := alterQuota("user=a", "speed", 0)
	req.Entries[0].Ops[0].Remove = true
	validate("remove an unknown key", req)
	req.Entries[0].Ops = append(req.Entries[0].Ops, req.Entries[0].Ops...)
	validate("a key twice", req)
	req.Entries[0].Ops = nil
	validate("no change", req)
	req.Entries = append(req.Entries, req.Entries...)
	validate("an entity twice", req)
}

func describeClientQuotas(c *client) {
	entities := []string{
		"user=a", "user=a client-id=b", "user=a client-id", "user client-id=b", "user", "client-id=b", "client-id",
	}
	for i, entity := range entities {
		defer c.setQuota(entity, "consumer_byte_rate", 1e9+float64(i))()
	}
	defer c.setQuota("ip=192.0.2.1", "connection_creation_rate", 5)()
	for _, filter := range append(entities, "", "user=*", "user=* client-id=*",
		"user=z", "ip=*", "ip", "ip=* user=a", "user=a user=b", "host=a", "=a") {
		for _, strict := range []bool{false, true} {
			c.callEachVersion(fmt.Sprintf("%q, strict %v", filter, strict), 0, 1, func(int16) kmsg.Request {
				return describeQuotas(filter, strict)
			})
		}
	}
}

// callAs is like call, but uses a new connection with the given client ID. A separate connection is needed because the
// broker stops reading from a throttled connection, in these tests for hours.
func (c *client) callAs(clientID, name string, req kmsg.Request) {
	other := c.newConnection(clientID)
	defer other.close()
	other.call(name, req)
}

func throttledBytes(c *client) {
	defer c.setQuota("client-id=writer", "producer_byte_rate", 1)()
	defer c.setQuota("client-id=favoured", "producer_byte_rate", 1)()
	defer c.setQuota("user client-id=favoured", "producer_byte_rate", 2)()
	defer c.setQuota("client-id=reader", "consumer_byte_rate", 1)()
	defer c.setQuota("client-id=busy", "request_percentage", 1e-12)()
	// Creating the topic also waits for the earlier quota changes, because the broker applies metadata changes in
	// order.
	id := c.createTopic("throttled", 1)
	write := produce("throttled", id, -1, encodeBatch(newBatch(value(strings.Repeat("x", 60_000)))))
	read := fetch(id, "throttled", 0)
	read.Topics[0].Partitions[0].PartitionMaxBytes = 1
	for i := range 4 {
		c.callAs("writer", fmt.Sprint("60,000 bytes written, ", i), write)
		c.callAs("favoured", fmt.Sprint("the more specific quota, ", i), write)
		c.callAs("reader", fmt.Sprint("60,000 bytes read, ", i), read)
	}
	read.SessionEpoch = 0
	c.callAs("reader", "a throttled fetch creates no session", read)
	offsets := listOffsets("throttled", map[int32]int64{0: -2})
	offsets.SetVersion(4)
	c.callAs("busy", "request time", offsets)
	c.callAs("busy", "request time of a produce", write)
	muted := c.newConnection("writer")
	defer muted.close()
	muted.callUnrecorded(write)
	muted.timeout = 300 * time.Millisecond
	muted.call("the connection is muted", offsets)
}

func throttledMutations(c *client) {
	// With this controller mutation quota, the client may create or delete 1.1 partitions before it is throttled.
	defer c.setQuota("client-id=maker", "controller_mutation_rate", 1e-5)()
	c.createTopic("mutated", 1)
	create := createTopic("mutations", func(t *kmsg.CreateTopicsRequestTopic) { t.NumPartitions = 3 })
	create.ValidateOnly = true
	grow := &kmsg.CreatePartitionsRequest{
		Version:       3,
		TimeoutMillis: 10_000,
		ValidateOnly:  true,
		Topics:        []kmsg.CreatePartitionsRequestTopic{{Topic: "mutated", Count: 3}},
	}
	remove := &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{"mutated"}}
	create.SetVersion(6)
	c.callAs("maker", "more than the bucket holds", create)
	c.callAs("maker", "a request that fails for another reason", createTopic("mutated", nil))
	for _, req := range []kmsg.Request{create, grow, remove} {
		c.callAs("maker", kmsg.NameForKey(req.Key())+" over the quota", req)
		req.SetVersion(req.GetVersion() - 1)
		c.callAs("maker", kmsg.NameForKey(req.Key())+" of an older client", req)
	}
}
