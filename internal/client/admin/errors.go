package admin

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/client"
)

// Kinds of errors, for use with errors.Is.
var (
	// ErrInvalidRequest indicates that the Client rejected the request before it changed anything. It does not cover
	// requests that a broker rejects.
	ErrInvalidRequest = errors.New("invalid request")
	// ErrNotFound indicates that a topic, group or other resource does not exist. Kafka hides resources that the user
	// may not describe, so they also cause this error.
	ErrNotFound = errors.New("not found")
	// ErrAlreadyExists indicates that a topic cannot be created because it exists.
	ErrAlreadyExists = errors.New("already exists")
	// ErrGroupNotEmpty indicates that a group has members, so its offsets cannot be reset and it cannot be deleted. The
	// operation can succeed after the members have left.
	ErrGroupNotEmpty = errors.New("group has members")
	// ErrUnauthorized indicates that the cluster denied the operation because the user has no ACL for it. The error
	// also matches Kafka's code, such as kerr.TopicAuthorizationFailed.
	ErrUnauthorized = errors.New("not authorized")
	// ErrPartial indicates that the operation returned a valid result, but failed for some or all of its items. The
	// error wraps a *MultiError, so it also matches the kinds of the individual failures.
	ErrPartial = errors.New("some items failed")
)

// Error is the type of all errors that the methods of Client return.
type Error struct {
	// Kind is one of this package's sentinel errors, such as ErrNotFound, or nil. If a broker sent an error code,
	// errors.Is also matches that code.
	Kind error
	// Hint is advice for the user, or empty. It may quote moldau commands.
	Hint string
	// Err is the cause, and provides the text of the error.
	Err error
}

func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Is reports whether target is the kind of the error.
func (e *Error) Is(target error) bool { return e.Kind != nil && target == e.Kind }

// MultiError holds the failures of individual items of one operation.
type MultiError struct {
	// Errs has at least one element. Each is an *Error that names its item.
	Errs []error
}

func (e *MultiError) Error() string { return errors.Join(e.Errs...).Error() }

// Unwrap returns the individual failures.
func (e *MultiError) Unwrap() []error { return e.Errs }

// convertError converts *err into an *Error. Every exported method of Client defers it.
func convertError(err *error) { *err = toError(*err) }

// toError wraps err in an *Error with its kind and hint, unless err is nil or already an *Error. The text does not
// change.
func toError(err error) error {
	if _, ok := err.(*Error); ok || err == nil { //nolint:errorlint // Only the outermost error matters.
		return err
	}
	hint, ok := client.Hint(err)
	if !ok {
		hint, _ = client.Hint(client.ExplainError(err, ""))
	}
	return &Error{Kind: kindOf(err), Hint: hint, Err: err}
}

func kindOf(err error) error {
	if inner, ok := errors.AsType[*Error](err); ok {
		return inner.Kind
	}
	code, _ := errors.AsType[*kerr.Error](err)
	switch code {
	case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed,
		kerr.TransactionalIDAuthorizationFailed, kerr.DelegationTokenAuthorizationFailed:
		return ErrUnauthorized
	case kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.GroupIDNotFound, kerr.TransactionalIDNotFound,
		kerr.ResourceNotFound, kerr.DelegationTokenNotFound:
		return ErrNotFound
	case kerr.TopicAlreadyExists:
		return ErrAlreadyExists
	case kerr.NonEmptyGroup:
		return ErrGroupNotEmpty
	default:
		return nil
	}
}

func invalidf(format string, args ...any) error {
	return &Error{Kind: ErrInvalidRequest, Err: fmt.Errorf(format, args...)}
}

func notFoundf(format string, args ...any) error {
	return &Error{Kind: ErrNotFound, Err: fmt.Errorf(format, args...)}
}

// errNoLeader returns the error for an existing partition whose leader did not respond.
func errNoLeader() error { return client.ExplainError(kerr.LeaderNotAvailable, "") }

func withHint(err error, format string, args ...any) error {
	return toError(client.WithHint(err, format, args...))
}

// unknownName returns the error for a name that does not exist. The hint suggests the most similar name.
func unknownName(noun, name string, names []string) error {
	err := notFoundf("there is no %s %q", noun, name)
	if near, ok := spelling.Nearest(name, names); ok {
		return withHint(err, "did you mean %s?", near)
	}
	return withHint(err, "'moldau %ss list' lists them", noun)
}

// failures collects the errors of individual items in an operation whose other items may succeed.
type failures []error

// add records err, prefixed with a description of the failed step. It ignores a nil error.
func (f *failures) add(err error, format string, args ...any) {
	if err != nil {
		*f = append(*f, fmt.Errorf(format+": %w", append(args, err)...))
	}
}

// partialError combines the failures into one ErrPartial error, for an operation that succeeded for its other items. It
// returns nil if there are no failures.
func (f *failures) partialError() error { return f.asError(ErrPartial) }

// fatalError combines the failures into one error that fails the whole operation, unlike partialError. It returns nil
// if there are no failures.
func (f *failures) fatalError() error { return f.asError(nil) }

func (f *failures) asError(kind error) error {
	if len(*f) == 0 {
		return nil
	}
	multi := new(MultiError)
	for _, err := range *f {
		multi.Errs = append(multi.Errs, toError(err))
	}
	hint, _ := client.Hint(multi)
	return &Error{Kind: kind, Hint: hint, Err: multi}
}

// firstError returns err or, if that is nil, the first error in failed. Operations on a single resource use it to
// return a plain error instead of ErrPartial.
func firstError(err error, failed failures) error {
	if err == nil && len(failed) > 0 {
		return failed[0]
	}
	return err
}

// ignorePartial returns nil if err comes from a request to several brokers, and either one of them responded or none of
// the requested partitions has a leader. The caller must then handle the items that are missing from the result.
// Otherwise it returns err.
func ignorePartial(err error) error {
	shards, ok := errors.AsType[*kadm.ShardErrors](err)
	if !ok {
		return err
	}
	hasOtherCause := func(shard kadm.ShardError) bool { return !errors.Is(shard.Err, kerr.LeaderNotAvailable) }
	if shards.AllFailed && slices.ContainsFunc(shards.Errs, hasOtherCause) {
		return err
	}
	return nil
}

// onlyIf returns err if is(err) reports true, and nil otherwise.
func onlyIf(is func(error) bool, err error) error {
	if is(err) {
		return err
	}
	return nil
}

func isCoordinatorError(err error) bool {
	return errors.Is(err, kerr.CoordinatorNotAvailable) || errors.Is(err, kerr.CoordinatorLoadInProgress) ||
		errors.Is(err, kerr.NotCoordinator)
}

func errorText(err error) *string {
	text := err.Error()
	return &text
}
