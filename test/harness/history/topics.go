package history

import (
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Topics tracks acknowledged topic creations and deletions. A topic name must not be reused. It is safe for concurrent
// use.
type Topics struct {
	mu      sync.Mutex
	created map[string]kadm.TopicID
	deleted map[string]bool
}

// NewTopics returns an empty Topics.
func NewTopics() *Topics {
	return &Topics{created: map[string]kadm.TopicID{}, deleted: map[string]bool{}}
}

// Created records that the creation of a topic was acknowledged.
func (t *Topics) Created(topic string, id kadm.TopicID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.created[topic] = id
}

// Deleting must be called just before a DeleteTopics request is sent. From then on, Check allows the topic to be either
// present or absent.
func (t *Topics) Deleting(topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.created, topic)
}

// Deleted marks a topic as deleted after the broker has acknowledged the deletion.
func (t *Topics) Deleted(topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deleted[topic] = true
}

// Counts returns the number of topics that must exist because their creation was acknowledged, and the number that must
// not exist because their deletion was.
func (t *Topics) Counts() (created, deleted int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.created), len(t.deleted)
}

// Snapshot returns an independent copy of t.
func (t *Topics) Snapshot() *Topics {
	t.mu.Lock()
	defer t.mu.Unlock()
	return &Topics{created: maps.Clone(t.created), deleted: maps.Clone(t.deleted)}
}

// Check returns an error if a broker's topic list contradicts the acknowledged creations and deletions.
func (t *Topics) Check(listed kadm.TopicDetails) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var errs []error
	for topic, id := range t.created {
		switch found, ok := listed[topic]; {
		case !ok || found.Err != nil:
			errs = append(errs, fmt.Errorf("topic %s with id %v is lost (%w)", topic, id, found.Err))
		case found.ID != id:
			errs = append(errs, fmt.Errorf("topic %s has id %v, but was created with %v", topic, found.ID, id))
		}
	}
	for topic := range t.deleted {
		if listed.Has(topic) {
			errs = append(errs, fmt.Errorf("topic %s was deleted, but is still listed", topic))
		}
	}
	return errors.Join(errs...)
}
