package mirrortag

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// Hidden replaces a secret in the properties that Describe returns, and a pattern that the caller may not see.
const Hidden = "[hidden]"

// DrillPrefix starts the names of the temporary topic, the group and the transactional ID of a drill. Mirrors do not
// copy such a topic.
const DrillPrefix = "__moldau-drill-"

// DefaultSyncInterval is the interval of a Spec whose SyncIntervalMs is 0.
const DefaultSyncInterval = time.Second

// Spec is the definition of a mirror. Only Name and bootstrap.servers are required.
type Spec struct {
	// Name has at most 64 of the characters that a topic name may have.
	Name string `json:"name"`
	// Source holds the client properties for the source cluster: bootstrap.servers, security.protocol, ssl.* and
	// sasl.*. Brokers read the files that they name, and only from the directories that connectors may read.
	Source map[string]string `json:"source"`
	// Topics selects the topics. An internal topic (kafka.IsInternal) is selected only by its exact name. A topic that
	// is already mirrored stays mirrored if it no longer matches.
	Topics Filter `json:"topics,omitzero"`
	// Groups selects the groups whose offsets in the mirrored topics are copied.
	Groups Filter `json:"groups,omitzero"`
	// SkipSchemas leaves out the topic of the schema registry.
	SkipSchemas bool `json:"skipSchemas,omitempty"`
	// SkipDefinitions leaves out the definitions and the state of connectors and SQL queries.
	SkipDefinitions bool `json:"skipDefinitions,omitempty"`
	// ACLs copies the ACLs of topics, groups and transactional IDs.
	ACLs bool `json:"acls,omitempty"`
	// ThrottleBytesPerSecond limits how fast each broker fetches for this mirror. 0 means no limit.
	ThrottleBytesPerSecond int64 `json:"throttleBytesPerSecond,omitempty"`
	// ReplicationFactor applies to new topics. 0 selects the source's, but at least default.replication.factor and at
	// most the number of brokers.
	ReplicationFactor int16 `json:"replicationFactor,omitempty"`
	// SyncIntervalMs is the delay between two copies of the list of topics and of the group offsets.
	SyncIntervalMs int64 `json:"syncIntervalMs,omitempty"`
	// AllowMissedDeletes lets a compacted partition continue where it would be halted with MissedDeletes.
	AllowMissedDeletes bool `json:"allowMissedDeletes,omitempty"`
}

// SyncInterval returns SyncIntervalMs or its default.
func (s *Spec) SyncInterval() time.Duration {
	return cmp.Or(time.Duration(s.SyncIntervalMs)*time.Millisecond, DefaultSyncInterval)
}

const (
	maxNameLength = 64
	// minThrottle is in bytes per second. With less, a single batch would pause a mirror for many minutes.
	minThrottle = 10_000
	// maxFilterSize is the maximum total length of the patterns of a Filter.
	maxFilterSize = 64 << 10
)

// Validate checks all fields except the security properties.
func (s *Spec) Validate() error {
	switch {
	case len(s.Name) > maxNameLength || kafka.ValidateTopicName(s.Name) != nil:
		return fmt.Errorf("the name of a mirror must consist of 1 to %d letters, digits, '.', '_' or '-'",
			maxNameLength)
	case s.Source["bootstrap.servers"] == "":
		return errors.New("the source has no bootstrap.servers")
	case s.ThrottleBytesPerSecond != 0 && s.ThrottleBytesPerSecond < minThrottle:
		return fmt.Errorf("the throttle must be 0 for no limit, or at least %d bytes per second", minThrottle)
	case s.ReplicationFactor < 0:
		return errors.New("the replication factor must not be negative")
	case s.SyncIntervalMs != 0 && (s.SyncIntervalMs < 10 || s.SyncIntervalMs > time.Minute.Milliseconds()):
		return errors.New("the sync interval must be between 10 ms and one minute")
	}
	_, topicsErr := s.Topics.Compile()
	_, groupsErr := s.Groups.Compile()
	return cmp.Or(topicsErr, groupsErr)
}

// IsMirroredConfig reports whether a mirror keeps a topic config equal to the source's. The other configs depend on the
// brokers or the object store of a cluster.
func IsMirroredConfig(name string) bool {
	return !slices.ContainsFunc([]string{
		"min.insync.replicas", "unclean.", "leader.replication.", "follower.replication.", "remote.", "local.",
		"diskless.",
	}, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) && !strings.Contains(name, "iceberg.")
}

// Filter selects names with regular expressions, each of which must match a whole name. An empty Include selects all
// names. Exclude takes precedence.
type Filter struct {
	Include []string `json:"include,omitempty"`
	Exclude []string `json:"exclude,omitempty"`
}

// Compile returns a function that reports whether the filter selects a name.
func (f Filter) Compile() (func(name string) bool, error) {
	include, includeErr := compileAny(f.Include)
	exclude, excludeErr := compileAny(f.Exclude)
	return func(name string) bool {
		return (include == nil || include.MatchString(name)) && (exclude == nil || !exclude.MatchString(name))
	}, cmp.Or(includeErr, excludeErr)
}

// Names reports whether a pattern of Include is exactly a name, with or without escaped dots.
func (f Filter) Names(name string) bool {
	return slices.Contains(f.Include, name) || slices.Contains(f.Include, regexp.QuoteMeta(name))
}

// compileAny returns an expression for the names that match one of the patterns, or nil if there is no pattern.
func compileAny(patterns []string) (all *regexp.Regexp, _ error) {
	var text []byte
	for _, pattern := range patterns {
		text = fmt.Appendf(text, "|(?:%s)", pattern)
		if len(text) > maxFilterSize {
			return nil, fmt.Errorf("the patterns are longer than %d bytes", maxFilterSize)
		}
		if pattern == Hidden {
			return nil, errors.New("a pattern is " + Hidden + ": read the mirror as a user who may alter it")
		}
		if _, err := regexp.Compile(pattern); err != nil {
			return nil, fmt.Errorf("%q is not a regular expression such as 'orders.*': %w", pattern, err)
		}
	}
	if len(text) == 0 {
		return all, nil
	}
	return regexp.Compile("^(?:" + string(text[1:]) + ")$")
}
