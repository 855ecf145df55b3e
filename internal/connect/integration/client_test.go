package integration

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/moldautest"
)

func TestClientOfAConnectorHasThePermissionsOfItsCreator(t *testing.T) {
	f, ctx := newFixture(t, moldautest.WithTopic("state", 1), moldautest.WithTopic("secret", 1)), t.Context()
	deny := func(operation kmsg.ACLOperation, topic string) {
		f.denied.Store(connect.Permission{Operation: operation, Resource: kmsg.ACLResourceTypeTopic, Name: topic}, true)
	}
	check := func(action string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Fatalf("%s: got %v, want %v", action, err, want)
		}
	}
	record := func(topic, value string) *kgo.Record { return &kgo.Record{Topic: topic, Value: []byte(value)} }
	start := func(topic string) connect.Position {
		return connect.Position{TopicPartition: connect.TopicPartition{Topic: topic}}
	}
	source := newListSource()
	f.start(source)
	receive(t, source.opened)
	client, err := source.task.NewClient()
	check("create the client", err, nil)
	defer client.Close()

	deny(kmsg.ACLOperationRead, "secret")
	deny(kmsg.ACLOperationWrite, "secret")
	check("write without the ACL", client.Produce(ctx, record("state", "a"), record("secret", "a")), connect.ErrDenied)
	check("read without the ACL", client.Consume(ctx, start("secret")), connect.ErrDenied)

	check("write", client.Produce(ctx, record("state", "b")), nil)
	check("read", client.Consume(ctx, start("state")), nil)
	fetches, err := client.Poll(ctx)
	check("poll", err, nil)
	if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "b" {
		t.Errorf("got the records %v, want only b", records)
	}

	deny(kmsg.ACLOperationRead, "state")
	check("write again", client.Produce(ctx, record("state", "c")), nil)
	_, err = client.Poll(ctx)
	check("poll after the ACL was revoked", err, connect.ErrDenied)
}
