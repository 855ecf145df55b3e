package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/api/topics"
	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/logdirs"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/settings"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Adoption is the topics whose partitions lie in the log directories of a stopped node, while
// the metadata that knew them is lost, damaged beyond repair, or was in ZooKeeper. Apply
// takes them into a new cluster of this one node, with their ids, records and committed offsets.
// Until it is closed no node can start on the log directories.
type Adoption struct {
	NodeID kafka.NodeID
	// ClusterID is that of meta.properties, which stays; empty if there is none yet.
	ClusterID string
	// Address is the host:port of the node's first advertised listener. It is empty if the node is no broker.
	Address string
	// Topics are sorted by name.
	Topics []*AdoptedTopic
	// LeftOut are directories that were set aside and stay so.
	LeftOut []string

	fs     vfs.FS
	static *config.Static
	dirs   *logdirs.Dirs
}

// AdoptedTopic is a topic as its directories tell of it.
type AdoptedTopic struct {
	Name string
	// TopicID is new for directories of before Kafka 2.8.
	TopicID kafka.UUID
	// Partitions counts those up to the highest number; Missing are those without a directory,
	// which begin empty.
	Partitions int32
	Missing    []int32
	// Offsets is how many there are from the first record to the last one; compaction may
	// have left fewer records.
	Offsets int64
	Bytes   int64
	// Configs are those that the topic gets: what it had is lost, and the defaults may delete
	// what was kept for ever.
	Configs map[string]string
	// Compacted says that the log cleaner has been at work, so that it may have had
	// cleanup.policy=compact.
	Compacted bool

	folders map[int32]storage.Content
}

// maxMissingPartitions bounds the partitions that a single directory's name can call for.
const maxMissingPartitions = 10_000

// keepAll are the configurations of an adopted topic: nobody knows whether its records may go.
var keepAll = map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}

// FindAdoption looks for the topics in the log directories of the configured node, which must
// be stopped. It changes nothing. The caller closes the Adoption.
func FindAdoption(ctx context.Context, fsys vfs.FS, sources config.Sources, logger *slog.Logger) (_ *Adoption, err error) {
	static, err := settings.Load(sources, fsys, logger)
	if err != nil {
		return nil, err
	}
	b := static.Broker
	if !membership.KnowsOnlyItself(b) {
		return nil, errors.New("the configuration names other controllers, which have the cluster's metadata: start this node, and it gets it from there. " +
			"If they are lost, too, name this one alone in controller.quorum.voters or controller.quorum.bootstrap.servers")
	}
	dirs, err := logdirs.Open(fsys, static, logger)
	if err != nil {
		return nil, err
	}
	a := &Adoption{NodeID: b.NodeID, ClusterID: dirs.ClusterID, fs: fsys, static: static, dirs: dirs}
	if l := b.AdvertisedListeners; len(l) > 0 {
		a.Address = net.JoinHostPort(cmp.Or(l[0].Host, "localhost"), fmt.Sprint(l[0].Port))
	}
	defer func() {
		if err != nil {
			a.Close()
		}
	}()
	for _, path := range b.LogDirs {
		if !dirs.IsOnline(path) {
			return nil, fmt.Errorf("log directory %s cannot be used, and its partitions would be missing: see the error above, or take it out of log.dirs", path)
		}
	}
	found, err := dirs.Scan()
	if err != nil {
		return nil, err
	}
	if found.MetadataDir != "" {
		folder := filepath.Join(b.MetadataDir, kafka.ClusterMetadataTopic+"-0")
		return nil, fmt.Errorf("%s is there and knows the topics: start the node. "+
			"If it is damaged, and neither 'moldau log repair %s' nor a copy helps, move it out of the log directory first", folder, folder)
	}
	return a, a.gather(ctx, found)
}

// Close lets nodes start again.
func (a *Adoption) Close() { a.dirs.Unlock() }

