package request

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// AuthorizeTopicSetting returns TOPIC_AUTHORIZATION_FAILED if a setting makes the brokers copy a topic's records, and
// the client may not read them or may not write to the target. value may be nil.
func (rc *Context) AuthorizeTopicSetting(topic, name string, value *string) error {
	if value == nil {
		return nil
	}
	switch target, copies := config.CopyTarget(name, *value); {
	case !copies:
	case rc.Authorize(kmsg.ACLOperationRead, Topic(topic)) != nil:
		return kafka.Errorf(kerr.TopicAuthorizationFailed,
			"Setting %s needs READ on the topic, because the brokers then copy its records.", name)
	case target != "" && rc.Authorize(kmsg.ACLOperationWrite, Topic(target)) != nil:
		return kafka.Errorf(kerr.TopicAuthorizationFailed, "Setting %s needs WRITE on the target.", name)
	}
	return nil
}
