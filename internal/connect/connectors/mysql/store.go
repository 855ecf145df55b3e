package mysql

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/properties"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// historyStore holds the encoded records of a schema history.
type historyStore interface {
	// read calls use for each record, from the oldest to the newest.
	read(ctx context.Context, use func([]byte) error) error
	// append returns when the records are durable.
	append(ctx context.Context, records [][]byte) error
	close()
}

const (
	historyTopicKey   = historyKey + ".kafka.topic"
	historyServersKey = historyKey + ".kafka.bootstrap.servers"
	historyFileKey    = historyKey + ".file.filename"
)

// usesHistory reports whether the name of the history's class starts with kind, such as Kafka.
func usesHistory(settings *connect.Config, kind string) bool {
	return strings.Contains(settings.String(historyKey), "."+kind)
}

func checkHistorySettings(settings *connect.Config) error {
	switch file := settings.String(historyFileKey); {
	case usesHistory(settings, "Kafka") && settings.String(historyTopicKey) == "":
		return connect.Invalidf(historyTopicKey, "a topic for the schema history is required")
	case usesHistory(settings, "File") && file == "":
		return connect.Invalidf(historyFileKey, "a file for the schema history is required")
	case usesHistory(settings, "File"):
		if err := settings.Files.Check(file); err != nil {
			return &connect.SettingError{Name: historyFileKey, Err: err}
		}
	}
	return nil
}

func openHistory(ctx context.Context, settings *connect.Config, task *connect.SourceTask) (historyStore, error) {
	switch {
	case task.IsDryRun || usesHistory(settings, "Memory"):
		return &memoryHistory{}, nil
	case usesHistory(settings, "File"):
		return fileHistory{settings.Files, settings.String(historyFileKey)}, nil
	}
	return openTopicHistory(ctx, settings, task.Cluster)
}

type memoryHistory struct{ records [][]byte }

func (h *memoryHistory) read(_ context.Context, use func([]byte) error) error {
	for _, record := range h.records {
		if err := use(record); err != nil {
			return err
		}
	}
	return nil
}

func (h *memoryHistory) append(_ context.Context, records [][]byte) error {
	h.records = append(h.records, records...)
	return nil
}

func (*memoryHistory) close() {}

// fileHistory has one record on each line.
type fileHistory struct {
	files connect.Files
	path  string
}

// read also removes the incomplete line that a crash may have left at the end.
func (h fileHistory) read(_ context.Context, use func([]byte) error) error {
	file, err := h.files.OpenFile(h.path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck // A lost truncation is repeated.
	for lines, size := bufio.NewReader(file), int64(0); ; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return file.Truncate(size)
		}
		size += int64(len(line))
		if err == nil && len(bytes.TrimSpace(line)) > 0 {
			err = use(line)
		}
		if err != nil {
			return err
		}
	}
}

func (h fileHistory) append(_ context.Context, records [][]byte) error {
	file, err := h.files.OpenFile(h.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(append(bytes.Join(records, []byte("\n")), '\n'))
	return errors.Join(err, file.Sync(), file.Close())
}

func (fileHistory) close() {}

// historyTimeout and historyRetries each limit a wait for the cluster of a topicHistory to about a minute.
const (
	historyTimeout = time.Minute
	historyRetries = 65
)

// topicHistory uses partition 0 of a topic.
type topicHistory struct {
	client *kgo.Client
	topic  string
}

// openTopicHistory connects to the cluster of the history, and creates the topic if it is missing.
func openTopicHistory(ctx context.Context, settings *connect.Config, cluster connect.Cluster) (historyStore, error) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	h := &topicHistory{topic: settings.String(historyTopicKey)}
	options := []kgo.Opt{kgo.DefaultProduceTopic(h.topic), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	var err error
	if h.client, err = connect.NewPrivilegedClient(cluster, options...); err != nil {
		return nil, err
	}
	authorize := func(operation kmsg.ACLOperation) error {
		return cluster.Authorize(ctx, connect.Permission{
			Operation: operation, Resource: kmsg.ACLResourceTypeTopic, Name: h.topic,
		})
	}
	other, err := otherCluster(ctx, settings, h.client, options)
	if other != nil {
		h.client.Close()
		h.client, authorize = other, func(kmsg.ACLOperation) error { return nil } // That cluster checks its own ACLs.
	}
	if err == nil {
		err = h.prepare(ctx, authorize)
	}
	if err != nil {
		h.close()
		return nil, fmt.Errorf("cannot use the schema history in the topic %s: %w", h.topic, err)
	}
	return h, nil
}

// otherCluster returns a client for the history's bootstrap servers, or nil if they belong to the worker's cluster.
func otherCluster(
	ctx context.Context, settings *connect.Config, worker *kgo.Client, options []kgo.Opt,
) (*kgo.Client, error) {
	values := settings.WithPrefix(oldHistoryKey + ".producer.")
	maps.Copy(values, settings.WithPrefix(historyKey+".producer."))
	values["bootstrap.servers"] = settings.String(historyServersKey)
	if values["bootstrap.servers"] == "" {
		return nil, nil
	}
	own, err := kadm.NewClient(worker).BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	connection, err := properties.Options(values, properties.Access{Files: settings.Files})
	if err != nil {
		return nil, err
	}
	cl, err := kgo.NewClient(append(connection, options...)...)
	if err != nil {
		return nil, err
	}
	other, err := kadm.NewClient(cl).BrokerMetadata(ctx)
	if err == nil && other.Cluster != own.Cluster {
		return cl, nil
	}
	cl.Close()
	if err != nil {
		return nil, connect.Invalidf(historyServersKey, "%w. Remove this setting to use the worker's cluster", err)
	}
	return nil, nil
}

func (h *topicHistory) prepare(ctx context.Context, authorize func(kmsg.ACLOperation) error) error {
	if err := errors.Join(authorize(kmsg.ACLOperationRead), authorize(kmsg.ACLOperationWrite)); err != nil {
		return err
	}
	_, err := client.EnsureTopic(ctx, h.client, client.TopicSpec{
		Name: h.topic, Partitions: 1, Replicas: -1,
		Configs: map[string]*string{
			"cleanup.policy": new("delete"), "retention.ms": new("-1"), "retention.bytes": new("-1"),
			"flush.messages": new("1"),
		},
	}, func() error { return authorize(kmsg.ACLOperationCreate) })
	return err
}

func (h *topicHistory) read(ctx context.Context, use func([]byte) error) error {
	topic, err := fetch.Lookup(ctx, h.client, h.topic, fetch.Options{Uncommitted: true, Retries: historyRetries})
	if err != nil {
		return connect.Retriable(err)
	}
	ranges, err := topic.Ranges(ctx)
	if err != nil {
		return connect.Retriable(err)
	}
	var useErr error
	err = topic.Read(ctx, ranges[:1], func(r *kgo.Record) error {
		if r.Value == nil {
			return nil
		}
		if err := use(r.Value); err != nil {
			useErr = fmt.Errorf("offset %d of the topic %s: %w", r.Offset, h.topic, err)
		}
		return useErr
	})
	if err != nil && useErr == nil {
		return connect.Retriable(err)
	}
	return err
}

func (h *topicHistory) append(ctx context.Context, values [][]byte) error {
	records := make([]*kgo.Record, len(values))
	for i, value := range values {
		records[i] = &kgo.Record{Value: value}
	}
	// ProduceSync ignores the context while a request is in flight.
	defer context.AfterFunc(ctx, h.close)()
	return h.client.ProduceSync(ctx, records...).FirstErr()
}

func (h *topicHistory) close() { h.client.Close() }
