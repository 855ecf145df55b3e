package controller

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension"
)

// RegisterBroker registers a starting broker, or updates the registration of a running one. A new incarnation gets the
// next offset as its broker epoch, and the partitions that the previous incarnation led get new leaders. If the
// previous incarnation did not shut down cleanly, its replicas are no longer considered complete (KIP-966).
//
// The errors are DUPLICATE_BROKER_REGISTRATION while another incarnation has a session, INCONSISTENT_CLUSTER_ID,
// INVALID_REGISTRATION, UNSUPPORTED_VERSION, and POLICY_VIOLATION for a decommissioned node.
func (c *Core) RegisterBroker(now time.Time, req *kmsg.BrokerRegistrationRequest) Result {
	existing := c.image.Broker(kafka.NodeID(req.BrokerID))
	if err := c.checkRegistration(now, req, existing); err != nil {
		return Result{Err: err}
	}
	record := &metadata.RegisterBrokerRecord{
		Version:             c.metadataVersion().RegisterBrokerVersion(),
		BrokerID:            kafka.NodeID(req.BrokerID),
		IsMigratingZkBroker: req.IsMigratingZkBroker,
		IncarnationID:       req.IncarnationID,
		Rack:                req.Rack,
		Fenced:              true,
	}
	for _, l := range req.Listeners {
		record.Endpoints = append(record.Endpoints, metadata.Endpoint{
			Name:             l.Name,
			Host:             l.Host,
			Port:             l.Port,
			SecurityProtocol: l.SecurityProtocol,
		})
	}
	for _, f := range req.Features {
		record.Features = append(record.Features, metadata.FeatureRange{
			Name: f.Name,
			Min:  f.MinSupportedVersion,
			Max:  f.MaxSupportedVersion,
		})
	}
	if err := checkProtocols(record.Endpoints); err != nil {
		return Result{Err: err}
	}
	if err := c.checkDelaySupport(record); err != nil {
		return Result{Err: err}
	}
	if c.metadataVersion().DirectoriesSupported() {
		for _, dir := range req.LogDirs {
			record.LogDirs = append(record.LogDirs, dir)
		}
	}
	records, err := c.admitNode(record.BrokerID, nodeDirectories(&req.UnknownTags, req.LogDirs))
	if err != nil {
		return Result{Err: err}
	}
	if existing != nil && existing.IncarnationID == req.IncarnationID {
		record.BrokerEpoch = existing.Epoch
		record.Fenced = existing.Fenced
		record.InControlledShutdown = existing.InControlledShutdown
	} else {
		clean := existing != nil && followsCleanShutdown(req, existing)
		records = append(records, c.removeIncarnation(kafka.NodeID(req.BrokerID), clean, record.LogDirs)...)
		record.BrokerEpoch = kafka.BrokerEpoch(c.nextOffset)
	}
	records = append(records, c.awaitShare(record.BrokerID)...)
	// Write the broker's registration record after the records that clean up its previous incarnation. If only the
	// cleanup records are committed, the broker registers again and the cleanup is repeated.
	records = append(records, record)
	c.brokers[record.BrokerID] = &brokerState{
		epoch:              record.BrokerEpoch,
		metadataOffset:     -1,
		registrationOffset: c.nextOffset + kafka.Offset(len(records)) - 1,
		shutdownOffset:     -1,
	}
	if !record.Fenced {
		c.brokers[record.BrokerID].lastContact = now
	}
	resp := kmsg.NewPtrBrokerRegistrationResponse()
	resp.Version = req.Version
	resp.BrokerEpoch = int64(record.BrokerEpoch)
	return Result{Records: records, Response: resp}
}

// maxNodeDirectoriesSize is the maximum size in bytes of the tagged field that lists a node's directories.
const maxNodeDirectoriesSize = 64 << 10

// nodeDirectories returns the IDs of the directories of a node that registers. Only Moldau's nodes list all of them in
// a tagged field. For other nodes, the result is logDirs.
func nodeDirectories(tags *kmsg.Tags, logDirs [][16]byte) []kafka.UUID {
	dirs, _ := extension.GetJSON[[]kafka.UUID](tags, extension.NodeDirectoriesTag, maxNodeDirectoriesSize)
	for _, dir := range logDirs {
		dirs = append(dirs, dir)
	}
	return dirs
}

