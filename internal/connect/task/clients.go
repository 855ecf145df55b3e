package task

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/properties"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
)

// producerSettings declares the settings of Kafka's producer that can affect the results of a task. The settings for
// the connection belong to Host.NewClient, and all others only tune Java's implementation.
func producerSettings() []connect.Setting {
	return []connect.Setting{
		{Name: "compression.type", Default: "none", Values: []string{"none", "gzip", "snappy", "lz4", "zstd"}},
		{Name: "linger.ms", Type: connect.SettingLong, Default: "5", Max: 60_000},
		{Name: "max.request.size", Type: connect.SettingInt, Default: "1048576", Min: minBatchBytes},
		{Name: "transaction.timeout.ms", Type: connect.SettingInt, Default: "60000", Min: 1000},
		{Name: "partitioner.class", Support: connect.Unsupported},
		{Name: "partitioner.ignore.keys", Default: "false", Support: connect.Unsupported},
		{Name: "key.serializer", Default: serdePackage + "ByteArraySerializer", Support: connect.Unsupported},
		{Name: "value.serializer", Default: serdePackage + "ByteArraySerializer", Support: connect.Unsupported},
		interceptors("io.confluent.monitoring.clients.interceptor.MonitoringProducerInterceptor"),
	}
}

// consumerSettings is like producerSettings, for the consumer of a sink.
//
// Differs from Kafka: sinks read with isolation.level=read_committed by default. With Kafka's default, a sink writes
// the records of aborted transactions, so the output of an exactly-once source would reach it more than once.
//
// Differs from Kafka: a sink's consumer has session.timeout.ms=10000 by default instead of 45000. A task that ends
// while it joins the group leaves a member behind, and the other tasks wait for that member's session to expire.
func consumerSettings() []connect.Setting {
	return []connect.Setting{
		{Name: "group.id"},
		{Name: "client.rack"},
		{Name: "auto.offset.reset", Default: "earliest", Values: []string{"earliest", "latest", "none"}},
		{Name: "isolation.level", Default: "read_committed", Values: []string{"read_committed", "read_uncommitted"}},
		{Name: "max.poll.records", Type: connect.SettingInt, Default: "2000", Min: 1},
		{Name: "max.poll.interval.ms", Type: connect.SettingInt, Default: "300000", Min: 1000},
		{Name: "session.timeout.ms", Type: connect.SettingInt, Default: "10000", Min: 1000},
		{Name: "fetch.min.bytes", Type: connect.SettingInt, Default: "1"},
		{Name: "fetch.max.wait.ms", Type: connect.SettingInt, Default: "500", Min: 10},
		{Name: "max.partition.fetch.bytes", Type: connect.SettingInt, Default: "1048576", Min: 1},
		{Name: "key.deserializer", Default: serdePackage + "ByteArrayDeserializer", Support: connect.Unsupported},
		{Name: "value.deserializer", Default: serdePackage + "ByteArrayDeserializer", Support: connect.Unsupported},
		interceptors("io.confluent.monitoring.clients.interceptor.MonitoringConsumerInterceptor"),
	}
}

const serdePackage = "org.apache.kafka.common.serialization."

// interceptors declares interceptor.classes. It accepts one class, which only measures and so can be left out.
func interceptors(harmless string) connect.Setting {
	return connect.Setting{Name: "interceptor.classes", Default: harmless, Support: connect.Unsupported}
}

// overrides returns the settings of one of the task's clients. role is producer, consumer or admin.
func (j *job) overrides(role string) map[string]string {
	values := map[string]string{}
	for key, value := range j.spec.Worker.Clients {
		if name, ok := strings.CutPrefix(key, role+"."); ok {
			values[name] = value
		}
	}
	if j.hasOwnConnection(role) {
		// The connector could otherwise send the worker's credentials to a server of its choice.
		maps.DeleteFunc(values, func(key, _ string) bool { return properties.IsConnectionKey(key) })
	}
	maps.Copy(values, j.Config.WithPrefix(role+".override."))
	return values
}

// hasOwnConnection reports whether the connector overrides the brokers or the credentials of one of its clients.
func (j *job) hasOwnConnection(role string) bool {
	own := j.Config.WithPrefix(role + ".override.")
	return slices.ContainsFunc(slices.Collect(maps.Keys(own)), properties.IsConnectionKey)
}

// clientConfig checks the settings of a client. Its errors name the connector's keys.
func (j *job) clientConfig(role string, settings []connect.Setting) (*connect.Config, error) {
	config, err := connect.NewConfig(settings, j.overrides(role))
	var errs []error
	for _, e := range catalog.SettingErrors(err) {
		errs = append(errs, &connect.SettingError{Name: role + ".override." + e.Name, Err: e.Err})
	}
	return config, errors.Join(errs...)
}

// clientID returns the client ID that Kafka uses for the client with this role.
func (j *job) clientID(role string) string {
	return j.clientIDPrefix(role) + strconv.Itoa(j.spec.Index)
}

func (j *job) clientIDPrefix(role string) string {
	return "connector-" + role + "-" + j.spec.Connector + "-"
}

func (j *job) newClient(role string, opts ...kgo.Opt) (*kgo.Client, error) {
	overrides := j.overrides(role)
	defaults := []kgo.Opt{
		kgo.ClientID(cmp.Or(overrides["client.id"], j.clientID(role))), kgo.MetadataMinAge(100 * time.Millisecond),
		client.WatchBrokers(),
	}
	forCreator, err := j.forCreator()
	if err != nil {
		return nil, err
	}
	cl, err := j.host.NewClient(overrides, slices.Concat(defaults, forCreator, opts)...)
	if err != nil {
		return nil, fmt.Errorf("cannot create the Kafka client with the settings %s.override.*: %w", role, err)
	}
	return cl, nil
}

// forCreator returns the options with which the brokers charge and audit a client's requests as those of the creator.
// In a node, they also mark the client as background work.
func (j *job) forCreator() ([]kgo.Opt, error) {
	software, creator := "moldau-connect", usertag.User{Principal: j.spec.Creator}
	if j.spec.Worker.IsBackground {
		software += extension.BackgroundSuffix
	}
	switch {
	case creator.Principal == "" || creator.Principal == j.spec.Worker.OwnPrincipal:
		return []kgo.Opt{kgo.SoftwareNameAndVersion(software, version.Number)}, nil
	case !creator.Fits():
		return nil, usertag.ErrTooLong
	}
	return []kgo.Opt{client.WorkFor(software, creator)}, nil
}

// producerBufferBytes limits the records that a producer has not finished sending. A larger max.request.size raises it.
const producerBufferBytes = 8 << 20

// newProducer returns a producer for the topics that it prepares. The caller must close the result.
func (j *job) newProducer(opts ...kgo.Opt) (*producer, error) {
	config, err := j.clientConfig("producer", producerSettings())
	if err != nil {
		return nil, err
	}
	codec := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[config.String("compression.type")]
	p := &producer{job: j, maxRequestSize: min(config.Int("max.request.size"), maxBatchBytes)}
	p.client, err = j.newClient("producer", append([]kgo.Opt{
		kgo.RecordPartitioner(client.NewPartitioner()), kgo.ProducerBatchCompression(codec),
		kgo.ProducerLinger(config.Millis("linger.ms")), kgo.ProducerBatchMaxBytesFn(p.batchLimit),
		kgo.MaxBufferedBytes(max(producerBufferBytes, p.maxRequestSize)), kgo.MaxBufferedRecords(1 << 16),
		kgo.TransactionTimeout(config.Millis("transaction.timeout.ms")),
	}, opts...)...)
	return p, err
}
