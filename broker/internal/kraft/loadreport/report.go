// Package loadreport defines the reports about disk usage, partition sizes and traffic that a broker sends to the
// controller's balancer.
//
// The controller requests a report in a tagged field of a BrokerHeartbeat response, and the broker sends it in the same
// field of a later heartbeat. A broker therefore measures nothing unless the controller needs it, and a new active
// controller needs no special handling. All other heartbeats carry the field without a value, which shows that the
// broker supports the balancer. Apache Kafka neither sends nor requests reports.
package loadreport

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// Report describes the load of one broker.
type Report struct {
	// Interval is the time since the broker's previous report, over which it has measured the traffic.
	Interval time.Duration
	// Directories lists the online log directories whose free space is known.
	Directories []Directory
	// Topics holds the partitions that the broker leads, and those that a reassignment is adding to it.
	Topics []Topic
}

// Directory describes the space in one log directory.
type Directory struct {
	ID kafka.UUID
	// LogBytes is the size of all replicas in the directory, and FreeBytes is the free space of its file system.
	LogBytes, FreeBytes int64
}

// Topic holds the reported partitions of one topic.
type Topic struct {
	ID         kafka.UUID
	Partitions []Partition
}

// Partition describes the broker's replica of one partition.
type Partition struct {
	ID        int32
	SizeBytes int64
	// TrafficBytes is the amount of data that clients have produced and consumed during Report.Interval.
	TrafficBytes int64
}

// Request asks the broker that receives the response to send a report.
func Request(resp *kmsg.BrokerHeartbeatResponse) { resp.UnknownTags.Set(extension.LoadReportTag, nil) }

// IsRequested reports whether the response asks for a report.
func IsRequested(resp *kmsg.BrokerHeartbeatResponse) bool {
	_, found := field(&resp.UnknownTags)
	return found
}

// Attach stores a report in a heartbeat. If report is nil, the heartbeat only shows that the broker supports reports.
func Attach(req *kmsg.BrokerHeartbeatRequest, report *Report) {
	c := flex.Encoder(nil)
	if report != nil {
		report.code(&c)
	}
	req.UnknownTags.Set(extension.LoadReportTag, c.Buffer())
}

// Extract returns the report in a heartbeat, or nil if there is none. supported is false if Attach was not called for
// the heartbeat. Extract returns an error if the field is malformed.
func Extract(req *kmsg.BrokerHeartbeatRequest) (report *Report, supported bool, err error) {
	value, found := field(&req.UnknownTags)
	if len(value) == 0 {
		return nil, found, nil
	}
	report = &Report{}
	c := flex.Decoder(value)
	report.code(&c)
	if err := c.Err(); err != nil {
		return nil, true, fmt.Errorf("decode the load report of broker %d: %w", req.BrokerID, err)
	}
	return report, true, nil
}

func field(tags *kmsg.Tags) (value []byte, found bool) {
	tags.Each(func(key uint32, v []byte) {
		if key == extension.LoadReportTag {
			value = v
			found = true
		}
	})
	return value, found
}

// These are the minimum sizes in bytes of the encoded structures.
const (
	directorySize = 16 + 8 + 8 + 1
	topicSize     = 16 + 1 + 1
	partitionSize = 4 + 8 + 8 + 1
)

func (r *Report) code(c *flex.Codec) {
	c.Int64((*int64)(&r.Interval))
	flex.Array(c, &r.Directories, directorySize, func(d *Directory) {
		c.UUID(&d.ID)
		c.Int64(&d.LogBytes)
		c.Int64(&d.FreeBytes)
		c.Tags()
	})
	flex.Array(c, &r.Topics, topicSize, func(t *Topic) {
		c.UUID(&t.ID)
		flex.Array(c, &t.Partitions, partitionSize, func(p *Partition) {
			c.Int32(&p.ID)
			c.Int64(&p.SizeBytes)
			c.Int64(&p.TrafficBytes)
			c.Tags()
		})
		c.Tags()
	})
	c.Tags()
}
