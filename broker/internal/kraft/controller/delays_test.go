package controller

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension"
)

func TestDelayTopicsAndKafkaBrokersExcludeEachOther(t *testing.T) {
	upgraded := func(req *kmsg.BrokerRegistrationRequest) {
		req.Features = append(req.Features,
			kmsg.BrokerRegistrationRequestFeature{Name: extension.DelayFeature, MaxSupportedVersion: 1})
	}
	b := newHarness(t)
	create := func() string {
		return describeResult(b.operations()["create-topics"](`{"Topics": [{"Topic": "later", "NumPartitions": 1,
			"ReplicationFactor": 1, "Configs": [{"Name": "moldau.delay.target", "Value": "jobs"}]}]}`))
	}
	b.start(1)
	if got := create(); !strings.Contains(got, "Broker 1 does not support delay topics") {
		t.Errorf("creation with a broker of Apache Kafka: %s", got)
	}
	must.OK(t, b.register(1, 1, upgraded).Err)
	if got := create(); !b.image.IsDelayTopic("later") {
		t.Fatalf("creation after the upgrade: %s", got)
	}
	if err := b.register(2, 1, nil).Err; !errors.Is(err, kerr.UnsupportedVersion) {
		t.Errorf("registration of a broker of Apache Kafka: got %v, want UNSUPPORTED_VERSION", err)
	}
	must.OK(t, b.register(2, 1, upgraded).Err)
}
