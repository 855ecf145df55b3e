package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"path/filepath"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/api/topics"
	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/broker/internal/settings"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Adoption is a plan to recover the topics in the log directories of a stopped node without their cluster metadata. It
// is used when the metadata is lost, is damaged beyond repair, or was stored in ZooKeeper. Apply creates a new
// single-node cluster that contains these topics with their IDs, records and committed offsets. The log directories
// stay locked until Close is called.
type Adoption struct {
	NodeID kafka.NodeID
	// ClusterID is the ID in meta.properties, which the new cluster keeps. It is empty before Apply if there is no such
	// file.
	ClusterID string
	// Address is the host:port of the node's first advertised listener. It is empty if the node has no broker role.
	Address string
	// Topics lists the topics that were found in the log directories and that the new cluster will contain, sorted by
	// name.
	Topics []*AdoptedTopic
	// LeftOut lists the paths of the -stray partition directories that do not become part of the new cluster.
	LeftOut []string

	fs     vfs.FS
	static *config.Static
	dirs   *logdirs.Dirs
}

// AdoptedTopic describes a topic as reconstructed from its partition directories.
type AdoptedTopic struct {
	Name string
	// TopicID is newly generated if the directories are older than Kafka 2.8 and so have no topic ID.
	TopicID kafka.UUID
	// Partitions is the topic's partition count. It is greater than the highest partition number found on disk. Missing
	// lists the partitions that have no directory, which are created empty.
	Partitions int32
	Missing    []int32
	// Offsets is the sum of log end offset minus log start offset over all partitions. A compacted topic may have fewer
	// records than that.
	Offsets int64
	Bytes   int64
	// Configs is the configuration that the topic gets. The original configuration is lost, and the broker's defaults
	// could delete records that were meant to be kept forever.
	Configs map[string]string
	// Compacted is true if the log cleaner has processed the topic, so it probably had cleanup.policy=compact.
	Compacted bool

	partitionDirs map[int32]storage.Content
}

// maxMissingPartitions is the maximum number of partitions of a recovered topic that may have no directory. Each of
// them is created empty, so one directory with a very high partition number could otherwise create a huge topic.
const maxMissingPartitions = 10_000

// keepAllRecords is the configuration of a topic that is recovered without its metadata. It disables retention and
// compaction, because it is unknown whether any record may be deleted.
var keepAllRecords = map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}

// FindAdoption looks for topics in the log directories of the node that sources configures. It changes nothing. The
// caller must close the result. FindAdoption fails if the node is running, still has a metadata log, or is configured
// with other controllers.
func FindAdoption(
	ctx context.Context, fsys vfs.FS, sources config.Sources, logger *slog.Logger,
) (_ *Adoption, err error) {
	static, err := settings.Load(sources, fsys, logger)
	if err != nil {
		return nil, err
	}
	b := static.Broker
	if !membership.KnowsOnlyItself(b) {
		return nil, errors.New("the configuration names other controllers, which have the cluster's metadata: start " +
			"this node, and it will fetch the metadata from them. " +
			"If they are also lost, list only this node in controller.quorum.voters or " +
			"controller.quorum.bootstrap.servers")
	}
	dirs, err := logdirs.Open(fsys, static, logger)
	if err != nil {
		return nil, err
	}
	a := &Adoption{NodeID: b.NodeID, ClusterID: dirs.ClusterID, fs: fsys, static: static, dirs: dirs}
	if l := b.AdvertisedListeners; len(l) > 0 {
		a.Address = kafka.HostPort(cmp.Or(l[0].Host, "localhost"), l[0].Port)
	}
	defer func() {
		if err != nil {
			a.Close()
		}
	}()
	for _, path := range b.LogDirs {
		if !dirs.IsOnline(path) {
			return nil, fmt.Errorf("log directory %s cannot be used, and its partitions would be missing: "+
				"see the error above, or remove it from log.dirs", path)
		}
	}
	found, err := dirs.Scan()
	if err != nil {
		return nil, err
	}
	if found.MetadataDir != "" {
		metadataLog := filepath.Join(b.MetadataDir, kafka.ClusterMetadataTopic+"-0")
		return nil, fmt.Errorf("%s exists and already describes the topics: start the node. If it is damaged, and "+
			"neither 'moldau log repair %s' nor a backup helps, move it out of the log directory first",
			metadataLog, metadataLog)
	}
	err = a.collectTopics(ctx, found)
	a.warnOfReferences(logger)
	return a, err
}

// Close unlocks the log directories, so that the node can start.
func (a *Adoption) Close() { a.dirs.Unlock() }

