package instance

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

// fatalError marks an error that a new session would meet again.
type fatalError struct{ error }

func fatal(err error) error { return fatalError{err} }

// Unwrap returns the marked error.
func (e fatalError) Unwrap() error { return e.error }

// fatalCodes are the errors of a broker that only the user can fix.
var fatalCodes = []*kerr.Error{
	kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState,
	kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed,
	kerr.TransactionalIDAuthorizationFailed,
	kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.InvalidTimestamp,
	kerr.InvalidTopicException, kerr.OffsetMetadataTooLarge, kerr.InvalidCommitOffsetSize,
	kerr.InvalidTransactionTimeout, kerr.InvalidReplicationFactor, kerr.InvalidConfig, kerr.PolicyViolation,
	kerr.InvalidRequest, kerr.UnsupportedVersion, kerr.GroupMaxSizeReached,
	kerr.StreamsInvalidTopology, kerr.StreamsInvalidTopologyEpoch, kerr.StreamsTopologyFenced,
}

// isFatal reports whether an error must stop the instance. All other errors are retried, because the state of the
// cluster may change.
func isFatal(err error) bool {
	if _, ok := errors.AsType[fatalError](err); ok {
		return true
	}
	if _, ok := errors.AsType[*task.RecordError](err); ok {
		return !errors.Is(err, task.ErrUnavailable)
	}
	code, ok := errors.AsType[*kerr.Error](err)
	return ok && slices.Contains(fatalCodes, code)
}

// ErrStateDirInUse means that another instance has locked the state directory.
var ErrStateDirInUse = errors.New("another instance is using the state directory")

// These errors let a caller give its own hint.
var (
	ErrTopicsMismatch = errors.New("the topics do not fit the topology")
	ErrMissingSource  = errors.New("an input topic is missing")
	ErrPanic          = errors.New("panic")
)

// catchPanic calls work, and turns a panic into a fatal error, so that it stops only one application of the process.
func catchPanic(logger *slog.Logger, work func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = fatal(fmt.Errorf("%w: %v", ErrPanic, value))
			logger.Error("The application has panicked", "error", err, "stack", string(debug.Stack()),
				"hint", "report this bug if the stack has no function of your own")
		}
	}()
	return work()
}

func (p *Process) explainStateError(err error) error {
	dir := p.config.StateDir
	// Pebble has no error value for a directory that this process has locked itself.
	if errors.Is(err, syscall.EAGAIN) || err.Error() == "lock held by current process" {
		return fatal(client.WithHint(fmt.Errorf("%w: %s", ErrStateDirInUse, dir),
			"give each instance its own StateDir"))
	}
	if errors.Is(err, state.ErrStalled) {
		return fatal(client.WithHint(fmt.Errorf("state directory %s: %w", dir, err), "free some space on that disk"))
	}
	return fatal(client.WithHint(fmt.Errorf("state directory %s: %w", dir, err),
		"check the disk and the permissions; if the files are damaged, delete the directory, "+
			"and the state will be restored from the changelogs"))
}

// withPermissionHint says which permissions the application needs, if err is a denial of the broker.
func withPermissionHint(application string, err error) error {
	var needed string
	switch {
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		needed = "Read on group %s, and also AlterConfigs if StandbyReplicas is set"
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		needed = "Write on the transactional IDs with the prefix %s-"
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed):
		needed = "Read on the input topics, Write on the output topics and the dead-letter topic, " +
			"and Create, Read, Write and Delete on the topics with the prefix %s-; " + client.DelayTargetHint
	default:
		return err
	}
	return client.WithHint(err, "the application's user needs ACLs that allow "+needed, application)
}

// withHintInText appends the hint of an error to its text, because users of the library cannot call client.Hint.
func withHintInText(err error) error {
	if hint, ok := client.Hint(err); ok {
		return fmt.Errorf("%w; %s", err, hint)
	}
	return err
}
