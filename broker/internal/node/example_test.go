package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker"
)

// localConfig returns the configuration of a node that stores its data in dir and listens on free ports of localhost.
func localConfig(dir string) broker.Config {
	return broker.Config{
		Overrides: []string{
			"log.dirs=" + dir,
			"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0",
			"moldau.http.listener=", // Disable the node's own HTTP server. See Node.Handler.
		},
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// This example embeds a Kafka broker in a program. Clients in this program and in other programs connect to it as to
// any other broker.
func ExampleStart() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "kafka")
	check(err)
	defer os.RemoveAll(dir)

	node, err := broker.Start(ctx, localConfig(dir))
	check(err) // When Start returns without an error, the node is serving clients.
	defer func() {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		check(node.Shutdown(ctx))
	}()

	cl, err := kgo.NewClient(kgo.SeedBrokers(node.Addr("PLAINTEXT").String()),
		kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("greetings"))
	check(err)
	defer cl.Close()
	check(cl.ProduceSync(ctx, &kgo.Record{Topic: "greetings", Value: []byte("ahoj")}).FirstErr())
	for _, record := range cl.PollFetches(ctx).Records() {
		fmt.Printf("%s\n", record.Value)
	}
	// Output: ahoj
}

// This example serves the node's health and metrics endpoints on the program's own HTTP server.
func ExampleNode_Handler() {
	dir, err := os.MkdirTemp("", "kafka")
	check(err)
	defer os.RemoveAll(dir)
	node, err := broker.Start(context.Background(), localConfig(dir))
	check(err)
	defer node.Shutdown(context.Background())

	mux := http.NewServeMux()
	mux.Handle("/kafka/", http.StripPrefix("/kafka", node.Handler()))
	server := httptest.NewServer(mux)
	defer server.Close()

	resp, err := server.Client().Get(server.URL + "/kafka/readyz")
	check(err)
	check(resp.Body.Close())
	fmt.Println(resp.Status)
	// Output: 200 OK
}

// This example detects the failure of a node, such as a disk failure. The channel returned by Done is closed, and Err
// returns the cause.
func ExampleNode_Done() {
	dir, err := os.MkdirTemp("", "kafka")
	check(err)
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	node, err := broker.Start(context.WithoutCancel(ctx), localConfig(dir))
	check(err)

	select {
	case <-node.Done():
		fmt.Println("the broker has failed:", node.Err())
	case <-ctx.Done():
	}
	fmt.Println(node.Shutdown(context.Background()), node.Err())
	// Output: <nil> <nil>
}
