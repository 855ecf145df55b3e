package engine

import (
	"cmp"
	"context"
	"log/slog"

	"moldau.dev/moldau/internal/sql/api"
)

// Config configures an Engine. Host, StateDir and Logger are required.
type Config struct {
	Host api.Host
	// ServiceID names a set of engines that share their definitions and queries. The default is "default".
	ServiceID string
	// StateDir holds the state of the persistent queries. It is created when the first of them starts.
	StateDir string
	// ReplicationFactor applies to internal topics. The default is the number of brokers, but at most 3.
	ReplicationFactor int16
	// StandbyReplicas is the number of other engines that keep a copy of each task's state.
	StandbyReplicas int
	// ProtectedTopics holds the control topics that have other names than kafka.IsControlTopic knows. No statement may
	// use a control topic.
	ProtectedTopics []string
	// Properties holds the defaults for the properties of sessions.
	Properties map[string]string
	Limits     Limits
	Logger     *slog.Logger
	// Pace, if not nil, may pause a persistent query, a push query or a scan between two pieces of work.
	Pace func(context.Context)
}

// Limits bounds what the users of an Engine can consume. A zero field selects its default.
type Limits struct {
	// Memory is the budget of all queries on this engine, in bytes. Persistent queries share one half, and push and
	// pull queries share the other. The default is 512 MiB.
	Memory int64
	// CPUs is the number of persistent queries that process records at the same time. The default is GOMAXPROCS minus
	// one, and at least one.
	CPUs int
	// Definitions is the number of streams, tables and types that one principal may own. The default is 2,000.
	Definitions int
	// PersistentQueries is the number of persistent queries that one principal may own. The default is 500.
	PersistentQueries int
	// ConcurrentQueries is the number of push queries that one principal may run on this engine. The default is 100.
	// The principal may also run five times as many other statements.
	ConcurrentQueries int
}

func (c Config) withDefaults() Config {
	c.ServiceID = cmp.Or(c.ServiceID, api.DefaultServiceID)
	c.Limits.Memory = cmp.Or(c.Limits.Memory, 512<<20)
	c.Limits.Definitions = cmp.Or(c.Limits.Definitions, 2000)
	c.Limits.PersistentQueries = cmp.Or(c.Limits.PersistentQueries, 500)
	c.Limits.ConcurrentQueries = cmp.Or(c.Limits.ConcurrentQueries, 100)
	return c
}
