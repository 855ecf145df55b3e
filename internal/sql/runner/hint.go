package runner

import (
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/streams/instance"
	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

// hintFor says what to do about an error. It replaces those hints of the runtime that name options of package streams.
func hintFor(err error) string {
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	_, isRecord := errors.AsType[*task.RecordError](err)
	switch {
	case is(task.ErrUnavailable):
		return "check the schema registry and the permissions for it; the query then continues by itself"
	case isRecord:
		return "the query cannot get past this row; change it with CREATE OR REPLACE, or stop it with TERMINATE"
	case is(instance.ErrPanic):
		return "this is a bug in Moldau; please report it with the statement and the node's log"
	case is(instance.ErrTopicsMismatch):
		return "the number of partitions of an input topic has changed; repeat the query with CREATE OR REPLACE, " +
			"or drop a SOURCE table and create it again"
	case is(instance.ErrStateMismatch):
		return "drop the query's table or stream and create it again; to keep the state as it is, PAUSE the query, " +
			"set all offsets of its group with 'moldau groups reset', and RESUME it"
	case is(instance.ErrOffsetsLost):
		return "PAUSE the query, set all offsets of its group with 'moldau groups reset', and RESUME it; " +
			"or drop its table or stream and create it again"
	case is(state.ErrStalled):
		return "free some space on the disk of moldau.sql.state.dir; the query then continues by itself"
	case is(instance.ErrMissingSource):
		return "create the missing topic, or stop the query with TERMINATE"
	case is(instance.ErrStateDirInUse):
		return "give each SQL server its own state directory"
	case is(kerr.MessageTooLarge, kerr.RecordListTooLarge):
		return "raise max.message.bytes of the topic, or select less data"
	case is(kerr.InvalidProducerEpoch, kerr.ProducerFenced):
		return "the query continues by itself; if the error persists, check the load of the node and of the brokers"
	case is(kerr.InvalidTimestamp):
		return "raise message.timestamp.after.max.ms or message.timestamp.before.max.ms of the topic"
	case is(kerr.GroupAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed, kerr.TopicAuthorizationFailed,
		kerr.ClusterAuthorizationFailed):
		return "the user of the SQL service needs Read on the input topics, Write on the output topics, " +
			"and All on the groups, topics and transactional IDs whose names start with that of the query's group; " +
			"for the query's creator, " + client.DelayTargetHint
	}
	if hint, ok := client.Hint(err); ok && !strings.Contains(hint, "-X ") { // Only the command line has -X.
		return hint
	}
	return "if the error persists, check that the brokers and the topics of the query are available"
}