func (c *Core) checkRegistration(now time.Time, req *kmsg.BrokerRegistrationRequest, existing *metadata.Broker) error {
	switch {
	case req.ClusterID != c.options.ClusterID:
		return kafka.Errorf(kerr.InconsistentClusterID, "Expected cluster ID %s, but got cluster ID %s",
			c.options.ClusterID, req.ClusterID)
	case existing != nil && existing.IncarnationID != req.IncarnationID && c.hasSession(existing, now):
		return kafka.Errorf(kerr.DuplicateBrokerRegistration,
			"Another broker is registered with that broker id. If the broker "+
				"was recently restarted this should self-resolve once the heartbeat manager expires the broker's "+
				"session.")
	case req.IsMigratingZkBroker:
		return kafka.Errorf(kerr.BrokerIDNotRegistered, "Controller does not support registering ZK brokers.")
	case slices.ContainsFunc(req.Listeners,
		func(l kmsg.BrokerRegistrationRequestListener) bool { return l.Name == "" }):
		return kafka.Errorf(kerr.InvalidRegistration, "Broker listeners must be named.")
	}
	if err := c.checkDirectories(req); err != nil {
		return err
	}
	return c.checkFeatures(req)
}

// checkProtocols rejects listeners with an unknown security protocol. If such a registration reached the metadata log,
// an Apache Kafka controller would fail to replay it and resign.
func checkProtocols(endpoints []metadata.Endpoint) error {
	for _, e := range endpoints {
		if p := config.SecurityProtocol(e.SecurityProtocol); p < config.Plaintext || p > config.SASLSSL {
			return kafka.Errorf(kerr.InvalidRegistration, "Listener %s has the unknown security protocol %d", e.Name, p)
		}
	}
	return nil
}

func (c *Core) checkDirectories(req *kmsg.BrokerRegistrationRequest) error {
	if !c.metadataVersion().DirectoriesSupported() {
		return nil
	}
	if len(req.LogDirs) == 0 {
		return kafka.Errorf(kerr.InvalidRegistration, "No directories specified in request")
	}
	seen := map[kafka.UUID]bool{}
	for _, dir := range req.LogDirs {
		if isReserved(dir) {
			return kafka.Errorf(kerr.InvalidRegistration, "Reserved directory ID in request")
		}
		seen[dir] = true
	}
	if len(seen) != len(req.LogDirs) {
		return kafka.Errorf(kerr.InvalidRegistration, "Duplicate directory ID in request")
	}
	for other := range c.image.Brokers() {
		if other.ID == kafka.NodeID(req.BrokerID) {
			continue
		}
		for _, dir := range other.Directories {
			if seen[dir] {
				return kafka.Errorf(kerr.InvalidRegistration, "Broker %d is already registered with directory %v",
					other.ID, dir)
			}
		}
	}
	return nil
}

// isReserved reports whether dir is one of the directory IDs 0 to 99, which Kafka reserves for special values such as
// "unassigned" and "lost".
func isReserved(dir kafka.UUID) bool {
	return !slices.ContainsFunc(dir[:15], func(b byte) bool { return b != 0 }) && dir[15] < 100
}

// checkFeatures rejects a broker that does not support every finalized feature level.
func (c *Core) checkFeatures(req *kmsg.BrokerRegistrationRequest) error {
	ranges := map[string]metadata.FeatureRange{}
	for _, f := range req.Features {
		ranges[f.Name] = metadata.FeatureRange{Name: f.Name, Min: f.MinSupportedVersion, Max: f.MaxSupportedVersion}
	}
	for _, f := range req.Features {
		if err := checkFeature(ranges[f.Name], c.image.Feature(f.Name)); err != nil {
			return err
		}
	}
	if _, ok := ranges[metadata.FeatureMetadataVersion]; !ok {
		return kafka.Errorf(kerr.InvalidRegistration, "Request features do not contain '%s'",
			metadata.FeatureMetadataVersion)
	}
	for name, level := range c.image.Features() {
		if _, ok := ranges[name]; ok {
			continue
		}
		if err := checkFeature(metadata.FeatureRange{Name: name}, level); err != nil {
			return err
		}
	}
	return nil
}

func checkFeature(f metadata.FeatureRange, finalized int16) error {
	if finalized >= f.Min && finalized <= f.Max {
		return nil
	}
	if f.Name == metadata.FeatureKRaftVersion {
		// Skip the check for kraft.version, because its level is stored in the log's control records and not in the
		// metadata.
		return nil
	}
	return kafka.Errorf(kerr.UnsupportedVersion,
		"Unable to register because the broker does not support finalized version %d of %s. "+
			"The broker wants a version between %d and %d, inclusive.", finalized, f.Name, f.Min, f.Max)
}

// UnregisterBroker permanently removes a broker. It returns BROKER_ID_NOT_REGISTERED for an unknown broker.
//
// Differs from Kafka: a broker can be unregistered however many partitions that changes. Kafka refuses if it needs more
// than 10,000 metadata records.
func (c *Core) UnregisterBroker(_ time.Time, req *kmsg.UnregisterBrokerRequest) Result {
	b := c.image.Broker(kafka.NodeID(req.BrokerID))
	if b == nil {
		return reject(kerr.BrokerIDNotRegistered, "Broker ID %d is not currently registered", req.BrokerID)
	}
	resp := kmsg.NewPtrUnregisterBrokerResponse()
	// On success, Apache Kafka sends an empty error message instead of null.
	resp.Version = req.Version
	resp.ErrorMessage = kmsg.StringPtr("")
	return Result{Records: c.unregisterBroker(b), Response: resp}
}

