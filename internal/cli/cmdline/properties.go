package cmdline

import (
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client/properties"
)

// Property describes a Kafka client property that a command accepts.
type Property struct {
	// Name is the name of the property in Kafka's Java clients.
	Name string
	// Doc is a one-line description for -X list and shell completion.
	Doc string
	// Options converts the property's value to franz-go options. For an invalid value, it returns an error that lists
	// the valid ones.
	Options func(value string) ([]kgo.Opt, error)

	// set stores the property's value in s. Properties that Connection handles itself have a set function instead of an
	// Options function.
	set func(s *settings, value string) error
}

// clientProperties returns the general properties that every command accepts.
func clientProperties() []Property {
	return []Property{
		// bootstrap.servers needs no handler here, because Connection.brokerList reads its value directly.
		{Name: bootstrapServers, Doc: "brokers as host:port,host:port"},
		{
			Name: "client.id",
			Doc:  "the client name in broker logs, metrics and quotas",
			set: func(s *settings, value string) error {
				s.clientID = value
				return nil
			},
		},
		{
			Name: "client.rack",
			Doc:  "the rack of this client, for fetching from the closest replica",
			Options: func(value string) ([]kgo.Opt, error) {
				return []kgo.Opt{kgo.Rack(value)}, nil
			},
		},
		{
			Name: "request.timeout.ms",
			Doc:  "how long one request may take (default 30000)",
			set:  millisSetter(func(s *settings) *time.Duration { return &s.requestTimeout }),
		},
		{
			Name: "default.api.timeout.ms",
			Doc:  "how long an operation may take with its retries (default 60000)",
			set:  millisSetter(func(s *settings) *time.Duration { return &s.apiTimeout }),
		},
		{
			Name: "socket.connection.setup.timeout.ms",
			Doc:  "how long to wait for a connection (default 10000)",
			set:  millisSetter(func(s *settings) *time.Duration { return &s.dialTimeout }),
		},
		{
			Name: "connections.max.idle.ms",
			Doc:  "how long a connection may be idle before it is closed",
			Options: func(value string) ([]kgo.Opt, error) {
				d, err := properties.ParseMillis(value)
				return []kgo.Opt{kgo.ConnIdleTimeout(d)}, err
			},
		},
	}
}

// javaNames lists valid properties of Java clients that most commands do not use. They are never reported as a
// misspelling of a supported property.
const javaNames = `
acks allow.auto.create.topics application.id auto.commit.interval.ms auto.offset.reset batch.size buffer.memory
check.crcs client.dns.lookup compression.type delivery.timeout.ms enable.auto.commit enable.idempotence
enable.metrics.push exclude.internal.topics fetch.max.bytes fetch.max.wait.ms fetch.min.bytes group.id
group.instance.id group.protocol heartbeat.interval.ms isolation.level key.deserializer key.serializer linger.ms
max.block.ms max.in.flight.requests.per.connection max.partition.fetch.bytes max.poll.interval.ms max.poll.records
max.request.size metadata.max.age.ms metadata.max.idle.ms metadata.recovery.strategy metric.reporters
partition.assignment.strategy receive.buffer.bytes reconnect.backoff.max.ms reconnect.backoff.ms retries
retry.backoff.max.ms retry.backoff.ms send.buffer.bytes session.timeout.ms socket.connection.setup.timeout.max.ms
transaction.timeout.ms value.deserializer value.serializer`

func millisSetter(field func(*settings) *time.Duration) func(*settings, string) error {
	return func(s *settings, value string) error {
		d, err := properties.ParseMillis(value)
		if err != nil {
			return err
		}
		*field(s) = d
		return nil
	}
}

func itoa(n int32) string { return strconv.FormatInt(int64(n), 10) }