// collectTopics groups the partition directories into topics.
func (a *Adoption) collectTopics(ctx context.Context, found *logdirs.Contents) error {
	contents, err := a.readDirs(ctx, found.Partitions)
	if err != nil {
		return err
	}
	byName := map[string]*AdoptedTopic{}
	for _, c := range contents {
		if err := a.topicFor(byName, c).add(c); err != nil {
			return err
		}
	}
	// Include the -stray directories. If the node was started with new, empty cluster metadata, it has renamed the
	// directories of all old topics that way. It restores them at the next startup, once the metadata contains their
	// topic IDs.
	strays, err := a.readDirs(ctx, found.Strays)
	if err != nil {
		return err
	}
	sorts.SortFunc(strays, func(x, y storage.Content) int { return cmp.Compare(y.LogEndOffset, x.LogEndOffset) })
	for _, c := range strays {
		other := byName[c.Partition.Topic]
		hasConflict := func() bool {
			return other != nil && (other.TopicID != c.TopicID || other.hasPartition(c.Partition.Partition))
		}
		if c.TopicID.IsZero() || c.LogEndOffset == 0 || c.NameIsTruncated() || hasConflict() {
			a.LeftOut = append(a.LeftOut, c.Path)
		} else if err := a.topicFor(byName, c).add(c); err != nil {
			return err
		}
	}
	return a.summarize(ctx, byName)
}

// readDirs summarizes the contents of each partition directory.
func (a *Adoption) readDirs(ctx context.Context, paths []string) ([]storage.Content, error) {
	contents := make([]storage.Content, 0, len(paths))
	for _, path := range paths {
		c, err := storage.ReadContent(a.fs, path)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return nil, fmt.Errorf("read partition directory %s: %w", path, err)
		}
		contents = append(contents, c)
	}
	return contents, nil
}

// topicFor returns the topic that a partition directory belongs to, and adds the topic if it is new.
func (a *Adoption) topicFor(byName map[string]*AdoptedTopic, c storage.Content) *AdoptedTopic {
	name := c.Partition.Topic
	t := byName[name]
	if t == nil {
		t = &AdoptedTopic{Name: name, Configs: a.configsFor(name), partitionDirs: map[int32]storage.Content{}}
		byName[name] = t
		a.Topics = append(a.Topics, t)
	}
	return t
}

func (t *AdoptedTopic) hasPartition(partition int32) bool {
	_, ok := t.partitionDirs[partition]
	return ok
}

// summarize sorts the topics, computes their totals, and checks that their IDs are unique.
func (a *Adoption) summarize(ctx context.Context, byName map[string]*AdoptedTopic) error {
	sorts.SortFunc(a.Topics, func(x, y *AdoptedTopic) int { return strings.Compare(x.Name, y.Name) })
	byID := map[kafka.UUID]*AdoptedTopic{}
	for _, t := range a.Topics {
		if t.Name == kafka.ConsumerOffsetsTopic || t.Name == kafka.TransactionStateTopic {
			if err := a.inferPartitionCount(ctx, t); err != nil {
				return err
			}
		}
		if err := t.summarize(); err != nil {
			return err
		}
		if other := byID[t.TopicID]; other != nil {
			return fmt.Errorf("the topics %s and %s have the same id %v, so one of them is a copy: move the "+
				"directories of the topic that you do not need out of the log directories",
				other.Name, t.Name, t.TopicID)
		}
		byID[t.TopicID] = t
	}
	return a.markCompacted(byName)
}

// add adds a partition directory to the topic. If there are two directories for one partition, add ignores the
// directory that never held a record, as a broker does at startup.
func (t *AdoptedTopic) add(c storage.Content) error {
	p := c.Partition.Partition
	if other, ok := t.partitionDirs[p]; ok && other.LogEndOffset > 0 && c.LogEndOffset > 0 {
		return fmt.Errorf(
			"partition %v has records in %s and in %s: move the stale directory out of the log directories",
			c.Partition, other.Path, c.Path)
	} else if ok && c.LogEndOffset == 0 {
		return nil
	}
	if t.TopicID.IsZero() {
		t.TopicID = c.TopicID
	}
	if !c.TopicID.IsZero() && c.TopicID != t.TopicID {
		return fmt.Errorf("topic %s was deleted and created again: %s has the topic id %v, but other directories "+
			"have %v. Move the directories of the older topic out of the log directories",
			t.Name, c.Path, c.TopicID, t.TopicID)
	}
	t.partitionDirs[p] = c
	return nil
}

// summarize computes the topic's totals and missing partitions, and generates a topic ID if there is none.
func (t *AdoptedTopic) summarize() error {
	highest := int32(0)
	for p, c := range t.partitionDirs {
		highest = max(highest, p)
		t.Offsets += int64(c.LogEndOffset - c.LogStartOffset)
		t.Bytes += c.Bytes
	}
	if int(highest)-len(t.partitionDirs) >= maxMissingPartitions {
		return fmt.Errorf(
			"%s would give topic %s more than %d partitions without a directory: move it out of the log directory",
			t.partitionDirs[highest].Path, t.Name, maxMissingPartitions)
	}
	t.Partitions = max(t.Partitions, highest+1)
	for p := range t.Partitions {
		if !t.hasPartition(p) {
			t.Missing = append(t.Missing, p)
		}
	}
	if t.TopicID.IsZero() {
		t.TopicID = kafka.NewUUID()
	}
	return nil
}

