package mirror

import (
	"context"
	"crypto/subtle"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/properties"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/security/masking"
)

// The methods that implement the calls of package mirrortag do not authorize.

// maxSourceSize is the maximum total size in bytes of the properties of a source, which include certificates.
const maxSourceSize = 512 << 10

// lookUp returns the current metadata and the definition of a mirror. It asks the active controller, because the
// client's previous call may have gone to another broker.
func (s *Service) lookUp(ctx context.Context, name string) (*metadata.Image, *metadata.Mirror, error) {
	err := s.commitAll(ctx, metadata.MirrorChange{Mirror: name})
	image := s.image()
	if err != nil {
		return image, nil, err
	}
	definition, err := image.Mirror(name)
	return image, definition, err
}

// recentImage is like lookUp for a call that must also work without a controller.
func (s *Service) recentImage(ctx context.Context) *metadata.Image {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout/2)
	defer cancel()
	image, _, _ := s.lookUp(ctx, "")
	return image
}

// selector returns a function that reports whether a name is in a list, or whether the list is empty.
func selector(names []string) func(string) bool {
	sorted := sorts.Sorted(slices.Values(names))
	return func(name string) bool {
		_, found := slices.BinarySearch(sorted, name)
		return found || len(sorted) == 0
	}
}

// selectTopics returns the selected topics of a mirror. It fails if a named topic is not among them.
func selectTopics(image *metadata.Image, selection mirrortag.Selection) (topics []*metadata.Topic, _ error) {
	if _, err := image.Mirror(selection.Mirror); err != nil {
		return nil, err
	}
	for _, name := range selection.Topics {
		if image.MirroredTopic(name).Mirror != selection.Mirror {
			return nil, kafka.Errorf(kerr.InvalidTopicException, "The mirror %s has no topic %.250q.",
				selection.Mirror, name)
		}
	}
	selects := selector(selection.Topics)
	for topic := range image.TopicsOfMirror(selection.Mirror) {
		if selects(topic.Name) {
			topics = append(topics, topic)
		}
	}
	return topics, nil
}

func invalid(format string, args ...any) error {
	return kafka.Errorf(kerr.InvalidConfig, format, args...)
}

// maskSource returns the properties of a source without their secrets.
func maskSource(source map[string]string) map[string]string {
	masked := maps.Clone(source)
	for key, value := range source {
		isSecret := masking.IsSecretName(key) || key == "sasl.jaas.config" || key == "ssl.keystore.key"
		if isSecret || masking.Value(key, value, false) != value {
			masked[key] = mirrortag.Hidden
		}
	}
	return masked
}

// resolveSpec validates a client's Spec, and replaces its hidden values with the stored ones. stored may be nil.
func resolveSpec(spec mirrortag.Spec, stored *metadata.Mirror) (mirrortag.Spec, error) {
	if err := spec.Validate(); err != nil {
		return spec, invalid("The mirror is invalid: %v.", err)
	}
	size := 0
	for key, value := range spec.Source {
		size += len(key) + len(value)
		switch {
		case !properties.IsConnectionKey(key):
			return spec, invalid("A mirror does not use the property %.100q. Remove it.", key)
		case size > maxSourceSize:
			return spec, invalid("The properties of the source have more than %d bytes.", maxSourceSize)
		case value != mirrortag.Hidden:
		case stored != nil && maps.Equal(spec.Source, maskSource(stored.Spec.Source)):
			spec.Source = stored.Spec.Source
			return spec, nil
		default: // A client could otherwise have the secret sent to its own server.
			return spec, invalid("Set %s again, because the other properties of the source have changed.", key)
		}
	}
	return spec, nil
}

// readTopology connects to a source once, and describes the given topics, or all topics if the list is nil.
func (s *Service) readTopology(ctx context.Context, spec *mirrortag.Spec, topics []string) (*topology, error) {
	src, err := s.openSource(spec)
	if err != nil {
		return nil, invalid("The properties of the source are invalid: %v.", err)
	}
	defer src.close()
	t, err := src.describe(ctx, topics)
	if err != nil {
		return nil, invalid("Broker %d %v. Check that the brokers can connect to %s, and the TLS and SASL properties.",
			s.opts.NodeID, err, spec.Source["bootstrap.servers"])
	}
	if t.clusterID == s.opts.ClusterID {
		return nil, invalid("The source has this cluster's own ID. Run the command against the cluster that is to " +
			"receive the records. Two clusters must not have the same ID.")
	}
	return t, nil
}

