package streams

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strconv"

	"moldau.dev/moldau/internal/streams/bridge"
	"moldau.dev/moldau/internal/streams/instance"
)

// Run processes records until ctx ends, and then commits, leaves the group and returns nil. It returns early with the
// errors of [Topology.Start] and [Instance.Wait].
//
// If the cluster does not respond, stopping takes up to 15 seconds, and the next start repeats the uncommitted work.
func (t *Topology) Run(ctx context.Context, config Config) error {
	in, err := t.Start(ctx, config)
	switch {
	case err == nil:
		return in.Wait()
	case errors.Is(err, ctx.Err()):
		return nil
	}
	return err
}

// An Instance is a topology that runs in this process. Its methods are safe for concurrent use.
//
// In Apache Kafka: KafkaStreams.
type Instance struct {
	storesHandle
	running runningInstance
}

// runningInstance is the part of instance.Instance that Instance uses. With the concrete type, every application would
// compile the generic types of the client and of the state stores again.
type runningInstance interface {
	Wait() error
	Metrics() http.Handler
	Phase() (instance.Phase, error)
	Status() instance.Status
}

// Start is like [Topology.Run], but processes the records in the background. Use it if the program also serves queries
// or metrics. To stop the instance, cancel ctx and call [Instance.Wait].
//
// Start fails if the topology or the configuration is invalid, if the state directory is in use, if no broker responds
// within 30 seconds, or if the topology would lose or misread the state of the version that ran before. It does not
// wait until the instance has received its tasks. [Instance.Status] reports that.
func (t *Topology) Start(ctx context.Context, config Config) (*Instance, error) {
	topology, taskConfig, err := t.build()
	if err != nil {
		return nil, err
	}
	resolved, err := config.resolve(taskConfig)
	if err != nil {
		return nil, err
	}
	process := config.process()
	for number := 1; ; number++ {
		if config.StateDir == "" {
			process.StateDir = defaultStateDir(topology.Plan.Application, number)
		}
		running, err := instance.Start(ctx, topology, process, resolved)
		if err == nil {
			return &Instance{bridge.NewStoresHandle(topology, running), running}, nil
		}
		if config.StateDir != "" || !errors.Is(err, instance.ErrStateDirInUse) {
			return nil, err
		}
	}
}

func defaultStateDir(application string, number int) string {
	base, err := os.UserCacheDir()
	if err != nil {
		base = os.TempDir() // A container often has no home directory.
	}
	return filepath.Join(base, "moldau", "streams", application, strconv.Itoa(number))
}

// Wait blocks until the instance has stopped and has released its state directory. It returns nil if the context of
// [Topology.Start] has ended.
//
// The instance recovers by itself from failed brokers, network errors and being fenced. It stops only for an error that
// needs a person, such as a [RecordError], a missing permission or a failed disk. Wait then returns that error, and the
// other instances take over the tasks.
//
// If a function does not return or the state directory's disk is full, Wait returns an error a minute after the
// instance has begun to stop. The directory then stays locked until the program ends.
func (in *Instance) Wait() error { return withRecordError(in.running.Wait()) }

// Metrics returns a handler that serves the instance's metrics in the Prometheus format, with the names of Kafka
// Streams.
func (in *Instance) Metrics() http.Handler { return in.running.Metrics() }
