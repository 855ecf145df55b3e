// Package engine executes SQL statements against a cluster. It implements api.Engine.
//
// The engines of a service share their definitions through a topic (packages definitions and store). A statement only
// changes the definitions. Each engine then makes its own runner match them, and helps with the work that they leave
// open: replacements, checkpoints and cleanups. Push and pull queries run on the engine that received them.
//
// Invariants:
//
//   - The engine has the credentials of the service. It checks the permissions of the user before it touches a topic,
//     and again every few seconds while a query runs.
//   - A connection that reads or writes records for a user names that user, so that the user's quotas apply.
//   - No result or error shows a source whose topic the user may not describe, except that its name is taken.
//   - Work that outlasts a statement is recorded in the definitions, and any engine can repeat it after a crash.
//
// In ksqlDB: KsqlEngine, CommandRunner.
package engine

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/engine/store"
	"moldau.dev/moldau/internal/sql/runner"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/instance"
)

// Engine is the SQL engine of one process. It is safe for concurrent use.
type Engine struct {
	config      Config
	cluster     *cluster
	definitions *store.Store
	jobs        *jobs
	// directory finds the queries and applications that write a topic.
	directory  *instance.Directory
	transients *transients
	metrics    *metrics
	// userClusters has the connections that work for the users of statements.
	userClusters *userClusters
	// memory is the budget of push and pull queries, in bytes.
	memory *fair.Pool
	// rewrites limits the replacements that rewrite a table at the same time.
	rewrites rewrites
	// schemas caches parsed schemas for PRINT.
	schemas serde.Cache
	parser  *syntax.Cache
	// lifetime ends when Run returns, and with it all statements.
	lifetime context.Context
	stop     context.CancelFunc
}

var _ api.Engine = (*Engine)(nil)

// maxServiceIDLength leaves room in a topic name for the IDs of a query and a store.
const maxServiceIDLength = 64

// New returns an Engine. It does not use the network or the disk. The caller must call Run.
func New(config Config) (*Engine, error) {
	config = config.withDefaults()
	if kafka.ValidateTopicName(config.ServiceID) != nil || len(config.ServiceID) > maxServiceIDLength {
		return nil, fmt.Errorf("the SQL service ID %q is invalid; use at most %d letters, digits, '.', '_' and '-'",
			config.ServiceID, maxServiceIDLength)
	}
	if _, err := parseSettings(config.Properties, nil); err != nil {
		return nil, err
	}
	c, err := newCluster(config)
	if err != nil {
		return nil, err
	}
	e := &Engine{
		config: config, cluster: c, transients: newTransients(config.Limits.ConcurrentQueries),
		memory: fair.NewPool(fair.Limit{Name: "bytes for queries", Size: config.Limits.Memory / 2, Revocable: true}),

		userClusters: &userClusters{config: config, all: map[usertag.User]*userCluster{}},
		parser:       syntax.NewCache(),
	}
	topic := api.DefinitionsTopic(config.ServiceID)
	e.definitions = store.New(store.Config{
		Topic: topic, Client: c.client, NewClient: c.newClient, Logger: config.Logger,
		CreateTopic: func(ctx context.Context, configs map[string]string) error {
			return c.createInternalTopic(ctx, topic, 1, configs)
		},
	})
	e.jobs, e.metrics = newJobs(e), newMetrics(e)
	e.directory = instance.NewDirectory(c.client, &queryFlows{engine: e}, config.Logger)
	e.lifetime, e.stop = context.WithCancel(context.Background())
	return e, nil
}

// Run runs the persistent queries until ctx ends. It then ends all statements, and releases the engine's resources.
// Statements may arrive before Run has started.
func (e *Engine) Run(ctx context.Context) error {
	defer e.cluster.client.Close()
	defer e.userClusters.close()
	defer context.AfterFunc(ctx, e.stop)()
	var reconciling sync.WaitGroup
	reconciling.Go(func() { e.reconcile(e.lifetime) })
	err := e.definitions.Run(e.lifetime)
	e.stop()
	reconciling.Wait()
	return errors.Join(err, e.jobs.close())
}

// ping is the message with which an engine checks that another one is running. All other messages are the runner's.
const ping = "{}"

// HandlePeer implements api.Engine.
func (e *Engine) HandlePeer(_ context.Context, message []byte) ([]byte, error) {
	switch r := e.jobs.runner.Load(); {
	case e.lifetime.Err() != nil:
		return nil, errStopping()
	case string(message) == ping:
		return message, nil
	case r == nil:
		return nil, runner.ErrUnknownJob
	default:
		return r.HandlePeer(message)
	}
}

func errStopping() error {
	return types.ErrUnavailable.Errorf("the SQL engine is stopping").WithHint("try again, or use another node")
}

// recoverPanic must be deferred. It converts a panic into an error, so that a bug fails only one statement or query.
// The error leaves out the value of the panic, which could hold masked data.
func (e *Engine) recoverPanic(err *error) {
	if value := recover(); value != nil {
		e.config.Logger.Error("A SQL statement or query has hit a bug", "panic", value, "stack", string(debug.Stack()),
			"hint", "report this message and the statement to the maintainers of Moldau")
		*err = types.ErrInternal.Errorf("internal error").WithHint("the log of the server has the details")
	}
}

// poll calls check at growing intervals until it returns true or an error, or until ctx ends.
func poll(ctx context.Context, check func() (bool, error)) error {
	policy := backoff.Policy{Min: 5 * time.Millisecond, Max: 250 * time.Millisecond}
	for retry := 0; ; retry++ {
		if isDone, err := check(); isDone || err != nil {
			return err
		}
		if err := policy.Wait(ctx, retry); err != nil {
			return err
		}
	}
}

// errorText returns the message of an error, followed by its hint.
func errorText(err error) string { return joinHint(err.Error(), types.AsError(err).Hint) }

func joinHint(message, hint string) string {
	if hint == "" {
		return message
	}
	return message + "; " + hint
}
