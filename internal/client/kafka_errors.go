package client

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// KafkaError is a Kafka protocol error with a readable message. It wraps the original error, so errors.Is still
// matches the error code.
type KafkaError struct {
	// Code is the error code of the response.
	Code *kerr.Error
	// BrokerMessage is the error message of the response, or empty if the broker sent none.
	BrokerMessage string

	text string
	err  error
}

func (e *KafkaError) Error() string { return e.text }

// Unwrap returns the original error.
func (e *KafkaError) Unwrap() error { return e.err }

// ExplainCode is like ExplainError for the error code and the optional message of a response. It returns nil if the
// code is 0.
func ExplainCode(code int16, brokerMessage *string) error {
	return ExplainError(kerr.ErrorForCode(code), *cmp.Or(brokerMessage, new(string)))
}

// ExplainError makes a Kafka protocol error readable. The result wraps a *KafkaError. Its text has the broker's
// message, or a description of the code if brokerMessage is empty, followed by the name of the code. Common codes
// also get a hint. Other errors, including nil, are returned unchanged.
func ExplainError(err error, brokerMessage string) error {
	code, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		return err
	}
	known := explanations[code.Message]
	if errors.Is(code, kerr.PolicyViolation) && strings.Contains(brokerMessage, "violates the topic rule") {
		known.hint = topicRuleHint
	}
	text := fmt.Sprintf("%s (%s)", cmp.Or(brokerMessage, known.description, code.Description), code.Message)
	text = strings.Replace(err.Error(), code.Error(), text, 1)
	explained := &KafkaError{Code: code, BrokerMessage: brokerMessage, text: text, err: err}
	if known.hint == "" {
		return explained
	}
	return WithHint(explained, "%s", known.hint)
}

// DelayTargetHint names the second permission that a producer of a delay topic needs.
const DelayTargetHint = "writing to a delay topic also needs Write on its target, which the topic's setting " +
	"moldau.delay.target names"

// ExplainProduceError is like ExplainError for the error of a record whose user is known to have Write on the record's
// topic. A denial then gets DelayTargetHint. An error that is explained already is returned unchanged.
func ExplainProduceError(err error) error {
	switch {
	case IsExplained(err):
		return err
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return WithHint(ExplainError(err, "not authorized to write to the topic, or to the topic that it delivers to"),
			"%s", DelayTargetHint)
	default:
		return ExplainError(err, "")
	}
}

// IsExplained reports whether err already carries an explanation for the user, added by WithHint or ExplainError.
func IsExplained(err error) bool {
	_, hasHint := Hint(err)
	return hasHint || errors.As(err, new(*KafkaError))
}

type explanation struct{ description, hint string }

// aclHint lacks only the flag for the resource. Its command is for another user, so it has no quotes, which would make
// RewriteCommands add this user's connection flags.
const aclHint = "an ACL must allow it for your principal; the broker's log has the command that adds the ACL, and " +
	"an administrator can see the reason with: moldau acls explain PRINCIPAL OPERATION "

// topicRuleHint is the hint for a rejection by a topic rule. POLICY_VIOLATION also has other causes.
const topicRuleHint = "change the request, or ask an administrator to change the rule; " +
	"'moldau configs describe broker default' lists the rules"

// producerFenced is the explanation for the error codes that mean that a producer has been fenced. Several codes share
// it, because the code differs between APIs and versions.
var producerFenced = explanation{
	"the transaction has timed out or was aborted, or another producer uses the same transactional ID",
	"raise -X transaction.timeout.ms; producers that run at the same time need different transactional IDs",
}

