package task

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// Runner executes the code of connectors. Local does so in this process, and package process in a child process for
// each call. The arguments and results of its methods can be encoded as JSON.
type Runner interface {
	// Run runs a task until it fails or ctx ends. When ctx ends, the task commits what it has finished, and Run returns
	// nil.
	Run(ctx context.Context, spec Spec, supervisor Supervisor) error
	// Check builds the pipeline of a configuration. If that succeeds, it tests the configuration against the
	// permissions of its creator, and against the other system if the connector is a connect.Checker. An error means
	// that the test could not be made.
	Check(ctx context.Context, spec Spec) (Verdict, error)
	// Try returns the first records of a connector after its transforms, and changes nothing. It returns when it has
	// limit records, or with fewer when wait has passed.
	Try(ctx context.Context, spec Spec, limit int, wait time.Duration) ([]Sample, error)
	// Offsets returns the stored offsets of a connector, in the form of Kafka's REST API (KIP-875).
	Offsets(ctx context.Context, spec Spec) ([]connect.Offset, error)
	// EditOffsets changes the offsets of a stopped connector. A nil list deletes all of them. If the error matches
	// ErrInvalidOffsets, the request was wrong.
	EditOffsets(ctx context.Context, spec Spec, offsets []connect.Offset) error
}

// Spec describes one task of a connector. The methods of Runner other than Run ignore Index and Count.
type Spec struct {
	Connector    string
	Index, Count int
	// Config is the configuration of the connector, with the references to config providers resolved.
	Config map[string]string
	// Provided lists the keys of Config whose values come from a config provider, in whole or in part.
	Provided []string
	// Secrets lists the strings that must not appear in logs, errors and reports.
	Secrets []string
	// VisibleSecrets lists the secrets that equal a visible value of the configuration, such as the host or the user.
	// Hiding that value everywhere would reveal that it is the password, so Redact hides it only where a text presents
	// it as one.
	VisibleSecrets []string
	// Creator is the principal whose permissions the connector has. It is empty for a connector that a Java worker has
	// stored.
	Creator string
	// MaskedTopics holds the patterns of the topics whose records Runner.Try must hide, in the syntax of path.Match.
	MaskedTopics []string
	// IsOffline limits Runner.Check to the configuration itself. It then contacts no system and checks no permission.
	IsOffline bool
	Worker    Settings
}

// passwordLabel matches the end of a text such as `password=` or `"pwd": "`.
var passwordLabel = regexp.MustCompile(`(?i)(pass(word|wd|phrase)?|pwd|secret|token|key)[\\"' ]*[=:][\\"' ]*$`)

// maxLabelLength limits the bytes in which passwordLabel is searched.
const maxLabelLength = 32

// surroundsPassword reports whether the text between before and after follows a label of a password, or is the
// password in a URL.
func surroundsPassword(before, after string) bool {
	return strings.HasSuffix(before, ":") && strings.HasPrefix(after, "@") ||
		passwordLabel.MatchString(before[max(0, len(before)-maxLabelLength):])
}

// Redact replaces the secrets in a text. Secrets may contain or overlap each other. It searches only the original text,
// because a secret may also be a part of the replacement.
func (s *Spec) Redact(text string) string {
	isSecret := make([]bool, len(text))
	mark := func(secrets []string, everywhere bool) {
		for _, secret := range secrets {
			for end := 0; secret != ""; {
				skipped := strings.Index(text[end:], secret)
				if skipped < 0 {
					break
				}
				start := end + skipped
				end = start + len(secret)
				if everywhere || surroundsPassword(text[:start], text[end:]) {
					for i := start; i < end; i++ {
						isSecret[i] = true
					}
				}
			}
		}
	}
	mark(s.Secrets, true)
	mark(s.VisibleSecrets, false)
	var redacted strings.Builder
	for i := range len(text) {
		if !isSecret[i] {
			redacted.WriteByte(text[i])
		} else if i == 0 || !isSecret[i-1] {
			redacted.WriteString("[hidden]")
		}
	}
	return redacted.String()
}

