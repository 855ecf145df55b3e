// Package loggers holds a log level for each component of a node. Clients can change these levels (KIP-412).
//
// The loggers have the names of their counterparts in Apache Kafka, so that an operator's commands keep working. As in
// Log4j, the names form a tree: a logger without a level of its own has that of its nearest ancestor.
//
// Differs from Kafka: a node has a fixed list of loggers, one for each of its main components. Kafka has one for each
// Java class.
package loggers

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
)

// Name is the name of a logger.
type Name string

// These are all loggers of a node. docs/operations/monitoring.md states what each of them covers.
const (
	Root                   Name = "root"
	Kafka                  Name = "kafka"
	Authorizer             Name = "kafka.authorizer.logger"
	TransactionCoordinator Name = "kafka.coordinator.transaction"
	LogCleaner             Name = "kafka.log.LogCleaner"
	LogManager             Name = "kafka.log.LogManager"
	SocketServer           Name = "kafka.network.SocketServer"
	ControllerServer       Name = "kafka.server.ControllerServer"
	RequestHandler         Name = "kafka.server.KafkaRequestHandler"
	ReplicaManager         Name = "kafka.server.ReplicaManager"
	ApacheKafka            Name = "org.apache.kafka"
	Controller             Name = "org.apache.kafka.controller"
	GroupCoordinator       Name = "org.apache.kafka.coordinator.group"
	Raft                   Name = "org.apache.kafka.raft"
	RemoteStorage          Name = "org.apache.kafka.server.log.remote.storage"
)

// Tree holds the levels of a node's loggers. It is safe for concurrent use.
type Tree struct {
	next  slog.Handler
	root  *slog.LevelVar
	nodes map[Name]*node // nodes holds all loggers except Root. The map never changes.
}

type node struct {
	parent *node                      // parent is nil for a child of Root.
	level  atomic.Pointer[slog.Level] // level is nil if the logger inherits its level.
}

// New returns loggers that write to next. root is the level variable of next. If it is nil, the levels cannot be
// changed, and Names returns nothing.
func New(next slog.Handler, root *slog.LevelVar) *Tree {
	t := &Tree{next: next, root: root, nodes: map[Name]*node{}}
	// An ancestor precedes its descendants in this list.
	for _, name := range []Name{
		Kafka, Authorizer, TransactionCoordinator, LogCleaner, LogManager, SocketServer, ControllerServer,
		RequestHandler, ReplicaManager, ApacheKafka, Controller, GroupCoordinator, Raft, RemoteStorage,
	} {
		t.nodes[name] = &node{parent: t.nearestAncestor(name)}
	}
	return t
}

func (t *Tree) nearestAncestor(name Name) *node {
	for end := strings.LastIndexByte(string(name), '.'); end >= 0; end = strings.LastIndexByte(string(name), '.') {
		name = name[:end]
		if n := t.nodes[name]; n != nil {
			return n
		}
	}
	return nil
}

// Logger returns the logger with the given name.
func (t *Tree) Logger(name Name) *slog.Logger {
	return slog.New(&handler{next: t.next, node: t.nodes[name]})
}

// Names returns the loggers whose levels can be read and changed, in alphabetical order. The methods below accept only
// these names.
func (t *Tree) Names() []Name {
	if t.root == nil {
		return nil
	}
	return append(slices.Sorted(maps.Keys(t.nodes)), Root)
}

// Level returns the logger's own or inherited level.
func (t *Tree) Level(name Name) slog.Level {
	if level := t.nodes[name].nearestLevel(); level != nil {
		return *level
	}
	return t.root.Level()
}

// Set sets the level of a logger, and of its descendants that have none of their own.
func (t *Tree) Set(name Name, level slog.Level) {
	if name == Root {
		t.root.Set(level)
	} else {
		t.nodes[name].level.Store(&level)
	}
}

// Unset makes a logger inherit its level again. The logger must not be Root.
func (t *Tree) Unset(name Name) { t.nodes[name].level.Store(nil) }

// nearestLevel returns the level of n or of its nearest ancestor that has one. It returns nil if Root's level applies.
func (n *node) nearestLevel() *slog.Level {
	for ; n != nil; n = n.parent {
		if level := n.level.Load(); level != nil {
			return level
		}
	}
	return nil
}

// handler applies the level of one logger. It relies on the convention that a slog.Handler checks the level only in
// Enabled, and not in Handle.
type handler struct {
	next slog.Handler
	node *node
}

func (h *handler) Enabled(ctx context.Context, level slog.Level) bool {
	if minimum := h.node.nearestLevel(); minimum != nil {
		return level >= *minimum
	}
	return h.next.Enabled(ctx, level)
}

func (h *handler) Handle(ctx context.Context, r slog.Record) error { return h.next.Handle(ctx, r) }

func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{next: h.next.WithAttrs(attrs), node: h.node}
}

func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{next: h.next.WithGroup(name), node: h.node}
}
