package worker_test

import (
	"errors"
	"slices"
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
	source := newListSource()
	f.start(source)
	receive(t, source.opened)
	client, err := connect.NewClient(source.task.Cluster)
	check("create the client", err, nil)
	defer client.Close()

	var values []string
	scan := func(topic string) error {
		values = nil
		return client.Scan(ctx, topic, func(r *kgo.Record) error {
			values = append(values, string(r.Value))
			return nil
		})
	}
	deny(kmsg.ACLOperationRead, "secret")
	deny(kmsg.ACLOperationWrite, "secret")
	check("write without the ACL", client.Produce(ctx, record("state", "a"), record("secret", "a")), connect.ErrDenied)
	check("read without the ACL", scan("secret"), connect.ErrDenied)
	check("read a missing topic", scan("missing"), connect.ErrNoTopic)
	check("read an empty topic", scan("state"), nil)

	check("write", client.Produce(ctx, record("state", "b")), nil)
	check("read", scan("state"), nil)
	if !slices.Equal(values, []string{"b"}) {
		t.Errorf("got the records %v, want only b", values)
	}

	deny(kmsg.ACLOperationRead, "state")
	check("write again", client.Produce(ctx, record("state", "c")), nil)
	check("read after the ACL was revoked", scan("state"), connect.ErrDenied)
}
