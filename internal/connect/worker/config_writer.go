package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
)

// decision returns the records to append to the config topic in a given state. It is called with the herder's mutex
// held, and can be called several times.
type decision func(*configState) ([]*kgo.Record, error)

// change appends the records of a decision to the config topic, and returns when this worker has applied them. The
// records are written atomically, and only if no worker has written since the state that the decision has seen.
//
// All workers use the same transactional ID, which is also that of a Java leader (KIP-618). A writer takes these steps:
//
//  1. It initializes its producer. This fences all earlier writers, and completes or aborts their transactions.
//  2. It reads the topic to its end, and decides.
//  3. It writes the records in a transaction. If another writer has taken step 1 in the meantime, Kafka rejects the
//     transaction, and the writer starts again after a random delay.
//
// Differs from Kafka: every worker writes to the config topic itself. In Kafka, only the leader does, and the other
// workers forward requests to it over HTTP.
func (h *herder) change(ctx context.Context, decide decision) error {
	if err := h.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer h.writing.Release(1)
	for conflicts := 0; ; conflicts++ {
		// A request that is wrong or changes nothing does not need to disturb the other writers.
		if records, err := h.decideAtEnd(ctx, decide); err != nil || len(records) == 0 {
			return err
		}
		err := h.transact(ctx, decide)
		if !client.IsFencingError(err) {
			return err
		}
		// The whole delay is random, because writers that retry together would fence each other again.
		if pause.For(ctx, rand.N(retryPolicy.Delay(conflicts+1))) != nil {
			return fmt.Errorf("other workers keep writing to the config topic. Try again: %w", err)
		}
	}
}

func (h *herder) decideAtEnd(ctx context.Context, decide decision) (records []*kgo.Record, err error) {
	if err = h.configLog.readToEnd(ctx); err == nil {
		h.locked(func() { records, err = decide(h.configs) })
	}
	return records, err
}

func (h *herder) transact(ctx context.Context, decide decision) error {
	id := "connect-cluster-" + h.settings.GroupID
	// Each attempt has its own client. A reused client could silently get a new epoch after another worker has fenced
	// it, and would then write a decision that is based on an outdated view of the topic.
	producer, err := h.worker.opts.Host.NewClient(nil, kgo.TransactionalID(id), kgo.TransactionTimeout(attemptTimeout),
		kgo.DefaultProduceTopic(h.settings.ConfigTopic), kgo.ProducerLinger(0), kgo.MetadataMinAge(metadataMinAge),
		client.WatchBrokers())
	if err != nil {
		return err
	}
	defer producer.Close()
	if _, _, err = producer.ProducerID(ctx); err == nil {
		err = producer.BeginTransaction()
	}
	if err != nil {
		return fmt.Errorf("cannot begin a transaction on the config topic. The worker needs the permission Write "+
			"on the transactional ID %s, and the brokers must be able to create __transaction_state: %w", id, err)
	}
	if err = h.checkOrigin(ctx); err != nil {
		return err
	}
	records, err := h.decideAtEnd(ctx, decide)
	if err != nil || len(records) == 0 {
		return err
	}
	h.locked(func() { h.configs.origin.Mark(records) })
	if err = client.ProduceAll(ctx, producer, records); err == nil {
		err = client.CommitTransaction(ctx, producer)
	}
	if err != nil {
		// The next writer or the timeout aborts the transaction.
		return fmt.Errorf("cannot write to the topic %s: %w", h.settings.ConfigTopic, err)
	}
	return h.configLog.readPast(ctx, records)
}

// taskRecords returns the records that commit the tasks that a connector should have, or nil if it has them.
func (s *Settings) taskRecords(state *configState, c *connector) (records []*kgo.Record) {
	if !c.needsNewTasks() {
		return nil
	}
	count := c.wantedTasks()
	value := encode(configValue{Properties: c.taskConfig()})
	for index := range count {
		key := taskPrefix + api.TaskID{Connector: c.name, Task: index}.String()
		records = append(records, &kgo.Record{Key: []byte(key), Value: value})
	}
	records = append(records, newRecord(commitPrefix+c.name, commitValue{count}))
	if s.fencesTasks && c.kind() == catalog.Source && state.zombies(c.name, count) == 0 {
		records = append(records, newRecord(fencingPrefix+c.name, fencingValue{count}))
	}
	return records
}

// lookupOrigin must be called before the config topic is read.
func (h *herder) lookupOrigin(ctx context.Context) error {
	if err := h.prepareTopic(ctx, h.settings.configs); err != nil {
		return err
	}
	return h.retry(ctx, "look up its cluster", func() error {
		origin, err := client.LookupOrigin(ctx, h.client, h.settings.ConfigTopic)
		h.locked(func() { h.configs.origin = origin })
		return h.noteObstacle(err)
	})
}

var errNewOrigin = errors.New("the worker starts again after a restore, a failover or a failback. Try again")

// checkOrigin abandons the herder and returns errNewOrigin after a restore, and if a mirror has made the config topic
// read-only or writable. The records of the topics need not show any of these events.
func (h *herder) checkOrigin(ctx context.Context) error {
	current, err := client.LookupOrigin(ctx, h.client, h.settings.ConfigTopic)
	if err != nil || !current.Replaces(h.origin()) {
		return err
	}
	h.restart()
	return errNewOrigin
}

func (h *herder) origin() client.Origin {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.configs.origin
}

// keepCheckingOrigin lets an idle worker notice a failover or a failback.
func (h *herder) keepCheckingOrigin(ctx context.Context) {
	for pause.For(ctx, h.settings.heartbeatInterval) == nil {
		attempt, cancel := context.WithTimeout(ctx, h.settings.sessionTimeout)
		_ = h.checkOrigin(attempt) // The heartbeats report an unavailable cluster.
		cancel()
	}
}

// applyConfig applies a record of the config topic. As in Kafka, requests to restart or to change the log level count
// only if they were written while this worker was running. Requests to another cluster do not count.
func (h *herder) applyConfig(r *kgo.Record) error {
	isNew := h.hasStarted && !h.configs.origin.IsCopied(r)
	if name, ok := strings.CutPrefix(string(r.Key), restartPrefix); ok && isNew {
		var request restartValue
		if err := json.Unmarshal(r.Value, &request); err != nil {
			return err
		}
		h.restartTasks(name, request)
	} else if string(r.Key) == loggerPrefix+RootLogger && isNew {
		var request loggerValue
		if err := json.Unmarshal(r.Value, &request); err != nil {
			return err
		}
		h.worker.applyLevel(request.Level)
	}
	return h.configs.apply(r)
}
