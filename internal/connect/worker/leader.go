package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
)

// maxPreparations limits the connectors whose tasks the leader prepares at the same time.
const maxPreparations = 16

// keepPreparingTasks does the work that must precede the start of a connector's tasks, while this worker is the leader.
// It replaces the task configurations of a Java worker, and fences the previous generation of an exactly-once source.
// Each connector has its own goroutine, so that a connector whose preparation fails does not delay the others.
func (h *herder) keepPreparingTasks(ctx context.Context) {
	var goroutines errgroup.Group
	goroutines.SetLimit(maxPreparations)
	inProgress := map[string]bool{}
	var name string
	findNext := func() bool {
		if !h.isLeader() {
			return false
		}
		for _, c := range h.configs.connectors {
			if !inProgress[c.name] && (c.needsNewTasks() || h.needsFencing(c)) {
				name, inProgress[c.name] = c.name, true
				return true
			}
		}
		return false
	}
	for ctx.Err() == nil && h.await(ctx, findNext) == nil {
		name := name
		goroutines.Go(func() error {
			defer h.update(func() { delete(inProgress, name) })
			return h.retry(ctx, "prepare the tasks of "+name, func() error { return h.prepareTasks(ctx, name) })
		})
	}
	_ = goroutines.Wait() // The goroutines fail only because ctx has ended.
}

// needsFencing reports whether the previous generation of a connector's tasks still has to be fenced.
//
// The result is false for a connector that has neither current nor previous tasks. Its isFenced can differ between
// workers, because compaction can leave the record of the connector after that of the fencing.
func (h *herder) needsFencing(c *connector) bool {
	hasTasks := len(c.tasks) > 0 || h.configs.producers[c.name] > 0
	return h.settings.fencesTasks && c.kind() == catalog.Source && !c.isFenced && hasTasks
}

func (h *herder) prepareTasks(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, h.settings.ShutdownTimeout+attemptTimeout)
	defer cancel()
	err := h.change(ctx, func(s *configState) ([]*kgo.Record, error) {
		if c := s.connectors[name]; c != nil && h.isLeader() {
			return h.settings.taskRecords(s, c), nil
		}
		return nil, nil
	})
	if err != nil {
		return err
	}
	return h.fenceZombies(ctx, name)
}

// fenceZombies fences the producers of a connector's previous tasks, and then allows the new ones to start (KIP-618).
// If a former leader does this too late, it fences tasks of the new generation. These fail and are restarted.
func (h *herder) fenceZombies(ctx context.Context, name string) error {
	var c *connector
	var zombies int
	// Tasks that respond get the time to commit their last transaction.
	h.awaitFor(ctx, h.settings.ShutdownTimeout, func() bool {
		c = h.configs.connectors[name]
		if c == nil || !h.needsFencing(c) || !h.isLeader() {
			c = nil
			return true
		}
		zombies = h.configs.zombies(name, len(c.tasks))
		return zombies == 0 || !h.statuses.hasRunningTask(name)
	})
	if c == nil {
		return nil
	}
	for index := range zombies {
		id := task.TransactionalID(h.settings.GroupID, name, index)
		if err := h.fenceProducer(ctx, id); err != nil {
			return fmt.Errorf("cannot fence the transactional ID %s: %w", id, err)
		}
	}
	return h.change(ctx, func(s *configState) ([]*kgo.Record, error) {
		if now := s.connectors[name]; now == nil || now.generation != c.generation || now.isFenced {
			return nil, nil
		}
		return []*kgo.Record{newRecord(fencingPrefix+name, fencingValue{len(c.tasks)})}, nil
	})
}

func (h *herder) fenceProducer(ctx context.Context, transactionalID string) error {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID, request.TransactionTimeoutMillis = &transactionalID, millis(attemptTimeout)
	return retryPolicy.Retry(ctx, func() error {
		response, err := request.RequestWith(ctx, h.client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.ErrorCode)
	}, func(err error, _ int) bool {
		// The coordinator returns this error until it has aborted the open transaction.
		return errors.Is(err, kerr.ConcurrentTransactions)
	})
}

func millis(d time.Duration) int32 { return int32(d.Milliseconds()) }

// leaderStatuses returns the records of the status topic for which the leader is responsible: the states of the
// connectors, and the removal of connectors and tasks that no longer exist.
func (h *herder) leaderStatuses() (records []*kgo.Record) {
	for name, c := range h.configs.connectors {
		if wanted := h.connectorStatus(c); h.statuses.connectors[name].InstanceStatus != wanted {
			value := statusValue{InstanceStatus: wanted, Generation: h.member.generation}
			records = append(records, newRecord(connectorStatusPrefix+name, value))
		}
	}
	for name := range h.statuses.connectors {
		if h.configs.connectors[name] == nil {
			records = append(records, newRecord(connectorStatusPrefix+name, nil))
		}
	}
	if !h.member.covers(h.configs) {
		return records // A removed task keeps its status until a rebalance has shown that it has stopped.
	}
	for name, tasks := range h.statuses.tasks {
		c := h.configs.connectors[name]
		for index := range tasks {
			id := api.TaskID{Connector: name, Task: index}
			if (c == nil || index >= len(c.tasks)) && !slices.Contains(h.member.Removed, id) {
				records = append(records, newRecord(taskStatusPrefix+id.String(), nil))
			}
		}
	}
	return records
}
