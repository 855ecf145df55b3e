package main

import (
	"context"
	"errors"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// transacted lists the record values to write, each in its own transaction.
var transacted = []string{"first", "aborted", "last"}

func franzTransactions(ctx context.Context, topic string) error {
	return franz(func(c *kgo.Client) error {
		for _, v := range transacted {
			if err := errors.Join(c.BeginTransaction(), c.ProduceSync(ctx, kgo.StringRecord(v)).FirstErr(),
				c.EndTransaction(ctx, v != "aborted")); err != nil {
				return err
			}
		}
		return readCommitted(ctx, topic)
	}, kgo.DefaultProduceTopic(topic), kgo.TransactionalID(topic), kgo.AllowAutoTopicCreation())
}

func saramaTransactions(ctx context.Context, topic string) error {
	c := saramaConfig(sarama.DefaultVersion)
	c.Producer.Transaction.ID, c.Metadata.Retry.Max = topic, 100
	c.Producer.Idempotent, c.Producer.RequiredAcks, c.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	p, err := sarama.NewSyncProducer([]string{bootstrap}, c)
	if err != nil {
		return err
	}
	defer p.Close()
	for _, v := range transacted {
		end := p.CommitTxn
		if v == "aborted" {
			end = p.AbortTxn
		}
		if err := errors.Join(p.BeginTxn(),
			p.SendMessages([]*sarama.ProducerMessage{{Topic: topic, Value: sarama.StringEncoder(v)}}),
			p.AddMessageToTxn(&sarama.ConsumerMessage{Topic: topic}, topic, nil), end()); err != nil {
			return err
		}
	}
	return readCommitted(ctx, topic)
}

func readCommitted(ctx context.Context, topic string) error {
	return franz(func(c *kgo.Client) error {
		var got []string
		for len(got) < 2 && ctx.Err() == nil {
			c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		}
		return equal("committed", strings.Join(got, " "), "first last")
	}, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}
