package main

import (
	"context"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// withAdmin calls do with a client of the broker.
func (b *broker) withAdmin(do func(*kadm.Client) error) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr))
	if err != nil {
		return err
	}
	defer client.Close()
	return do(kadm.NewClient(client))
}

// deleteTopic deletes a topic. The broker may delete its files later.
func (b *broker) deleteTopic(ctx context.Context, topic string) error {
	return b.withAdmin(func(admin *kadm.Client) error {
		_, err := admin.DeleteTopic(ctx, topic)
		return err
	})
}

// topicFiles returns the files with the records of a topic, including those that wait for their deletion.
func (b *broker) topicFiles(topic string) []string {
	partitions := filepath.Join(b.dir, "data", topic+"-[0-9]*")
	// Glob fails only for a malformed pattern.
	segments, _ := filepath.Glob(filepath.Join(partitions, "*.log"))
	ofMinimal, _ := filepath.Glob(partitions + ".log")
	return append(segments, ofMinimal...)
}

// evictTopic removes the records of a topic from the page cache. The next turn then writes to the same memory, instead
// of memory that the hypervisor must provide first (see prefaultMemory).
func (b *broker) evictTopic(topic string) error {
	syncDisks() // The kernel does not evict dirty pages.
	for _, file := range b.topicFiles(topic) {
		if err := evictFile(file); err != nil {
			return err
		}
	}
	return nil
}