// Put implements mirrortag.Put.
func (s *Service) Put(ctx context.Context, args mirrortag.PutArgs) (none struct{}, _ error) {
	image, stored, err := s.lookUp(ctx, args.Spec.Name)
	if args.Create && err == nil {
		return none, kafka.Errorf(kerr.DuplicateResource, "The mirror %s already exists.", args.Spec.Name)
	} else if err != nil && (!args.Create || !errors.Is(err, kerr.ResourceNotFound)) {
		return none, err
	}
	spec, err := resolveSpec(args.Spec, stored)
	if err != nil {
		return none, err
	}
	next := &metadata.Mirror{Spec: spec}
	if next.SourceClusterID, err = s.identifySource(ctx, &spec, stored, args.AcceptOtherCluster); err != nil {
		return none, err
	}
	if err := s.checkCluster(ctx, image, &spec); err != nil || args.ValidateOnly {
		return none, err
	}
	return none, s.commitAll(ctx,
		metadata.MirrorChange{Mirror: spec.Name, Put: next, Create: args.Create, Restart: args.Restart})
}

// identifySource returns the cluster ID of a source. It connects only if the source may have changed.
func (s *Service) identifySource(
	ctx context.Context, spec *mirrortag.Spec, stored *metadata.Mirror, acceptsOther bool,
) (string, error) {
	isPinned := stored != nil && !acceptsOther
	if isPinned && maps.Equal(spec.Source, stored.Spec.Source) {
		return stored.SourceClusterID, nil
	}
	t, err := s.readTopology(ctx, spec, []string{})
	if err != nil {
		return "", err
	}
	if isPinned && t.clusterID != stored.SourceClusterID {
		return "", invalid("The source has the cluster ID %s instead of %s. To follow that cluster, run "+
			"'moldau mirrors failback %s --from %s'.",
			t.clusterID, stored.SourceClusterID, spec.Name, spec.Source["bootstrap.servers"])
	}
	return t.clusterID, nil
}

