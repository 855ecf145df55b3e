package dataserver

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"moldau.dev/moldau/internal/base/must"
)

// MongoDB is a replica set with one member, which requires no login.
type MongoDB struct {
	*Process
	// Addr is the server's host and port. A client of a Proxy needs the option directConnection=true.
	Addr string
	// Client is connected to the server.
	Client *mongo.Client
}

// StartMongoDB starts a server, and waits until it is the primary. The options are added to its command line.
func StartMongoDB(t testing.TB, serverOptions ...string) *MongoDB {
	t.Helper()
	dir, program := Dir(t), Program(t, "mongodb/bin/mongod")
	m := &MongoDB{Addr: FreeAddress(t)}
	var err error
	m.Client, err = mongo.Connect(options.Client().SetHosts([]string{m.Addr}).SetDirect(true))
	must.OK(t, err)
	host, port, _ := net.SplitHostPort(m.Addr)
	args := append([]string{
		"--dbpath", dir, "--bind_ip", host, "--port", port, "--nounixsocket", "--replSet", "test", "--oplogSize", "64",
		"--wiredTigerCacheSizeGB", "0.25", "--setParameter", "diagnosticDataCollectionEnabled=false",
	}, serverOptions...)
	m.Process = Start(t, func() *exec.Cmd { return Command(dir, program, args...) }, m.becomePrimary)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = m.Client.Disconnect(ctx) // The server may be down.
	})
	return m
}

func (m *MongoDB) becomePrimary(ctx context.Context) error {
	admin := m.Client.Database("admin")
	var hello struct {
		IsPrimary bool   `bson:"isWritablePrimary"`
		SetName   string `bson:"setName"`
	}
	if err := admin.RunCommand(ctx, bson.M{"hello": 1}).Decode(&hello); err != nil || hello.IsPrimary {
		return err
	}
	var err error
	if hello.SetName == "" {
		config := bson.M{"_id": "test", "members": bson.A{bson.M{"_id": 0, "host": m.Addr}}}
		err = admin.RunCommand(ctx, bson.M{"replSetInitiate": config}).Err()
	}
	return errors.Join(errors.New("the server is not the primary"), err)
}
