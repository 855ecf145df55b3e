package clientmetrics

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Client identifies a client instance and its connection.
type Client struct {
	InstanceID                        kafka.UUID
	ID, SoftwareName, SoftwareVersion string
	Address, Port, Principal          string
}

// attributes returns the client's attributes under their KIP-714 names. The attributes select the client's metrics
// subscriptions, and are also sent to the OTLP receiver.
func (c *Client) attributes() map[string]string {
	return map[string]string{
		"client_instance_id": c.InstanceID.String(), "client_id": c.ID,
		"client_software_name": c.SoftwareName, "client_software_version": c.SoftwareVersion,
		"client_source_address": c.Address, "client_source_port": c.Port, "principal": c.Principal,
	}
}

const (
	allMetrics = "*"
	// longestInterval is the maximum push interval. A client that matches no metrics subscription polls for a new one
	// at this interval.
	longestInterval = 5 * time.Minute
)

// subscription is the union of all client metrics subscriptions (KIP-714) that match one client.
type subscription struct {
	// id is the telemetry subscription ID (KIP-714). Every broker computes the same value, so it stays valid when a
	// client switches brokers.
	id       int32
	prefixes []string
	interval time.Duration
}

func subscriptionFor(c *Client, all []*config.ClientMetrics) subscription {
	s, attributes := subscription{interval: longestInterval}, c.attributes()
	for _, one := range all {
		if matches(one, attributes) {
			s.prefixes = append(s.prefixes, one.MetricPrefixes...)
			s.interval = min(s.interval, one.PushInterval)
		}
	}
	sorts.Sort(s.prefixes)
	s.prefixes = slices.Compact(s.prefixes)
	if slices.Contains(s.prefixes, allMetrics) {
		s.prefixes = []string{allMetrics}
		// Differs from Kafka: to request all metrics from a franz-go client, the broker sends an empty metric name
		// prefix instead of "*", because franz-go pushes no metrics for "*".
		if c.SoftwareName == "kgo" {
			s.prefixes = []string{""}
		}
	}
	sum := crc32.Checksum(fmt.Appendf(nil, "[%s]%d", strings.Join(s.prefixes, ", "), s.interval.Milliseconds()),
		crc32.MakeTable(crc32.Castagnoli))
	for word := range slices.Chunk(c.InstanceID[:], 4) {
		sum ^= binary.BigEndian.Uint32(word)
	}
	s.id = int32(sum)
	return s
}

func matches(s *config.ClientMetrics, attributes map[string]string) bool {
	for key, pattern := range s.ClientPatterns {
		if !pattern.MatchString(attributes[key]) {
			return false
		}
	}
	return true
}

func (s *subscription) includes(metric string) bool {
	return slices.ContainsFunc(s.prefixes, func(prefix string) bool {
		return prefix == allMetrics || strings.HasPrefix(metric, prefix)
	})
}