// checkCluster returns an error if this cluster cannot run a mirror.
func (s *Service) checkCluster(ctx context.Context, image *metadata.Image, spec *mirrortag.Spec) error {
	for _, pattern := range spec.Topics.Include {
		if name := strings.ReplaceAll(pattern, `\.`, "."); name != "" && s.belongsToOneCluster(name) {
			return invalid("A mirror cannot copy the topic %.250s, because it holds the state of one cluster. "+
				"Remove it from the patterns.", name)
		}
	}
	if spec.ACLs && !s.opts.Config.Broker.HasAuthorizer {
		return invalid("This cluster has no authorizer, so it cannot copy ACLs. Set authorizer.class.name first.")
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for _, r := range peer.CallEach(ctx, s.brokers, image.UnfencedBrokers(), LocalStatus, StatusArgs{}, s.LocalStatus) {
		if errors.Is(r.Err, rpc.ErrUnsupported) {
			return kafka.Errorf(kerr.UnsupportedVersion,
				"Broker %d does not support mirrors. Run this version of Moldau on all brokers first.", r.Broker)
		} else if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

// ChangedProperties implements mirrortag.ChangedProperties.
func (s *Service) ChangedProperties(ctx context.Context, spec mirrortag.Spec) ([]string, error) {
	_, stored, err := s.lookUp(ctx, spec.Name)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(sorts.SortedKeys(spec.Source), func(key string) bool {
		value := spec.Source[key]
		return value == mirrortag.Hidden ||
			subtle.ConstantTimeCompare([]byte(value), []byte(stored.Spec.Source[key])) == 1
	}), nil
}

// Delete implements mirrortag.Delete.
func (s *Service) Delete(ctx context.Context, selection mirrortag.Selection) (struct{}, error) {
	return struct{}{}, s.commitAll(ctx, metadata.MirrorChange{Mirror: selection.Mirror, Delete: true})
}

// Describe implements mirrortag.Describe for the mirrors that isVisible accepts.
func (s *Service) Describe(
	ctx context.Context, args mirrortag.DescribeArgs, isVisible func(mirror string) bool,
) ([]mirrortag.Mirror, error) {
	image, names := s.recentImage(ctx), []string{args.Mirror}
	if args.Mirror == "" {
		names = slices.DeleteFunc(image.MirrorNames(), func(name string) bool { return !isVisible(name) })
	}
	all, selects := []mirrortag.Mirror{}, selector(args.Topics)
	for _, name := range names {
		definition, err := image.Mirror(name)
		if err != nil {
			return nil, err
		}
		status := s.gather(ctx, image, StatusArgs{Mirror: name})
		m := mirrortag.Mirror{
			Spec: definition.Spec, SourceClusterID: definition.SourceClusterID, IsStopped: definition.IsStopped,
			Sync: status.sync, Topics: []mirrortag.Topic{},
		}
		m.Spec.Source = maskSource(m.Spec.Source)
		if m.IsStopped && !hasWork(image, name) {
			m.Sync.Error = ""
		}
		pending := image.TopicsAwaitingRecopy(name)
		if slices.ContainsFunc(pending, selects) {
			m.Lag = mirrortag.UnknownLag
		}
		m.Sync.Problems = append(recopyProblems(pending), m.Sync.Problems...)
		hasTopics := false
		for topic, state := range image.TopicsOfMirror(name) {
			hasTopics = true
			if selects(topic.Name) {
				t := status.describe(topic, state, args.Partitions)
				m.Topics = append(m.Topics, t)
				m.Lag = m.Lag.Add(t.Lag)
			}
		}
		if !hasTopics && !m.IsStopped && (m.Sync.SyncedAtMs == 0 || m.Sync.Error != "") {
			m.Lag = mirrortag.UnknownLag // The source may have topics.
		}
		all = append(all, m)
	}
	return all, nil
}

// recopyProblems returns a problem for each of the topics, which a failback has deleted to copy them again.
func recopyProblems(topics []string) (problems []mirrortag.Problem) {
	for _, name := range topics {
		problems = append(problems, mirrortag.Problem{
			Topic: name, Message: "a failback has deleted the topic " + name + ", and its new copy has not begun",
			Hint: "the mirror creates it as a read-only topic when the source describes it, even after a failover",
		})
	}
	return problems
}

// Stop implements mirrortag.Stop.
func (s *Service) Stop(ctx context.Context, args mirrortag.StopArgs) (none struct{}, _ error) {
	// First stop the addition of topics. This change also brings this broker's metadata up to date.
	change := metadata.MirrorChange{Mirror: args.Mirror, Stop: len(args.Topics) == 0}
	if err := s.commitAll(ctx, change); err != nil {
		return none, err
	}
	image := s.image()
	topics, err := selectTopics(image, args.Selection)
	if err != nil {
		return none, err
	}
	for _, topic := range topics {
		if state := image.MirroredTopic(topic.Name).State; state.IsReadOnly() && state != mirrortag.Stopping {
			t := image.NewMirroredTopicChange(topic.Name, mirrortag.Stopping)
			if args.KeepRecords {
				t.Configs = withoutRetention(image.TopicConfig(topic.Name))
			}
			change.Topics = append(change.Topics, t)
		}
	}
	return none, s.commitAll(ctx, change)
}

// withoutRetention returns those overrides of a topic that a mirror copies, with an unlimited retention.
func withoutRetention(overrides map[string]string) map[string]string {
	configs := map[string]string{}
	for name, value := range overrides {
		if mirrortag.IsMirroredConfig(name) {
			configs[name] = value
		}
	}
	configs["retention.ms"], configs["retention.bytes"] = "-1", "-1"
	return configs
}

// Report implements mirrortag.Report.
func (s *Service) Report(ctx context.Context, selection mirrortag.Selection) ([]mirrortag.Outcome, error) {
	image := s.recentImage(ctx)
	topics, err := selectTopics(image, selection)
	all := []mirrortag.Outcome{}
	var current *reporter
	for _, topic := range topics {
		outcome := image.MirrorDetails(topic.Name).Outcome
		if outcome == nil {
			if current == nil {
				args := StatusArgs{Mirror: selection.Mirror, Transactions: true}
				current = newReporter(selection.Mirror, s.gather(ctx, image, args))
			}
			outcome = new(current.outcome(topic))
		}
		outcome.State = image.MirroredTopic(topic.Name).State
		all = append(all, *outcome)
	}
	return all, err
}