// explanations covers the error codes that users commonly see, keyed by the name of the code.
var explanations = map[string]explanation{
	"UNKNOWN_TOPIC_OR_PARTITION": {"there is no such topic or partition", "'moldau topics list' lists the topics"},
	"UNKNOWN_TOPIC_ID":           {"the topic no longer exists", "it may have been deleted a moment ago; try again"},
	"TOPIC_ALREADY_EXISTS": {
		"the topic exists already",
		"use --if-not-exists to ignore an existing topic, or change it with 'moldau topics alter' and 'add-partitions'",
	},
	"INVALID_REPLICATION_FACTOR": {
		"the replication factor is invalid for this cluster",
		"it must not exceed the number of brokers; 'moldau cluster nodes' lists them",
	},
	"INVALID_PARTITIONS": {"the number of partitions is invalid", ""},
	"INVALID_TOPIC_EXCEPTION": {
		"the topic name is invalid", "a name has up to 249 letters, digits, '.', '_' and '-'",
	},
	"INVALID_CONFIG": {
		"a configuration is not valid",
		"'moldau configs describe --all' shows the keys, their values and their meaning",
	},
	"POLICY_VIOLATION": {"the request violates a policy of the cluster", ""},
	"NOT_CONTROLLER": {
		"the cluster has no active controller at the moment",
		"try again; 'moldau quorum describe' shows the controllers",
	},
	"TOPIC_DELETION_DISABLED": {"topic deletion is disabled", "the brokers have delete.topic.enable=false"},
	"OFFSET_OUT_OF_RANGE": {
		"the offset is outside of the partition's log", "'moldau topics offsets' shows where each log starts and ends",
	},
	"LEADER_NOT_AVAILABLE": {
		"the partition has no leader at the moment", "'moldau topics describe' shows its replicas; is a broker down?",
	},
	"NOT_LEADER_FOR_PARTITION": {"the partition's leader has just moved", "try again"},
	"COORDINATOR_NOT_AVAILABLE": {
		"there is no coordinator at the moment", "the cluster may still be starting; try again",
	},
	"COORDINATOR_LOAD_IN_PROGRESS": {
		"the coordinator is still loading its state", "try again in a moment",
	},
	"GROUP_ID_NOT_FOUND": {"there is no such group", "'moldau groups list' lists the groups"},
	"NON_EMPTY_GROUP": {
		"the group has members", "stop its consumers first; 'moldau groups members' lists them",
	},
	"SECURITY_DISABLED": {
		"the cluster has no authorizer",
		"all operations are allowed; docs/operations/security.md explains how to set authorizer.class.name",
	},
	"INVALID_GROUP_ID":             {"the group ID is invalid", ""},
	"GROUP_SUBSCRIBED_TO_TOPIC":    {"a member of the group consumes this topic", "stop its consumers first"},
	"TOPIC_AUTHORIZATION_FAILED":   {"not authorized to access the topic", aclHint + "--topic NAME"},
	"GROUP_AUTHORIZATION_FAILED":   {"not authorized to access the group", aclHint + "--group NAME"},
	"CLUSTER_AUTHORIZATION_FAILED": {"not authorized for this cluster operation", aclHint + "--cluster"},
	"SASL_AUTHENTICATION_FAILED": {
		"the cluster rejected the credentials",
		"check sasl.mechanism and sasl.jaas.config; the broker's log has the reason",
	},
	"ILLEGAL_SASL_STATE": {
		"the listener does not use SASL", "remove sasl.mechanism, and set -X security.protocol=PLAINTEXT",
	},
	"UNSUPPORTED_SASL_MECHANISM": {"the cluster does not support this SASL mechanism", "check sasl.mechanism"},
	"MESSAGE_TOO_LARGE": {
		"the records are larger than the topic allows",
		"the topic's max.message.bytes limits the batch size: 'moldau configs set topic NAME max.message.bytes=...'",
	},
	"NOT_ENOUGH_REPLICAS": {
		"too few replicas are in sync for acks=all",
		"the topic's min.insync.replicas requires more; 'moldau topics describe' shows which replicas are in sync; " +
			"for a diskless topic, also check 'moldau store status'",
	},
	"KAFKA_STORAGE_ERROR": {
		"the broker cannot use the disk of this partition",
		"the disk may be full or may have failed; check 'moldau cluster log-dirs' and the broker's log",
	},
	"UNSUPPORTED_COMPRESSION_TYPE": {"the broker does not support this compression type", ""},
	"THROTTLING_QUOTA_EXCEEDED":    {"a quota is exceeded", "wait, or raise the controller_mutation_rate quota"},
	"REQUEST_TIMED_OUT": {
		"the request timed out", "the operation may still complete; raise -X request.timeout.ms to wait longer",
	},
	"INELIGIBLE_REPLICA": {"a replica is not eligible for this role", ""},
	"UNKNOWN_MEMBER_ID":  {"the group has no such member", "'moldau groups members' lists them"},
	"REASSIGNMENT_IN_PROGRESS": {
		"a reassignment of the topic's partitions is in progress", "wait until it is done",
	},
	"INVALID_REPLICA_ASSIGNMENT": {"the replica assignment is invalid for this cluster", ""},
	"FEATURE_UPDATE_FAILED": {
		"the feature cannot be set to this level", "'moldau cluster features' shows the supported levels",
	},
	"UNSUPPORTED_VERSION": {
		"the cluster does not support this request", "'moldau cluster api-versions' shows the supported requests",
	},
	"BROKER_NOT_AVAILABLE": {
		"the broker is not available", "'moldau cluster nodes' shows the state of the brokers",
	},
	"ELECTION_NOT_NEEDED":   {"the partition needs no leader election", ""},
	"RESOURCE_NOT_FOUND":    {"the resource does not exist", ""},
	"POSITION_OUT_OF_RANGE": {"the position is out of range", ""},
	"INVALID_TIMESTAMP": {
		"the timestamp is outside the range that the topic allows",
		"the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms define the range",
	},
	"INVALID_RECORD": {
		"the broker rejected the record", "a compacted topic requires a key; " +
			"a topic with confluent.*.schema.validation requires a schema ID, which --value-as schema adds",
	},
	"UNSTABLE_OFFSET_COMMIT":      {"offsets of an open transaction are pending", "try again"},
	"FENCED_INSTANCE_ID":          {"another member has this group.instance.id", ""},
	"GROUP_MAX_SIZE_REACHED":      {"the group is full", "group.max.size on the brokers limits the number of members"},
	"INCONSISTENT_GROUP_PROTOCOL": {"the members of the group share no protocol", ""},
	"TRANSACTIONAL_ID_NOT_FOUND":  {"there is no such transactional id", ""},
	"PRODUCER_FENCED":             producerFenced,
	"INVALID_PRODUCER_EPOCH":      producerFenced,
	"INVALID_TXN_STATE":           producerFenced,
	"INVALID_TRANSACTION_TIMEOUT": {
		"the cluster does not allow such long transactions",
		"transaction.timeout.ms must not exceed transaction.max.timeout.ms of the brokers",
	},
	"INVALID_REQUEST":         {"the broker rejected the request as invalid", ""},
	"UNKNOWN_SERVER_ERROR":    {"the broker had an unexpected error", "the broker's log has the details"},
	"DUPLICATE_RESOURCE":      {"the resource exists already", ""},
	"UNACCEPTABLE_CREDENTIAL": {"the credential is not acceptable", ""},
	"INVALID_UPDATE_VERSION":  {"the version is out of date", ""},
	"BROKER_ID_NOT_REGISTERED": {
		"the cluster has no broker with this id", "'moldau cluster nodes' lists the brokers",
	},
	"MISMATCHED_ENDPOINT_TYPE": {
		"this endpoint is of another type", "controllers have their own listeners; -b needs the address of a broker",
	},
	"UNSUPPORTED_ENDPOINT_TYPE": {"this endpoint type is not supported", ""},
	"NOT_ENOUGH_REPLICAS_AFTER_APPEND": {
		"the records were written, but too few replicas were in sync", "the topic's min.insync.replicas requires more",
	},

	"DELEGATION_TOKEN_AUTH_DISABLED": {
		"delegation tokens are disabled", "set the same delegation.token.secret.key on all nodes",
	},
	"DELEGATION_TOKEN_REQUEST_NOT_ALLOWED": {
		"this connection may not manage tokens", "log in with SASL or a certificate, not with a token",
	},
	"DELEGATION_TOKEN_OWNER_MISMATCH": {
		"the token belongs to another user",
		"only its owner and its renewers may renew it; on Moldau a super user may also expire it",
	},
	"DELEGATION_TOKEN_EXPIRED": {"the token has expired", "'moldau tokens create' creates a new one"},
	"DELEGATION_TOKEN_AUTHORIZATION_FAILED": {
		"not authorized to create tokens for this user",
		"an ACL of that user must allow CreateTokens for your principal",
	},
}
