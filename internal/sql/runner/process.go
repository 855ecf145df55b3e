package runner

import (
	"context"

	"moldau.dev/moldau/internal/streams/instance"
	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

// streamsProcess is the part of instance.Process that the runner uses. Runner refers to package instance only through
// the interfaces in this file. Otherwise each importer would compile the generic types of the state stores again.
type streamsProcess interface {
	start(ctx context.Context, topology *task.Topology, config instance.Config) (runningInstance, error)
	Delete(ctx context.Context, application string) error
	RemoveState(matches func(application string) bool) error
	Close() error
}

// runningInstance is implemented by instance.Instance.
type runningInstance interface {
	Wait() error
	Status() instance.Status
	Peers() []string
	Query(ctx context.Context, store string, key []byte) ([]task.Entry, error)
	QueryLocal(store state.ID, key []byte) ([]task.Entry, error)
}

type openProcess struct{ *instance.Process }

func (p openProcess) start(
	ctx context.Context, topology *task.Topology, config instance.Config,
) (runningInstance, error) {
	in, err := p.Start(ctx, topology, config)
	if err != nil {
		return nil, err
	}
	return in, nil
}
