package admin

import (
	"context"
	"encoding/binary"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// drillOffsets is the number of offsets that a drill reads at the end of each partition.
const drillOffsets = 10

// readEachTopic calls read for each mirrored topic. An error fails the check, and the other topics are still read.
func (d *drill) readEachTopic(ctx context.Context, c *DrillCheck, read func(*fetch.Topic, []fetch.Range) error) {
	for _, name := range d.topics {
		options := fetch.Options{Uncommitted: true, FetchSize: 16 << 10, Retries: 10}
		topic, err := fetch.Lookup(ctx, d.client.kgo, name, options)
		var ranges []fetch.Range
		if err == nil {
			ranges, err = topic.Ranges(ctx)
		}
		if err == nil {
			topic.OnDeleted = func(fetch.Range) {} // Retention continues during a drill.
			err = read(topic, ranges)
		}
		c.addError(err)
	}
}

func (d *drill) checkRecords(ctx context.Context, c *DrillCheck) error {
	partitions := 0
	d.readEachTopic(ctx, c, func(topic *fetch.Topic, ranges []fetch.Range) error {
		partitions += len(ranges)
		for i, r := range ranges {
			ranges[i].Start = max(r.Start, r.End-drillOffsets)
		}
		return topic.Read(ctx, ranges, d.sample)
	})
	c.Summary = "read the last records of " + human.Count(partitions, "partition")
	return nil
}

func (d *drill) checkGroups(ctx context.Context, c *DrillCheck) error {
	// Read the offsets before the ends of the partitions, because both keep growing.
	groups, err := d.client.ListGroupOffsets(ctx)
	checked := map[string]bool{}
	d.readEachTopic(ctx, c, func(topic *fetch.Topic, ranges []fetch.Range) error {
		var reads []fetch.Range
		for _, g := range groups {
			for _, r := range ranges {
				o, ok := g.Offsets.Lookup(topic.Name, r.Partition)
				if !ok || o.At < 0 {
					continue
				}
				checked[g.Group] = true
				switch name := partitionName(topic.Name, r.Partition); {
				case o.At > r.End:
					c.failf("the offset of %s is beyond the end of %s", g.Group, name)
				case o.At < r.Start:
					c.warnf("the offset of %s is before the start of %s", g.Group, name)
				case o.At < r.End:
					reads = append(reads, fetch.Range{Partition: r.Partition, Start: o.At, End: o.At + 1})
				}
			}
		}
		return topic.Read(ctx, reads, d.sample)
	})
	c.Summary = human.Count(len(checked), "group") + " can continue"
	return err
}

// sample notes the schema IDs of a record. In Confluent's wire format, a zero byte precedes the 32-bit ID.
func (d *drill) sample(r *kgo.Record) error {
	const prefixSize = 5
	for subject, data := range map[string][]byte{r.Topic + "-key": r.Key, r.Topic + "-value": r.Value} {
		if kafka.IsInternal(r.Topic) || IsDelayState(r) || len(data) < prefixSize || data[0] != 0 {
			continue
		}
		if id := int32(binary.BigEndian.Uint32(data[1:])); id > 0 {
			if d.schemaIDs[subject] == nil {
				d.schemaIDs[subject] = map[int32]bool{}
			}
			d.schemaIDs[subject][id] = true
		}
	}
	return nil
}

// checkSchemas fails only for a topic that has a subject, because other binary data can also start with a zero byte.
func (d *drill) checkSchemas(ctx context.Context, c *DrillCheck) error {
	if len(d.schemaIDs) == 0 {
		c.Summary = "the sampled records have no schema IDs"
		return nil
	}
	ids, subjects, err := d.readSchemas(ctx)
	if err != nil {
		return err
	}
	for _, subject := range sorts.SortedKeys(d.schemaIDs) {
		for _, id := range sorts.SortedKeys(d.schemaIDs[subject]) {
			switch {
			case ids[id]:
			case subjects[subject]:
				c.failf("%s uses the unknown schema ID %d", subject, id)
			default:
				c.warnf("%s seems to use the unknown schema ID %d", subject, id)
			}
		}
	}
	c.Summary = "the schemas of the sampled records exist"
	return nil
}

// readSchemas returns the IDs and the subjects in the topic of the schema registry.
func (d *drill) readSchemas(ctx context.Context) (ids map[int32]bool, subjects map[string]bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, d.client.opts.RequestTimeout)
	defer cancel()
	type schemaKey struct {
		Type    string `json:"keytype"`
		Subject string `json:"subject"`
		Version int32  `json:"version"`
	}
	versions := map[schemaKey]int32{}
	err := client.ScanTopic(ctx, d.client.kgo, kafka.SchemasTopic, func(r *kgo.Record) error {
		var key schemaKey
		var value struct{ ID int32 }
		switch {
		case json.Unmarshal(r.Key, &key) != nil || key.Type != "SCHEMA":
		case r.Value == nil:
			delete(versions, key)
		case json.Unmarshal(r.Value, &value) == nil:
			versions[key] = value.ID
		}
		return nil
	})
	ids, subjects = map[int32]bool{}, map[string]bool{}
	for key, id := range versions {
		ids[id], subjects[key.Subject] = true, true
	}
	return ids, subjects, err
}
