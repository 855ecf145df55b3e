package controller

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/kraft/balancer"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options holds the inputs of a Core that are not part of the metadata.
type Options struct {
	ClusterID string
	// IsCopy is true if the log directories were copied from another cluster, and have been given ClusterID.
	IsCopy bool
	// NodeID is the ID of the controller that runs the Core.
	NodeID kafka.NodeID
	// Config is the node's static configuration. It supplies the defaults for new topics, the broker session timeout,
	// and the values that dynamic configs override.
	Config *config.Static
	// NewUUID generates the IDs of topics, ACLs and delegation tokens. The default is kafka.NewUUID.
	NewUUID func() kafka.UUID
	// Rand randomizes replica placement. The default has a random seed.
	Rand *rand.Rand
	// Logger receives the decisions that are of interest to operators. If it is nil, nothing is logged.
	Logger *slog.Logger
}

// Result is the outcome of a controller operation: the metadata records to append and the response to send.
type Result struct {
	// Records are the metadata records that carry out the request, and may be empty. The caller must append them in
	// this order, and replay them on the Core before the next operation.
	Records []metadata.Record
	// Response is the operation's kmsg response, which is sent to the client once the records are committed. It is nil
	// if Err is set.
	Response any
	// Err rejects the whole request. It has a kerr code.
	Err error
	// Atomic indicates that all records or none must take effect. They must be written in one batch or in a metadata
	// transaction.
	Atomic bool
}

// maxRecordsPerOperation is the maximum number of records that one client request may produce.
const maxRecordsPerOperation = 10_000

// checkRecordLimit returns r, or POLICY_VIOLATION if r has more than maxRecordsPerOperation records.
func (r Result) checkRecordLimit() Result {
	if len(r.Records) > maxRecordsPerOperation {
		return reject(kerr.PolicyViolation, "Unable to perform excessively large batch operation.")
	}
	return r
}

func reject(code *kerr.Error, format string, args ...any) Result {
	return Result{Err: kafka.Errorf(code, format, args...)}
}

// Core is the controller's state machine. It is not safe for concurrent use.
type Core struct {
	options    Options
	log        *slog.Logger
	image      *metadata.Image
	nextOffset kafka.Offset
	// kraftVersion and voters are the kraft.version level and the voter IDs of the quorum. SetQuorum sets them.
	kraftVersion int16
	voters       []kafka.NodeID

	// admit checks the controller mutation quota while WithMutationQuota is running. It is nil at other times.
	admit func(partitions int) bool
	// ruleCheck is set while WithTopicRules is running, if the cluster has topic rules.
	ruleCheck *ruleCheck
	// compiledRules is the cache of currentTopicRules.
	compiledRules *compiledRules

	index partitionIndex
	// unindexed is nil except on a copy from withRecords.
	unindexed *unindexedRecords

	// collisions groups topic names by their form in metrics, where '.' and '_' are the same. It holds only names that
	// contain one of these characters.
	collisions map[string]map[string]struct{}
	// tokenIDs maps the digest of each delegation token's HMAC to its ID, so that lookups never compare secrets.
	tokenIDs map[[sha256.Size]byte]string
	// deletedUsers holds the time at which this controller deleted each principal's last SCRAM credential. It is not
	// replicated.
	deletedUsers map[string]time.Time

	// active indicates that this Core belongs to the active controller. The fields below are soft state that only the
	// active controller has.
	active   bool
	brokers  map[kafka.NodeID]*brokerState
	balancer *balancer.Balancer
	// nextRebalance is when Tick next checks for partitions that are not led by their preferred replica.
	// nextUncleanElection is when it next checks for leaderless partitions.
	nextRebalance       time.Time
	nextUncleanElection time.Time
	nextTokenSweep      time.Time
	// nextRecoveryLog is when Tick next logs the brokers that leaderless partitions are waiting for. It is zero if no
	// partition is waiting.
	nextRecoveryLog time.Time
	// internalTopicsMayGrow is set once the cluster has several brokers and the replication factor of the internal
	// topics has been raised as far as currently possible. While it is set, Tick does not check whether these topics
	// need more replicas.
	internalTopicsMayGrow bool
	// minISROffset is a metadata log offset at or after the last change of a min.insync.replicas config.
	minISROffset kafka.Offset

	stops             stopState
	leadershipReturns map[kafka.NodeID]*leadershipReturn
	decommissions     decommissionState
	demotions         demotionState
}