// unregisterBroker returns the records that remove a broker from all ISRs and ELRs and then from the cluster.
func (c *Core) unregisterBroker(b *metadata.Broker) []metadata.Record {
	unregister := &metadata.UnregisterBrokerRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch}
	// Compute the partition changes as if the broker were already unregistered, so that elections for leaderless
	// partitions no longer wait for it to return.
	records := c.withRecords(unregister).partitionChanges(
		leadershipChange{remove: []kafka.NodeID{b.ID}, unclean: []kafka.NodeID{b.ID}},
		c.replicasWhere(b.ID, func(p topicPartition) bool { return inISROrELR(p, b.ID) || p.Leader == kafka.NoNode }))
	delete(c.brokers, b.ID)
	return append(records, unregister)
}

// RegisterController registers a controller of the quorum (KIP-919). It returns UNSUPPORTED_VERSION before
// metadata.version 3.7-IV0, INVALID_REGISTRATION for an unknown security protocol, and POLICY_VIOLATION for a
// decommissioned node.
func (c *Core) RegisterController(_ time.Time, req *kmsg.ControllerRegistrationRequest) Result {
	if !c.metadataVersion().ControllerRegistrationSupported() {
		return reject(kerr.UnsupportedVersion,
			"The current MetadataVersion is too old to support controller registrations.")
	}
	record := &metadata.RegisterControllerRecord{
		ControllerID:  kafka.NodeID(req.ControllerID),
		IncarnationID: req.IncarnationID,
	}
	for _, l := range req.Listeners {
		record.Endpoints = append(record.Endpoints, metadata.Endpoint{
			Name:             l.Name,
			Host:             l.Host,
			Port:             l.Port,
			SecurityProtocol: l.SecurityProtocol,
		})
	}
	if err := checkProtocols(record.Endpoints); err != nil {
		return Result{Err: err}
	}
	for _, f := range req.Features {
		record.Features = append(record.Features, metadata.FeatureRange{
			Name: f.Name,
			Min:  f.MinSupportedVersion,
			Max:  f.MaxSupportedVersion,
		})
	}
	records, err := c.admitNode(record.ControllerID, nodeDirectories(&req.UnknownTags, nil))
	if err != nil {
		return Result{Err: err}
	}
	resp := kmsg.NewPtrControllerRegistrationResponse()
	// On success, Apache Kafka sends an empty error message instead of null.
	resp.Version = req.Version
	resp.ErrorMessage = kmsg.StringPtr("")
	return Result{Records: append(records, record), Response: resp, Atomic: true}
}

// UnregisterController permanently removes a controller's registration (KIP-1312). It returns
// CONTROLLER_ID_NOT_REGISTERED for an unknown controller, INVALID_REQUEST for the active controller, and
// UNSUPPORTED_VERSION before metadata.version 4.4-IV2.
func (c *Core) UnregisterController(_ time.Time, req *kmsg.UnregisterControllerRequest) Result {
	id := kafka.NodeID(req.ControllerID)
	switch {
	case !c.metadataVersion().ControllerUnregistrationSupported():
		return reject(kerr.UnsupportedVersion, "The current MetadataVersion is too old to unregister controllers.")
	case id == c.options.NodeID:
		return reject(kerr.InvalidRequest, "Controller cannot unregister itself while it is active.")
	case c.image.Controller(id) == nil:
		return reject(kerr.ControllerIDNotRegistered, "Controller ID %d is not currently registered.", id)
	}
	resp := kmsg.NewPtrUnregisterControllerResponse()
	// On success, Apache Kafka sends an empty error message instead of null.
	resp.Version = req.Version
	resp.ErrorMessage = kmsg.StringPtr("")
	return Result{Records: []metadata.Record{&metadata.UnregisterControllerRecord{ControllerID: id}}, Response: resp}
}

// partitionName formats a topic partition for log and error messages.
func partitionName(topic string, partition int32) string {
	return fmt.Sprintf("%s-%d", topic, partition)
}

// checkDelaySupport rejects a broker that would treat a delay topic as an ordinary one. Its retention would delete
// waiting records, and it would accept records without checking the permission for the target.
func (c *Core) checkDelaySupport(record *metadata.RegisterBrokerRecord) error {
	if (&metadata.Broker{Features: record.Features}).Supports(extension.DelayFeature) {
		return nil
	}
	for topic := range c.image.Topics() {
		if c.image.IsDelayTopic(topic.Name) {
			return kafka.Errorf(kerr.UnsupportedVersion,
				"Broker %d does not support delay topics. Upgrade it, or delete %s.", record.BrokerID, topic.Name)
		}
	}
	return nil
}
