package kafkascripts

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// This file has the formatters that Kafka 4.0 removed. Command lines that name them expect the text of Kafka 3, with
// one record on each line, and not the JSON of their successors.

// unmarshal stores the fields of the key and of the value in the struct that v points to.
func (r coordinatorRecord) unmarshal(v any) error {
	return errors.Join(json.Unmarshal(r.Key, v), json.Unmarshal(r.Data, v))
}

// line returns the line for a record, given the text of its key and its value.
func (r coordinatorRecord) line(key, value string) string {
	if r.Version == nil {
		value = "NULL"
	}
	return key + "::" + value + "\n"
}

// scalaOption returns the text of a Scala Option that is empty if value equals none.
func scalaOption[T comparable](value, none T) string {
	if value == none {
		return "None"
	}
	return fmt.Sprintf("Some(%v)", value)
}

func formatKafka3Offset(r coordinatorRecord) (string, error) {
	c := struct {
		Group, Topic, Metadata                                           string
		Partition, Offset, LeaderEpoch, CommitTimestamp, ExpireTimestamp int64
	}{LeaderEpoch: -1, ExpireTimestamp: -1}
	err := r.unmarshal(&c)
	epoch := "Optional.empty"
	if c.LeaderEpoch != -1 {
		epoch = fmt.Sprintf("Optional[%d]", c.LeaderEpoch)
	}
	return r.line(fmt.Sprintf("[%s,%s,%d]", c.Group, c.Topic, c.Partition),
		fmt.Sprintf("OffsetAndMetadata(offset=%d, leaderEpoch=%s, metadata=%s, commitTimestamp=%d, expireTimestamp=%s)",
			c.Offset, epoch, c.Metadata, c.CommitTimestamp, scalaOption(c.ExpireTimestamp, -1))), err
}

func formatKafka3Group(r coordinatorRecord) (string, error) {
	var g struct {
		Group, ProtocolType string
		Protocol            *string
		Generation          int32
		Members             []struct {
			MemberID, GroupInstanceID, ClientID, ClientHost string
			SessionTimeout, RebalanceTimeout                int32
		}
	}
	err := r.unmarshal(&g)
	state := "Empty"
	var members []string
	for _, m := range g.Members {
		state = "Stable"
		if *r.Version == 0 {
			m.RebalanceTimeout = m.SessionTimeout
		}
		members = append(members, fmt.Sprintf("%s -> MemberMetadata(memberId=%[1]s, groupInstanceId=%s, clientId=%s, "+
			"clientHost=%s, sessionTimeoutMs=%d, rebalanceTimeoutMs=%d, supportedProtocols=List(%s))",
			m.MemberID, scalaOption(m.GroupInstanceID, ""), m.ClientID, m.ClientHost, m.SessionTimeout,
			m.RebalanceTimeout, orNull(g.Protocol)))
	}
	return r.line(g.Group, fmt.Sprintf(
		"GroupMetadata(groupId=%s, generation=%d, protocolType=%s, currentState=%s, members=HashMap(%s))",
		g.Group, g.Generation, scalaOption(g.ProtocolType, ""), state, strings.Join(members, ", "))), err
}

func formatKafka3Transaction(r coordinatorRecord) (string, error) {
	var t struct {
		TransactionalID                                               string
		ProducerID, ProducerEpoch, TransactionTimeoutMs               int64
		TransactionStartTimestampMs, TransactionLastUpdateTimestampMs int64
		TransactionStatus                                             int
		TransactionPartitions                                         []struct {
			Topic        string
			PartitionIDs []int32
		}
	}
	err := r.unmarshal(&t)
	var partitions []string
	for _, topic := range t.TransactionPartitions {
		for _, partition := range topic.PartitionIDs {
			partitions = append(partitions, fmt.Sprintf("%s-%d", topic.Topic, partition))
		}
	}
	return r.line(t.TransactionalID, fmt.Sprintf("TransactionMetadata(transactionalId=%s, producerId=%d, "+
		"producerEpoch=%d, txnTimeoutMs=%d, state=%s, pendingState=None, topicPartitions=HashSet(%s), "+
		"txnStartTimestamp=%d, txnLastUpdateTimestamp=%d)",
		t.TransactionalID, t.ProducerID, t.ProducerEpoch, t.TransactionTimeoutMs, transactionState(t.TransactionStatus),
		strings.Join(partitions, ", "), t.TransactionStartTimestampMs, t.TransactionLastUpdateTimestampMs)), err
}