// configsFor returns the standard configuration for an internal topic, and a configuration that keeps all records for
// any other topic.
func (a *Adoption) configsFor(name string) map[string]string {
	configs := maps.Clone(keepAllRecords)
	if kafka.IsCoordinatorTopic(name) || name == kafka.RemoteLogMetadataTopic {
		clear(configs)
		for _, c := range topics.DefaultSettings(a.static, name).Configs {
			configs[c.Name] = *c.Value
		}
	}
	if name == kafka.SchemasTopic {
		configs["cleanup.policy"] = "compact"
	}
	const minISR = "min.insync.replicas"
	if value, _ := a.static.Get(minISR); value != "1" || configs[minISR] != "" {
		// Set min.insync.replicas to 1, because each partition of the new single-node cluster has one replica and a
		// higher value would block all producers.
		configs[minISR] = "1"
	}
	return configs
}

// markCompacted sets Compacted for the topics that appear in a log cleaner checkpoint.
func (a *Adoption) markCompacted(byName map[string]*AdoptedTopic) error {
	for _, path := range a.static.Broker.LogDirs {
		cleaned, err := checkpoint.ReadOffsets(a.fs, filepath.Join(path, checkpoint.CleanerOffsetFile))
		if corrupt := (*checkpoint.CorruptError)(nil); err != nil && !errors.As(err, &corrupt) {
			return err
		}
		for tp := range cleaned {
			if t := byName[tp.Topic]; t != nil {
				t.Compacted = true
			}
		}
	}
	return nil
}

// Apply writes the metadata of the new cluster. It writes the snapshot last and atomically. After an error or a power
// failure there is still no metadata log, so the adoption can be repeated.
func (a *Adoption) Apply() error {
	if err := a.dirs.Format(); err != nil {
		return err
	}
	a.ClusterID = a.dirs.ClusterID
	return a.dirs.BootstrapCluster(membership.Endpoints(a.static.Broker.AdvertisedControllerListeners),
		append(metadata.BootstrapRecords(metadata.NewestMetadataVersion), a.records(time.Now())...))
}

// records returns the initial metadata records of the new cluster, except for the feature levels.
func (a *Adoption) records(now time.Time) []metadata.Record {
	var records []metadata.Record
	for _, t := range a.Topics {
		records = append(records, &metadata.TopicRecord{Name: t.Name, TopicID: t.TopicID})
		for p := range t.Partitions {
			records = append(records, a.partitionRecord(t, p))
		}
		for _, name := range sorts.SortedKeys(t.Configs) {
			value := t.Configs[name]
			records = append(records, &metadata.ConfigRecord{
				ResourceType: metadata.ResourceTopic,
				ResourceName: t.Name,
				Name:         name,
				Value:        &value,
			})
		}
	}
	// New producer IDs must be above any ID in the existing logs. If an ID were reused, the new producer's first
	// batches would be dropped as duplicates. The current Unix time in milliseconds is a safe first ID: Kafka assigns
	// IDs from 0 in blocks of 1,000, so no cluster has reached that value. It is also higher each time this recovery is
	// repeated.
	return append(records, &metadata.ProducerIDsRecord{
		BrokerID:       kafka.NoNode,
		BrokerEpoch:    -1,
		NextProducerID: kafka.ProducerID(now.UnixMilli()),
	})
}

// leaderEpochBump is added to the last leader epoch in a partition's log to get its leader epoch in the new cluster.
// The old cluster's epoch may be much higher than the one in the log, because restarts and elections increase it
// without writing records. Running clients remember the old epoch, and would reject metadata with a lower one.
const leaderEpochBump = 10_000

func (a *Adoption) partitionRecord(t *AdoptedTopic, p int32) *metadata.PartitionRecord {
	c, dir := t.partitionDirs[p], kafka.UnassignedDirectory
	if ids := a.dirs.IDs([]string{filepath.Dir(c.Path)}); len(ids) > 0 {
		dir = ids[0]
	}
	return &metadata.PartitionRecord{
		Version:     metadata.NewestMetadataVersion.PartitionVersion(),
		PartitionID: p,
		TopicID:     t.TopicID,
		Replicas:    []kafka.NodeID{a.NodeID},
		ISR:         []kafka.NodeID{a.NodeID},
		Leader:      a.NodeID,
		Directories: []kafka.UUID{dir},
		LeaderEpoch: min(max(c.LeaderEpoch, 0), math.MaxInt32-2*leaderEpochBump) + leaderEpochBump,
	}
}