// Settings holds the settings of a worker that its tasks need.
type Settings struct {
	// OwnPrincipal, if set, is a Spec.Creator that stands for the worker itself, and so has the quotas of the worker.
	OwnPrincipal string
	// IsBackground is true in a node, whose tasks yield to its producers. See extension.BackgroundSuffix.
	IsBackground bool
	catalog.Environment
	// GroupID is group.id, and OffsetsTopic is offset.storage.topic.
	GroupID, OffsetsTopic string
	// ControlTopics lists the worker's config, offset and status topics, and the audit topic of its node.
	ControlTopics []string
	// AuditTopic is the audit topic of the worker's node, or empty.
	AuditTopic string
	// OffsetFlushInterval is offset.flush.interval.ms.
	OffsetFlushInterval time.Duration
	// CanCreateTopics is topic.creation.enable.
	CanCreateTopics bool
	// Clients holds the settings that start with "producer.", "consumer." or "admin.", with these prefixes.
	Clients map[string]string
}

// TransactionalID returns the transactional ID of an exactly-once source task, which is the same as in Kafka.
func TransactionalID(groupID, connector string, index int) string {
	return fmt.Sprintf("%s-%s-%d", groupID, connector, index)
}

// Supervisor is the worker as a running task sees it. Its methods must be safe for concurrent use.
type Supervisor interface {
	// Confirm returns an error unless the task's configuration is still the latest one, and this worker still owns the
	// task. An exactly-once source calls it after it has fenced its predecessor, and before it reads its offsets.
	Confirm(ctx context.Context) error
	// Report receives the state of the task when it has opened, and then about once a second. It must not block.
	Report(Report)
	// SnapshotRequests implements the field of connect.SourceTask. The caller must not modify the result.
	SnapshotRequests(ctx context.Context) ([]connect.SnapshotRequest, error)
}

// Report is the state of a running task. Its counters start at zero when the task starts.
type Report struct {
	// IsOpen is true after the connector's Open method has returned.
	IsOpen bool `json:"isOpen"`
	// Activity says what the task does or waits for. Problem is the temporary error that it is retrying, if any.
	Activity string `json:"activity,omitempty"`
	Problem  string `json:"problem,omitempty"`
	// Alerts and Gauges hold the values that the connector has passed to connect.Monitor.
	Alerts map[string]string  `json:"alerts,omitempty"`
	Gauges map[string]float64 `json:"gauges,omitempty"`
	// ClearedAlerts holds the alerts that the connector has cleared, even if an earlier task has raised them.
	ClearedAlerts map[string]bool `json:"clearedAlerts,omitempty"`
	// Warnings holds the first warnings about the connector's configuration.
	Warnings []string `json:"warnings,omitempty"`
	// Topics lists the topics that the task has used, in sorted order (KIP-558).
	Topics []string `json:"topics,omitempty"`
	// Partitions is the number of partitions that a sink owns. Lag is the number of their records that it has not read.
	Partitions int   `json:"partitions"`
	Lag        int64 `json:"lag"`

	// Read counts the records from the source connector or from Kafka. Each of them is eventually counted as Written,
	// as Filtered by a transform, as Skipped because of errors.tolerance or connect.Batch.Refuse, or as Ignored by the
	// settings of a sink.
	Read     int64 `json:"read"`
	Written  int64 `json:"written"`
	Filtered int64 `json:"filtered"`
	Skipped  int64 `json:"skipped"`
	Ignored  int64 `json:"ignored"`
	// Skips divides Skipped and Ignored by reason. It also has the records that Read lacks: SkipDeleted, SkipDiverged
	// and the counts of connect.Monitor.
	Skips map[connect.SkipReason]int64 `json:"skips,omitempty"`
	// DeadLetters counts the records written to the dead-letter topic, and Retries the repeated operations.
	DeadLetters int64 `json:"deadLetters"`
	Retries     int64 `json:"retries"`
	// LastSkip is the error of the latest skipped record.
	LastSkip string `json:"lastSkip,omitempty"`
	// LastWrite is the time at which Written last increased.
	LastWrite time.Time `json:"lastWrite,omitzero"`
	// PollingSince is the start of a source's current call of Poll. It is zero between two calls.
	PollingSince time.Time `json:"pollingSince,omitzero"`
	// MemoryBytes is the memory of the task's process, or 0 if it has no process of its own.
	MemoryBytes int64 `json:"memoryBytes"`
	// Goroutines counts the goroutines of the task's process. It is 0 if the task has no process of its own.
	Goroutines int64 `json:"goroutines"`
}

