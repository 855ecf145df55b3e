package controller

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// DeleteTopics deletes topics by name or, from version 6, by ID. Each topic has its own error in the response. The
// whole request is rejected if delete.topic.enable is false.
func (c *Core) DeleteTopics(_ time.Time, req *kmsg.DeleteTopicsRequest) Result {
	if !c.options.Config.Broker.DeleteTopicEnable {
		if req.Version < 3 {
			return reject(kerr.InvalidRequest, "This version does not support topic deletion.")
		}
		return Result{Err: kerr.TopicDeletionDisabled}
	}
	requested := req.Topics
	for i := range req.TopicNames {
		t := kmsg.NewDeleteTopicsRequestTopic()
		t.Topic = &req.TopicNames[i]
		requested = append(requested, t)
	}
	d := topicResolver{image: c.image, names: map[string]int{}, ids: map[kafka.UUID]int{}}
	for i := range requested {
		d.count(&requested[i])
	}
	resp := kmsg.NewPtrDeleteTopicsResponse()
	resp.Version = req.Version
	var configs, removals []metadata.Record
	for i := range requested {
		t := kmsg.NewDeleteTopicsResponseTopic()
		t.Topic = requested[i].Topic
		t.TopicID = requested[i].TopicID
		topic, err, skip := d.resolve(&requested[i])
		if skip {
			continue
		}
		if topic != nil && err == nil && topic.Name == kafka.RemoteLogMetadataTopic &&
			c.options.Config.Broker.Store.Enabled {
			// Differs from Kafka: __remote_log_metadata cannot be deleted while tiered storage is enabled, because all
			// remote records would become unreadable. It also cannot get more partitions, keeps its records regardless
			// of its configs and of DeleteRecords, and accepts writes only with the permission ClusterAction.
			err = kafka.Errorf(kerr.PolicyViolation,
				"The topic lists the segments in the object store, so it cannot be deleted while the cluster has "+
					"a store.")
		}
		if topic != nil && err == nil {
			err = c.checkMutationQuota(topic.Name, topic.NumPartitions())
		}
		t.ErrorCode = protocol.Code(err)
		t.ErrorMessage = protocol.Message(err)
		if topic != nil {
			t.Topic = &topic.Name
			t.TopicID = topic.ID
		}
		if topic != nil && err == nil {
			configs = append(configs, configDeletionRecords(topic.Name, d.image.TopicConfig(topic.Name))...)
			removals = append(removals, &metadata.RemoveTopicRecord{TopicID: topic.ID})
		}
		resp.Topics = append(resp.Topics, t)
	}
	records := append(configs, removals...)
	if len(records) > maxRecordsPerOperation {
		records = removals
	}
	return Result{Records: records, Response: resp, Atomic: true}.checkRecordLimit()
}

// configDeletionRecords returns the records that delete a topic's configs.
//
// Differs from Kafka: deleting a topic also writes explicit records that delete its configs. Kafka relies on
// RemoveTopicRecord, but misses that when it replays a log in which the topic was also created. After its next restart,
// a new topic of the same name then has the old topic's configs.
func configDeletionRecords(topic string, config map[string]string) []metadata.Record {
	var records []metadata.Record
	for _, key := range sorts.SortedKeys(config) {
		records = append(records, &metadata.ConfigRecord{
			ResourceType: metadata.ResourceTopic,
			ResourceName: topic,
			Name:         key,
		})
	}
	return records
}

// topicResolver resolves the topics of one DeleteTopics request. A topic that is requested more than once gets one
// error and is not deleted.
type topicResolver struct {
	image *metadata.Image
	names map[string]int
	ids   map[kafka.UUID]int
}

func (d *topicResolver) count(t *kmsg.DeleteTopicsRequestTopic) {
	switch {
	case t.Topic != nil && kafka.UUID(t.TopicID).IsZero():
		d.names[*t.Topic]++
	case t.Topic == nil && !kafka.UUID(t.TopicID).IsZero():
		d.ids[t.TopicID]++
	}
}

// resolve looks up one topic of a DeleteTopics request by name or by ID. skip is true for a duplicate entry that needs
// no entry of its own in the response. If err is not nil, the topic is returned only if the client already knows both
// its name and its ID.
func (d *topicResolver) resolve(t *kmsg.DeleteTopicsRequestTopic) (topic *metadata.Topic, err error, skip bool) {
	id := kafka.UUID(t.TopicID)
	switch {
	case t.Topic == nil && id.IsZero():
		return nil, kafka.Errorf(kerr.InvalidRequest, "Neither topic name nor id were specified."), false
	case t.Topic != nil && !id.IsZero():
		return nil, kafka.Errorf(kerr.InvalidRequest, "You may not specify both topic name and topic id."), false
	case t.Topic == nil:
		return d.resolveID(id)
	}
	name := *t.Topic
	switch n := d.names[name]; {
	case n == 0:
		return nil, nil, true
	case n > 1:
		d.names[name] = 0
		return nil, kafka.Errorf(kerr.InvalidRequest, "Duplicate topic name."), false
	}
	topic = d.image.Topic(name)
	switch {
	case topic == nil:
		return nil, withDefaultMessage(kerr.UnknownTopicOrPartition), false
	case d.ids[topic.ID] != 0:
		return topic, kafka.Errorf(kerr.InvalidRequest,
			"The provided topic name maps to an ID that was already supplied."), false
	}
	return topic, nil, false
}

func (d *topicResolver) resolveID(id kafka.UUID) (topic *metadata.Topic, err error, skip bool) {
	switch n := d.ids[id]; {
	case n < 0:
		return nil, nil, true
	case n > 1:
		// Set the ID's occurrence count to -1 to mark the duplicate as reported. A count of 0 would mean that the
		// request does not list the ID, and the same topic requested by name would then not be recognized as a
		// duplicate.
		d.ids[id] = -1
		return nil, kafka.Errorf(kerr.InvalidRequest, "Duplicate topic id."), false
	}
	topic = d.image.TopicByID(id)
	switch {
	case topic == nil:
		return nil, withDefaultMessage(kerr.UnknownTopicID), false
	case d.names[topic.Name] == 1:
		// The request lists this topic both by ID and by name. Skip the ID, because the response entry for the name
		// reports the duplicate.
		return nil, nil, true
	}
	return topic, nil, false
}
