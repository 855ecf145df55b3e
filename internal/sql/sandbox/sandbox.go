// Package sandbox runs statements in memory and in virtual time, without a broker or goroutines.
//
// It uses the planner, the formats and the operators of a real cluster. Each persistent query runs in its own
// driver.Driver, and all topics share one log. Before a method returns, the queries take turns in the order of their
// creation until each has read the whole log.
//
// In ksqlDB: TestDriverPipeline.
package sandbox

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"time"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/sql/sandbox/memregistry"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/driver"
)

// Config configures a Sandbox. The zero value is valid.
type Config struct {
	// Partitions is the partition count of a topic that CREATE STREAM or CREATE TABLE declares without PARTITIONS. The
	// default is 1.
	Partitions int32
	// MergesPartitions runs every topic with one partition, although queries are planned for the declared
	// counts. All records then share one stream time, as in Kafka's TopologyTestDriver.
	MergesPartitions bool
	// AlignsTime enables task.Config.AlignTime, as in a cluster.
	AlignsTime bool
	// Random, if not nil, makes tasks run at uneven speeds and crash now and then. A query then gets all its pending
	// input at once. By default, it gets each record only after it has completely processed the previous one.
	Random *rand.Rand
	// Start is the initial time of the clock. The default is the start of 1970.
	Start time.Time
	// Settings holds the initial values of the properties that SET changes.
	Settings map[string]string
}

// Sandbox holds topics, schemas, definitions and queries. It is not safe for concurrent use.
type Sandbox struct {
	// Planner plans the sandbox's statements. Its Catalog and Registry give access to the definitions and schemas.
	Planner *planner.Planner
	// Schemas is the schema registry.
	Schemas memregistry.Registry
	// Problems lists the first errors of records and expressions that did not stop their query, and the first records
	// that operators dropped.
	Problems []error

	ctx     context.Context
	config  Config
	now     time.Time
	state   *state
	queries []*query
}

// New returns an empty Sandbox. When ctx ends, its methods stop processing records and return an error.
func New(ctx context.Context, config Config) *Sandbox {
	config.Partitions = cmp.Or(config.Partitions, 1)
	s := &Sandbox{ctx: ctx, config: config, now: cmp.Or(config.Start, time.UnixMilli(0)), state: newState()}
	s.Planner = &planner.Planner{
		Catalog: s.state, Registry: format.NewRegistry(ctx, s.Schemas.Send), Settings: map[string]string{},
	}
	maps.Copy(s.Planner.Settings, config.Settings)
	return s
}

// Now returns the virtual time.
func (s *Sandbox) Now() time.Time { return s.now }

// Advance moves the clock forward, so that idle queries close their windows.
func (s *Sandbox) Advance(duration time.Duration) error {
	for s.now = range driver.Ticks(s.now, duration) {
		if err := s.eachDriver(func(d *driver.Driver) error { return d.Tick(s.now) }); err != nil {
			return err
		}
	}
	return nil
}

// Restart rebuilds the state of every query from its changelogs, as after the loss of all nodes with their disks.
func (s *Sandbox) Restart() error { return s.eachDriver((*driver.Driver).Restart) }

func (s *Sandbox) eachDriver(action func(*driver.Driver) error) error {
	for _, q := range s.queries {
		if err := action(q.driver); err != nil {
			return q.failed(err)
		}
		if err := s.run(); err != nil {
			return err
		}
	}
	return nil
}

// Row is a record of a stream or a table.
type Row struct {
	// Values has the order of the source's columns.
	Values []any
	format.Meta
}

// Source returns the definition of a stream or a table, or an error that suggests a similar name.
func (s *Sandbox) Source(name string) (*catalog.Source, error) {
	if source := s.state.Source(name); source != nil {
		return source, nil
	}
	return nil, types.ErrNotFound.Errorf("stream or table %s does not exist", name).Suggest(name, s.state.SourceNames())
}

// Rows decodes all records in the topic of a stream or a table, in the order in which they were written.
func (s *Sandbox) Rows(name string) ([]Row, error) {
	source, err := s.Source(name)
	if err != nil {
		return nil, err
	}
	decoder, err := format.NewDecoder(source, s.Planner.Registry, nil)
	if err != nil {
		return nil, err
	}
	var rows []Row
	for _, r := range s.Records(source.Topic) {
		row := Row{Values: make([]any, len(source.Columns))}
		if row.Meta, err = decoder.Decode(r, row.Values); err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}