// gather makes topics of the directories of partitions.
func (a *Adoption) gather(ctx context.Context, found *logdirs.Contents) error {
	folders, err := a.read(ctx, found.Partitions)
	if err != nil {
		return err
	}
	byName := map[string]*AdoptedTopic{}
	for _, c := range folders {
		if err := a.topic(byName, c).add(c); err != nil {
			return err
		}
	}
	// A new cluster that did not know them may have set them aside. The next start takes them
	// back by the ids of their topics.
	strays, err := a.read(ctx, found.Strays)
	if err != nil {
		return err
	}
	slices.SortFunc(strays, func(x, y storage.Content) int { return cmp.Compare(y.LogEndOffset, x.LogEndOffset) })
	for _, c := range strays {
		other := byName[c.Partition.Topic]
		if c.TopicID.IsZero() || c.LogEndOffset == 0 || c.NameIsCut() || other != nil && (other.TopicID != c.TopicID || other.has(c.Partition.Partition)) {
			a.LeftOut = append(a.LeftOut, c.Path)
		} else if err := a.topic(byName, c).add(c); err != nil {
			return err
		}
	}
	return a.complete(ctx, byName)
}

// read tells what the directories hold.
func (a *Adoption) read(ctx context.Context, folders []string) ([]storage.Content, error) {
	contents := make([]storage.Content, 0, len(folders))
	for _, path := range folders {
		c, err := storage.ReadContent(a.fs, path)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return nil, fmt.Errorf("read what %s holds: %w", path, err)
		}
		contents = append(contents, c)
	}
	return contents, nil
}

// topic returns the topic of a directory.
func (a *Adoption) topic(byName map[string]*AdoptedTopic, c storage.Content) *AdoptedTopic {
	name := c.Partition.Topic
	t := byName[name]
	if t == nil {
		t = &AdoptedTopic{Name: name, Configs: a.configsFor(name), folders: map[int32]storage.Content{}}
		byName[name] = t
		a.Topics = append(a.Topics, t)
	}
	return t
}

func (t *AdoptedTopic) has(partition int32) bool {
	_, ok := t.folders[partition]
	return ok
}

// complete works out what the directories of each topic say together.
func (a *Adoption) complete(ctx context.Context, byName map[string]*AdoptedTopic) error {
	slices.SortFunc(a.Topics, func(x, y *AdoptedTopic) int { return strings.Compare(x.Name, y.Name) })
	byID := map[kafka.UUID]*AdoptedTopic{}
	for _, t := range a.Topics {
		if t.Name == kafka.ConsumerOffsetsTopic || t.Name == kafka.TransactionStateTopic {
			if err := a.countCoordinators(ctx, t); err != nil {
				return err
			}
		}
		if err := t.complete(); err != nil {
			return err
		}
		if other := byID[t.TopicID]; other != nil {
			return fmt.Errorf("the topics %s and %s have the same id %v, so that one is a copy: move the directories of the one that you do not need away", other.Name, t.Name, t.TopicID)
		}
		byID[t.TopicID] = t
	}
	return a.noteCompacted(byName)
}

// add takes a directory. Of two of the same partition the one that never held a record gives
// way, as at a start.
func (t *AdoptedTopic) add(c storage.Content) error {
	p := c.Partition.Partition
	if other, ok := t.folders[p]; ok && other.LogEndOffset > 0 && c.LogEndOffset > 0 {
		return fmt.Errorf("partition %v has records in %s and in %s: move the directory that is stale away", c.Partition, other.Path, c.Path)
	} else if ok && c.LogEndOffset == 0 {
		return nil
	}
	if t.TopicID.IsZero() {
		t.TopicID = c.TopicID
	}
	if !c.TopicID.IsZero() && c.TopicID != t.TopicID {
		return fmt.Errorf("topic %s was deleted and created again: %s is of the topic with the id %v, other directories of that with the id %v. Move the directories of the older one away",
			t.Name, c.Path, c.TopicID, t.TopicID)
	}
	t.folders[p] = c
	return nil
}