// New returns a Core with empty metadata.
func New(options Options) *Core {
	if options.NewUUID == nil {
		options.NewUUID = kafka.NewUUID
	}
	if options.Rand == nil {
		options.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	if options.Logger == nil {
		options.Logger = slog.New(slog.DiscardHandler)
	}
	c := &Core{options: options, log: options.Logger, kraftVersion: 1, voters: []kafka.NodeID{options.NodeID}}
	c.Load(metadata.EmptyImage())
	return c
}

// ClusterID returns the ID of the cluster.
func (c *Core) ClusterID() string { return c.options.ClusterID }

// Load replaces the metadata with the image and discards all soft state. Call it at startup, after installing a
// snapshot, and after losing the leadership.
func (c *Core) Load(image *metadata.Image) {
	c.image = image
	c.index = newPartitionIndex(image)
	c.active = false
	c.brokers = map[kafka.NodeID]*brokerState{}
	c.resetBalancer()
	c.collisions = map[string]map[string]struct{}{}
	for topic := range image.Topics() {
		c.addCollision(topic.Name)
	}
	c.deletedUsers = map[string]time.Time{}
	c.tokenIDs = map[[sha256.Size]byte]string{}
	for t := range image.DelegationTokens() {
		c.indexToken(t)
	}
}

// Replay applies committed or newly proposed records in log order. It returns an error if a record is inconsistent with
// the preceding metadata.
func (c *Core) Replay(records ...metadata.Record) error {
	d := metadata.NewDelta(c.image)
	for _, record := range records {
		if err := d.Replay(record); err != nil {
			return fmt.Errorf("controller: %w", err)
		}
		c.indexToken(record)
		switch r, ok := record.(*metadata.ConfigRecord); {
		case !ok:
		case r.Name == uncleanLeaderElectionEnable:
			c.nextUncleanElection = time.Time{}
		case r.ResourceType == metadata.ResourceTopic && c.image.Topic(r.ResourceName) == nil:
			// Setting min.insync.replicas at topic creation does not count as a change, because no partition leader can
			// have used an older value.
		case r.Name == minInSyncReplicas:
			c.minISROffset = c.nextOffset + kafka.Offset(len(records)) - 1
		}
	}
	next := d.Apply(c.image.Offset(), c.image.Epoch())
	for _, change := range d.Topics() {
		c.index.observe(change)
		c.dropOutdatedReports(change)
		switch {
		case change.New == nil:
			c.removeCollision(change.Old.Name)
		case change.Old == nil:
			c.addCollision(change.New.Name)
		}
	}
	c.image = next
	c.balancer.Observe(d)
	return nil
}

// withRecords returns a copy of the Core with the records applied to its image. An operation that may change a
// partition twice must compute the second change on this copy. A change record holds only the fields that differ from
// the previous state, so two records computed from the same state would conflict.
func (c *Core) withRecords(records ...metadata.Record) *Core {
	if len(records) == 0 {
		return c
	}
	d := metadata.NewDelta(c.image)
	for _, record := range records {
		// Ignore an invalid record here, because Core.Replay returns the same error when the record is applied.
		_ = d.Replay(record)
	}
	next := *c
	next.image = d.Apply(c.image.Offset(), c.image.Epoch())
	next.unindexed = &unindexedRecords{records, c.unindexed}
	return &next
}

// partitionEdits collects the records of a request that changes partitions one by one, and that may name a partition
// more than once. It applies the records only for such a repetition, because the cost of withRecords grows with the
// size of the topic.
type partitionEdits struct {
	records []metadata.Record
	// core includes records[:applied]. unapplied holds the partitions of the remaining records.
	core      *Core
	applied   int
	unapplied map[metadata.Replica]bool
}

// edit calls decide with a Core in which the partition is up to date. It collects the record, if there is one, and
// returns the error. topic may be nil.
func (e *partitionEdits) edit(topic *metadata.Topic, id int32, decide func(*Core) (metadata.Record, error)) error {
	key := metadata.Replica{Partition: id}
	if topic != nil {
		key.TopicID = topic.ID
	}
	if e.unapplied == nil || e.unapplied[key] {
		e.unapplied = map[metadata.Replica]bool{}
		e.apply()
	}
	record, err := decide(e.core)
	if record != nil {
		e.records = append(e.records, record)
		e.unapplied[key] = true
	}
	return err
}

// apply returns a Core that includes all records.
func (e *partitionEdits) apply() *Core {
	e.core = e.core.withRecords(e.records[e.applied:]...)
	e.applied = len(e.records)
	return e.core
}

// Image returns the Core's view of the metadata, including uncommitted records. The returned Image is immutable.
func (c *Core) Image() *metadata.Image { return c.image }

// SetNextOffset sets the offset at which the records of the next Result will be appended. Call it before each
// operation, because broker epochs are offsets in the metadata log.
func (c *Core) SetNextOffset(offset kafka.Offset) { c.nextOffset = offset }

// SetQuorum sets the kraft.version and the voters, which are stored in control records and not in the metadata. All
// voters must support a feature level before it is finalized. Until the first call, this node is the only voter.
func (c *Core) SetQuorum(kraftVersion int16, voters []kafka.NodeID) {
	c.kraftVersion = kraftVersion
	c.voters = voters
}

// Activate makes the Core the active controller. The Core must have replayed the whole log. The result holds the
// records that a new leader must write first: the abort of a metadata transaction that the previous leader left open,
// and the bootstrap records if the metadata is empty. Each unfenced broker gets a full session timeout from now.
func (c *Core) Activate(now time.Time, bootstrap []metadata.Record) Result {
	c.active = true
	c.brokers = map[kafka.NodeID]*brokerState{}
	c.resetBalancer()
	for b := range c.image.Brokers() {
		state := c.brokerState(b)
		if !b.Fenced {
			state.lastContact = now
		}
	}
	c.nextRecoveryLog = time.Time{}
	c.minISROffset = c.nextOffset - 1
	c.internalTopicsMayGrow = c.reliesOnSeveralBrokers()
	c.stops = newStopState(now)
	c.resumeLeadershipReturns(now)
	c.decommissions = decommissionState{nextStep: now}
	c.demotions = demotionState{sickAt: map[kafka.NodeID]time.Time{}, brokenAt: map[link]time.Time{}}
	c.nextRebalance = now.Add(c.rebalanceInterval())
	c.nextUncleanElection = now.Add(c.uncleanElectionInterval())

	// The result is not marked Atomic, because a new cluster's bootstrap records are already wrapped in a metadata
	// transaction.
	var result Result
	if c.image.InTransaction() {
		reason := "Controller failover"
		result.Records = append(result.Records, &metadata.AbortTransactionRecord{Reason: &reason})
	}
	if c.image.MetadataVersion() == 0 {
		result.Records = append(result.Records, c.bootstrapRecords(bootstrap)...)
	}
	if c.options.IsCopy { // Adopted topics are among the bootstrap records.
		result.Records = append(result.Records, c.withRecords(result.Records...).separateCopy(now)...)
	}
	return result
}

// bootstrapRecords returns the first records to write for a new cluster. If bootstrap enables eligible leader replicas,
// it adds a cluster-wide min.insync.replicas, because brokers that disagree on that value could lose data. It wraps the
// records in a metadata transaction if the metadata.version supports that.
func (c *Core) bootstrapRecords(bootstrap []metadata.Record) []metadata.Record {
	records := append([]metadata.Record(nil), bootstrap...)
	for _, record := range bootstrap {
		r, ok := record.(*metadata.FeatureLevelRecord)
		if ok && r.Name == metadata.FeatureEligibleLeaderReplicas && r.Level > 0 {
			records = append(records, clusterConfigRecord(minInSyncReplicas, c.staticMinInSyncReplicas()))
		}
	}
	version := metadata.OldestMetadataVersion
	for _, record := range bootstrap {
		if r, ok := record.(*metadata.FeatureLevelRecord); ok && r.Name == metadata.FeatureMetadataVersion {
			version = metadata.MetadataVersion(r.Level)
		}
	}
	if !version.TransactionsSupported() {
		return records
	}
	name := "Bootstrap records"
	records = append([]metadata.Record{&metadata.BeginTransactionRecord{Name: &name}}, records...)
	return append(records, &metadata.EndTransactionRecord{})
}

// Deactivate ends the Core's role as the active controller. The caller must reload the committed Image afterwards,
// because the Core has replayed records that may never be committed.
func (c *Core) Deactivate() {
	c.active = false
	c.brokers = map[kafka.NodeID]*brokerState{}
	c.resetBalancer()
}

// metadataVersion returns the finalized metadata.version, which determines the records that may be written.
func (c *Core) metadataVersion() metadata.MetadataVersion { return c.image.MetadataVersion() }

// unifyCollisionChars returns a topic name with each '.' replaced by '_', as in metric names. ok is false if the name
// contains neither character and so cannot collide.
func unifyCollisionChars(topic string) (unified string, ok bool) {
	return strings.ReplaceAll(topic, ".", "_"), strings.ContainsAny(topic, "._")
}

func (c *Core) addCollision(topic string) {
	unified, ok := unifyCollisionChars(topic)
	if !ok {
		return
	}
	if c.collisions[unified] == nil {
		c.collisions[unified] = map[string]struct{}{}
	}
	c.collisions[unified][topic] = struct{}{}
}

func (c *Core) removeCollision(topic string) {
	unified, ok := unifyCollisionChars(topic)
	if !ok {
		return
	}
	delete(c.collisions[unified], topic)
	if len(c.collisions[unified]) == 0 {
		delete(c.collisions, unified)
	}
}