// Pending returns the number of records that the task has read and has not finished.
func (r *Report) Pending() int64 { return max(r.Read-r.Written-r.Filtered-r.Skipped-r.Ignored, 0) }

// These are the reasons in Report.Skips that the worker counts itself.
const (
	// SkipConversion and SkipTransform count the failures of converters and transforms under errors.tolerance=all.
	SkipConversion                    = connect.SkipConversion
	SkipTransform  connect.SkipReason = "transform_failed"
	// SkipRefused counts the records that were too large for their topic, and were refused to their sender.
	SkipRefused = connect.SkipRefused
	// SkipDeleted counts the offsets that were deleted, usually by retention, before a sink had read them.
	SkipDeleted = connect.SkipDeleted
	// SkipDiverged counts the offsets that a sink had handled before its topic lost them.
	SkipDiverged connect.SkipReason = "diverged"
)

// Verdict is the result of Runner.Check.
type Verdict struct {
	Mistakes []Mistake
	// Settings and Warnings are those of the catalog.Pipeline.
	Settings []connect.Setting
	Warnings []string
}

// Mistake is a wrong setting.
type Mistake struct {
	Name    string `json:"name"`
	Message string `json:"message"`
}

// Sample is a record that Runner.Try has seen. Its key, value and headers are JSON without schemas.
type Sample struct {
	Topic     string                     `json:"topic"`
	Partition *int32                     `json:"partition,omitempty"`
	Key       json.RawMessage            `json:"key"`
	Value     json.RawMessage            `json:"value"`
	Headers   map[string]json.RawMessage `json:"headers,omitempty"`
	// Error is set if a transform or a converter has failed for the record.
	Error string `json:"error,omitempty"`
}

// ErrInvalidOffsets is matched by the error of Runner.EditOffsets if the offsets are malformed, if the connector
// rejects them, or if its tasks are still running.
var ErrInvalidOffsets = errors.New("cannot change the offsets")

// Host connects tasks to the worker's Kafka cluster. Its methods must be safe for concurrent use.
type Host interface {
	// NewClient returns a client with the worker's credentials, which the caller must close. overrides holds settings
	// of Kafka's Java clients. NewClient applies those for the connection, such as sasl.jaas.config, and ignores the
	// others. If they are not the worker's own settings, the client gets none of the worker's credentials.
	NewClient(overrides map[string]string, opts ...kgo.Opt) (*kgo.Client, error)
	// Authorize returns an error that matches connect.ErrDenied and names the missing ACL, unless the principal has the
	// permission. principal is a Spec.Creator. Results are cached for a few seconds.
	Authorize(ctx context.Context, principal string, p connect.Permission) error
	// Login implements connect.Cluster.
	Login(ctx context.Context, user, password string, from netip.Addr) (connect.User, error)
	// Registry returns the worker's schema registry with the permissions of a principal, or nil if there is none.
	Registry(principal string) registryclient.Transport
}

// Local is a Runner that executes connectors in this process. It cannot stop a connector that ignores its context.
type Local struct {
	Catalog catalog.Catalog
	Host    Host
	Logger  *slog.Logger
	// Pace, if not nil, may pause a task after each poll.
	Pace func(context.Context)
}