// complete works out what all directories together say.
func (t *AdoptedTopic) complete() error {
	highest := int32(0)
	for p, c := range t.folders {
		highest = max(highest, p)
		t.Offsets += int64(c.LogEndOffset - c.LogStartOffset)
		t.Bytes += c.Bytes
	}
	if int(highest)-len(t.folders) >= maxMissingPartitions {
		return fmt.Errorf("%s would give topic %s more than %d partitions without a directory: move it away", t.folders[highest].Path, t.Name, maxMissingPartitions)
	}
	t.Partitions = max(t.Partitions, highest+1)
	for p := range t.Partitions {
		if !t.has(p) {
			t.Missing = append(t.Missing, p)
		}
	}
	if t.TopicID.IsZero() {
		t.TopicID = kafka.NewUUID()
	}
	return nil
}

// configsFor returns the configurations of an internal topic as they always are, and for any
// other those that keep every record.
func (a *Adoption) configsFor(name string) map[string]string {
	configs := maps.Clone(keepAll)
	if kafka.IsInternalTopic(name) {
		clear(configs)
		for _, c := range topics.Describe(a.static, name).Configs {
			configs[c.Name] = *c.Value
		}
	}
	if name == kafka.SchemasTopic {
		configs["cleanup.policy"] = "compact"
	}
	const minISR = "min.insync.replicas"
	if value, _ := a.static.Get(minISR); value != "1" || configs[minISR] != "" {
		configs[minISR] = "1" // There is one replica of each partition for now, and with more nobody could produce.
	}
	return configs
}

// noteCompacted marks the topics that the log cleaner knew.
func (a *Adoption) noteCompacted(byName map[string]*AdoptedTopic) error {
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

// Apply writes the metadata of the new cluster. The snapshot that does it comes last and
// appears as a whole: after an error, or a power failure, there is still no metadata log, and it
// can be done again.
func (a *Adoption) Apply() error {
	if err := a.dirs.Format(); err != nil {
		return err
	}
	a.ClusterID = a.dirs.ClusterID
	return a.dirs.BootstrapCluster(membership.Endpoints(a.static.Broker.AdvertisedControllerListeners), a.records(time.Now())...)
}

// records are what the new cluster's metadata begins with, besides its features.
func (a *Adoption) records(now time.Time) []metadata.Record {
	var records []metadata.Record
	for _, t := range a.Topics {
		records = append(records, &metadata.TopicRecord{Name: t.Name, TopicID: t.TopicID})
		for p := range t.Partitions {
			records = append(records, a.partitionRecord(t, p))
		}
		for _, name := range slices.Sorted(maps.Keys(t.Configs)) {
			value := t.Configs[name]
			records = append(records, &metadata.ConfigRecord{ResourceType: metadata.ResourceTopic, ResourceName: t.Name, Name: name, Value: &value})
		}
	}
	// The logs remember their producers: were an id given out again, its first records would be
	// taken for copies of old ones. Ids are given out by the thousand from 0 on, so that no cluster
	// has come as far as the milliseconds since 1970, and a later adoption is further still.
	return append(records, &metadata.ProducerIDsRecord{BrokerID: kafka.NoNode, BrokerEpoch: -1, NextProducerID: kafka.ProducerID(now.UnixMilli())})
}

// epochLeap is how far the leader epoch of an adopted partition leaps ahead of its records.
// Each start and each election has raised it, often without a record to tell. Clients that
// still run know it, and turn metadata down that seems to be older.
const epochLeap = 10_000

func (a *Adoption) partitionRecord(t *AdoptedTopic, p int32) *metadata.PartitionRecord {
	c, dir := t.folders[p], kafka.UnassignedDirectory
	if ids := a.dirs.IDs([]string{filepath.Dir(c.Path)}); len(ids) > 0 {
		dir = ids[0]
	}
	return &metadata.PartitionRecord{
		Version: metadata.NewestMetadataVersion.PartitionVersion(), PartitionID: p, TopicID: t.TopicID,
		Replicas: []kafka.NodeID{a.NodeID}, ISR: []kafka.NodeID{a.NodeID}, Leader: a.NodeID, Directories: []kafka.UUID{dir},
		LeaderEpoch: min(max(c.LeaderEpoch, 0), math.MaxInt32-2*epochLeap) + epochLeap,
	}
}
